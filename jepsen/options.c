/* jepsen/options.c - one table of options: parsing, help, and the command to repeat. */
#include "jepsen/options.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "jepsen/env/copies.h"
#include "jepsen/nemesis/nemesis.h"
#include "jepsen/text.h"
#include "common/base/err.h"
#include "common/util/buf.h"
#include "common/util/parse.h"
#include "common/util/shell.h"

#define ALPHANUMERIC "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

#define WORKLOAD_ONLY "applies only to kvjepsen's workloads, not to a program; omit it"

/* The defaults for a user's program. */
enum {
    ROUND_NODES = 3,
    ROUND_TIME_S = 110,
    PROGRAM_QUIET_S = 30, /* A last call may wait for a lease, and then time out. */
    ENDLESS_QUIET_S = 10,
    PLAIN_QUIET_S = 86400,
};

enum option_kind {
    OPTION_TEXT,
    OPTION_U32,
    OPTION_SECONDS, /* These two are like OPTION_U32, and also accept a unit. */
    OPTION_MS,
    OPTION_U64,
    OPTION_FLAG,
};

/* Where an option applies. */
enum option_scope {
    SCOPE_ANY,
    SCOPE_LOCAL,    /* Not to an existing cluster. */
    SCOPE_REMOTE,   /* Only to an existing cluster. */
    SCOPE_CHECK,    /* Only to `kvjepsen check`. */
    SCOPE_WORKLOAD, /* Not to a user's program. */
    SCOPE_PROGRAM,  /* Only to a user's program. */
};

struct option_row {
    const char *name;
    enum option_kind kind;
    size_t at;         /* Offset in struct options. */
    uint64_t min, max; /* Of numbers. */
    const char *help;
    enum option_scope scope;
};

#define AT(field) offsetof(struct options, field)

static const struct option_row rows[] = {
    {"workload", OPTION_TEXT, AT(workload), 0, 0,
     "what the clients do; see `kvjepsen list`", SCOPE_WORKLOAD},
    {"beside", OPTION_TEXT, AT(beside), 0, 0,
     "further workloads, separated by commas, that use the cluster at the same time; "
     "each has its own keys and --rate",
     SCOPE_LOCAL},
    {"nemesis", OPTION_TEXT, AT(nemesis), 0, 0,
     "faults to inject, such as kill or partition:bridge,pause; none; swarm, "
     "alone or before a list, for a random mixture; guarantees, the faults of "
     "`make partition-test`; or round, which a program gets by "
     "default: crashes, errors, pauses and lost locks at its requests",
     SCOPE_LOCAL},
    {"copies", OPTION_U32, AT(copies), 1, COPIES_MAX,
     "number of copies of the program that run at once", SCOPE_PROGRAM},
    {"loop", OPTION_FLAG, AT(loops), 0, 0,
     "run the program again whenever it passes, until the faults have ended",
     SCOPE_PROGRAM},
    {"no-kill", OPTION_FLAG, AT(spares_copies), 0, 0,
     "never kill and restart the program, as a test suite may need", SCOPE_PROGRAM},
    {"endless", OPTION_FLAG, AT(is_endless), 0, 0,
     "the program runs until it is stopped, so that does not make the verdict unknown",
     SCOPE_PROGRAM},
    {"check", OPTION_TEXT, AT(check), 0, 0,
     "shell command that runs last, on the healed cluster; its failure makes the run "
     "invalid",
     SCOPE_PROGRAM},
    {"check-timeout", OPTION_SECONDS, AT(check_timeout_s), 1, 86400,
     "seconds that the check may take", SCOPE_PROGRAM},
    {"nodes", OPTION_U32, AT(nodes), 1, OPTIONS_NODES_MAX,
     "number of nodes; a program gets 3 for its round, and 1 without faults",
     SCOPE_LOCAL},
    {"groups", OPTION_U32, AT(groups), 1, 256, "number of Raft groups that hold keys",
     SCOPE_LOCAL},
    {"replicas", OPTION_U32, AT(replicas), 1, 9,
     "replicas of each group (default: one on every node)", SCOPE_LOCAL},
    {"write-quorum", OPTION_U32, AT(write_quorum), 1, 9,
     "replicas that must store each write (W), as set by `kvctl cluster set-w` "
     "(default: the majority)",
     SCOPE_LOCAL},
    {"lead", OPTION_U32, AT(lead), 0, 9,
     "id of the node to start with kvd's --lead (default: none)", SCOPE_LOCAL},
    {"env", OPTION_TEXT, AT(env), 0, 0,
     "network between the nodes: netns, veth, proxy or auto", SCOPE_LOCAL},
    {"kvd", OPTION_TEXT, AT(kvd), 0, 0,
     "path of kvd (default: in the directory of kvjepsen)", SCOPE_LOCAL},
    {"kvd-old", OPTION_TEXT, AT(kvd_old), 0, 0,
     "path of a released kvd, for the nemeses upgrade, tunnel, lossy, narrow, mtu and "
     "far (default for upgrade: the latest that `make released` has built)",
     SCOPE_LOCAL},
    {"indirect-links", OPTION_TEXT, AT(indirect_links), 0, 0,
     "on requires kvd's indirect links, off disables them, and auto disables them for "
     "partitions with an even --seed",
     SCOPE_LOCAL},
    {"leaders", OPTION_TEXT, AT(leaders), 0, 0,
     "together leaves kvd's default, spread starts it with --spread-leaders, and auto "
     "does that for half of the seeds, except for a program",
     SCOPE_LOCAL},
    {"kvd-args", OPTION_TEXT, AT(kvd_args), 0, 0,
     "extra options for kvd, as one space-separated argument", SCOPE_LOCAL},
    {"bottleneck", OPTION_TEXT, AT(bottleneck), 0, 0,
     "link, site (the links of node 3), disk or cpu: limit that, write half of the "
     "capacity throughout, and require a recovery from each fault",
     SCOPE_LOCAL},
    {"evict", OPTION_FLAG, AT(evict), 0, 0,
     "keep evicting the nodes' data from the page cache, so that reads wait for "
     "the disk",
     SCOPE_LOCAL},
    {"secure", OPTION_FLAG, AT(secure), 0, 0,
     "run the nodes with --tls, and make the clients log in", SCOPE_LOCAL},
    {"endpoints", OPTION_TEXT, AT(endpoints), 0, 0,
     "test the running nodes HOST:PORT,... or kvds://USER@HOST:PORT,.../?ca=FILE "
     "instead of starting a cluster",
     SCOPE_REMOTE},
    {"context", OPTION_TEXT, AT(context), 0, 0,
     "test the running cluster of this kvctl context, with its credentials",
     SCOPE_REMOTE},
    {"secret-file", OPTION_TEXT, AT(secret_file), 0, 0,
     "file with the user's secret; - is stdin", SCOPE_REMOTE},
    {"prefix", OPTION_TEXT, AT(prefix), 0, 0,
     "the run's keys begin with this and a random part", SCOPE_REMOTE},
    {"fault-start", OPTION_TEXT, AT(fault_start), 0, 0,
     "shell command that starts a fault in each period; it "
     "gets KVJEPSEN_HOST, KVJEPSEN_NODE and KVJEPSEN_FAULT",
     SCOPE_REMOTE},
    {"fault-heal", OPTION_TEXT, AT(fault_heal), 0, 0,
     "shell command that heals the fault, also after an "
     "interruption",
     SCOPE_REMOTE},
    {"fault-timeout", OPTION_SECONDS, AT(fault_timeout_s), 1, 3600,
     "seconds that each of those commands may take", SCOPE_REMOTE},
    {"time", OPTION_SECONDS, AT(time_s), 1, 86400,
     "seconds until the faults end, including --clean; 110 for a program's round",
     SCOPE_ANY},
    {"clean", OPTION_SECONDS, AT(clean_s), 0, 3600,
     "seconds of load before the first fault; half of a --time that is not longer, "
     "at most 4 for guarantees, and for a program 1, or 0 in its round",
     SCOPE_ANY},
    {"quiet", OPTION_SECONDS, AT(quiet_s), 0, 86400,
     "seconds of load after the faults have ended; a program has 30 to exit, or 10 "
     "with --endless, and then gets SIGTERM",
     SCOPE_ANY},
    {"interval", OPTION_SECONDS, AT(interval_s), 1, 3600,
     "seconds per nemesis period, which has one fault of each kind", SCOPE_ANY},
    {"period-ms", OPTION_MS, AT(period_ms), 0, 3600000,
     "milliseconds per nemesis period; overrides --interval", SCOPE_ANY},
    {"fault-ms", OPTION_MS, AT(fault_ms), 0, 3600000,
     "milliseconds that each fault lasts (default: 25% to 50% of the period; 50% "
     "for --fault-start)",
     SCOPE_ANY},
    {"long-partition", OPTION_MS, AT(long_partition_ms), 0, 3600000,
     "milliseconds for which the leader of a key in use is cut off, before the faults "
     "of --nemesis begin, or as one of the faults of guarantees",
     SCOPE_LOCAL},
    {"rate", OPTION_U32, AT(rate), 1, 100000, "operations per second", SCOPE_WORKLOAD},
    {"rate-min", OPTION_U32, AT(rate_min), 0, 100000,
     "minimum operations per second before the first fault; below it the verdict is "
     "unknown",
     SCOPE_WORKLOAD},
    {"concurrency", OPTION_U32, AT(concurrency), 1, 1024,
     "number of workers (default: 2 x nodes x keys)", SCOPE_WORKLOAD},
    {"keys", OPTION_U32, AT(keys), 1, 64, "number of keys in use at a time",
     SCOPE_WORKLOAD},
    {"ops-per-key", OPTION_U32, AT(ops_per_key), 10, 1000000,
     "operations on a key before it is replaced by a new key", SCOPE_WORKLOAD},
    {"deadline", OPTION_MS, AT(deadline_ms), 10, 60000,
     "milliseconds that an operation may take", SCOPE_WORKLOAD},
    {"recovery-max", OPTION_MS, AT(recovery_max_ms), 1, 3600000,
     "milliseconds for which a kind of operation may fail at a node that must tolerate "
     "the fault, be slow after links were degraded, or fail after a fault with "
     "--bottleneck; 5000 for guarantees; a running cluster is judged only if this is "
     "given",
     SCOPE_WORKLOAD},
    {"read-level", OPTION_TEXT, AT(read_level), 0, 0,
     "consistency level of reads: linearizable, quorum, session or stale (default: "
     "set by the workload)",
     SCOPE_WORKLOAD},
    {"seed", OPTION_U64, AT(seed), 0, UINT64_MAX,
     "seed of all random choices (default: random)", SCOPE_ANY},
    {"store", OPTION_TEXT, AT(store), 0, 0, "directory in which runs are stored",
     SCOPE_ANY},
    {"name", OPTION_TEXT, AT(name), 0, 0,
     "name of the run's directory (default: WORKLOAD-NEMESIS)", SCOPE_ANY},
    {"keep-data", OPTION_FLAG, AT(keep_data), 0, 0,
     "keep the nodes' data even if the run is valid", SCOPE_LOCAL},
    {"bare-disk", OPTION_FLAG, AT(bare_disk), 0, 0,
     "run without the disk layer, which injects disk and clock faults", SCOPE_LOCAL},
    {"no-progress", OPTION_FLAG, AT(quiet), 0, 0,
     "do not print a status line every second", SCOPE_ANY},
    {"initial", OPTION_U64, AT(initial), 0, INT64_MAX,
     "the first value of each register (default: nil)", SCOPE_CHECK},
    {"total", OPTION_U64, AT(total), 0, INT64_MAX,
     "the sum of a bank's accounts (default: that of the first read)", SCOPE_CHECK},
    {"negative-balances", OPTION_FLAG, AT(negative_balances), 0, 0,
     "allow negative balances in a bank", SCOPE_CHECK},
};

/* The sections of the help, each with its first option. */
static const struct {
    const char *first, *title;
} sections[] = {
    {"workload", "What to test"},
    {"copies", "Your program, after --"},
    {"nodes", "A cluster that kvjepsen starts"},
    {"endpoints", "A running cluster"},
    {"time", "Timing (times also take a unit, as in 500ms, 10s or 2m)"},
    {"rate", "Clients"},
    {"seed", "The run and its files"},
    {"initial", "Only for `kvjepsen check`"},
};

_Static_assert(KV_ARRAY_COUNT(rows) <= 64, "a bit of options.given for each");

void options_init(struct options *o)
{
    *o = (struct options){
        .workload = "mixed",
        .nemesis = "none",
        .copies = 1,
        .check_timeout_s = 60,
        .nodes = 5,
        .groups = 4,
        .env = "auto",
        .indirect_links = "auto",
        .leaders = "auto",
        .prefix = "kvjepsen/",
        .fault_timeout_s = 60,
        .time_s = 60,
        .clean_s = 10,
        .quiet_s = 3,
        .interval_s = 5,
        .rate = 1000,
        .rate_min = 20,
        .keys = 4,
        .ops_per_key = 500,
        .deadline_ms = 1000,
        .recovery_max_ms = 10000,
        .store = "jepsen/store",
    };
}

static const struct option_row *row_find(const char *name)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        if (strcmp(rows[i].name, name) == 0) {
            return &rows[i];
        }
    }
    return NULL;
}

static const char *row_name_at(uint32_t i)
{
    return i < KV_ARRAY_COUNT(rows) ? rows[i].name : NULL;
}

/* Returns 0 if the option is not a time. */
static uint32_t unit_ms_of(const struct option_row *row)
{
    return row->kind == OPTION_SECONDS ? 1000 : row->kind == OPTION_MS;
}

bool options_has(const struct options *o, const char *name)
{
    const struct option_row *row = row_find(name);

    KV_ASSERT(row != NULL);
    return (o->given >> (row - rows) & 1) != 0;
}

bool options_is_remote(const struct options *o)
{
    return o->endpoints != NULL || o->context != NULL;
}

bool options_is_plain(const struct options *o)
{
    return o->program != NULL && strcmp(o->nemesis, "none") == 0 &&
           o->long_partition_ms == 0;
}

bool options_is_temporary(const struct options *o)
{
    return options_is_plain(o) && !options_has(o, "store") && !o->keep_data;
}

bool options_tests_guarantees(const struct options *o)
{
    return strcmp(o->nemesis, NEMESIS_GUARANTEES) == 0;
}

bool options_is_direct_only(const struct options *o)
{
    bool partitions = strstr(o->nemesis, "partition") != NULL ||
                      strstr(o->nemesis, "partial") != NULL ||
                      strcmp(o->nemesis, "swarm") == 0;

    if (strcmp(o->indirect_links, "auto") != 0) {
        return strcmp(o->indirect_links, "off") == 0;
    }
    return (partitions && o->seed % 2 == 0 && o->program == NULL) ||
           (o->kvd_args != NULL &&
            strstr(o->kvd_args, "--disable-indirect-links") != NULL);
}

bool options_spreads_leaders(const struct options *o)
{
    if (strcmp(o->leaders, "auto") != 0) {
        return strcmp(o->leaders, "spread") == 0;
    }
    /* The lowest bit chooses the indirect links. */
    return o->seed / 2 % 2 == 1 && o->program == NULL;
}

uint32_t options_period_ms(const struct options *o)
{
    return o->period_ms != 0 ? o->period_ms : o->interval_s * 1000;
}

uint32_t options_write_quorum(const struct options *o)
{
    return o->write_quorum != 0 ? o->write_quorum : o->replicas / 2 + 1;
}

static void *field_of(struct options *o, const struct option_row *row)
{
    return (char *)o + row->at;
}

static const void *field_in(const struct options *o, const struct option_row *row)
{
    return (const char *)o + row->at;
}

static bool value_set(struct options *o, const struct option_row *row, const char *text)
{
    char *rest = NULL;
    const uint32_t unit_ms = unit_ms_of(row);
    bool is_number;
    uint64_t n, ms;

    if (row->kind == OPTION_TEXT) {
        *(const char **)field_of(o, row) = text;
        return text[0] != '\0';
    }
    errno = 0;
    n = strtoull(text, &rest, 10);
    is_number = errno == 0 && rest != text && *rest == '\0' && text[0] != '-';
    if (!is_number && unit_ms != 0 && parse_time(text, unit_ms, &ms)) {
        is_number = ms % unit_ms == 0;
        n = ms / unit_ms;
    }
    if (!is_number || n < row->min || n > row->max) {
        return false;
    }
    if (row->kind == OPTION_U64) {
        *(uint64_t *)field_of(o, row) = n;
    } else {
        *(uint32_t *)field_of(o, row) = (uint32_t)n;
    }
    return true;
}

static void default_set(const struct options *o, const char *name, uint32_t *field,
                        uint32_t value)
{
    if (!options_has(o, name)) {
        *field = value;
    }
}

/* Sets the defaults that differ for a user's program. */
static void program_defaults(struct options *o)
{
    o->workload = OPTIONS_PROGRAM_WORKLOAD;
    /* In a network namespace, the program could not reach its other services. */
    if (strcmp(o->env, "auto") == 0) {
        o->env = "proxy";
    }
    if (!options_has(o, "nemesis")) {
        o->nemesis = NEMESIS_ROUND;
    }
    default_set(o, "clean", &o->clean_s, 1);
    default_set(o, "quiet", &o->quiet_s,
                o->is_endless ? ENDLESS_QUIET_S : PROGRAM_QUIET_S);
    if (strcmp(o->nemesis, NEMESIS_ROUND) == 0) {
        default_set(o, "nodes", &o->nodes, KV_MAX(o->replicas, (uint32_t)ROUND_NODES));
        default_set(o, "time", &o->time_s, ROUND_TIME_S);
        default_set(o, "clean", &o->clean_s, 0);
    } else if (options_is_plain(o)) {
        default_set(o, "nodes", &o->nodes, KV_MAX(o->replicas, 1u));
        /* An ordinary test takes as long as it needs. */
        if (!options_has(o, "time") && !o->is_endless) {
            default_set(o, "quiet", &o->quiet_s, PLAIN_QUIET_S);
        }
    }
}

static int program_take(struct options *o, int argc, char **argv, char *error,
                        size_t error_bytes)
{
    if (argc == 0 || argv[0][0] == '\0') {
        snprintf(error, error_bytes, "--: needs the program to test after it");
        return KV_EINVAL;
    }
    o->program = argv;
    program_defaults(o);
    return 0;
}

int options_parse(struct options *o, int argc, char **argv, char *error,
                  size_t error_bytes)
{
    for (int i = 0; i < argc; i++) {
        const char *equals = strchr(argv[i], '='), *value;
        const struct option_row *row;
        char name[64]; /* Without the value, which may be a URL with a secret. */

        if (strcmp(argv[i], "--") == 0) {
            return program_take(o, argc - i - 1, argv + i + 1, error, error_bytes);
        }
        snprintf(name, sizeof name, "%.*s", (int)strcspn(argv[i], "="), argv[i]);
        row = strncmp(name, "--", 2) == 0 ? row_find(name + 2) : NULL;
        if (row == NULL) {
            snprintf(error, error_bytes, "%s: no such option", name);
            text_add_nearest(error, error_bytes, name + strspn(name, "-"), "--",
                             row_name_at);
            if (name[0] != '-') {
                text_add(error, error_bytes,
                         "; put -- before a program, and commas within a list");
            }
            return KV_EINVAL;
        }
        o->given |= UINT64_C(1) << (row - rows);
        if (row->kind == OPTION_FLAG && equals == NULL) {
            *(bool *)field_of(o, row) = true;
            continue;
        }
        if (row->kind == OPTION_FLAG || (equals == NULL && i + 1 >= argc)) {
            snprintf(error, error_bytes, "%s: %s value", name,
                     equals != NULL ? "takes no" : "needs a");
            return KV_EINVAL;
        }
        value = equals != NULL ? equals + 1 : argv[++i];
        if (!value_set(o, row, value)) {
            if (row->kind == OPTION_TEXT) {
                snprintf(error, error_bytes, "%s: the value is empty", name);
            } else {
                snprintf(error, error_bytes,
                         "%s %s: must be %s from %" PRIu64 " to %" PRIu64, name, value,
                         row->kind == OPTION_SECONDS ? "whole seconds"
                         : row->kind == OPTION_MS    ? "milliseconds"
                                                     : "a number",
                         row->min, row->max);
                if (row->at == AT(interval_s)) {
                    text_add(error, error_bytes, "; or use --period-ms");
                }
            }
            return KV_EINVAL;
        }
    }
    return 0;
}

/* Returns why a given option does not apply, or NULL. */
static const char *scope_refusal(const struct options *o, const struct option_row *row,
                                 bool is_check)
{
    switch (row->scope) {
    case SCOPE_ANY:
        break;
    case SCOPE_WORKLOAD:
        return o->program == NULL ? NULL : WORKLOAD_ONLY;
    case SCOPE_PROGRAM:
        return o->program != NULL ? NULL : "needs a program to test; add: -- PROGRAM";
    case SCOPE_CHECK:
        return is_check ? NULL : "applies only to `kvjepsen check`";
    case SCOPE_REMOTE:
        return is_check ? "does not apply to `kvjepsen check`"
               : options_is_remote(o)
                   ? NULL
                   : "needs a running cluster; add --endpoints or --context";
    case SCOPE_LOCAL:
        if ((row->at == AT(beside) || row->at == AT(bottleneck)) &&
            o->program != NULL) {
            return WORKLOAD_ONLY;
        }
        if (is_check || !options_is_remote(o) ||
            (row->at == AT(nemesis) && strcmp(o->nemesis, "none") == 0)) {
            break;
        }
        return row->at == AT(nemesis)
                   ? "needs nodes that kvjepsen starts; give your own fault with "
                     "--fault-start and --fault-heal"
                   : "applies only to nodes that kvjepsen starts; omit it";
    }
    return NULL;
}

static bool is_command(const char *text)
{
    return text == NULL || (strlen(text) <= OPTIONS_FAULT_BYTES_MAX &&
                            parse_is_utf8(kv_bytes_str(text)));
}

/* Returns what is wrong with the options for an existing cluster, or NULL. */
static const char *remote_refusal(const struct options *o)
{
    if ((o->fault_start == NULL) != (o->fault_heal == NULL)) {
        return "--fault-start and --fault-heal need each other; give both";
    }
    if (!is_command(o->fault_start) || !is_command(o->fault_heal)) {
        return "a fault command is not UTF-8 or has more than 4096 bytes; put it in a "
               "script";
    }
    if (o->fault_start != NULL && o->fault_ms >= options_period_ms(o)) {
        return "--fault-ms must be less than the period; raise --interval";
    }
    /* A brace would begin a hash tag, and the HTTP workloads do not escape keys. */
    if (strlen(o->prefix) > OPTIONS_PREFIX_BYTES_MAX ||
        o->prefix[strspn(o->prefix, ALPHANUMERIC "_./:-")] != '\0') {
        return "--prefix must be at most 64 letters, digits and characters of _./:-";
    }
    return NULL;
}

/* Returns what is wrong with the options for a user's program, or NULL. */
static const char *program_refusal(const struct options *o, bool is_check)
{
    if (o->program != NULL && is_check) {
        return "`kvjepsen check` runs no program; omit -- and what follows it";
    }
    if (o->program != NULL && options_is_remote(o)) {
        return "a program runs only on nodes that kvjepsen starts; omit --endpoints "
               "and --context";
    }
    if (o->program == NULL && strcmp(o->nemesis, NEMESIS_ROUND) == 0) {
        return "--nemesis " NEMESIS_ROUND " needs a program to test; add: -- PROGRAM";
    }
    if (o->spares_copies && strstr(o->nemesis, "client-kill") != NULL) {
        return "--no-kill contradicts the nemesis client-kill; omit one of them";
    }
    if (!is_command(o->check)) {
        return "--check is not UTF-8 or has more than 4096 bytes; put it in a script";
    }
    return NULL;
}

int options_admit(const struct options *o, bool is_check, char *error,
                  size_t error_bytes)
{
    const char *refusal = program_refusal(o, is_check);

    if (refusal != NULL) {
        snprintf(error, error_bytes, "%s", refusal);
        return KV_EINVAL;
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        refusal =
            (o->given >> i & 1) != 0 ? scope_refusal(o, &rows[i], is_check) : NULL;
        if (refusal != NULL) {
            snprintf(error, error_bytes, "--%s %s", rows[i].name, refusal);
            return KV_EINVAL;
        }
    }
    refusal = remote_refusal(o);
    if (refusal != NULL) {
        snprintf(error, error_bytes, "%s", refusal);
        return KV_EINVAL;
    }
    return 0;
}

/* ---- help ---- */

static void value_print(const struct options *o, const struct option_row *row,
                        char *out, size_t bytes)
{
    const void *field = field_in(o, row);

    out[0] = '\0';
    if (row->kind == OPTION_TEXT && *(const char *const *)field != NULL) {
        snprintf(out, bytes, "%s", *(const char *const *)field);
    } else if ((row->kind == OPTION_U32 || unit_ms_of(row) != 0) &&
               *(const uint32_t *)field != 0) {
        snprintf(out, bytes, "%u", *(const uint32_t *)field);
    } else if (row->kind == OPTION_U64 && *(const uint64_t *)field != 0) {
        snprintf(out, bytes, "%" PRIu64, *(const uint64_t *)field);
    } else if (row->kind == OPTION_FLAG && *(const bool *)field) {
        snprintf(out, bytes, "yes");
    }
}

void options_help(void)
{
    struct options o;
    char value[128], text[512];
    size_t section = 0;

    options_init(&o);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        value_print(&o, &rows[i], value, sizeof value);
        if (section < KV_ARRAY_COUNT(sections) &&
            strcmp(sections[section].first, rows[i].name) == 0) {
            printf("\n%s:\n", sections[section++].title);
        }
        snprintf(text, sizeof text, "%s", rows[i].help);
        if (value[0] != '\0') {
            text_add(text, sizeof text, " (default: %s)", value);
        }
        text_wrap(stdout, printf("  --%-18s", rows[i].name), text);
    }
}

void options_command(const struct options *o, char *out, size_t bytes)
{
    char mine[OPTIONS_FAULT_BYTES_MAX + 1], theirs[128];
    char quoted[SHELL_QUOTE_BYTES(PATH_MAX)];
    struct options usual;
    struct buf text;

    options_init(&usual);
    if (o->program != NULL) {
        /* The defaults depend on these, which the command therefore shows. */
        usual.program = o->program;
        usual.nemesis = o->nemesis;
        usual.given = UINT64_C(1) << (row_find("nemesis") - rows);
        usual.is_endless = o->is_endless;
        program_defaults(&usual);
        usual.is_endless = false;
        usual.replicas = o->nodes;
    }
    buf_init(&text, bytes - 1);
    buf_printf(&text, "kvjepsen");
    for (const struct option_row *row = rows; row < rows + KV_ARRAY_COUNT(rows);
         row++) {
        bool shown = row->at == AT(workload) || row->at == AT(nemesis) ||
                     (row->at == AT(recovery_max_ms) && options_has(o, row->name));

        value_print(o, row, mine, sizeof mine);
        value_print(&usual, row, theirs, sizeof theirs);
        if ((!shown && (strcmp(mine, theirs) == 0 || row->at == AT(name))) ||
            (row->scope == SCOPE_LOCAL && options_is_remote(o)) ||
            (row->scope == SCOPE_WORKLOAD && o->program != NULL)) {
            continue;
        }
        buf_printf(&text, " --%s", row->name);
        if (row->kind != OPTION_FLAG) { /* No text is empty, so "" is a number. */
            const char *value = mine[0] != '\0' ? mine : "0";

            buf_printf(&text, " %s",
                       shell_quote(kv_bytes_str(value), quoted, sizeof quoted));
        }
    }
    for (char *const *word = o->program; word != NULL && *word != NULL; word++) {
        if (word == o->program) {
            buf_printf(&text, " --");
        }
        buf_printf(&text, " %s",
                   shell_quote(kv_bytes_str(*word), quoted, sizeof quoted));
    }
    snprintf(out, bytes, "%.*s", (int)text.len, (const char *)text.data);
    buf_close(&text);
}
