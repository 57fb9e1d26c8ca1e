/* jepsen/env/race.c - releases a held write, and describes its outcome; see race.h. */
#include "jepsen/env/race.h"

#include <stdio.h>

#include "common/base/duration.h"

/* Does the request certainly access its span? Ranges are widened and long keys are
 * truncated. A transaction, a script or a command with several keys may skip some. */
static bool is_exact(const struct wire_request *request)
{
    return request->spans_count == 1 && !request->spans[0].is_prefix &&
           request->spans[0].len < WIRE_SPAN_BYTES &&
           strcmp(request->method, "kv.txn") != 0 &&
           strstr(request->method, "eval") == NULL;
}

void race_reads_note(struct race_reads *reads, const struct wire_request *request)
{
    if (request->kind == WIRE_WRITE) {
        reads->has_written = true;
    }
    if (request->kind != WIRE_READ && request->kind != WIRE_WAIT) {
        return;
    }
    if (reads->has_written) {
        reads->step_begin = reads->count;
        reads->has_written = false;
    }
    for (uint32_t i = 0; i < request->spans_count; i++) {
        struct wire_span *read = &reads->ring[reads->count++ % RACE_READS_MAX];

        *read = request->spans[i];
        read->is_exact = is_exact(request);
    }
}

void race_begin(struct race *r, uint32_t copy, const struct race_reads *reads,
                const struct wire_request *write, uint32_t changes, uint64_t now_ms)
{
    const uint64_t oldest =
        reads->count - KV_MIN(reads->count, (uint64_t)RACE_READS_MAX);
    uint32_t length_ms = changes > 0 ? RACE_HOLD_MS_MAX : 0;

    if (write->deadline_ms != 0) {
        length_ms = KV_MIN(length_ms, write->deadline_ms / 2);
    }
    *r = (struct race){.write = *write,
                       .copy = copy,
                       .end_ms = now_ms + length_ms,
                       .is_open = true,
                       .changes_left = changes,
                       .record = r->record};
    if (changes > 0) {
        r->record.held++;
        r->record.hold.ms = now_ms;
        snprintf(r->record.hold.text, sizeof r->record.hold.text,
                 "kvjepsen held copy %u's %s for up to %.1f s, which can exceed a "
                 "client's timeout.",
                 copy, wire_text(write).text, (double)length_ms / MS_PER_S);
    }
    for (uint64_t i = oldest; i < reads->count; i++) {
        const struct wire_span *read = &reads->ring[i % RACE_READS_MAX];

        /* The steps of threads interleave, so an older read of the same key counts. */
        if (i >= reads->step_begin || wire_touches(write, read)) {
            r->reads[r->reads_count++] = *read;
        }
    }
}

bool race_is_active(const struct race *r, uint64_t now_ms)
{
    return r->is_open && now_ms < r->end_ms + RACE_ANSWER_MS;
}

bool race_is_retry(const struct race *r, const struct wire_request *request,
                   uint64_t now_ms)
{
    return race_is_active(r, now_ms) && request->call != 0 &&
           request->call == r->write.call;
}

/* Returns the read that a write changes, preferably one of the held write's own keys,
 * or NULL. */
static const struct wire_span *changed_find(const struct race *r,
                                            const struct wire_request *write)
{
    const struct wire_span *changed = NULL;

    for (const struct wire_span *read = r->reads; read < r->reads + r->reads_count;
         read++) {
        if (wire_touches(write, read) &&
            (changed == NULL || wire_touches(&r->write, read))) {
            changed = read;
        }
    }
    return changed;
}

static void rival_note(struct race *r, uint32_t copy, const struct wire_request *write,
                       uint64_t now_ms)
{
    const struct wire_span *changed = changed_find(r, write);

    r->has_rival = true;
    if (changed == NULL) {
        return;
    }
    if (r->if_applied.text[0] == '\0') {
        r->record.overtaken++;
    }
    r->hazard = wire_touches(&r->write, changed) ? RACE_LOST_UPDATE : RACE_SKEW;
    snprintf(r->if_applied.text, sizeof r->if_applied.text,
             "kvjepsen held copy %u's %s until copy %u's %s%s %s changed what copy %u "
             "had read, and the held write was still applied. If it depends on that "
             "read, it needs a comparison.",
             r->copy, wire_text(&r->write).text, copy,
             copy == r->copy ? "concurrent " : "", wire_text(write).text,
             changed->is_exact && is_exact(write) ? "had" : "may have", r->copy);
    if (--r->changes_left == 0) {
        r->end_ms = now_ms;
    }
}

void race_response(struct race *r, uint32_t copy, const struct wire_message *response,
                   uint64_t now_ms)
{
    const uint64_t number = response->request.number;

    if (!r->is_open) {
        return;
    }
    if (number == r->write.number) {
        r->is_open =
            !response->is_ok; /* After an error, another attempt may succeed. */
        if (response->has_effect && r->if_applied.text[0] != '\0') {
            r->if_applied.ms = now_ms;
            r->record.findings[r->hazard] = r->if_applied;
        }
        return;
    }
    /* A write that was sent earlier may have been applied before the read. */
    if (number > r->write.number && response->has_effect && now_ms < r->end_ms) {
        rival_note(r, copy, &response->request, now_ms);
    }
}

void race_release(struct race *r, bool has_lost_lock, uint64_t now_ms)
{
    r->end_ms = now_ms;
    /* A token remains valid until the key's group has seen a newer one. */
    if (!has_lost_lock || r->write.is_fenced) {
        return;
    }
    r->hazard = RACE_UNFENCED;
    snprintf(r->if_applied.text, sizeof r->if_applied.text,
             "kvjepsen held copy %u's %s until that copy had lost its lock, and the "
             "write was still applied, because it had no fencing token.",
             r->copy, wire_text(&r->write).text);
}
