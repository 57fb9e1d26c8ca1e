/* server/config/config_keys.c - the settings, and how each is set from text. */
#include "server/config/config_keys.h"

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

const struct config_key config_keys[CONFIG_KEYS_COUNT] = {
    {"id", CONFIG_U32, AT(node.id), 1, 999999999, "N", "this node's number; required"},
    {"data-dir", CONFIG_PATH, AT(data_dir), 1, CONFIG_PATH_BYTES - 1, "DIR",
     "where it keeps its data; made if missing; required"},
    {"initial-cluster", CONFIG_TEXT, AT(cluster), 1, CONFIG_CLUSTER_BYTES - 1,
     "ID=HOST:CLIENTPORT:PEERPORT,...",
     "all nodes, this one included, the same on every node; default: this one alone"},
    {"initial-cluster-state", CONFIG_NAME, AT(cluster_state), 1, 63, "new|existing",
     "existing: an empty data directory never bootstraps a cluster, but waits for "
     "kvctl node replace; set it after the first start; default new"},
    {"join", CONFIG_TEXT, AT(join), 1, CONFIG_CLUSTER_BYTES - 1,
     "ID.SECRET@HOST:PEERPORT,...",
     "join a running cluster, as kvctl node add prints it; in place of --id and "
     "--initial-cluster"},
    {"listen", CONFIG_ADDRESS, AT(listen), 0, 0, "HOST:PORT",
     "for clients; default: its entry in --initial-cluster, else 127.0.0.1:7400+10*id"},
    {"peer", CONFIG_ADDRESS, AT(peer), 0, 0, "HOST:PORT",
     "for the other nodes; default: its entry in --initial-cluster, else listen + 1"},
    {"http", CONFIG_ADDRESS, AT(http), 0, 0, "HOST:PORT",
     "for health checks and metrics; default: the peer port + 1"},
    {"advertise", CONFIG_NAME, AT(node.advertise), 1, KV_HOST_BYTES_MAX, "HOST",
     "where clients and other nodes reach this node; default: its entry in "
     "--initial-cluster, else the host of --listen, but never a wildcard address"},
    {"tls", CONFIG_PATH, AT(tls_dir), 1, CONFIG_PATH_BYTES - 1, "DIR",
     "encrypt everything and demand logins; DIR is this node's from kvctl cert "
     "create, and is read again when it changes and at SIGHUP"},
    {"insecure", CONFIG_SWITCH, AT(insecure), 0, 0, "",
     "serve anybody without TLS and login, also on other than loopback addresses; "
     "with --tls: while an open cluster becomes a secured one"},
    {"trust-data", CONFIG_SWITCH, AT(node.trust_data), 0, 0, "",
     "a data folder that was copied is the newest: do not wait for the other nodes"},
    {"groups", CONFIG_U32, AT(node.groups), 1, KV_GROUPS_MAX - 1, "N",
     "Raft groups that share the keys; the same on every node; default 8"},
    {"replicas", CONFIG_U32, AT(node.replicas), 1, KV_REPLICAS_MAX, "N",
     "replicas of each group; default 3, or the number of nodes if that is smaller; "
     "5 in a new cluster of five or more nodes"},
    {"zone", CONFIG_NAME, AT(node.zone), 0, KV_ZONE_BYTES_MAX, "NAME",
     "where this node stands; replicas spread over zones; default none"},
    {"lead", CONFIG_SWITCH, AT(node.wants_to_lead), 0, 0, "",
     "lead the groups that this node votes in, or share them with others that say "
     "this; default: leaders spread over all nodes"},
    {"max-connections", CONFIG_U32, AT(node.max_connections), 1, KV_CONNECTIONS_MAX,
     "N", "clients at a time; default 4096"},
    {"log-level", CONFIG_LEVEL, AT(log_level), 0, 0, "error|warn|info|debug",
     "what is written to standard error; default info"},
    {"election-timeout-ms", CONFIG_MS, AT(node.election_timeout_ms), 20, 60000, "MS",
     "a follower waits once to twice this long for its leader; default 200"},
    {"heartbeat-ms", CONFIG_MS, AT(node.heartbeat_ms), 5, 30000, "MS",
     "a leader speaks at least this often; at most half the former; default 50"},
    {"request-deadline-ms", CONFIG_MS, AT(node.request_deadline_ms), 10, 60000, "MS",
     "for requests that name no deadline; default 5000"},
    {"redis-deadline-ms", CONFIG_MS, AT(node.redis_deadline_ms), 10, 60000, "MS",
     "for commands of Redis clients, whose own patience must be longer; default 1500"},
    {"disable-scripts", CONFIG_SWITCH, AT(node.disable_scripts), 0, 0, "",
     "refuse the Lua scripts of Redis clients; set it on every node; default: scripts "
     "run"},
    {"slow-ms", CONFIG_MS, AT(slow_ms), 100, 3600000, "MS",
     "a socket that stops in the middle of something is closed after this; default "
     "30000"},
    {"log-window", CONFIG_U32, AT(node.log_window), 16, 100000000, "N",
     "applied entries kept for slow followers before they need a snapshot; default "
     "32768"},
    {"log-bytes", CONFIG_U64, AT(node.log_bytes_max), 64 * 1024, 1024 * GIB, "N",
     "the same in bytes of a group's log, whichever comes first; default 128M"},
    {"memory-bytes", CONFIG_SIZE, AT(node.memory_bytes_max), 16 * 1024 * 1024,
     1024 * GIB, "N",
     "budget over requests, buffers, queues and applied changes; default 256M"},
    {"delta-bytes", CONFIG_SIZE, AT(node.delta_bytes_max), 64 * 1024, 16 * GIB, "N",
     "applied changes of a group in memory before a checkpoint, regardless of "
     "--memory-bytes; default 16M, or less to stay within --memory-bytes"},
    {"cold-bytes", CONFIG_U64, AT(node.cold_bytes_min), 0, 1024 * GIB, "N",
     "reads of a state that is larger look first whether it is in memory; default "
     "256M"},
    {"checkpoint-ms", CONFIG_MS, AT(node.checkpoint_ms_max), 10, 3600000, "MS",
     "and at least this often, or after a 30th of it without changes; default 30000"},
    {"scrub-bytes-per-s", CONFIG_U64, AT(node.scrub_bytes_per_s), 0, 16 * GIB, "N",
     "reading over stored data in the background, 0 for off; default 8M"},
    {"scrub-pause-s", CONFIG_S, AT(node.scrub_pause_s), 0, 30 * 86400, "S",
     "between two rounds of that over everything; default 600"},
    {"quota-bytes", CONFIG_U64, AT(quota_bytes), 0, 1024 * GIB, "N",
     "ordinary writes stop when log or state take that much; default 7/8 of the map"},
    {"map-bytes", CONFIG_U64, AT(map_bytes), 0, 1024 * GIB, "N",
     "address space for log and for state, sparse; default 48G"},
    {"journal-bytes", CONFIG_U64, AT(journal_bytes), 1024 * 1024, 64 * GIB, "N",
     "size of the write-ahead journal in front of LMDB, at least 1M; 0 commits every "
     "write directly to LMDB, which is slower; default: as the data directory has it; "
     "in a new one 256M, less on a small disk"},
    {"reserve-bytes", CONFIG_U64, AT(reserve_bytes), 0, GIB, "N",
     "kept free for elections and deletes when the disk is full; default 64M"},
    {"network-disk", CONFIG_SWITCH, AT(network_disk), 0, 0, "",
     "make the data directory also on NFS, SMB or another network file system"},
    {"first-rev", CONFIG_REV, AT(node.first_rev), 0, (uint64_t)1 << 52, "N",
     "a new cluster's revisions begin above it, where kvctl restore asks for "
     "that; the same on every node; default: by the clock"},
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
        return config_fail(error, error_bytes,
                           "--%s %.200s: only a shell knows what the %c stands for; "
                           "write the whole path",
                           flag, bare, bare[0]);
    }
    memcpy(bare, path, strlen(path) + 1);
    return 0;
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
        return config_fail(error, error_bytes, "--%s: is longer than %zu characters",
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
        c->node.groups_given |= key->offset == AT(node.groups);
        return number_set(c, key, bare, error, error_bytes);
    case CONFIG_PATH:
        if (config_path_settle(key->name, value, bare, key->max + 1, error,
                               error_bytes) != 0) {
            return KV_EINVAL;
        }
        /* fall through */
    case CONFIG_NAME:
    case CONFIG_TEXT:
        if (key->type == CONFIG_NAME && !text_is_name(kv_bytes_str(bare), SIZE_MAX)) {
            return config_fail(error, error_bytes,
                               "--%s \"%.60s\": must be letters, digits and signs of "
                               "ASCII without blanks; write it like rack-3",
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
