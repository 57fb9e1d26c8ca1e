/* server/watch/history_read.c - fills the pages of kv.history. */
#include "server/watch/history_read.h"

#include "common/base/err.h"
#include "rpc/history_page.h"
#include "rpc/slot.h"
#include "server/apply/apply_move.h"
#include "server/feature/group_time.h"
#include "server/peer/peers.h"
#include "server/request/admission.h"
#include "server/request/cut_off.h"
#include "server/request/level_gate.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/watch/watch_parts.h"

enum {
    TURN_BYTES = 512 * 1024, /* Of history that one page searches in a turn. */
    /* A page ends after this fraction of its time. It must arrive by a third, when
     * libkv asks another node. */
    STOP_DIVISOR = 6,
};

enum read_state {
    READ_RUNNABLE,
    READ_AWAITS_DISK,
    READ_DONE,
};

/* Allocated in the request's arena. */
struct history_read {
    struct request *req;
    enum read_state state;
    struct watch_node keys;
    uint8_t prefix_end[KV_KEY_BYTES_MAX];
    struct history_position at;
    struct buf page;
    size_t page_bytes_max;
    size_t searched_bytes; /* In this turn. */
    uint64_t stop_ms;
};

struct history_reads {
    struct history_read *open[HISTORY_READS_MAX];
    uint32_t count;
};
NODE_SERVICE_STATE(history_reads);

/* ---- searching ---- */

static bool is_full(const struct history_read *r)
{
    return r->page.len - HISTORY_PAGE_HEADER_BYTES >= r->page_bytes_max ||
           r->page.error != 0;
}

/* Returns false if the page is full before the end of the batch. */
static bool batch_add(struct history_read *r, struct history_batch batch)
{
    struct history_change c;
    uint32_t selected = 0;

    r->searched_bytes += batch.changes.len;
    while (history_take(&batch.changes, &c)) {
        if (c.cause == HISTORY_TOUCH || !watch_node_holds(&r->keys, c.key)) {
            continue;
        }
        selected++;
        if (selected <= r->at.skip) {
            continue;
        }
        if (is_full(r)) {
            return false;
        }
        history_page_add(&r->page, &(struct history_page_change){
                                       watch_event_type(c.cause), batch.rev,
                                       batch.time_ms, c.key, c.value});
        r->at = (struct history_position){batch.rev - 1, selected};
    }
    r->at = (struct history_position){.rev = batch.rev};
    return true;
}

static enum read_state block_search(struct history_read *r, struct history_disk *disk)
{
    struct history_query query = {.group = r->req->rpc.group, .after = r->at.rev};
    struct history_batch batch;
    struct history_span span;
    int rc = history_disk_read(disk, query, &span);

    if (rc != 0) {
        return rc == KV_EAGAIN ? READ_AWAITS_DISK : READ_DONE;
    }
    r->searched_bytes += HISTORY_BLOCK_HEADER_BYTES;
    while (history_batch_take(&span.batches, &batch)) {
        if (batch.rev > r->at.rev && !batch_add(r, batch)) {
            return READ_DONE;
        }
    }
    r->at.rev = span.end_rev;
    return READ_RUNNABLE;
}

static enum read_state memory_search(struct history_read *r, struct group *g)
{
    struct history_place place = history_find(group_history(g), r->at.rev);
    struct history_batch batch;

    while (history_next(&place, &batch)) {
        if (!batch_add(r, batch)) {
            return READ_DONE;
        }
        if (r->searched_bytes >= step_size(TURN_BYTES)) {
            return READ_RUNNABLE;
        }
    }
    r->at.rev = KV_MAX(r->at.rev, group_rev(g));
    return READ_DONE;
}

static void search(struct history_read *r, struct node *n, struct group *g)
{
    r->searched_bytes = 0;
    do {
        if (r->at.rev < history_floor(group_history(g), false)) {
            r->state = block_search(r, n->history_disk);
        } else {
            r->state = memory_search(r, g);
        }
    } while (r->state == READ_RUNNABLE && r->searched_bytes < step_size(TURN_BYTES));
}

/* ---- how far back the history reaches ---- */

static bool may_have_moved(const struct history_read *r, const struct move_handoff *h)
{
    uint16_t slot = slot_of(r->keys.begin);

    if (!r->keys.is_key && !slot_holds_range(r->keys.begin, r->keys.end)) {
        return true;
    }
    return (h->slots[slot / 8] >> (slot % 8) & 1) != 0;
}

/* The history of a removed group is gone, and with it the earlier changes of the keys
 * that came from there. Returns 0 or a storage error. */
static int reach_limit(const struct history_read *r, const struct map *map,
                       struct group *g, struct history_page *io)
{
    struct move_handoff h = {.move = UINT64_MAX};

    while (map->last_group != 0) {
        int rc = group_handoff_before(g, h.move, &h);

        if (rc != 0) {
            return rc == KV_ENOTFOUND ? 0 : rc;
        }
        if (h.is_inbound && map_group_is_retired(map, h.peer) &&
            may_have_moved(r, &h)) {
            io->since_ms = KV_MAX(io->since_ms, group_time_wall_ms(g, h.stamp_ms));
            io->is_complete = false;
            break;
        }
    }
    return 0;
}

/* Returns 0 or a storage error. */
static int reach_fill(const struct history_read *r, struct node *n, struct group *g,
                      struct history_page *io)
{
    const struct history *h = group_history(g);

    io->floor = watch_floor(n, g->id, false);
    io->since_ms = h->floor_ms;
    if (io->floor < h->floor) {
        io->since_ms = history_disk_floor_ms(n->history_disk, g->id, io->floor);
    }
    io->is_complete = g->apply.created_ms != 0 && io->floor <= g->apply.founded;
    return reach_limit(r, &n->map, g, io);
}

/* ---- requests ---- */

static void page_reply(struct history_read *r, struct node *n, struct group *g)
{
    struct history_page page = {.applied_rev = group_rev(g), .next = r->at};
    struct rpc_at at = {.group = g->id,
                        .node = n->config.id,
                        .level = RPC_STALE,
                        .age_ms = group_age_ms(g)};
    struct buf b = r->page; /* A reply frees `r`. */
    int rc = reach_fill(r, n, g, &page);

    history_page_end(&b, &page);
    if (rc != 0) {
        reply_error(r->req, KV_ECOMPACTED,
                    "node %u cannot read the handoff records of group %u: %s; try "
                    "another node",
                    n->config.id, g->id, kv_err_text(rc));
    } else if (b.error != 0) {
        reply_error(r->req, KV_EBUSY, "no memory for the reply; try again");
    } else {
        reply_result(r->req, &(struct reply_result){.at = at,
                                                    .found = true,
                                                    .has_value = true,
                                                    .value = buf_bytes(&b)});
    }
    buf_close(&b);
}

/* Returns the local replica, or NULL if it cannot serve the request. With the option
 * layout, it must have applied the handoffs up to that layout. */
static struct group *replica_find(struct node *n, const struct rpc_request *q)
{
    const struct map_group *mg = map_group_find(&n->map, (uint16_t)q->group);
    struct group *g = mg != NULL ? node_group(n, q->group) : NULL;

    if (g == NULL || !group_can_show(g)) {
        return NULL;
    }
    if (q->options.layout != 0 &&
        (n->map.layout < q->options.layout || group_version(g) < mg->version)) {
        return NULL;
    }
    return g;
}

/* Returns true after completing the request. */
static bool read_continue(struct history_read *r, struct node *n)
{
    struct group *g = replica_find(n, &r->req->rpc);

    if (g == NULL) {
        buf_close(&r->page);
        reply_error(r->req, KV_ECOMPACTED,
                    "node %u has no current replica of group %u; try another node",
                    n->config.id, r->req->rpc.group);
        return true;
    }
    search(r, n, g);
    if (r->state != READ_DONE && n->now_ms < r->stop_ms) {
        return false;
    }
    page_reply(r, n, g);
    return true;
}

static void read_begin(struct node *n, struct request *req)
{
    const struct rpc_request *q = &req->rpc;
    struct history_reads *reads = n->history_reads;
    struct history_read *r = arena_zalloc(&req->arena, sizeof *r);
    uint64_t left_ms = req->deadline_ms - KV_MIN(req->deadline_ms, n->now_ms);

    if (r == NULL || reads->count == HISTORY_READS_MAX || !reply_has_room(req)) {
        admission_reply(req, reads->count,
                        "too many reads of the history are running; try again later");
        return;
    }
    r->req = req;
    r->keys.is_key = !q->is_range && !q->options.prefix;
    r->keys.begin = q->is_range ? q->begin : q->key;
    r->keys.end = q->end;
    if (q->options.prefix) {
        r->keys.end = watch_prefix_end(q->key, r->prefix_end);
    }
    r->at = (struct history_position){q->options.after, q->options.skip};
    r->page_bytes_max = step_size(HISTORY_PAGE_BYTES_MAX);
    if (q->options.limit_bytes != 0) {
        r->page_bytes_max = KV_MIN(r->page_bytes_max, (size_t)q->options.limit_bytes);
    }
    r->stop_ms = n->now_ms + left_ms / STOP_DIVISOR;
    buf_init(&r->page, KV_RESPONSE_BYTES_MAX);
    history_page_begin(&r->page);
    request_move(req, REQ_WAITING);
    reads->open[reads->count++] = r;
}

void history_read_submit(struct node *n, struct request *req)
{
    const struct rpc_request *q = &req->rpc;

    if (level_gate_admit_map(n, req) == REQUEST_TAKEN ||
        cut_off_admit(n, req, q->group) == REQUEST_TAKEN) {
        return;
    }
    if (q->group == NODE_META_GROUP) {
        reply_error(req, KV_EBADREQUEST, "group 0 has no keys; name another group");
    } else if (q->node == n->config.id) {
        read_begin(n, req);
    } else if (map_node_find(&n->map, q->node) == NULL) {
        reply_error(req, KV_ECOMPACTED, "there is no node %u; try another node",
                    q->node);
    } else if (!peers_is_responsive(n, q->node)) {
        /* The router would wait for that node, although another replica will do. */
        reply_error(req, KV_ETIMEOUT, "node %u does not reach node %u", n->config.id,
                    q->node);
    } else {
        router_submit(n, req);
    }
}

bool history_reads_flush(struct node *n)
{
    struct history_reads *reads = n->history_reads;
    uint32_t count = reads->count, kept = 0;

    for (uint32_t i = 0; i < count; i++) {
        struct history_read *r = reads->open[i];

        if (!read_continue(r, n)) {
            reads->open[kept++] = r;
        }
    }
    /* A reply may have let a connection continue with further requests. */
    for (uint32_t i = count; i < reads->count; i++) {
        reads->open[kept + i - count] = reads->open[i];
    }
    reads->count -= count - kept;
    return kept < count;
}

uint64_t history_reads_deadline_ms(const struct node *n)
{
    const struct history_reads *reads = n->history_reads;
    uint64_t first = UINT64_MAX;

    for (uint32_t i = 0; i < reads->count; i++) {
        const struct history_read *r = reads->open[i];

        first = KV_MIN(first, r->state == READ_RUNNABLE ? n->now_ms : r->stop_ms);
    }
    return first;
}

void history_reads_close(struct node *n)
{
    struct history_reads *reads = n->history_reads;

    while (reads != NULL && reads->count > 0) {
        struct history_read *r = reads->open[--reads->count];

        buf_close(&r->page);
        reply_error(r->req, KV_ENOLEADER, "the node has stopped");
    }
}
