/* jepsen/env/trigger.c - counts the faults at each site; see trigger.h. */
#include "jepsen/env/trigger.h"

#include <ctype.h>

#include "common/base/hash.h"

enum {
    /* A client gives up a little before or after the deadline that it has named. */
    SLACK_MS = 400,
    SLACK_DIVISOR = 20,
    BRIEF_MS = 1000, /* The length of a fault that no deadline determines. */
    SURVEY_MS = 600, /* For so long, a fault waits for a site that has had none. */
    RECENT_MS = 2500,
    HOLDS_MAX = 9, /* At each site, for one order. */
    CHANGES_MAX = 3,
};

/* ---- sites ---- */

/* Omits what varies between the requests of one line: the part of the key after its
 * last separator, and each word that has a digit. */
static uint64_t shape_of(const struct wire_request *request)
{
    uint64_t shape = kv_hash64(request->method, strlen(request->method));
    const uint8_t *key = request->key;
    size_t len = request->key_len, begin = 0;
    bool has_digit = false;

    for (size_t i = 0; i < request->key_len; i++) {
        if (key[i] == '/' || key[i] == ':') {
            len = i;
        }
    }
    for (size_t i = 0; i <= len; i++) {
        if (i < len && isalnum(key[i])) {
            has_digit = has_digit || isdigit(key[i]);
            continue;
        }
        if (!has_digit && i > begin) {
            shape = kv_hash64_seed(key + begin, i - begin, shape);
        }
        begin = i + 1;
        has_digit = false;
    }
    return shape;
}

static uint32_t site_find(struct trigger *t, uint64_t shape, uint64_t previous_shape)
{
    for (uint32_t i = 0; i < t->sites_count; i++) {
        if (t->sites[i].shape == shape &&
            t->sites[i].previous_shape == previous_shape) {
            return i;
        }
    }
    if (t->sites_count < TRIGGER_SITES_MAX) {
        t->sites[t->sites_count++] =
            (struct trigger_site){.shape = shape, .previous_shape = previous_shape};
    }
    return t->sites_count - 1;
}

bool trigger_knows(const struct trigger *t, enum wire_kind kind)
{
    for (uint32_t i = 0; i < t->sites_count; i++) {
        if (t->sites[i].kind == kind) {
            return true;
        }
    }
    return false;
}

static uint32_t crashes_of(const struct trigger_site *site, bool is_after)
{
    return is_after ? site->crashes_after : site->hits[TRIGGER_CRASH];
}

static bool lacks_crash(const struct trigger *t, const struct trigger_site *site,
                        bool is_after)
{
    if (t->order.crashes_max > 0) {
        return crashes_of(site, is_after) < t->order.crashes_max;
    }
    for (const struct trigger_site *s = t->sites; s < t->sites + t->sites_count; s++) {
        if (s->shape == site->shape && crashes_of(s, is_after) > 0) {
            return false;
        }
    }
    return true;
}

static bool is_target(const struct trigger *t, const struct trigger_site *site)
{
    const bool is_write = site->kind == WIRE_WRITE;

    switch (t->order.kind) {
    case TRIGGER_CRASH:
        return lacks_crash(t, site, false) ||
               (site->has_effect && lacks_crash(t, site, true));
    case TRIGGER_LOSS:
        return is_write && site->has_effect;
    case TRIGGER_REFUSAL:
        if (site->kind == WIRE_READ) {
            return !t->order.prefers_writes || !trigger_knows(t, WIRE_WRITE);
        }
        return is_write;
    case TRIGGER_RACE:
        return is_write && site->has_read && site->holds < HOLDS_MAX;
    case TRIGGER_PAUSE:
        return is_write && site->is_locked;
    default:
        return false;
    }
}

/* How often the order's fault has struck at this site, or at another of its shape. */
static uint32_t coverage_of(const struct trigger *t, const struct trigger_site *site)
{
    const enum trigger_kind kind = t->order.kind;
    uint32_t coverage = site->hits[kind];

    for (const struct trigger_site *s = t->sites; s < t->sites + t->sites_count; s++) {
        if (s->shape != site->shape) {
            continue;
        }
        coverage += 2 * s->hits[kind];
        /* A lost response has shown whether this line handles errors at all. */
        if (kind == TRIGGER_REFUSAL) {
            coverage += s->hits[TRIGGER_LOSS];
        }
    }
    return coverage;
}

/* Will `other` probably occur again soon? That holds for the rest of the loop that
 * `site` is in, and for the recent sites of other threads. */
static bool is_active(const struct trigger_site *other, const struct trigger_site *site,
                      uint64_t now_ms)
{
    return other->seen > site->seen || now_ms < other->seen_ms + RECENT_MS;
}

static bool is_least_covered(const struct trigger *t, const struct trigger_site *site,
                             uint64_t now_ms)
{
    const uint32_t coverage = coverage_of(t, site);

    if (coverage == 0) {
        return true;
    }
    /* The previous fault may have cut an iteration short, or blocked other threads. */
    if (site->seen <= t->armed_requests || now_ms < t->armed_ms + SURVEY_MS) {
        return false;
    }
    for (const struct trigger_site *s = t->sites; s < t->sites + t->sites_count; s++) {
        if (is_active(s, site, now_ms) && is_target(t, s) &&
            coverage_of(t, s) < coverage) {
            return false;
        }
    }
    return true;
}

bool trigger_has_target(const struct trigger *t)
{
    for (uint32_t i = 0; i < t->sites_count; i++) {
        if (is_target(t, &t->sites[i])) {
            return true;
        }
    }
    return false;
}

/* ---- shots ---- */

void trigger_arm(struct trigger *t, struct trigger_order order, uint64_t now_ms)
{
    t->armed_ms = now_ms;
    t->order = order;
    t->shot = (struct trigger_shot){0};
    t->armed_requests = t->requests;
    t->has_looped = false;
    for (uint32_t i = 0; i < t->sites_count; i++) {
        t->sites[i].holds = 0;
    }
}

static void fire(struct trigger *t, uint32_t copy, const struct wire_request *request,
                 uint64_t now_ms)
{
    struct trigger_shot *shot = &t->shot;
    const uint32_t wait_ms = request->deadline_ms;

    *shot = (struct trigger_shot){
        .copy = copy,
        .request = wire_text(request),
        .shape = shape_of(request),
        .call = request->call,
        .is_hidden = wait_ms > TRIGGER_DEADLINE_MS_MAX,
        .deadline_ms = now_ms + wait_ms - wait_ms / SLACK_DIVISOR,
        .end_ms = now_ms + wait_ms + wait_ms / SLACK_DIVISOR + SLACK_MS,
    };
    if (wait_ms == 0 || shot->is_hidden) {
        shot->end_ms = now_ms + BRIEF_MS;
    }
}

static enum trigger_action race_aim(struct trigger *t, struct trigger_sender sender,
                                    const struct wire_request *request, uint64_t now_ms)
{
    struct trigger_site *site = &t->sites[request->site];

    if (race_is_active(&t->race, now_ms) || !is_target(t, site) ||
        !is_least_covered(t, site, now_ms)) {
        return TRIGGER_PASS;
    }
    /* Some races need several writes, such as those that take the last free seats. */
    race_begin(&t->race, sender.copy, &sender.past->reads, request,
               1 + site->hits[TRIGGER_RACE] % CHANGES_MAX, now_ms);
    site->hits[TRIGGER_RACE]++;
    site->holds++;
    return TRIGGER_DELAY;
}

/* Decides about a request while the trigger waits. */
static enum trigger_action request_aim(struct trigger *t, struct trigger_sender sender,
                                       struct wire_request *request, uint64_t now_ms)
{
    const enum trigger_kind kind = t->order.kind;
    struct trigger_site *site = &t->sites[request->site];
    bool fires;

    if (kind == TRIGGER_RACE) {
        return race_aim(t, sender, request, now_ms);
    }
    if (kind == TRIGGER_LOSS) {
        request->is_chosen =
            request->kind == WIRE_WRITE && is_least_covered(t, site, now_ms);
        return TRIGGER_PASS;
    }
    if (kind == TRIGGER_CRASH) {
        fires = lacks_crash(t, site, false);
    } else {
        fires = is_target(t, site) && is_least_covered(t, site, now_ms) &&
                (kind != TRIGGER_REFUSAL || request->is_refusable);
    }
    if (!fires) {
        return TRIGGER_PASS;
    }
    site->hits[kind]++;
    fire(t, sender.copy, request, now_ms);
    if (kind == TRIGGER_PAUSE) {
        race_begin(&t->race, sender.copy, &sender.past->reads, request, 0, now_ms);
    }
    return kind == TRIGGER_REFUSAL ? TRIGGER_REFUSE : TRIGGER_FREEZE;
}

static bool is_striking(const struct trigger *t, enum trigger_kind kind, uint32_t copy,
                        uint64_t now_ms)
{
    return t->order.kind == kind && t->shot.copy == copy && now_ms < t->shot.end_ms;
}

enum trigger_action trigger_request(struct trigger *t, struct trigger_sender sender,
                                    struct wire_request *request, uint64_t now_ms)
{
    enum trigger_action action = TRIGGER_PASS;
    struct trigger_site *site;
    uint64_t shape;

    if (request->kind == WIRE_OTHER || request->kind == WIRE_RENEW) {
        return TRIGGER_PASS;
    }
    /* A client that gets no response sends the write to the other nodes. */
    if (race_is_retry(&t->race, request, now_ms)) {
        request->site = t->race.write.site;
        request->number = t->race.write.number;
        return TRIGGER_DELAY;
    }
    shape = shape_of(request);
    /* Reads do not identify their call, so all requests of the shape are refused. */
    if (is_striking(t, TRIGGER_REFUSAL, sender.copy, now_ms) &&
        shape == t->shot.shape && request->is_refusable) {
        return TRIGGER_REFUSE;
    }
    /* A watch usually has its own thread, so it neither follows nor precedes a line. */
    if (request->kind == WIRE_WAIT) {
        request->site = site_find(t, shape, 0);
    } else {
        request->site = site_find(t, shape, sender.past->previous_shape);
        sender.past->previous_shape = shape;
    }
    request->number = ++t->requests;
    race_reads_note(&sender.past->reads, request);
    site = &t->sites[request->site];
    site->kind = request->kind;
    site->is_locked = sender.is_locked;
    site->has_read = sender.past->reads.count > 0;
    if (t->order.kind != TRIGGER_NONE && t->shot.copy == 0) {
        action = request_aim(t, sender, request, now_ms);
    }
    /* Waiting for a lock or a change repeats a request without any progress. */
    if (site->seen > t->armed_requests && request->kind != WIRE_WAIT &&
        request->kind != WIRE_ACQUIRE) {
        t->has_looped = true;
    }
    site->seen = request->number;
    site->seen_ms = now_ms;
    return action;
}

enum trigger_action trigger_response(struct trigger *t, uint32_t copy,
                                     const struct wire_message *response,
                                     uint64_t now_ms)
{
    const struct wire_request *request = &response->request;
    struct trigger_site *site = &t->sites[request->site];

    if (request->kind != WIRE_WRITE) {
        return TRIGGER_PASS;
    }
    race_response(&t->race, copy, response, now_ms);
    /* If nobody else writes, further holds of this line would only take time. */
    if (request->number == t->race.write.number && !t->race.has_rival) {
        site->holds = HOLDS_MAX;
    }
    if (is_striking(t, TRIGGER_LOSS, copy, now_ms) && request->call == t->shot.call &&
        request->call != 0 && request->deadline_ms != 0) {
        return TRIGGER_DROP;
    }
    site->has_effect = response->has_effect;
    if (t->shot.copy != 0 || !response->has_effect) {
        return TRIGGER_PASS;
    }
    if (t->order.kind == TRIGGER_CRASH && lacks_crash(t, site, true)) {
        site->crashes_after++;
        fire(t, copy, request, now_ms);
        t->shot.is_after = true;
        return TRIGGER_FREEZE;
    }
    if (t->order.kind == TRIGGER_LOSS && request->is_chosen) {
        site->hits[TRIGGER_LOSS]++;
        fire(t, copy, request, now_ms);
        /* A client that names no deadline might wait forever. */
        return request->deadline_ms != 0 ? TRIGGER_DROP : TRIGGER_RESET;
    }
    return TRIGGER_PASS;
}
