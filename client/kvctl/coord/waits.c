/* client/kvctl/coord/waits.c - `kvctl waits` and `kvctl election --follow`. */
#include <stdio.h>
#include <stdlib.h>

#include "client/kvctl/coord/commands.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cause.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "common/util/text.h"
#include "rpc/waits.h"

enum {
    WAITS_HOLDERS_SHOWN = 3, /* Per table cell. */
    FOLLOW_WAIT_MS = 3000,   /* Long poll; bounds the wait on an unresponsive node. */
    FOLLOW_PAUSE_MS = 200,   /* After an error. */
};

/* ---- kvctl waits ---- */

struct waiter {
    struct rpc_wait says;
    struct rpc_wait lock;
    struct kv_bytes holders; /* The rest of the list, from the lock's first holder. */
};

static struct kv_view view_of(struct kv_bytes bytes)
{
    return kv_mem(bytes.data, bytes.len);
}

static bool holder_next(struct kv_bytes *io_rest, struct rpc_wait *out)
{
    return rpc_wait_next(io_rest, out) && out->kind == RPC_WAIT_HOLDER;
}

static int longest_first(const void *left, const void *right)
{
    const struct waiter *a = left, *b = right;
    int by_name = kv_bytes_compare(a->lock.text, b->lock.text);

    if (a->says.age_ms != b->says.age_ms) {
        return a->says.age_ms > b->says.age_ms ? -1 : 1;
    }
    if (by_name != 0) {
        return by_name;
    }
    return a->says.number - b->says.number;
}

/* Counts the waiters, and writes them to `out` unless that is NULL. */
static uint32_t waiters_read(struct kv_bytes list, struct waiter *out,
                             bool *out_is_truncated)
{
    struct waiter w = {0};
    uint32_t count = 0;

    while (rpc_wait_next(&list, &w.says)) {
        if (w.says.kind == RPC_WAIT_LOCK) {
            w.lock = w.says;
            w.holders = list;
        } else if (w.says.kind == RPC_WAIT_WAITER) {
            if (out != NULL) {
                out[count] = w;
            }
            count++;
        }
        *out_is_truncated = w.says.kind == RPC_WAIT_CUT;
    }
    return count;
}

static json_t *claim_json(const char *name, struct kv_bytes text, uint64_t token)
{
    json_t *one = json_object();

    ctl_json_bytes(one, name, view_of(text));
    ctl_json_set(one, "token", json_integer((json_int_t)token));
    return one;
}

static json_t *waiter_json(const struct waiter *w)
{
    json_t *out = json_object(), *holders = json_array(), *under = json_array();
    struct kv_bytes rest = w->holders;
    struct rpc_under held;
    struct rpc_wait holder;

    while (holder_next(&rest, &holder)) {
        (void)json_array_append_new(holders, claim_json("who", holder.text, holder.id));
    }
    for (rest = w->says.under; rpc_under_next(&rest, &held);) {
        (void)json_array_append_new(under, claim_json("lock", held.lock, held.token));
    }
    ctl_json_bytes(out, "who", view_of(w->says.text));
    ctl_json_bytes(out, "lock", view_of(w->lock.text));
    ctl_json_set(out, "permits", json_integer(w->lock.number));
    ctl_json_set(out, "place", json_integer(w->says.number));
    ctl_json_set(out, "since_ms", json_integer(w->says.age_ms));
    ctl_json_set(out, "holders", holders);
    ctl_json_set(out, "under", under);
    return out;
}

static const char *joined(struct ctl *ctl, const char *list, struct kv_bytes next)
{
    return ctl_text(ctl, "%s%s%s", list, list[0] == '\0' ? "" : ", ",
                    ctl_escape(ctl, view_of(next)));
}

static void waiter_row(struct ctl *ctl, struct ctl_table *t, const struct waiter *w)
{
    const char *holders = "", *under = "";
    struct kv_bytes rest = w->holders;
    char span[TEXT_AMOUNT_BYTES];
    struct rpc_under held;
    struct rpc_wait holder;

    for (int i = 0; i <= WAITS_HOLDERS_SHOWN && holder_next(&rest, &holder); i++) {
        holders = joined(ctl, holders,
                         i < WAITS_HOLDERS_SHOWN ? holder.text : kv_bytes_str("..."));
    }
    for (rest = w->says.under; rpc_under_next(&rest, &held);) {
        under = joined(ctl, under, held.lock);
    }
    ctl_table_row(
        t, (const char *const[]){ctl_escape(ctl, view_of(w->says.text)),
                                 ctl_text(ctl, "%s, place %u",
                                          w->lock.number > 1 ? "semaphore" : "lock",
                                          w->says.number),
                                 ctl_escape(ctl, view_of(w->lock.text)), holders,
                                 ctl_text(ctl, "%s", text_span(w->says.age_ms, span)),
                                 under[0] == '\0' ? "-" : under});
}

static void waiters_print(struct ctl *ctl, const struct waiter *all, uint32_t count,
                          bool is_truncated)
{
    const char *const heads[] = {"WHO", "WAITS", "FOR", "HELD BY", "SINCE", "HOLDS"};
    struct ctl_table t;

    if (ctl->format == CTL_JSON) {
        json_t *out = json_object(), *waits = json_array();

        for (uint32_t i = 0; i < count; i++) {
            (void)json_array_append_new(waits, waiter_json(&all[i]));
        }
        ctl_json_set(out, "waits", waits);
        ctl_json_set(out, "more", json_boolean(is_truncated));
        ctl_json_print(out);
        return;
    }
    if (count == 0) {
        printf("no clients are waiting\n");
    } else {
        ctl_table_begin(&t, ctl, count, heads, (int)KV_ARRAY_COUNT(heads));
        for (uint32_t i = 0; i < count; i++) {
            waiter_row(ctl, &t, &all[i]);
        }
        ctl_table_print(&t);
    }
}

int ctl_waits(struct ctl *ctl)
{
    const struct kv_result *r;
    struct kv_bytes list;
    struct waiter *all;
    bool is_truncated = false;
    uint32_t count;
    int status = ctl_call(ctl, kv_request_make(KV_OP_WAITS, kv_nil()), &r);

    if (status != CTL_OK) {
        return status;
    }
    list = kv_bytes(r->value.data, r->value.len);
    count = waiters_read(list, NULL, &is_truncated);
    all = arena_alloc(&ctl->arena, (count + 1) * sizeof *all);
    if (all == NULL) {
        status = ctl_fail(CTL_DATA, "out of memory");
    } else {
        qsort(all, waiters_read(list, all, &is_truncated), sizeof *all, longest_first);
        waiters_print(ctl, all, count, is_truncated);
    }
    if (status == CTL_OK && is_truncated) {
        status = ctl_fail(CTL_DATA, "the list of waiters is truncated; to inspect one "
                                    "lock, use: kvctl lock info NAME");
    }
    kv_result_free(r);
    return status;
}

/* ---- kvctl election NAME --follow ---- */

/* Allocates nothing from the arena, because --follow runs indefinitely. */
static int leader_print(const struct ctl *ctl, const struct kv_result *r)
{
    const struct kv_item *leader =
        r->items_count == 0 ? NULL : &r->items[r->items_count - 1];

    if (ctl->format == CTL_JSON) {
        json_t *out = json_object();

        ctl_json_set(out, "token", json_integer((json_int_t)r->token));
        if (leader != NULL) {
            ctl_json_bytes(out, "owner", leader->key);
            ctl_json_bytes(out, "value", leader->value);
        }
        ctl_json_print(out);
    } else {
        printf("%llu", (unsigned long long)r->token);
        if (leader != NULL) {
            printf(" ");
            ctl_print_escaped(leader->value);
        }
        printf("\n");
    }
    return ctl_flush(CTL_OK);
}

static int follow(struct ctl *ctl, uint64_t lines_max)
{
    struct kv_request q = kv_lock_info(kv_str(ctl->words[0]));
    bool has_reported = false;
    uint64_t lines = 0;
    int status = CTL_OK;

    while (status == CTL_OK && lines < lines_max) {
        const struct kv_result *r;

        status = ctl_loop_call(ctl, q, &r);
        if (status != CTL_OK) {
            return status;
        }
        if (r->error == 0 && (lines == 0 || r->token != q.lock_token)) {
            lines++;
            status = leader_print(ctl, r);
            q = kv_lock_next(q.key, r->token, FOLLOW_WAIT_MS);
        } else if (r->error != 0 && (lines == 0 || ctl_error_is_final(r->error))) {
            status = ctl_result_fail(ctl, r);
        } else if (r->error != 0) {
            if (!has_reported) {
                ctl_say_cause(r->text, "the last line may be out of date; retrying");
            }
            ctl_loop_turn(ctl, FOLLOW_PAUSE_MS);
        }
        has_reported = r->error != 0;
        kv_result_free(r);
    }
    return status;
}

int ctl_election_follow(struct ctl *ctl)
{
    uint64_t lines_max = UINT64_MAX;
    int status;

    if (!ctl_has(ctl, CTL_OPT_FOLLOW) || ctl->words_count != 1 ||
        ctl_has(ctl, CTL_OPT_TTL) || ctl_has(ctl, CTL_OPT_WAIT) ||
        (ctl_has(ctl, CTL_OPT_COUNT) &&
         (!ctl_number_parse(ctl->values[CTL_OPT_COUNT], UINT32_MAX, &lines_max) ||
          lines_max == 0))) {
        return ctl_fail(CTL_USAGE, "usage: kvctl election NAME --follow [--count N]");
    }
    ctl->is_long_running = true;
    status = ctl_loop_open(ctl);
    if (status != CTL_OK) {
        return status;
    }
    status = ctl_open(ctl);
    if (status != CTL_OK) {
        return status;
    }
    return follow(ctl, lines_max);
}
