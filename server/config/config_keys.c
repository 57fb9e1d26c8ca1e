/* server/config/config_keys.c - the settings, and how each is set from text. */
#include "server/config/config_keys.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/err.h"
#include "rpc/limits.h"
#include "common/util/text.h"
#include "common/util/parse.h"
#include "common/util/suggest.h"
#include "server/admin/log.h"
#include "storage/store.h"

#define AT(field) offsetof(struct config, field)
#define GIB       (1024ull * 1024 * 1024)

/* Ordered by topic; see topics[] in config_help.c. */
const struct config_key config_keys[CONFIG_KEYS_COUNT] = {
    {"id", CONFIG_U32, AT(node.id), 1, CONFIG_NODE_ID_MAX, "N",
     "this node's id, unique in the cluster; required unless --join is set"},
    {"data-dir", CONFIG_PATH, AT(data_dir), 1, CONFIG_PATH_BYTES - 1, "DIR",
     "directory for this node's data, created if missing; required"},
    {"initial-cluster", CONFIG_TEXT, AT(cluster), 1, CONFIG_CLUSTER_BYTES - 1,
     "ID=HOST:CLIENTPORT:PEERPORT,...",
     "all nodes of a new cluster, including this one; must be the same on every node; "
     "default: a single-node cluster"},
    {"initial-cluster-state", CONFIG_NAME, AT(cluster_state), 1, 63,
     "new|existing|restore",
     "with existing, a node with an empty data directory waits for kvctl node replace "
     "instead of bootstrapping a cluster; set it after the first start. With restore, "
     "a new cluster refuses clients until kvctl restore has finished; default new"},
    {"join", CONFIG_TEXT, AT(join), 1, CONFIG_CLUSTER_BYTES - 1,
     "ID.SECRET@HOST:PEERPORT,...",
     "join a running cluster with the value that kvctl node add prints; replaces --id "
     "and --initial-cluster"},
    {"groups", CONFIG_U32, AT(node.groups), 1, KV_GROUPS_MAX - 1, "N",
     "number of Raft groups at bootstrap; must be the same on every node; add or "
     "remove groups later with kvctl group; default 8"},
    {"replicas", CONFIG_U32, AT(node.replicas), 1, KV_REPLICAS_MAX, "N",
     "replicas of each group (the replication factor); unless it is set at bootstrap, "
     "it follows the number of voting nodes; default 3, or 5 with five or more nodes, "
     "or one per node with fewer than three"},
    {"zone", CONFIG_NAME, AT(node.zone), 0, KV_ZONE_BYTES_MAX, "NAME",
     "this node's failure domain, such as a rack; the replicas of a group are spread "
     "over zones; default none"},
    {"disable-indirect-links", CONFIG_SWITCH, AT(node.disable_indirect_links), 0, 0, "",
     "never connect to a node through a third node, and carry no such connection for "
     "others; default: a broken link is replaced by an indirect link"},
    {"lead", CONFIG_SWITCH, AT(node.wants_to_lead), 0, 0, "",
     "prefer this node as the leader of the groups that it votes in; nodes with this "
     "flag share those groups; default: no node is preferred"},
    {"spread-leaders", CONFIG_SWITCH, AT(node.spreads_leaders), 0, 0, "",
     "spread the leaders over all nodes while this node runs; default: if every node "
     "stores every group, one node leads them all until it is saturated"},
    {"log-level", CONFIG_LEVEL, AT(log_level), 0, 0, "error|warn|info|debug",
     "lowest severity that is logged to standard error; default info"},
    {"listen", CONFIG_ADDRESS, AT(listen), 0, 0, "HOST:PORT",
     "address for client connections; default: this node's entry in "
     "--initial-cluster, otherwise 127.0.0.1 with port 7400 + 10 * id"},
    {"peer", CONFIG_ADDRESS, AT(peer), 0, 0, "HOST:PORT",
     "address for connections from other nodes; default: this node's entry in "
     "--initial-cluster, otherwise the --listen port + 1"},
    {"http", CONFIG_ADDRESS, AT(http), 0, 0, "HOST:PORT",
     "address for health checks, metrics and the status page; default: the --peer "
     "port + 1"},
    {"advertise", CONFIG_NAME, AT(node.advertise), 1, KV_HOST_BYTES_MAX, "HOST",
     "host at which clients and other nodes reach this node; default: this node's "
     "entry in --initial-cluster, otherwise the --listen host unless it is a wildcard "
     "address"},
    {"allowed-hosts", CONFIG_HOSTS, AT(node.allowed_hosts), 1,
     sizeof((struct node_config){0}.allowed_hosts) - 1, "HOST,...",
     "additional host names, such as a load balancer's, that HTTP clients without TLS "
     "may use for the client port; give all names in one list, without ports; default: "
     "only IP addresses, localhost and the names of the nodes"},
    {"tls", CONFIG_PATH, AT(tls_dir), 1, CONFIG_PATH_BYTES - 1, "DIR",
     "enable TLS on all ports and require authentication; DIR is this node's "
     "directory from kvctl cert create, and is reloaded when it changes and on "
     "SIGHUP; default off"},
    {"insecure", CONFIG_SWITCH, AT(insecure), 0, 0, "",
     "accept clients without TLS or authentication, even on non-loopback addresses; "
     "use it together with --tls while enabling TLS on a running cluster; default off"},
    {"disable-scripts", CONFIG_SWITCH, AT(node.disable_scripts), 0, 0, "",
     "reject Lua scripts from Redis clients; set it on every node; default: scripts "
     "are allowed"},
    {"election-timeout-ms", CONFIG_MS, AT(node.election_timeout_ms), 20, 60000, "MS",
     "a follower starts an election after one to two times this long without a "
     "message from its leader; default 200 ms, or four times the round-trip time to "
     "the farthest voting node if that is longer"},
    {"log-bytes", CONFIG_U64, AT(node.log_bytes_max), 64 * 1024, 1024 * GIB, "BYTES",
     "size at which a group compacts its log, if that comes before --log-window; "
     "default 128M"},
    {"max-connections", CONFIG_U32, AT(node.max_connections), 1, KV_CONNECTIONS_MAX,
     "N",
     "maximum number of concurrent client connections; with authentication, a quarter "
     "is reserved for logins and administrators; default 4096"},
    {"memory-bytes", CONFIG_SIZE, AT(node.memory_bytes_max), 16 * 1024 * 1024,
     1024 * GIB, "BYTES",
     "memory budget for requests, buffers, queues and changes that are not yet "
     "checkpointed; default 256M, or 1/8 of the memory limit (of the cgroup, or "
     "physical memory) if that is less, but at least 16M"},
    {"request-deadline-ms", CONFIG_MS, AT(node.request_deadline_ms), 10, 60000, "MS",
     "deadline of requests that do not specify one; default 5000 ms"},
    {"redis-deadline-ms", CONFIG_MS, AT(node.redis_deadline_ms), 10, 60000, "MS",
     "deadline of Redis commands, to which 16 round trips between the nodes are "
     "added; keep the sum shorter than the Redis clients' own timeout; default 1500 "
     "ms"},
    {"quota-bytes", CONFIG_U64, AT(quota_bytes), 0, 1024 * GIB, "BYTES",
     "size of the Raft log or of the state at which writes other than deletes are "
     "rejected; default 7/8 of --map-bytes"},
    {"journal-bytes", CONFIG_U64, AT(journal_bytes), 1024 * 1024, 64 * GIB, "BYTES",
     "size of the write-ahead journal in front of LMDB, at least 1M; 0 commits every "
     "write directly to LMDB, which is slower; default: unchanged in an existing data "
     "directory; 256M in a new one, or less on a small disk"},
    {"reserve-bytes", CONFIG_U64, AT(reserve_bytes), 0, GIB, "BYTES",
     "disk space reserved for elections and deletes when the disk is full; default "
     "64M"},
    {"watch-history-bytes", CONFIG_U64, AT(node.history_disk_bytes), 0, 8 * GIB,
     "BYTES",
     "disk space for recent changes, from which watches resume; includes deleted and "
     "overwritten values; 0 keeps changes in memory only; default 256M, or less on a "
     "small disk"},
    {"scrub-bytes-per-s", CONFIG_U64, AT(node.scrub_bytes_per_s), 0, 16 * GIB, "BYTES",
     "bytes per second at which the scrubber verifies stored data in the background; "
     "0 disables it; default 8M"},
    {"network-disk", CONFIG_SWITCH, AT(network_disk), 0, 0, "",
     "allow creating the data directory on NFS, SMB or another network file system, "
     "where fsync may not be durable; default off"},
    {"keep-damaged-state", CONFIG_SWITCH, AT(keep_damaged_state), 0, 0, "",
     "use a damaged state file as far as it is readable, if the other replicas are "
     "lost too; default: the state is rebuilt from the other replicas"},
    {"discarded-dir", CONFIG_PATH, AT(discarded_dir), 1, CONFIG_PATH_BYTES - 1,
     "DIR|none",
     "where recovery saves the keys of a replica before it discards that replica; none "
     "discards it without a file; default: discarded/ in the data directory"},
    {"first-rev", CONFIG_REV, AT(node.first_rev), 0, (uint64_t)1 << 52, "N",
     "start a new cluster's revisions above N, if kvctl restore asks for it; must be "
     "the same on every node; default: derived from the clock"},
    {"heartbeat-ms", CONFIG_MS, AT(node.heartbeat_ms), 5, 30000, "MS",
     "interval between a leader's heartbeats; at most half of --election-timeout-ms; "
     "default 50 ms"},
    {"slow-ms", CONFIG_MS, AT(slow_ms), 100, 3600000, "MS",
     "close a client or peer connection that reads none of its pending output for "
     "this long; default 30000 ms"},
    {"checkpoint-ms", CONFIG_MS, AT(node.checkpoint_ms_max), 10, 3600000, "MS",
     "time after which a group's changes are due for a checkpoint, which waits at "
     "most as long again for those of other nodes; 64K of changes are due when the "
     "group has been idle for 1/30 of this; default 30000 ms"},
    {"delta-bytes", CONFIG_SIZE, AT(node.delta_bytes_max), 64 * 1024, 16 * GIB, "BYTES",
     "size of the applied changes that a group holds in memory before a checkpoint; "
     "an explicit value may exceed --memory-bytes; default 16M, or less to stay "
     "within --memory-bytes"},
    {"cold-bytes", CONFIG_U64, AT(node.cold_bytes_min), 0, 1024 * GIB, "BYTES",
     "size of the state above which reads check the page cache first, and fetch "
     "missing pages in the background; default 256M, or 1/4 of the memory limit if "
     "that is less"},
    {"scrub-pause-s", CONFIG_S, AT(node.scrub_pause_s), 0, 30 * 86400, "S",
     "pause between two passes of the scrubber over all stored data; default 600 s"},
    {"log-window", CONFIG_U32, AT(node.log_window), 16, 100000000, "N",
     "number of applied log entries at which a group compacts its log; a follower "
     "that lags behind the retained entries needs a snapshot; default 32768"},
    {"map-bytes", CONFIG_U64, AT(map_bytes), 0, 1024 * GIB, "BYTES",
     "size of the LMDB memory maps of the Raft log and of the state, each; reserves "
     "address space, not disk space; default 48G"},
    {"partition-file", CONFIG_PATH, AT(partition_file), 1, CONFIG_PATH_BYTES - 1,
     "FILE",
     "for tests only: poll FILE for cuts, one per line, and discard the traffic of the "
     "nodes on their other side, as make partition does; default off"},
};

/* ---- one setting ---- */

/* Reads digits and nothing else. */
static bool count_parse(const char *text, uint64_t *out)
{
    char *end;

    errno = 0;
    *out = strtoull(text, &end, 10);
    return *text >= '0' && *text <= '9' && errno == 0 && *end == '\0';
}

/* Reads a number in the key's own unit. */
static bool number_parse(const struct config_key *key, const char *text, uint64_t *out)
{
    bool ok;

    switch (key->type) {
    case CONFIG_U32:
    case CONFIG_REV:
        return count_parse(text, out);
    case CONFIG_MS:
        return parse_time(text, 1, out);
    case CONFIG_S:
        ok = parse_time(text, 1000, out);
        *out /= 1000;
        return ok;
    default:
        return parse_size(text, out);
    }
}

static int number_set(struct config *c, const struct config_key *key, const char *value,
                      char *error, size_t error_bytes)
{
    void *at = (char *)c + key->offset;
    uint64_t number = 0;
    bool is_number = number_parse(key, value, &number);
    bool is_journal = key->offset == AT(journal_bytes);

    if (is_number && is_journal && number == 0) {
        number = STORE_JOURNAL_NONE; /* In struct config, 0 means not given. */
    } else if (!is_number || number < key->min || number > key->max) {
        return config_fail(error, error_bytes,
                           "--%s %.40s: must be %sa number from %llu to %llu%s",
                           key->name, value, is_journal ? "0 or " : "",
                           (unsigned long long)key->min, (unsigned long long)key->max,
                           key->type == CONFIG_U32 || key->type == CONFIG_REV ? ""
                           : key->type == CONFIG_MS ? " ms, or a time like 1s"
                           : key->type == CONFIG_S  ? " s, or a time like 10m"
                                                    : ", or a size like 64M or 1GiB");
    }
    if (key->type == CONFIG_SIZE) {
        *(size_t *)at = (size_t)number;
    } else if (key->type == CONFIG_U64 || key->type == CONFIG_REV) {
        *(uint64_t *)at = number;
    } else {
        *(uint32_t *)at = (uint32_t)number;
    }
    return 0;
}

int config_path_settle(const char *flag, const char *value, char *bare,
                       size_t bare_bytes, char *error, size_t error_bytes)
{
    char path[CONFIG_PATH_BYTES];

    if (strlen(value) < bare_bytes && access(value, F_OK) == 0) {
        memcpy(bare, value, strlen(value) + 1);
        return 0;
    }
    if ((bare[0] != '~' && bare[0] != '$') || access(bare, F_OK) == 0) {
        return 0;
    }
    if (!parse_home(bare, getenv("HOME"), path, KV_MIN(sizeof path, bare_bytes))) {
        return config_fail(
            error, error_bytes,
            "--%s %.200s: kvd cannot expand the leading %c; write the full path", flag,
            bare, bare[0]);
    }
    memcpy(bare, path, strlen(path) + 1);
    return 0;
}

/* A name that begins with a dot is a wildcard in other programs. */
static bool is_host_list(const char *list)
{
    bool is_in_label = false;

    for (; *list != '\0'; list++) {
        bool is_letter = isalnum((unsigned char)*list) || *list == '-' || *list == '_';

        if (!is_letter && *list != ',' && *list != ' ' &&
            (*list != '.' || !is_in_label)) {
            return false;
        }
        is_in_label = is_letter;
    }
    return true;
}

static int switch_set(const struct config_key *key, const char *value, bool *at,
                      char *error, size_t error_bytes)
{
    bool on = suggest_one_of(value, " true yes on 1 y enabled ");

    if (!on && !suggest_one_of(value, " false no off 0 n disabled ")) {
        return config_fail(error, error_bytes, "%s = %.40s: must be true or false",
                           key->name, value);
    }
    *at = on;
    return 0;
}

int config_key_set(struct config *c, const struct config_key *key, const char *value,
                   char *error, size_t error_bytes)
{
    struct kv_bytes view = parse_bare(kv_bytes_str(value));
    void *at = (char *)c + key->offset;
    char bare[CONFIG_CLUSTER_BYTES];
    const char *wrong;

    if (view.len >= sizeof bare) {
        return config_fail(error, error_bytes, "--%s: longer than %zu characters",
                           key->name, sizeof bare - 1);
    }
    memcpy(bare, view.data, view.len);
    bare[view.len] = '\0';
    switch (key->type) {
    case CONFIG_U32:
    case CONFIG_REV:
    case CONFIG_MS:
    case CONFIG_S:
    case CONFIG_U64:
    case CONFIG_SIZE:
        c->replicas_given |= key->offset == AT(node.replicas);
        c->memory_given |= key->offset == AT(node.memory_bytes_max);
        c->cold_given |= key->offset == AT(node.cold_bytes_min);
        c->node.election_timeout_given |= key->offset == AT(node.election_timeout_ms);
        c->node.groups_given |= key->offset == AT(node.groups);
        return number_set(c, key, bare, error, error_bytes);
    case CONFIG_PATH:
        if (config_path_settle(key->name, value, bare, key->max + 1, error,
                               error_bytes) != 0) {
            return KV_EINVAL;
        }
        /* fall through */
    case CONFIG_NAME:
    case CONFIG_HOSTS:
    case CONFIG_TEXT:
        if (key->type == CONFIG_HOSTS && !is_host_list(bare)) {
            return config_fail(error, error_bytes,
                               "--%s %.254s: not a list of host names; separate them "
                               "with commas, without scheme, port or wildcard",
                               key->name, bare);
        }
        if (key->type == CONFIG_NAME && !text_is_name(kv_bytes_str(bare), SIZE_MAX)) {
            return config_fail(
                error, error_bytes,
                "--%s \"%.60s\": must be printable ASCII without spaces, such as "
                "rack-3",
                key->name, bare);
        }
        if (strlen(bare) < key->min || strlen(bare) > key->max) {
            return config_fail(
                error, error_bytes, "--%s: must have %llu to %llu characters",
                key->name, (unsigned long long)key->min, (unsigned long long)key->max);
        }
        memcpy(at, bare, strlen(bare) + 1);
        return 0;
    case CONFIG_ADDRESS:
        wrong = config_address_parse(bare, at);
        return wrong == NULL ? 0
                             : config_fail(error, error_bytes, "--%s %.300s: %s",
                                           key->name, bare, wrong);
    case CONFIG_SWITCH:
        return switch_set(key, bare, at, error, error_bytes);
    case CONFIG_LEVEL:
        return log_level_parse(bare, at)
                   ? 0
                   : config_fail(error, error_bytes,
                                 "--%s %.40s: must be error, warn, info or debug",
                                 key->name, bare);
    }
    KV_UNREACHABLE();
}
