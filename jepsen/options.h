/* jepsen/options.h - the command line of kvjepsen.
 *
 * Threads:  any, one at a time.
 */
#ifndef KV_JEPSEN_OPTIONS_H
#define KV_JEPSEN_OPTIONS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/kv.h"
#include "common/base/check.h"

/* The name of the workload in the files of a program's run. */
#define OPTIONS_PROGRAM_WORKLOAD "program"

enum {
    OPTIONS_ARGS_MAX = 64, /* Words of --kvd-args. */
    OPTIONS_BESIDE_MAX = 16,
    OPTIONS_NODES_MAX = 9,
    OPTIONS_PREFIX_BYTES_MAX = 64,
    OPTIONS_FAULT_BYTES_MAX = 4096, /* Of --fault-start and of --fault-heal. */
};

struct options {
    /* What is tested. */
    const char *workload;
    const char *beside; /* Further workloads, separated by commas; NULL: none. */
    const char *nemesis;
    uint32_t nodes;
    uint32_t groups;
    uint32_t lead;              /* The node that gets --lead; 0: none. */
    uint32_t replicas;          /* 0: as many as nodes. */
    uint32_t write_quorum;      /* 0: the majority of the replicas. */
    const char *env;            /* "auto", "netns", "veth", "proxy" */
    const char *kvd;            /* Program; NULL: beside this one. */
    const char *kvd_old;        /* A released kvd; NULL: none. */
    uint32_t old_version;       /* Its version (env/release.h), for options_finish(). */
    const char *indirect_links; /* "on", "off" or "auto" */
    const char *leaders;        /* "together", "spread" or "auto" */
    const char *kvd_args;
    const char *bottleneck; /* See bottleneck.h; NULL: none. */
    bool evict;
    bool secure; /* TLS everywhere, and clients log in. */
    /* A user's program instead of a workload. */
    char *const *program; /* The words after "--", NULL-terminated; NULL: none. */
    const char *check;    /* A shell command; NULL: none. */
    uint32_t copies;
    uint32_t check_timeout_s;
    bool loops;      /* A copy that passes is started again, until the healing ends. */
    bool is_endless; /* A copy that has to be stopped has not failed to finish. */
    bool spares_copies; /* --no-kill */
    /* An existing cluster; see options_is_remote(). */
    const char *endpoints, *context, *secret_file; /* As for kvctl. */
    const char *prefix;
    const char *fault_start, *fault_heal;
    uint32_t fault_timeout_s;
    /* How much. */
    uint32_t time_s;     /* Clean phase and faults together. */
    uint32_t clean_s;    /* Before the first fault. */
    uint32_t quiet_s;    /* Clients go on so long after all is healed. */
    uint32_t interval_s; /* Length of a period of the nemesis. */
    uint32_t period_ms;  /* The same; 0: interval_s says it. */
    uint32_t fault_ms;   /* A fault begins with its period and lasts so long; 0: both
                           * are drawn. */
    uint32_t long_partition_ms; /* 0: there is none. */
    uint32_t rate;              /* Operations per second. */
    uint32_t rate_min;          /* Fewer before the first fault: unknown. */
    uint32_t concurrency;       /* Workers; 0: 2 * nodes * keys. */
    uint32_t keys;              /* Worked on at once. */
    uint32_t ops_per_key;
    uint32_t deadline_ms;
    uint32_t recovery_max_ms;
    const char *read_level; /* NULL: the workload's. */
    uint64_t seed;          /* 0: drawn. */
    /* Where it goes. */
    const char *store;
    const char *name; /* NULL: WORKLOAD-NEMESIS. */
    bool keep_data;
    bool bare_disk; /* Without the disk layer. */
    bool quiet;     /* No status lines. */
    /* Only for `kvjepsen check`; see options_has(). */
    uint64_t initial, total;
    bool negative_balances;
    uint64_t given; /* A bit for each option that the command line has. */
    /* Not from the command line: derived by options_finish(). */
    const char *beside_names[OPTIONS_BESIDE_MAX];
    uint32_t beside_count;
    char name_text[128];
    char args_text[1024];
    char replicas_text[16];
    const char *args[OPTIONS_ARGS_MAX]; /* For kvd, NULL-terminated. */
};

/* Fills in the defaults. */
void options_init(struct options *o);

/* Reads "--name value", "--name=value" and "-- PROGRAM ARG...". `argv` is borrowed for
 * as long as `o` lives, and with a program argv[argc] must be NULL.
 * `error` says what is wrong. Returns 0 or KV_EINVAL. */
KV_MUST_CHECK int options_parse(struct options *o, int argc, char **argv, char *error,
                                size_t error_bytes);

/* Rejects options that do not apply to `kvjepsen check`, or to the kind of run that the
 * command line selects. Returns 0 or KV_EINVAL. */
KV_MUST_CHECK int options_admit(const struct options *o, bool is_check, char *error,
                                size_t error_bytes);

/* Does the command line name an existing cluster? */
bool options_is_remote(const struct options *o);

/* Does a program run without faults? */
bool options_is_plain(const struct options *o);

/* Does it also leave no files, and print only the program's output and failures? */
bool options_is_temporary(const struct options *o);

/* Are the faults those of `make partition-test`? */
bool options_tests_guarantees(const struct options *o);

/* Does kvjepsen start the nodes with --disable-indirect-links? */
bool options_is_direct_only(const struct options *o);
/* Does it start them with --spread-leaders? */
bool options_spreads_leaders(const struct options *o);

/* Returns the period of the faults, from --period-ms or --interval. */
uint32_t options_period_ms(const struct options *o);

/* Returns the W of the groups that own keys, after options_finish(). */
uint32_t options_write_quorum(const struct options *o);

/* Checks the values against each other and derives what was not given; the seed must
 * be set. Returns 0 or KV_EINVAL. */
KV_MUST_CHECK int options_finish(struct options *o, char *error, size_t error_bytes);

/* Does the command line have the option? `name` lacks the dashes. */
bool options_has(const struct options *o, const char *name);

/* The level that --read-level names; KV_LEVEL_DEFAULT: it was not given, or is none. */
enum kv_level options_level(const struct options *o);

/* Writes the table of options to standard output. */
void options_help(void);

/* Writes the command that repeats the run, quoted for a shell. It is valid UTF-8. */
void options_command(const struct options *o, char *out, size_t bytes);

#endif
