/* server/request/level_gate.h - refuses requests that the cluster's feature level does
 * not allow.
 *
 * A request needs the level that rpc_request_level() finds in the tables of the
 * protocol. If this node's map is below that level:
 *
 *   the node has no map      NO_LEADER
 *   a peer has forwarded it  That peer has a newer map. A read is served, and a write
 *                            gets NO_LEADER until this node has the map too.
 *   otherwise                BAD_REQUEST, with the feature's name and the remedy
 *
 * The rule applies when a request arrives, and again whenever the router passes it to a
 * group or a peer. A leader therefore proposes nothing above the level of its own map.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_REQUEST_LEVEL_GATE_H
#define KV_SERVER_REQUEST_LEVEL_GATE_H

#include "rpc/feature_level.h"
#include "server/node.h"
#include "server/request/request.h"

/* Notes the level of a request that has just been decoded. The lists of a transaction
 * are valid only at that moment. A cluster's level never falls, so nothing needs to be
 * noted at the newest level. */
static inline void level_gate_note(const struct node *n, struct request *req)
{
    if (!n->map_known || n->map.level < LEVEL_NEWEST) {
        req->level = (uint8_t)rpc_request_level(&req->rpc, &req->level_feature);
    }
}

/* For a request that cannot wait for the first map in the router. If the node has no
 * map, completes the request with NO_LEADER. */
enum request_verdict level_gate_admit_map(const struct node *n, struct request *req);

/* The part of level_gate_admit() for requests that need a level. */
enum request_verdict level_gate_check(const struct node *n, struct request *req);

/* Applies the rule above. */
static inline enum request_verdict level_gate_admit(const struct node *n,
                                                    struct request *req)
{
    if (req->level == 0) {
        return REQUEST_PASSED;
    }
    return level_gate_check(n, req);
}

#endif
