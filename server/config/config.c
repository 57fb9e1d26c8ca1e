/* server/config/config.c - the command line, defaults, and what must fit together. */
#include "server/config/config.h"

#include <arpa/inet.h>
#include <getopt.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/err.h"
#include "common/util/text.h"
#include "server/config/config_keys.h"

/* ---- the command line ---- */

enum {
    OPTION_CONFIG = 1000,
    OPTION_HELP,
    OPTION_VERSION,
    OPTION_REPORT,
    OPTION_RESCUE,
    OPTION_RESTORED,
    OPTION_TRUSTED,
    OPTION_CLONE,
    OPTION_STANDALONE,
    OPTION_VERIFY,
    OPTION_DUMP_LOG,
    OPTION_CHECK,
    OPTION_MAN,
    OPTION_MAN_FILE,
    OPTION_KEY, /* And above: the keys. */
    OPTIONS_COUNT = CONFIG_KEYS_COUNT + OPTION_KEY - OPTION_CONFIG + 1,
};

static const struct option others[OPTION_KEY - OPTION_CONFIG] = {
    {"config", required_argument, NULL, OPTION_CONFIG},
    {"help", no_argument, NULL, OPTION_HELP},
    {"version", no_argument, NULL, OPTION_VERSION},
    {"report", no_argument, NULL, OPTION_REPORT},
    {"rescue", required_argument, NULL, OPTION_RESCUE},
    {"restored", no_argument, NULL, OPTION_RESTORED},
    {"trusted", no_argument, NULL, OPTION_TRUSTED},
    {"clone", required_argument, NULL, OPTION_CLONE},
    {"standalone", no_argument, NULL, OPTION_STANDALONE},
    {"verify", no_argument, NULL, OPTION_VERIFY},
    {"dump-log", required_argument, NULL, OPTION_DUMP_LOG},
    {"check", no_argument, NULL, OPTION_CHECK},
    {"man", no_argument, NULL, OPTION_MAN},
    {"man-conf", no_argument, NULL, OPTION_MAN_FILE},
};

static void options_fill(struct option options[OPTIONS_COUNT])
{
    memset(options, 0, sizeof options[0] * OPTIONS_COUNT);
    for (size_t i = 0; i < CONFIG_KEYS_COUNT; i++) {
        options[i] = (struct option){
            .name = config_keys[i].name,
            .has_arg = config_keys[i].type == CONFIG_SWITCH ? optional_argument
                                                            : required_argument,
            .val = OPTION_KEY + (int)i,
        };
    }
    memcpy(options + CONFIG_KEYS_COUNT, others, sizeof others);
}

/* The options that work on a stopped node's data directory, by action. */
static const char *const offline_usages[] = {
    [CONFIG_REPORT] = "--report",     [CONFIG_RESCUE] = "--rescue PLAN",
    [CONFIG_RESTORED] = "--restored", [CONFIG_TRUSTED] = "--trusted",
    [CONFIG_CLONE] = "--clone NAME",  [CONFIG_STANDALONE] = "--standalone",
    [CONFIG_VERIFY] = "--verify",     [CONFIG_DUMP_LOG] = "--dump-log GROUP",
};

static int dump_group_read(const char *value, struct config *c, char *error,
                           size_t error_bytes)
{
    size_t digits = strspn(value, "0123456789");
    unsigned long number = strtoul(value, NULL, 10);

    if (strcmp(value, "meta") == 0) {
        c->dump_group = MAP_GROUP_META;
        return 0;
    }
    if (digits == 0 || value[digits] != '\0' || number >= KV_GROUPS_MAX) {
        return config_fail(error, error_bytes,
                           "--dump-log %.60s: not a group; give meta, or a number from "
                           "1 to %d as kvctl ring prints it",
                           value, KV_GROUPS_MAX - 1);
    }
    c->dump_group = (group_id)number;
    return 0;
}

/* Reads one of those options; `value` is its argument, or "". */
static int offline_read(int option, const char *value, struct config *c,
                        enum config_action *action, char *error, size_t error_bytes)
{
    enum config_action wanted =
        CONFIG_REPORT + (enum config_action)(option - OPTION_REPORT);

    if (*action >= CONFIG_REPORT && *action != wanted &&
        KV_MAX(*action, wanted) >= CONFIG_RESTORED) {
        return config_fail(error, error_bytes,
                           "%s cannot be combined with %s; omit one",
                           offline_usages[*action], offline_usages[wanted]);
    }
    *action = wanted;
    if (wanted == CONFIG_RESCUE) {
        if (strlen(value) >= sizeof c->plan) {
            return config_fail(error, error_bytes, "--rescue: the path is too long");
        }
        memcpy(c->plan, value, strlen(value) + 1);
    } else if (wanted == CONFIG_CLONE) {
        if (value[0] == '\0' || value[0] == '-' ||
            !text_is_name(kv_bytes_str(value), sizeof c->clone - 1)) {
            return config_fail(error, error_bytes,
                               "--clone: the name must have 1 to 63 printable ASCII "
                               "characters without spaces, such as staging");
        }
        memcpy(c->clone, value, strlen(value) + 1);
    } else if (wanted == CONFIG_DUMP_LOG) {
        return dump_group_read(value, c, error, error_bytes);
    }
    return 0;
}

_Static_assert(OPTION_DUMP_LOG - OPTION_REPORT == CONFIG_DUMP_LOG - CONFIG_REPORT,
               "options and actions have the same order");

/* Sets a key. The last of several values wins, but for a list that would silently drop
 * names. */
static int flag_set(struct config *c, const struct config_key *key, const char *value,
                    bool *io_has_hosts, char *error, size_t error_bytes)
{
    if (key->type == CONFIG_HOSTS && *io_has_hosts) {
        return config_fail(error, error_bytes,
                           "--%s is given twice; give all names in one list",
                           key->name);
    }
    *io_has_hosts = *io_has_hosts || key->type == CONFIG_HOSTS;
    return config_key_set(c, key, value, error, error_bytes);
}

/* One pass over the command line. first: only --config, --help and --version count;
 * otherwise only the settings, so that they win over the file's. */
static int flags_read(int argc, char **argv, bool first, struct config *c,
                      enum config_action *action, char *error, size_t error_bytes)
{
    struct option options[OPTIONS_COUNT];
    bool has_hosts = false;
    int option;
    int rc = 0;

    options_fill(options);
    optind = 0; /* Makes glibc start afresh. */
    opterr = 0;
    while (rc == 0 &&
           (option = getopt_long_only(argc, argv, ":hV", options, NULL)) != -1) {
        if (option == '?' || option == ':') {
            const char *word = argv[optind - 1];
            char name[64];

            word += strspn(word, "-");
            snprintf(name, sizeof name, "%.*s", (int)strcspn(word, "="), word);
            rc = option == ':'
                     ? config_fail(error, error_bytes,
                                   "--%.60s: needs a value; see: kvd --help", name)
                     : config_key_unknown("--", name, error, error_bytes);
        } else if (option == OPTION_HELP || option == 'h') {
            *action = CONFIG_HELP;
        } else if (option == OPTION_VERSION || option == 'V') {
            *action = CONFIG_VERSION;
        } else if (option == OPTION_MAN || option == OPTION_MAN_FILE) {
            *action = option == OPTION_MAN ? CONFIG_MAN : CONFIG_MAN_FILE;
        } else if (option == OPTION_CHECK) {
            c->is_check = true;
        } else if (option >= OPTION_REPORT && option <= OPTION_DUMP_LOG) {
            rc = offline_read(option, optarg == NULL ? "" : optarg, c, action, error,
                              error_bytes);
        } else if (option == OPTION_CONFIG) {
            /* NOLINTNEXTLINE(clang-analyzer-core.NonNullParamChecker): it has one. */
            if (strlen(optarg) >= CONFIG_PATH_BYTES) {
                rc = config_fail(error, error_bytes, "--config: the path is too long");
            } else {
                memcpy(c->file, optarg, strlen(optarg) + 1);
                rc = config_path_settle("config", optarg, c->file, sizeof c->file,
                                        error, error_bytes);
            }
        } else if (!first && option >= OPTION_KEY) {
            rc = flag_set(c, &config_keys[option - OPTION_KEY],
                          optarg == NULL ? "true" : optarg, &has_hosts, error,
                          error_bytes);
        }
    }
    if (rc == 0 && optind < argc) {
        rc = config_fail(
            error, error_bytes,
            "%.60s: unexpected argument; write settings as --NAME VALUE (see kvd "
            "--help)",
            argv[optind]);
    }
    return rc;
}

/* ---- what must fit together ---- */

static struct node_address *own_address(struct config *c)
{
    for (uint32_t i = 0; i < c->node.nodes_count; i++) {
        if (c->node.nodes[i].id == c->node.id) {
            return &c->node.nodes[i];
        }
    }
    return NULL;
}

/* True when a listener on `listen` can be what others reach as `host`: both are
 * numbers and differ means no. */
static bool hosts_agree(const char *listen, const char *host)
{
    unsigned char a[sizeof(struct in6_addr)];
    unsigned char b[sizeof(struct in6_addr)];

    if (strcmp(listen, host) == 0 || address_is_wildcard(listen)) {
        return true;
    }
    for (int i = 0; i < 2; i++) {
        int family = i == 0 ? AF_INET : AF_INET6;

        if (inet_pton(family, listen, a) == 1 && inet_pton(family, host, b) == 1) {
            return memcmp(a, b, i == 0 ? 4 : 16) == 0;
        }
    }
    return true;
}

/* Takes an address from the node's own entry, or checks that it agrees with it. */
static int address_settle(struct config_address *address, const char *flag,
                          const struct node_address *own, uint16_t port, char *error,
                          size_t error_bytes)
{
    char given[ADDRESS_TEXT_BYTES];
    char told[ADDRESS_TEXT_BYTES];

    if (!address->given) {
        memcpy(address->host, own->host, sizeof own->host);
        address->port = port;
        return 0;
    }
    if (address->port != port || !hosts_agree(address->host, own->host)) {
        return config_fail(
            error, error_bytes,
            "--%s %s: differs from --initial-cluster, which has node %u at %s; make "
            "them match, or omit --%s",
            flag, address_print(address->host, address->port, given), own->id,
            address_print(own->host, port, told), flag);
    }
    return 0;
}

static int loopback_check(struct config *c, char *error, size_t error_bytes)
{
    const struct config_address *addresses[] = {&c->listen, &c->peer, &c->http};
    static const char *const flags[] = {"listen", "peer", "http"};
    char text[ADDRESS_TEXT_BYTES];

    if (c->insecure || c->tls_dir[0] != '\0') {
        return 0;
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(addresses); i++) {
        const char *host = addresses[i]->host;

        if (config_host_is_loopback(host)) {
            continue;
        }
        if (!config_host_is_number(host)) {
            memcpy(c->doubtful_name, host, strlen(host) + 1);
        }
        return config_fail(
            error, error_bytes,
            "--%s %s: not a loopback address, so anyone who can connect could read and "
            "write all data; add --tls DIR (from kvctl cert create), or --insecure on "
            "a trusted network",
            flags[i], address_print(host, addresses[i]->port, text));
    }
    return 0;
}

/* The node's own entry, where no list of nodes has one. */
static int own_settle(struct config *c, char *error, size_t error_bytes)
{
    struct node_address own = {.id = c->node.id, .host = "127.0.0.1"};
    uint32_t port = 7400 + 10 * c->node.id;

    if (!c->listen.given && port > 65533) {
        return config_fail(
            error, error_bytes,
            "--id %u: too large for a default port; add --listen HOST:PORT",
            c->node.id);
    }
    if (c->listen.given) {
        memcpy(own.host, c->listen.host, sizeof own.host);
    }
    own.client_port = c->listen.given ? c->listen.port : (uint16_t)port;
    own.peer_port = c->peer.given ? c->peer.port : (uint16_t)(own.client_port + 1);
    return config_node_insert(&c->node, &own) ? 0 : KV_EINVAL;
}

static int nodes_settle(struct config *c, char *error, size_t error_bytes)
{
    if (c->cluster[0] != '\0') {
        return config_cluster_parse(c->cluster, &c->node, error, error_bytes);
    }
    return own_settle(c, error, error_bytes);
}

static int addresses_settle(struct config *c, char *error, size_t error_bytes)
{
    struct node_address *own;
    int rc = nodes_settle(c, error, error_bytes);

    if (rc != 0) {
        return rc;
    }
    own = own_address(c);
    if (own == NULL) {
        return config_fail(
            error, error_bytes,
            "--initial-cluster: does not include this node (--id %u); to join a "
            "running cluster, use kvctl node add; for a new cluster, add "
            "%u=HOST:CLIENTPORT:PEERPORT to the list on every node",
            c->node.id, c->node.id);
    }
    rc =
        address_settle(&c->listen, "listen", own, own->client_port, error, error_bytes);
    if (rc == 0) {
        rc = address_settle(&c->peer, "peer", own, own->peer_port, error, error_bytes);
    }
    if (rc != 0) {
        return rc;
    }
    if (!c->http.given) {
        memcpy(c->http.host, c->peer.host, sizeof c->http.host);
        c->http.port = (uint16_t)(c->peer.port + 1);
    }
    if (c->http.port == 0 || c->http.port == c->peer.port ||
        c->http.port == c->listen.port || c->peer.port == c->listen.port) {
        return config_fail(
            error, error_bytes,
            "--listen, --peer and --http: ports %u, %u, %u must be three different "
            "nonzero ports",
            c->listen.port, c->peer.port, c->http.port);
    }
    own->http_port = c->http.port;
    memcpy(own->zone, c->node.zone, sizeof own->zone);
    return loopback_check(c, error, error_bytes);
}

/* --join stands for --id and --initial-cluster. */
static int join_settle(struct config *c, char *error, size_t error_bytes)
{
    uint32_t id = c->node.id;

    if (c->cluster[0] != '\0') {
        return config_fail(
            error, error_bytes,
            "--join and --initial-cluster cannot be combined; use --join for a running "
            "cluster, or --initial-cluster to bootstrap a new one");
    }
    if (config_join_parse(c->join, &c->node, error, error_bytes) != 0) {
        return KV_EINVAL;
    }
    if (id != 0 && id != c->node.id) {
        return config_fail(error, error_bytes,
                           "--id %u: differs from node id %u in --join; omit --id", id,
                           c->node.id);
    }
    return 0;
}

static int advertise_settle(struct config *c, char *error, size_t error_bytes)
{
    char *host = c->node.advertise;
    char text[ADDRESS_TEXT_BYTES], parsed[ADDRESS_HOST_BYTES];
    uint16_t port;

    if (host[0] == '\0') {
        return 0;
    }
    (void)address_print(host, 1, text);
    if (address_parse(kv_bytes_str(text), parsed, &port) != NULL ||
        strcmp(parsed, host) != 0 || address_is_wildcard(host) ||
        (strchr(host, ':') != NULL && !config_host_is_number(host))) {
        return config_fail(
            error, error_bytes,
            "--advertise %.254s: not a host that others can connect to; give a host "
            "name or an IP address, without a port",
            host);
    }
    return 0;
}

/* How long a node listens before it bootstraps alone. Members repeat a refused
 * dial within 375 ms. A dial to a machine that was down is not refused, and takes up to
 * 600 ms more (server/peer/peers_parts.h). The rest is a margin. */
enum {
    ALONE_WAIT_LOOPBACK_MS = 500,
    ALONE_WAIT_MS = 1200
};

static int cluster_state_settle(struct config *c, char *error, size_t error_bytes)
{
    c->node.never_bootstraps = strcmp(c->cluster_state, "existing") == 0;
    c->node.awaits_restore = strcmp(c->cluster_state, "restore") == 0;
    c->node.alone_wait_ms =
        config_host_is_loopback(c->peer.host) ? ALONE_WAIT_LOOPBACK_MS : ALONE_WAIT_MS;
    if (c->cluster_state[0] != '\0' && !c->node.never_bootstraps &&
        !c->node.awaits_restore && strcmp(c->cluster_state, "new") != 0) {
        return config_fail(
            error, error_bytes,
            "--initial-cluster-state %s: must be new, existing or restore",
            c->cluster_state);
    }
    return 0;
}

static void auth_settle(struct config *c)
{
    c->node.is_insecure = c->insecure;
    c->node.auth = c->tls_dir[0] == '\0' ? RPC_AUTH_OFF
                   : c->insecure         ? RPC_AUTH_OPTIONAL
                                         : RPC_AUTH_REQUIRED;
}

static int config_settle(struct config *c, char *error, size_t error_bytes)
{
    int rc = c->join[0] == '\0' ? 0 : join_settle(c, error, error_bytes);

    if (rc != 0) {
        return rc;
    }
    if (c->node.id == 0) {
        return config_fail(
            error, error_bytes,
            "--id is missing; start with kvd --id 1 --data-dir DIR (kvd --help)");
    }
    if (c->data_dir[0] == '\0') {
        return config_fail(
            error, error_bytes,
            "--data-dir is missing; start with kvd --id %u --data-dir DIR "
            "(kvd --help)",
            c->node.id);
    }
    rc = addresses_settle(c, error, error_bytes);
    rc = rc != 0 ? rc : advertise_settle(c, error, error_bytes);
    rc = rc != 0 ? rc : cluster_state_settle(c, error, error_bytes);
    if (rc != 0) {
        return rc;
    }
    auth_settle(c);
    if (c->node.heartbeat_ms * 2 > c->node.election_timeout_ms) {
        return config_fail(
            error, error_bytes,
            "--heartbeat-ms %u: must be at most half of --election-timeout-ms %u, or "
            "followers start elections against a healthy leader; set --heartbeat-ms %u",
            c->node.heartbeat_ms, c->node.election_timeout_ms,
            c->node.election_timeout_ms / 3);
    }
    if (c->node.join == 0 && c->node.replicas > c->node.nodes_count) {
        if (c->replicas_given) {
            return config_fail(
                error, error_bytes,
                "--replicas %u: --initial-cluster lists only %u nodes; set --replicas "
                "%u or list more nodes",
                c->node.replicas, c->node.nodes_count, c->node.nodes_count);
        }
        c->node.replicas = c->node.nodes_count;
    }
    c->node.auto_replicas = !c->replicas_given;
    return 0;
}

int config_parse(int argc, char **argv, struct config *out,
                 enum config_action *out_action, char *error, size_t error_bytes)
{
    struct config *c = out;
    enum config_action action = CONFIG_RUN;
    int rc;

    memset(c, 0, sizeof *c);
    node_config_init(&c->node);
    c->log_level = LOG_INFO;
    c->slow_ms = 30000;
    rc = flags_read(argc, argv, true, c, &action, error, error_bytes);
    if (rc == 0 && (action == CONFIG_HELP || action == CONFIG_VERSION ||
                    action == CONFIG_MAN || action == CONFIG_MAN_FILE)) {
        *out_action = action;
        return 0;
    }
    if (rc == 0 && c->file[0] != '\0') {
        rc = config_file_read(c, error, error_bytes);
    }
    if (rc == 0) {
        rc = flags_read(argc, argv, false, c, &action, error, error_bytes);
    }
    if (rc == 0 && action != CONFIG_RUN && c->is_check) {
        rc = config_fail(error, error_bytes,
                         "--check cannot be combined with %s; omit one of them",
                         offline_usages[action]);
    } else if (rc == 0 && action != CONFIG_RUN && c->data_dir[0] == '\0') {
        rc = config_fail(error, error_bytes,
                         "--data-dir is missing; write kvd --data-dir DIR %s",
                         offline_usages[action]);
    } else if (rc == 0 && action == CONFIG_RUN) {
        rc = config_settle(c, error, error_bytes);
    }
    if (rc == 0) {
        *out_action = c->is_check ? CONFIG_CHECK : action;
    }
    return rc;
}
