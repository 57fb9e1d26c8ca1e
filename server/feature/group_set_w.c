/* server/feature/group_set_w.c - changes the write quorum of a group.
 *
 *   cluster.set_w   queued ──PROPOSE_CONFIG──► asked ──its last entry committed──► done
 *                     │                          └──another leads, deadline──► UNKNOWN
 *                     └──deadline──► TIMEOUT;  not leader──► router
 *
 * One change at a time, in order. A change is always an entry, even if W stays what it
 * is: else a leader that was deposed and does not know it could answer "done".
 */
#include "server/feature/group_set_w.h"

#include "server/cluster/reconcile.h"
#include "server/cluster/status_broadcast.h"

struct group_set_w {
    struct raft_pos proposed; /* The first change's last entry; index 0: none yet. */
};

GROUP_FEATURE_STATE(set_w);

enum request_verdict group_set_w_request(struct group *g, struct request *req)
{
    if (g->waiting.set_w.count >= SET_W_REQUESTS_MAX) {
        reply_error(req, KV_EBUSY, "group %u: too many changes of W are in progress",
                    g->id);
        return REQUEST_TAKEN;
    }
    group_wait(g, &g->waiting.set_w, req);
    group_wake(g);
    return REQUEST_TAKEN;
}

/* False: it was refused. */
static bool w_is_possible(struct request *req, const struct raft_config *c)
{
    uint32_t least = c->voters_count / 2 + 1;
    uint32_t w = req->rpc.w;

    if (w == 0 || (w >= least && w <= c->voters_count)) {
        return true;
    }
    reply_error(req, KV_EBADQUORUM, "group %u: W must be %u to %u, or 0 for a majority",
                req->group, least, c->voters_count);
    return false;
}

/* Proposes the first change. False: it was refused, and the next one is first. */
static bool set_w_propose(struct group *g)
{
    struct request *req = g->waiting.set_w.head;
    struct raft_config c = *group_config(g);
    int rc;

    if (c.voters_old_count > 0 || reconcile_is_changing(g->node, g->id)) {
        return true; /* With W = all a disk that is being replaced would be needed. */
    }
    c.w = req->rpc.w;
    rc = group_propose_config(g, &c);
    if (rc == KV_EINVAL || rc == KV_EBADQUORUM) {
        request_list_remove(&g->waiting.set_w, req);
        if (w_is_possible(req, &c)) {
            reply_error(req, KV_EBADQUORUM,
                        "group %u: this W is not valid for the group", g->id);
        }
        return false;
    }
    if (rc == 0) {
        request_move(req, REQ_PROPOSED);
        g->set_w_state->proposed = g->last;
    }
    return true; /* KV_EBUSY: again, when the core has got further. */
}

static void set_w_done(struct group *g)
{
    struct request *req = g->waiting.set_w.head;
    struct reply_result r = {
        .at = group_at(g, apply_rev(&g->apply, g->set_w_state->proposed.index)),
        .w = group_config(g)->w};

    if (r.w == 0) {
        r.w = group_config(g)->voters_count / 2 + 1;
    }
    group_log(g, LOG_INFO, "w=%u voters=%u", r.w, group_config(g)->voters_count);
    g->set_w_state->proposed = (struct raft_pos){0};
    request_list_remove(&g->waiting.set_w, req);
    status_broadcast_now(g->node); /* The caller may start a resharding job next. */
    reply_result(req, &r);
}

static void set_w_unknown(struct group *g, struct request *req, const char *why)
{
    g->set_w_state->proposed = (struct raft_pos){0};
    g->stats.unknown++;
    reply_error(req, KV_EUNKNOWN,
                "group %u: %s; check W with kvctl status, and set it again", g->id,
                why);
}

void group_set_w_flush(struct group *g)
{
    struct raft_config_view view;

    if (g->set_w_state->proposed.index != 0 &&
        (!group_leads(g) || g->term != g->set_w_state->proposed.term)) {
        struct request *req = g->waiting.set_w.head;

        request_list_remove(&g->waiting.set_w, req);
        set_w_unknown(g, req, "leadership changed while W was being changed");
    }
    if (g->set_w_state->proposed.index == 0 && !group_is_leader(g)) {
        group_reroute_list(g, &g->waiting.set_w, g->handing_over);
    }
    while (g->waiting.set_w.head != NULL) {
        raft_config_view_get(g->raft, &view);
        if (g->set_w_state->proposed.index == 0) {
            if (set_w_propose(g)) {
                return;
            }
        } else if (view.is_committed && view.now->voters_old_count == 0 &&
                   view.now_index >= g->set_w_state->proposed.index) {
            set_w_done(g);
        } else {
            return;
        }
    }
}

void group_set_w_late(struct group *g, struct request *req)
{
    if (req->phase == REQ_PROPOSED) {
        set_w_unknown(g, req,
                      "timed out before the old and the new write quorum had stored "
                      "the change of W");
    } else {
        reply_error(req, KV_ETIMEOUT,
                    "group %u: timed out waiting for another configuration change",
                    g->id);
    }
}

void group_set_w_stopped(struct group *g, struct request *req)
{
    if (req->phase == REQ_PROPOSED) {
        set_w_unknown(g, req, g->stop_reason);
    } else {
        group_write_stopped(g, req);
    }
}
