/* server/group/group_meta.c - what sets the group `meta` apart: it stores the cluster
 * map, and no keys. */
#include "server/cluster/change.h"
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
