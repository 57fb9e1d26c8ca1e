/* server/admin/ignored.c - compares the node's settings with the cluster map. */
#include "server/admin/ignored.h"

#include <inttypes.h>
#include <stdio.h>

#include "common/base/err.h"
#include "common/util/address.h"
#include "common/util/shell.h"
#include "server/cluster/bootstrap.h"
#include "server/recovery/standalone.h"
#include "server/group/group.h"
#include "server/node_parts.h"

/* Returns true, and fills in the texts, if the check's setting is ignored. */
typedef bool check_fn(const struct node *n, struct ignored_setting *out);

#define SET(text, ...) (void)snprintf(text, sizeof(text), __VA_ARGS__)

/* Removed nodes may stay in --initial-cluster. */
static bool was_member(const struct node *n, uint32_t node)
{
    uint32_t last_initial = n->config.id;

    for (uint32_t i = 0; i < n->identity.peers_count; i++) {
        if (n->identity.peers[i].node == node) {
            return true;
        }
        last_initial = KV_MAX(last_initial, n->identity.peers[i].node);
    }
    /* A node that was admitted later does not know the initial nodes. */
    return node <= n->map.last_node &&
           (node > last_initial || bootstrap_replica(n) != 0);
}

/* Counts the nodes of --initial-cluster that were never members. *out_first is set if
 * there are any. */
static uint32_t strangers_count(const struct node *n,
                                const struct node_address **out_first)
{
    uint32_t count = 0;

    for (uint32_t i = 0; n->config.join == 0 && i < n->config.nodes_count; i++) {
        const struct node_address *a = &n->config.nodes[i];

        if (map_node_find(&n->map, a->id) == NULL && !was_member(n, a->id)) {
            if (count == 0) {
                *out_first = a;
            }
            count++;
        }
    }
    return count;
}

int ignored_start_check(const struct node *n, char *out_error, size_t error_bytes)
{
    const struct node_address *first = NULL;
    uint32_t count;

    if (!n->map_known || n->phase == NODE_HALTED || standalone_is_confirmed(n)) {
        return 0;
    }
    count = strangers_count(n, &first);
    if (count == 0 || 2 * count < n->config.nodes_count) {
        return 0;
    }
    (void)snprintf(
        out_error, error_bytes,
        "--initial-cluster lists %u nodes, but this data directory belongs to a "
        "cluster that never had node %u; restore the previous flags and grow that "
        "cluster with kvctl node add, or move the directory away to start without "
        "its data",
        n->config.nodes_count, first->id);
    return KV_EINVAL;
}

static bool check_initial_cluster(const struct node *n, struct ignored_setting *out)
{
    const struct node_address *first = NULL;
    uint32_t count = strangers_count(n, &first);
    char address[ADDRESS_TEXT_BYTES], word[SHELL_QUOTE_BYTES(ADDRESS_TEXT_BYTES)];

    if (count == 0) {
        return false;
    }
    SET(out->what,
        "--initial-cluster is ignored after the first start: %u of its %u nodes %s not "
        "in the cluster",
        count, n->config.nodes_count, count == 1 ? "is" : "are");
    (void)address_print(first->host, first->client_port, address);
    SET(out->command, "kvctl node add %u --listen %.200s", first->id,
        shell_quote(kv_bytes_str(address), word, sizeof word));
    return true;
}

/* After resharding, --groups keeps its bootstrap value, which the map does not have. */
static bool check_groups(const struct node *n, struct ignored_setting *out)
{
    SET(out->what, "--groups %u is ignored: the cluster has %u groups",
        n->config.groups, n->map.groups_count);
    SET(out->command, "set --groups %u", n->map.groups_count);
    return n->config.groups_given && n->map.last_group == 0 &&
           n->config.groups != n->map.groups_count;
}

static bool check_replicas(const struct node *n, struct ignored_setting *out)
{
    uint32_t initial = 0, now = 0;

    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        initial = KV_MAX(initial, n->map.groups[i].bootstrap_nodes_count);
        now = KV_MAX(now, n->map.groups[i].replicas_count);
    }
    SET(out->what, "--replicas %u is ignored: the replication factor is %u",
        n->config.replicas, now);
    SET(out->command, "kvctl cluster set-replicas %u", n->config.replicas);
    return !n->config.auto_replicas && n->config.replicas != now &&
           n->config.replicas != initial;
}

static bool check_first_rev(const struct node *n, struct ignored_setting *out)
{
    bool is_below = false;

    for (group_id id = 1; n->has_caught_up && id < n->groups_end; id++) {
        const struct group *g = n->groups[id];

        is_below = is_below || (g != NULL && group_can_show(g) &&
                                group_rev(g) < n->config.first_rev);
    }
    SET(out->what,
        "--first-rev %" PRIu64 " is ignored: the cluster began with lower revisions",
        n->config.first_rev);
    SET(out->command, "remove --first-rev, or bootstrap a new cluster with it");
    return is_below;
}

/* See cluster/nodes.h for when an added node keeps the host that the map has. */
static bool check_listen(const struct node *n, struct ignored_setting *out)
{
    const char *advertised = node_address_find(n, n->config.id)->host;

    for (uint32_t i = 0; n->config.advertise[0] == '\0' && i < n->config.nodes_count;
         i++) {
        const struct node_address *a = &n->config.nodes[i];

        if (a->id == n->config.id && !address_is_wildcard(a->host) &&
            strcmp(a->host, advertised) != 0) {
            SET(out->what,
                "--listen %.90s is not advertised: the cluster map has %.90s", a->host,
                advertised);
            SET(out->command,
                "set --advertise to the host at which others reach this node");
            return true;
        }
    }
    return false;
}

uint32_t ignored_find(const struct node *n,
                      struct ignored_setting out[DIAG_IGNORED_MAX])
{
    static const struct {
        const char *name;
        check_fn *check;
    } settings[] = {
        {"initial-cluster", check_initial_cluster},
        {"groups", check_groups},
        {"replicas", check_replicas},
        {"first-rev", check_first_rev},
        {"listen", check_listen},
    };
    uint32_t count = 0;

    _Static_assert(KV_ARRAY_COUNT(settings) <= DIAG_IGNORED_MAX, "all settings fit");
    if (!n->map_known || map_node_find(&n->map, n->config.id) == NULL) {
        return 0;
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(settings); i++) {
        out[count].name = settings[i].name;
        if (settings[i].check(n, &out[count])) {
            count++;
        }
    }
    return count;
}

void ignored_log(struct node *n)
{
    struct ignored_setting ignored[DIAG_IGNORED_MAX];
    uint32_t count = ignored_find(n, ignored);

    for (uint32_t i = 0; i < count; i++) {
        node_log(n, LOG_WARN, "node=%u ignored=%s text=\"%s\" next=\"%s\"",
                 n->config.id, ignored[i].name, ignored[i].what, ignored[i].command);
    }
}
