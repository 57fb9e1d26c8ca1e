/* server/backup/backup_check.c - answers cluster.check_rows. */
#include "server/backup/backup_check.h"

#include "common/base/err.h"
#include "server/group/group.h"
#include "server/request/level_gate.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/upkeep.h"

/* The ticket is this node's time at the first request, plus 1. */
static void check_answer(struct node *n, struct request *req)
{
    struct kv_bytes groups = req->rpc.value;
    uint64_t asked_ms =
        req->rpc.token == 0 ? n->now_ms : KV_MIN(req->rpc.token - 1, n->now_ms);
    uint64_t since_ms = 0;
    bool have_passed = true;
    uint8_t kept_ms[8];

    for (group_id id = 0; id < 8 * groups.len; id++) {
        const struct group *g;

        if ((groups.data[id / 8] >> id % 8 & 1) == 0) {
            continue;
        }
        g = node_group(n, id);
        if (g == NULL || !group_can_show(g)) {
            since_ms = n->now_ms;
            have_passed = false;
            continue;
        }
        since_ms = KV_MAX(since_ms, upkeep_rows_since_ms(n, id));
        if (!upkeep_check(n, id, asked_ms)) {
            have_passed = false;
        }
    }
    kv_put_u64le(kept_ms, n->now_ms - since_ms);
    reply_result(req,
                 &(struct reply_result){.at.node = n->config.id,
                                        .found = true,
                                        .has_value = true,
                                        .rev = have_passed ? 0 : asked_ms + 1,
                                        .value = kv_bytes(kept_ms, sizeof kept_ms)});
}

void backup_check_submit(struct node *n, struct request *req)
{
    if (level_gate_admit_map(n, req) == REQUEST_TAKEN) {
        return;
    }
    if (req->rpc.value.len > KV_GROUPS_MAX / 8) {
        reply_error(req, KV_EBADREQUEST,
                    "cluster.check_rows: groups has more than %d bytes",
                    KV_GROUPS_MAX / 8);
    } else if (req->rpc.node == n->config.id) {
        check_answer(n, req);
    } else if (map_node_find(&n->map, req->rpc.node) == NULL) {
        reply_error(req, KV_EBADREQUEST, "there is no node %u", req->rpc.node);
    } else {
        router_submit(n, req);
    }
}
