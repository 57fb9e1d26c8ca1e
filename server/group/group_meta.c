/* server/group/group_meta.c - what sets the group `meta` apart: it stores the cluster
 * map, and no keys. */
#include "server/cluster/change.h"
#include "server/cluster/cluster_map.h"
#include "server/group/group_internal.h"

enum request_verdict group_meta_admit(struct group *g, struct request *req)
{
    if (g->id != NODE_META_GROUP ||
        rpc_method_kind(req->rpc.method) == RPC_KIND_GROUP) {
        return REQUEST_PASSED;
    }
    reply_error(req, KV_EBADREQUEST, "the meta group stores no keys");
    return REQUEST_TAKEN;
}

enum request_verdict group_meta_request(struct group *g, struct request *req)
{
    return change_request(g->node, req);
}

void group_meta_applied(struct group *g, struct applied_entry *a)
{
    if (a->result->is_map) {
        cluster_map_applied(g->node, a->result->map, g->apply.map_epoch);
    }
}

enum request_verdict group_meta_reply(struct group *g, struct request *req,
                                      const struct apply_result *r,
                                      struct reply_result *io_reply)
{
    (void)g;
    (void)io_reply;
    if (r->code != KV_EEXIST || req->change == NULL) {
        return REQUEST_PASSED;
    }
    reply_error(req, KV_EBUSY,
                "a concurrent cluster change was applied first; nothing was changed, "
                "try again");
    return REQUEST_TAKEN;
}
