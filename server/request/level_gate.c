/* server/request/level_gate.c - applies the cluster's feature level to requests. */
#include "server/request/level_gate.h"

#include "server/request/cut_off.h"
#include "server/request/reply.h"

enum request_verdict level_gate_admit_map(const struct node *n, struct request *req)
{
    if (n->map_known) {
        return REQUEST_PASSED;
    }
    reply_error(req, KV_ENOLEADER, "the cluster has no map yet; waiting: %.*s",
                serving_brief_bytes(n), serving_text(n));
    return REQUEST_TAKEN;
}

enum request_verdict level_gate_check(const struct node *n, struct request *req)
{
    if (level_gate_admit_map(n, req) == REQUEST_TAKEN) {
        return REQUEST_TAKEN;
    }
    if (n->map.level >= req->level) {
        return REQUEST_PASSED;
    }
    if (req->origin == REQ_FROM_PEER) {
        if (!req->is_write) {
            return REQUEST_PASSED;
        }
        reply_error(req, KV_ENOLEADER,
                    "this node has not learned the cluster's feature level yet");
        return REQUEST_TAKEN;
    }
    /* The majority may have raised the level since this node was cut off. */
    if (cut_off_admit(n, req, NODE_META_GROUP) == REQUEST_TAKEN) {
        return REQUEST_TAKEN;
    }
    reply_error(req, KV_EBADREQUEST,
                "%s feature level %u, the cluster has %u; run: kvctl cluster upgrade",
                req->level_feature, req->level, n->map.level);
    return REQUEST_TAKEN;
}
