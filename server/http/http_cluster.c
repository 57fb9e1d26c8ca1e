/* server/http/http_cluster.c - what a client needs to know about the cluster: its id,
 * and the times from which the client derives stamps.
 *
 * The field `cluster` is checked here and is not part of the converted request, so no
 * other node receives it. */
#include "server/http/http_internal.h"

#include <stdio.h>

#include "common/util/encoding.h"
#include "rpc/token.h"
#include "server/cluster/bootstrap.h"
#include "server/group/group.h"
#include "server/times.h"

/* Returns the cluster id, or 0 after it has completed the request. */
static uint64_t cluster_require(struct http_session *s)
{
    uint64_t cluster = bootstrap_cluster_for_clients(s->frontend->node);

    if (cluster == 0) {
        http_refuse(
            s, 0, KV_ENOLEADER,
            "this node has no cluster yet; start the other nodes, or try again");
    }
    return cluster;
}

/* A group refuses a stamp from before its bootstrap. */
static uint64_t stamp_min_ms(const struct node *n)
{
    uint64_t latest_ms = 0;

    for (group_id id = 0; id < n->groups_end; id++) {
        const struct group *g = node_group(n, id);
        struct group_stats stats;

        if (g != NULL) {
            group_stats_get(g, &stats);
            latest_ms = KV_MAX(latest_ms, stats.created_ms);
        }
    }
    return latest_ms;
}

void http_cluster_hello(struct http_session *s)
{
    const struct node *n = s->frontend->node;
    uint64_t cluster = cluster_require(s);
    uint8_t token[TOKEN_ONE_BYTES_MAX];
    char token_hex[2 * sizeof token + 1];
    char body[256];
    size_t token_bytes;

    if (cluster == 0) {
        return;
    }
    token_bytes = token_make(cluster, 0, 1, token);
    *encoding_hex(kv_bytes(token, token_bytes), token_hex) = '\0';
    (void)snprintf(
        body, sizeof body,
        "{\"server\":\"kvd\",\"cluster\":\"%016llx\",\"token\":\"%s\","
        "\"time\":%llu,\"stamp_min\":%llu,\"fail_fast\":true,\"ack_all\":true}\n",
        (unsigned long long)cluster, token_hex, (unsigned long long)times_latest_ms(n),
        (unsigned long long)stamp_min_ms(n));
    http_respond(s, 200, HTTP_JSON_TYPE, kv_bytes_str(body));
}

bool http_cluster_admit(struct http_session *s, uint64_t expected)
{
    uint64_t cluster = cluster_require(s);

    if (cluster == 0) {
        return false;
    }
    if (cluster != expected) {
        http_refuse(s, 421, KV_EBADREQUEST,
                    "this node belongs to another cluster (%016llx) than the request "
                    "(%016llx); check the client's endpoints",
                    (unsigned long long)cluster, (unsigned long long)expected);
        return false;
    }
    return true;
}

void http_cluster_slots(const struct node *n, uint16_t slot,
                        uint8_t out_bitmap[KV_SLOTS / 8])
{
    memset(out_bitmap, 0, KV_SLOTS / 8);
    for (uint32_t i = 0; i < KV_SLOTS; i++) {
        if (n->map.slots[i] == n->map.slots[slot]) {
            out_bitmap[i / 8] |= (uint8_t)(1 << i % 8);
        }
    }
}
