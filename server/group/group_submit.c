/* server/group/group_submit.c - a leader takes a request, and queues it if it passes
 * the admission gates of write_path.c. The gates here are those of no feature. */
#include "server/group/write_path.h"
#include "server/request/admission.h"
#include "server/request/router.h"

void group_submit(struct group *g, struct request *req)
{
    KV_ASSERT(g->magic == GROUP_MAGIC);
    request_move(req, REQ_WAITING);
    stages_enter(req, TRACE_QUEUE, node_recent_us(g->node));
    req->is_local = false;
    /* group_read_admit() takes the reads, so what passes needs a log entry. */
    if (write_path_admit(g, req) == REQUEST_PASSED) {
        group_wait_write(g, req);
    }
}

void group_submit_served_read(struct group *g, struct request *req)
{
    request_move(req, REQ_WAITING);
    stages_enter(req, TRACE_QUEUE, node_recent_us(g->node));
    group_wait_write(g, req);
}

/* ---- gates ---- */

enum request_verdict group_leader_admit(struct group *g, struct request *req)
{
    if (group_is_leader(g)) {
        return REQUEST_PASSED;
    }
    router_submit(g->node, req);
    return REQUEST_TAKEN;
}

enum request_verdict group_method_admit(struct group *g, struct request *req)
{
    const struct group_handler *handler = &group_handlers[req->rpc.method];

    if (handler->validate == NULL) {
        return REQUEST_PASSED;
    }
    return handler->validate(g, req);
}

void group_refuse_busy(struct group *g, struct request *req, const char *why)
{
    g->stats.busy++;
    admission_reply(req, g->queued.count + g->proposed_count, "group %u: %s", g->id,
                    why);
}

enum request_verdict group_limits_admit(struct group *g, struct request *req)
{
    uint64_t queued_max = priority_bound(req->priority, g->options.limits.queued_max);

    /* Once the write is applied, the values that it returns must be sent. */
    if (rpc_method_tells_values(req->rpc.method) && !reply_has_room(req)) {
        group_refuse_busy(g, req, GROUP_REPLIES_UNREAD);
        return REQUEST_TAKEN;
    }
    if (g->queued.count >= queued_max) {
        group_refuse_busy(g, req, "too many writes are in flight; try again");
        return REQUEST_TAKEN;
    }
    return REQUEST_PASSED;
}
