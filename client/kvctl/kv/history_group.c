/* client/kvctl/kv/history_group.c - chooses replicas and fetches their pages. */
#include "client/kvctl/kv/history_group.h"

#include <stdio.h>
#include <uv.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/out.h"
#include "common/io/monotonic.h"

enum {
    RETRY_PAUSE_MS = 50,
};

/* The outcome of asking each replica once. */
struct round {
    bool has_advanced;
    /* The replica that reaches furthest back, of those that lack the next change. */
    uint32_t nearest_node;
    struct history_page nearest;
    uint32_t silent_node;
    uint32_t slow_node; /* It has the next change, but has not read it in time. */
    const struct kv_result *error; /* The last one, or NULL. */
};

void history_group_init(struct history_group *r, const struct kv_group *group,
                        uint64_t end_rev)
{
    /* The leader has every acknowledged write, and the most exact times. */
    *r = (struct history_group){.group = group,
                                .end_rev = end_rev,
                                .node = group->leader,
                                .needs_layout = end_rev == 0};
}

void history_group_close(struct history_group *r)
{
    kv_result_free(r->page);
    r->page = NULL;
}

static bool is_silent(const struct history_scan *scan, uint32_t node)
{
    for (uint32_t i = 0; i < scan->silent_count; i++) {
        if (scan->silent[i] == node) {
            return true;
        }
    }
    return false;
}

static int page_request(struct history_scan *scan, const struct history_group *r,
                        uint32_t node, const struct kv_result **out)
{
    struct kv_request request = kv_request_make(KV_OP_HISTORY, scan->key);
    struct kv_extension extension = {.limit_bytes = scan->page_bytes};

    request.value = scan->is_prefix ? kv_str("") : kv_nil();
    request.group = r->group->id;
    request.node = node;
    request.lock_token = r->at.rev;
    request.delta = r->at.skip;
    request.if_rev = r->needs_layout ? scan->layout : 0;
    request.deadline_ms = scan->ctl->timeout_ms;
    return ctl_wait(scan->ctl, kv_extend(request, &extension, sizeof extension), out);
}

static void reach_note(struct history_scan *scan, const struct history_page *page)
{
    if (!page->is_complete) {
        scan->is_complete = false;
        scan->since_ms = KV_MAX(scan->since_ms, page->since_ms);
    }
}

/* Takes a successful result. */
static int page_accept(struct history_scan *scan, struct history_group *r,
                       uint32_t node, const struct kv_result *result, struct round *io)
{
    struct history_page page;

    if (!history_page_decode(kv_bytes(result->value.data, result->value.len), &page)) {
        kv_result_free(result);
        return ctl_fail(CTL_DATA, "node %u has sent a malformed page of the history",
                        node);
    }
    if (r->end_rev == 0) {
        r->end_rev = page.applied_rev;
    }
    if (history_position_is_before(r->at, page.next)) {
        if (r->at.rev == 0) { /* A group of kvd 0.1.0 has no initial revision. */
            reach_note(scan, &page);
        }
        history_group_close(r);
        r->page = result;
        r->unread = page.changes;
        r->at = page.next;
        r->node = node;
        io->has_advanced = true;
        return CTL_OK;
    }
    if (page.floor <= r->at.rev && page.applied_rev > r->at.rev) {
        io->slow_node = node;
    }
    if (page.floor > r->at.rev &&
        (io->nearest_node == 0 || page.floor < io->nearest.floor)) {
        io->nearest_node = node;
        io->nearest = page;
    }
    kv_result_free(result);
    return CTL_OK;
}

static int replica_ask(struct history_scan *scan, struct history_group *r,
                       uint32_t node, struct round *io)
{
    const struct kv_result *result;
    int status;

    if (is_silent(scan, node)) {
        io->silent_node = node;
        return CTL_OK;
    }
    status = page_request(scan, r, node, &result);
    if (status != CTL_OK) {
        return status;
    }
    if (result->error == 0) {
        return page_accept(scan, r, node, result, io);
    }
    kv_result_free(io->error);
    io->error = result;
    if (ctl_error_is_final(result->error)) {
        return ctl_result_fail(scan->ctl, result);
    }
    if (result->error != KV_ERR_COMPACTED && scan->silent_count < KV_NODES_MAX) {
        scan->silent[scan->silent_count++] = node;
        io->silent_node = node;
    }
    return CTL_OK;
}

/* Asks the replicas until one has the next change, or has the whole history. */
static int round_run(struct history_scan *scan, struct history_group *r,
                     struct round *io)
{
    const struct kv_group *g = r->group;
    size_t first = 0;
    int status = CTL_OK;

    for (size_t i = 0; i < g->nodes_count; i++) {
        if (g->nodes[i] == r->node) {
            first = i;
        }
    }
    for (size_t i = 0; i < g->nodes_count && status == CTL_OK && !io->has_advanced &&
                       !io->nearest.is_complete;
         i++) {
        status = replica_ask(scan, r, g->nodes[(first + i) % g->nodes_count], io);
    }
    return status;
}

static void skip_to_nearest(struct history_scan *scan, struct history_group *r,
                            const struct round *round)
{
    r->at = (struct history_position){.rev = round->nearest.floor};
    r->node = round->nearest_node;
    reach_note(scan, &round->nearest);
    if (round->slow_node != 0) {
        scan->unasked_node = round->slow_node;
    } else if (!round->nearest.is_complete && round->silent_node != 0) {
        scan->unasked_node = round->silent_node;
    }
}

static int stall_fail(struct ctl *ctl, const struct history_group *r,
                      const struct kv_result *error)
{
    if (error != NULL) {
        return ctl_result_fail(ctl, error);
    }
    return ctl_fail(
        CTL_REFUSED,
        "no replica of group %u has delivered its history within %u ms; use "
        "a longer --timeout, or see: kvctl status",
        r->group->id, ctl->timeout_ms);
}

/* Advances r->at, with or without a page of changes. */
static int advance(struct history_scan *scan, struct history_group *r)
{
    uint64_t end_ms = monotonic_ms() + scan->ctl->timeout_ms;

    for (;;) {
        struct round round = {0};
        int status = round_run(scan, r, &round);
        bool is_stalled = !round.has_advanced && round.nearest_node == 0;
        bool is_late = monotonic_ms() >= end_ms;

        if (status == CTL_OK && is_stalled && is_late) {
            status = stall_fail(scan->ctl, r, round.error);
        }
        kv_result_free(round.error);
        if (status != CTL_OK || round.has_advanced) {
            return status;
        }
        if (!is_stalled && (round.slow_node == 0 || is_late)) {
            skip_to_nearest(scan, r, &round);
            return CTL_OK;
        }
        scan->silent_count = 0;
        uv_sleep(RETRY_PAUSE_MS);
    }
}

int history_group_next(struct history_scan *scan, struct history_group *r)
{
    r->has_change = false;
    while (!history_page_take(&r->unread, &r->change)) {
        int status;

        if (r->end_rev != 0 && r->at.rev >= r->end_rev) {
            return CTL_OK;
        }
        status = advance(scan, r);
        if (status != CTL_OK) {
            return status;
        }
    }
    r->has_change = r->change.rev <= r->end_rev;
    return CTL_OK;
}
