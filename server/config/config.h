/* server/config/config.h - what kvd is told: flags, the same keys in an INI file,
 * checks.
 *
 * Precedence: flag, file, default. Nothing is guessed twice: a wrong setting is one
 * line that says what is wrong, where it was set, why, and what to type instead.
 *
 * Threads:  any; parsing uses getopt's state, so one at a time.
 */
#ifndef KV_SERVER_CONFIG_CONFIG_H
#define KV_SERVER_CONFIG_CONFIG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "common/base/check.h"
#include "common/util/address.h"
#include "server/env.h"
#include "server/node.h"

enum {
    CONFIG_PATH_BYTES = 512,     /* Of --data-dir and --config, with the NUL. */
    CONFIG_ERROR_BYTES = 768,    /* Enough for any of our error lines. */
    CONFIG_CLUSTER_BYTES = 8192, /* Of --initial-cluster as text. */
};

/* Where to listen. */
struct config_address {
    char host[ADDRESS_HOST_BYTES]; /* Name or number; IPv6 without brackets. */
    uint16_t port;
    bool given; /* By flag or file; else a default. */
};

struct config {
    struct node_config node;
    char data_dir[CONFIG_PATH_BYTES];
    char file[CONFIG_PATH_BYTES]; /* --config; "" when none. */
    struct config_address listen;
    struct config_address peer;
    struct config_address http;
    char discarded_dir[CONFIG_PATH_BYTES]; /* As in struct store_options. */
    char partition_file[CONFIG_PATH_BYTES];
    char tls_dir[CONFIG_PATH_BYTES]; /* "": without TLS. */
    bool
        insecure; /* Plain connections are wanted, also from elsewhere than loopback. */
    enum log_level log_level;
    bool keep_damaged_state; /* Never rebuild it. */
    bool network_disk;       /* The data folder may be made on a network file system. */
    uint64_t quota_bytes;    /* Of each LMDB environment; 0: 7/8 of the map. */
    uint64_t map_bytes;      /* Of each LMDB environment; 0: the store's default. */
    uint64_t journal_bytes;  /* As in struct store_options. */
    uint64_t reserve_bytes;  /* For urgent writes; 0: the store's default. */
    uint32_t slow_ms;        /* A peer of a socket that stops in the middle of something
                             * for that long is disconnected; default 30,000. */
    /* As text, before it is split into node.nodes. */
    char cluster[CONFIG_CLUSTER_BYTES];
    char join[CONFIG_CLUSTER_BYTES]; /* The same of --join. */
    char cluster_state[64];          /* --initial-cluster-state */
    bool replicas_given, memory_given, cold_given;
    bool is_check;                /* --check was said. */
    char plan[CONFIG_PATH_BYTES]; /* Of --rescue. */
    char clone[64];               /* The name of --clone. */
    group_id dump_group;          /* Of --dump-log. */
    /* The name for which config_parse() failed, as nobody knows whether it is a
     * loopback address: see config_name_explain(). "" when something else is wrong. */
    char doubtful_name[ADDRESS_HOST_BYTES];
};

enum config_action {
    CONFIG_RUN,
    CONFIG_HELP,     /* --help: config_help(), exit 0. */
    CONFIG_VERSION,  /* --version: print it, exit 0. */
    CONFIG_MAN,      /* --man: kvd(8), exit 0. */
    CONFIG_MAN_FILE, /* --man-conf: kvd.conf(5), exit 0. */
    CONFIG_CHECK,    /* --check: could it start? (server/admin/preflight.h) */
    /* For a stopped node; only --data-dir has to be given: */
    /* --report: print what it holds (server/recovery/rescue_report.h), exit 0. */
    CONFIG_REPORT,
    CONFIG_RESCUE,     /* --rescue FILE: carry out a plan (server/recovery/rescue.h). */
    CONFIG_RESTORED,   /* --restored: declare a rollback. */
    CONFIG_TRUSTED,    /* --trusted: do not wait for absent nodes. */
    CONFIG_CLONE,      /* --clone NAME: as --restored, with a new cluster id. */
    CONFIG_STANDALONE, /* --standalone: see server/recovery/standalone.h. */
    CONFIG_VERIFY,     /* --verify: see storage/store_verify.h. */
    CONFIG_DUMP_LOG,   /* --dump-log GROUP: see server/admin/log_dump.h. */
};

/* Reads the command line, the file that it may name, fills in defaults, checks all.
 * error  [out] one line without newline when it fails, at least CONFIG_ERROR_BYTES.
 * Returns 0, or KV_EINVAL with `error`; of *out only doubtful_name is then worth
 * anything. */
KV_MUST_CHECK int config_parse(int argc, char **argv, struct config *out,
                               enum config_action *out_action, char *error,
                               size_t error_bytes);

/* Lowers the defaults of a parsed configuration, so that the node fits into a memory
 * limit (0: unknown). Settings that were given stay. `page_bytes` is the kernel's. */
void config_memory_fit(struct config *c, uint64_t limit_bytes, uint32_t page_bytes);

/* The parts, for tests and for fuzzing. */

/* Asks the resolver for doubtful_name, and replaces `error` when it knows none.
 * Blocks. */
void config_name_explain(const struct config *c, char *error, size_t error_bytes);

/* Splits an address. Returns NULL, or what is wrong with it, as address_parse(). */
KV_MUST_CHECK const char *config_address_parse(const char *text,
                                               struct config_address *out);

/* Splits "1=host:clientport:peerport,2=..." into out->nodes, ascending by id.
 * 0 or KV_EINVAL with `error`. */
KV_MUST_CHECK int config_cluster_parse(const char *text, struct node_config *out,
                                       char *error, size_t error_bytes);

/* Splits "4.1f0c9a77@host:peerport,...": id and secret of this node, and nodes that
 * it asks to let it in, each perhaps with "ID=" before it; this node itself is not
 * among them. 0 or KV_EINVAL with `error`. */
KV_MUST_CHECK int config_join_parse(const char *text, struct node_config *out,
                                    char *error, size_t error_bytes);

/* Reads INI text of `len` bytes, and a NUL behind them, into `c`.
 * name  of the file, for errors. 0 or KV_EINVAL with `error`. */
KV_MUST_CHECK int config_ini_parse(const char *text, size_t len, const char *name,
                                   struct config *c, char *error, size_t error_bytes);

/* Is it 127.0.0.0/8, ::1 or localhost? */
bool config_host_is_loopback(const char *host);

/* Prints --help: examples first, then every setting with its default. */
void config_help(FILE *to);

/* The same as the manual pages kvd(8) and kvd.conf(5). */
void config_man(FILE *to);
void config_man_file(FILE *to);

#endif
