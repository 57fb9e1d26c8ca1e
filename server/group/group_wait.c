/* server/group/group_wait.c - how requests wait in a group, and how they go back to the
 * router. write_path.c has a row for each list. */
#include "server/group/write_path.h"
#include "server/request/router.h"

/* ---- waiting ---- */

void group_wait_behind(struct group *g, struct request_list *list,
                       struct request *before, struct request *req)
{
    request_list_insert(list, before, req);
    group_expire_by(g, req->deadline_ms);
}

void group_wait(struct group *g, struct request_list *list, struct request *req)
{
    request_list_push(list, req);
    group_expire_by(g, req->deadline_ms);
}

void group_wait_write(struct group *g, struct request *req)
{
    request_list_push_write(&g->queued, req, g->flow.is_held);
    group_expire_by(g, req->deadline_ms);
    group_wake(g);
}

/* ---- the rows of the table ---- */

static struct request_list *list_of(struct group *g, const struct group_wait_row *row)
{
    return (void *)((char *)g + row->list_offset);
}

const struct request_list *group_wait_list(const struct group *g,
                                           const struct group_wait_row *row)
{
    static const struct request_list empty;

    if (row->list_offset == 0) {
        return &empty;
    }
    return (const void *)((const char *)g + row->list_offset);
}

void group_wait_expire(struct group *g, const struct group_wait_row *row,
                       uint64_t now_ms, uint64_t *io_next_ms)
{
    if (row->late != NULL) {
        /* A reply to an internal request may add another to the list, so the late ones
         * leave it first. */
        struct request_list late =
            request_list_expire(list_of(g, row), now_ms, io_next_ms);
        struct request *req;

        while ((req = request_list_pop(&late)) != NULL) {
            row->late(g, req);
        }
    }
    if (row->timer != NULL) {
        row->timer(g, now_ms, io_next_ms);
    }
}

void group_wait_stop(struct group *g, const struct group_wait_row *row)
{
    struct request *req;

    if (row->end != NULL) {
        row->end(g);
    }
    while (row->stop != NULL && (req = request_list_pop(list_of(g, row))) != NULL) {
        row->stop(g, req);
    }
}

/* ---- back to the router ---- */

void group_reroute(struct group *g, struct request *req, bool later)
{
    request_move(req, REQ_WAITING);
    stages_enter(req, TRACE_QUEUE, node_recent_us(g->node));
    req->tries++;
    req->parked = NULL;
    if (later) {
        req->retry_ms = g->now_ms + GROUP_REROUTE_MS;
    }
    request_list_push(&g->rerouted, req);
    group_wake(g);
}

void group_reroute_list(struct group *g, struct request_list *l, bool later)
{
    struct request *req;

    while ((req = request_list_pop(l)) != NULL) {
        group_reroute(g, req, later);
    }
}

void group_reroute_flush(struct group *g)
{
    struct request_list l = g->rerouted;
    struct request *req;

    g->rerouted = (struct request_list){0};
    while ((req = request_list_pop(&l)) != NULL) {
        router_submit(g->node, req);
    }
}

void group_reroute_now(struct group *g, struct request *req)
{
    group_reroute(g, req, false);
}

void group_reroute_later(struct group *g, struct request *req)
{
    group_reroute(g, req, true);
}
