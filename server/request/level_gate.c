/* server/request/level_gate.c - applies the cluster's feature level to requests. */
#include "server/request/level_gate.h"

#include "server/request/cut_off.h"
#include "server/request/reply.h"

bool level_gate_lacks_map(const struct node *n, struct request *req)
{
    if (n->map_known) {
        return false;
    }
    reply_error(req, KV_ENOLEADER, "the cluster has no map yet; waiting: %.*s",
                serving_brief_bytes(n), serving_text(n));
    return true;
}

bool level_gate_check(const struct node *n, struct request *req)
{
    if (level_gate_lacks_map(n, req)) {
        return true;
    }
    if (n->map.level >= req->level) {
        return false;
    }
    if (req->origin == REQ_FROM_PEER) {
        if (!req->is_write) {
            return false;
        }
        reply_error(req, KV_ENOLEADER,
                    "this node has not learned the cluster's feature level yet");
        return true;
    }
    /* The majority may have raised the level since this node was cut off. */
    if (cut_off_refuses(n, req, NODE_META_GROUP)) {
        return true;
    }
    reply_error(req, KV_EBADREQUEST,
                "%s feature level %u, the cluster has %u; run: kvctl cluster upgrade",
                req->level_feature, req->level, n->map.level);
    return true;
}
