/* client/kvctl/backup/restore_put.c - pipelines the puts of a backup's keys.
 *
 * Each key occurs once, so their order does not matter. No key is begun after the
 * first failure. */
#include <stdio.h>
#include <uv.h>

#include "client/kvctl/backup/restore.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/loop.h"
#include "common/base/hash.h"
#include "common/io/monotonic.h"

enum {
    PUTTER_TURN_LINES = 32,
    /* Tolerated difference between the leader's clock and ours. */
    PUTTER_DRIFT_MS = 1000,
    PUTTER_DRIFT_DIVISOR = 1000 * 1000,
};

struct putter_slot {
    struct putter *putter;
    struct putter_slot *next; /* In the free list. */
    struct window_ticket ticket;
    /* For reading back: */
    struct sum sum;   /* count is 0 if the key is not read back. */
    uint64_t ttl_ms;  /* The TTL of the put. */
    uint64_t sent_at; /* Time of the put, from monotonic_ms(). */
    size_t key_len;
    uint8_t key[KV_KEY_BYTES_MAX];
};

/* ---- shared helpers ---- */

void sum_add(struct sum *s, struct kv_view key, struct kv_view value)
{
    uint64_t seed = kv_hash64(key.data, key.len);

    s->count++;
    if (filter_is_head(value)) {
        s->hash += filter_hash(value, seed);
    } else {
        s->hash += kv_hash64_seed(value.data, value.len, seed);
    }
}

const char *restore_count(struct ctl *ctl, uint64_t count, const char *one)
{
    const char *rest = "";

    if (one != NULL) {
        rest = ctl_text(ctl, " %s%s", one, count == 1 ? "" : "s");
    }
    for (; count >= 1000; count /= 1000) {
        rest = ctl_text(ctl, ",%03u%s", (unsigned)(count % 1000), rest);
    }
    return ctl_text(ctl, "%u%s", (unsigned)count, rest);
}

int restore_call(struct ctl *ctl, struct kv_request request,
                 const struct kv_result **out)
{
    int status;

    uv_update_time(ctl_loop_uv(ctl));
    request.deadline_ms = ctl->timeout_ms;
    status = ctl_wait(ctl, request, out);
    if (status == CTL_OK && (*out)->error != 0) {
        status = ctl_result_fail(ctl, *out);
        kv_result_free(*out);
        *out = NULL;
    }
    return status;
}

/* ---- responses ---- */

/* Returns true if nothing has failed yet, and then ends the progress line so that a
 * message can follow. */
static bool fails_first(struct putter *p)
{
    if (p->status == CTL_OK) {
        ctl_progress_end(&p->progress);
        p->progress.shown_ms = 0;
    }
    return p->status == CTL_OK;
}

static void slot_end(struct putter_slot *slot, const struct kv_result *r)
{
    struct putter *p = slot->putter;

    if (r->error != 0 && fails_first(p)) {
        p->status = ctl_result_fail(p->ctl, r);
    }
    flight_end(&p->flight, slot->ticket, r);
    slot->next = p->free;
    p->free = slot;
}

/* Compares a key that was read back with the slot's put. Returns NULL, or how the key
 * differs. */
static const char *read_back_compare(const struct putter_slot *slot,
                                     const struct kv_result *r)
{
    /* The relative part covers a TTL that the server cut at the latest expiry time. */
    uint64_t drift_ms = PUTTER_DRIFT_MS + slot->ttl_ms / PUTTER_DRIFT_DIVISOR;
    uint64_t passed_ms = monotonic_ms() - slot->sent_at + drift_ms;
    uint64_t left_ms = kv_result_ttl_ms(r);
    struct sum sum = {0};

    if (!r->found) {
        return passed_ms >= slot->ttl_ms ? NULL : "as missing";
    }
    sum_add(&sum, kv_mem(slot->key, slot->key_len), r->value);
    if (sum.hash != slot->sum.hash) {
        return "with a different value";
    }
    if (left_ms == 0) {
        return "without its TTL";
    }
    if (left_ms > slot->ttl_ms + drift_ms ||
        slot->ttl_ms - KV_MIN(left_ms, slot->ttl_ms) > passed_ms) {
        return "with a different TTL";
    }
    return NULL;
}

static void on_get(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct putter_slot *slot = ctx;
    struct putter *p = slot->putter;
    const char *difference = NULL;

    (void)client;
    if (r->error == 0) {
        difference = read_back_compare(slot, r);
    }
    if (difference != NULL && fails_first(p)) {
        p->status = ctl_fail(
            CTL_DATA, "verification failed: key \"%s\" was written but reads back %s",
            ctl_escape(p->ctl, kv_mem(slot->key, slot->key_len)), difference);
    }
    slot_end(slot, r);
}

static void start_fail(struct putter *p)
{
    if (fails_first(p)) {
        p->status = ctl_fail(CTL_DATA, "%s", kv_last_error(p->ctl->client));
    }
}

static void on_put(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct putter_slot *slot = ctx;
    struct putter *p = slot->putter;
    struct kv_request get = kv_get(kv_mem(slot->key, slot->key_len));

    if (r->error == 0 && slot->sum.count > 0 && p->status == CTL_OK) {
        get.level = KV_LEVEL_LINEARIZABLE;
        get.change = slot->ttl_ms > KV_TTL_MS_MAX ? KV_CHANGE_LONG_TTL : 0;
        get.deadline_ms = p->ctl->timeout_ms;
        if (kv_start(client, get, on_get, slot) == 0) {
            return;
        }
        start_fail(p);
    }
    slot_end(slot, r);
}

/* ---- putting ---- */

int putter_init(struct putter *p, struct ctl *ctl, const struct source *source)
{
    struct putter_slot *slots;
    struct flight flight;
    int status = flight_init(&flight, ctl);

    if (status != CTL_OK) {
        return status;
    }
    slots = arena_zalloc(&ctl->arena, flight.puts_max * sizeof *slots);
    if (slots == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    *p = (struct putter){.ctl = ctl,
                         .source = source,
                         .flight = flight,
                         .updates = {.ctl = ctl, .is_blind = true},
                         .put = kv_put(kv_nil(), kv_nil()),
                         .progress = {.what = "keys written"}};
    for (uint64_t i = 0; i < flight.puts_max; i++) {
        slots[i].putter = p;
        slots[i].next = p->free;
        p->free = &slots[i];
    }
    return CTL_OK;
}

static void loop_run(struct putter *p, uv_run_mode mode)
{
    int signal;

    (void)uv_run(ctl_loop_uv(p->ctl), mode);
    signal = ctl_loop_signal(p->ctl);
    if (signal != 0) {
        p->ctl->ended_by = signal;
        if (fails_first(p)) {
            p->status = CTL_UNKNOWN;
        }
    }
    if (p->status == CTL_OK) {
        p->progress.percent = (int)(p->source->at * 100 / p->source->bytes);
        ctl_progress_show(&p->progress, p->updates.written);
    }
}

int putter_turn(struct putter *p)
{
    if (++p->turns % PUTTER_TURN_LINES == 0) {
        loop_run(p, UV_RUN_NOWAIT);
    }
    return p->status;
}

/* Returns the time from which the key's remaining TTL is measured. */
static uint64_t ttl_origin_ms(const struct putter *p, const struct backup_line *l)
{
    uint64_t moment_ms = p->source->end.moment_ms;

    /* The real expiry time of a capped TTL is unknown. */
    if (!p->keeps_expiry || backup_ttl_is_capped(&p->source->header, l)) {
        return moment_ms;
    }
    return KV_MAX(moment_ms, ctl_clock_ms());
}

/* Returns the key's remaining TTL, at least 1 ms; 0 if it has none. */
static uint64_t ttl_of(const struct putter *p, const struct backup_line *l)
{
    uint64_t origin_ms;

    if (l->until_ms == 0) {
        return 0;
    }
    origin_ms = ttl_origin_ms(p, l);
    return l->until_ms > origin_ms ? l->until_ms - origin_ms : 1;
}

static bool put_admit(struct putter *p)
{
    /* A read starts in a callback, which cannot wait for room on its connection. */
    if (p->reads_back && p->flight.puts >= KV_INFLIGHT_PER_CONN_MAX) {
        return false;
    }
    return flight_admit(&p->flight);
}

static void puts_wait(struct putter *p)
{
    while (p->flight.puts > 0 && p->ctl->ended_by == 0) {
        loop_run(p, UV_RUN_ONCE);
    }
}

/* Returns false after a failure or a signal. */
static bool put_start(struct putter *p, struct kv_request put, struct putter_slot *slot)
{
    while (p->status == CTL_OK) {
        int rc;

        uv_update_time(ctl_loop_uv(p->ctl)); /* The deadline starts at loop time. */
        rc = update_start(&p->updates, p->ctl->client, put, on_put, slot);
        if (rc == 0) {
            return true;
        }
        if (rc == KV_ERR_BUSY && p->flight.puts > 0) {
            loop_run(p, UV_RUN_ONCE); /* The connection to a node is full. */
        } else {
            start_fail(p);
        }
    }
    return false;
}

static int key_put(struct putter *p, const struct backup_line *l)
{
    uint64_t ttl_ms = ttl_of(p, l);
    struct kv_request request = kv_with_ttl(p->put, ttl_ms);
    struct putter_slot *slot;

    while (p->status == CTL_OK && !put_admit(p)) {
        loop_run(p, UV_RUN_ONCE);
    }
    if (p->status != CTL_OK) {
        return p->status;
    }
    request.key = l->key;
    request.value = l->value;
    if (backup_ttl_is_capped(&p->source->header, l)) {
        p->capped++;
    }
    request.deadline_ms = p->ctl->timeout_ms;
    slot = p->free;
    slot->sum = (struct sum){0};
    if (p->reads_back && ttl_ms != 0) {
        KV_ASSERT(l->key.len <= sizeof slot->key);
        sum_add(&slot->sum, l->key, l->value);
        slot->ttl_ms = ttl_ms;
        slot->sent_at = monotonic_ms();
        slot->key_len = l->key.len;
        memcpy(slot->key, l->key.data, l->key.len);
    }
    p->free = slot->next; /* Other slots may become free meanwhile. */
    if (!put_start(p, request, slot)) {
        return p->status;
    }
    slot->ticket = flight_begin(&p->flight, &request);
    return putter_turn(p);
}

int putter_put(struct putter *p, const struct backup_line *l)
{
    int status;

    if (l->kind == BACKUP_KEY && p->keeps_expiry && l->until_ms != 0 &&
        l->until_ms <= ttl_origin_ms(p, l)) {
        p->expired++;
        return putter_turn(p);
    }
    if (p->updates.is_dry_run) { /* It loads no bits of filters. */
        if (l->kind != BACKUP_KEY) {
            return putter_turn(p);
        }
        return key_put(p, l);
    }
    if (l->kind == BACKUP_KEY) {
        status = filters_note(&p->filters, l);
        if (status != CTL_OK) {
            return status;
        }
        return key_put(p, l);
    }
    puts_wait(p);
    if (p->status != CTL_OK) {
        return p->status;
    }
    return filters_put(&p->filters, p->ctl, l);
}

int putter_end(struct putter *p, int status)
{
    if (status != CTL_OK) {
        p->status = status;
    }
    puts_wait(p);
    p->status = filters_end(&p->filters, p->ctl, p->status);
    ctl_progress_end(&p->progress);
    p->progress.shown_ms = 0;
    return p->status;
}

void putter_warn(const struct putter *p)
{
    if (p->capped > 0) {
        ctl_say("the TTL of %s may be too short: a backup of feature level %u records "
                "at most 49 days; set longer TTLs again with EXPIRE",
                restore_count(p->ctl, p->capped, "key"), p->source->header.level);
    }
}
