/* jepsen/options.c - one table of options: parsing, help, and the command to repeat. */
#include "jepsen/options.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "jepsen/env/cluster.h"
#include "jepsen/workload/workload.h"
#include "common/base/err.h"

enum option_kind {
    OPTION_TEXT,
    OPTION_U32,
    OPTION_U64,
    OPTION_FLAG,
};

struct option_row {
    const char *name;
    enum option_kind kind;
    size_t at;         /* Offset in struct options. */
    uint64_t min, max; /* Of numbers. */
    const char *help;
};

#define AT(field) offsetof(struct options, field)

static const struct option_row rows[] = {
    {"workload", OPTION_TEXT, AT(workload), 0, 0,
     "what the clients do; see `kvjepsen list`"},
    {"nemesis", OPTION_TEXT, AT(nemesis), 0, 0,
     "faults to inject, such as kill or partition:bridge,pause; also swarm or none"},
    {"nodes", OPTION_U32, AT(nodes), 1, 9, "number of nodes"},
    {"groups", OPTION_U32, AT(groups), 1, 256, "number of Raft groups that hold keys"},
    {"replicas", OPTION_U32, AT(replicas), 1, 9,
     "replicas of each group (default: one on every node)"},
    {"lead", OPTION_U32, AT(lead), 0, 9,
     "id of the node to start with kvd's --lead (default: none)"},
    {"env", OPTION_TEXT, AT(env), 0, 0,
     "network between the nodes: netns, veth, proxy or auto"},
    {"kvd", OPTION_TEXT, AT(kvd), 0, 0,
     "path of kvd (default: in the directory of kvjepsen)"},
    {"kvd-old", OPTION_TEXT, AT(kvd_old), 0, 0,
     "path of kvd 0.1.0, for the nemesis upgrade"},
    {"kvd-args", OPTION_TEXT, AT(kvd_args), 0, 0,
     "extra options for kvd, as one space-separated argument"},
    {"secure", OPTION_FLAG, AT(secure), 0, 0,
     "run the nodes with --tls, and make the clients log in"},
    {"time", OPTION_U32, AT(time_s), 1, 86400,
     "seconds until the faults end, including --clean"},
    {"clean", OPTION_U32, AT(clean_s), 0, 3600,
     "seconds of load before the first fault"},
    {"quiet", OPTION_U32, AT(quiet_s), 0, 3600,
     "seconds of load after the faults have ended"},
    {"interval", OPTION_U32, AT(interval_s), 1, 3600,
     "seconds per nemesis period, which has one fault of each kind"},
    {"period-ms", OPTION_U32, AT(period_ms), 0, 3600000,
     "milliseconds per nemesis period; overrides --interval"},
    {"fault-ms", OPTION_U32, AT(fault_ms), 0, 3600000,
     "milliseconds that each fault lasts (default: 25% to 50% of the period)"},
    {"rate", OPTION_U32, AT(rate), 1, 100000, "operations per second"},
    {"rate-min", OPTION_U32, AT(rate_min), 0, 100000,
     "minimum operations per second before the first fault; below it the verdict is "
     "unknown"},
    {"concurrency", OPTION_U32, AT(concurrency), 1, 1024,
     "number of workers (default: 2 x nodes x keys)"},
    {"keys", OPTION_U32, AT(keys), 1, 64, "number of keys in use at a time"},
    {"ops-per-key", OPTION_U32, AT(ops_per_key), 10, 1000000,
     "operations on a key before it is replaced by a new key"},
    {"deadline", OPTION_U32, AT(deadline_ms), 10, 60000,
     "milliseconds that an operation may take"},
    {"read-level", OPTION_TEXT, AT(read_level), 0, 0,
     "consistency level of reads: linearizable, quorum, session or stale (default: "
     "set by the workload)"},
    {"seed", OPTION_U64, AT(seed), 0, UINT64_MAX,
     "seed of all random choices (default: random)"},
    {"store", OPTION_TEXT, AT(store), 0, 0, "directory in which runs are stored"},
    {"name", OPTION_TEXT, AT(name), 0, 0,
     "name of the run's directory (default: WORKLOAD-NEMESIS)"},
    {"keep-data", OPTION_FLAG, AT(keep_data), 0, 0,
     "keep the nodes' data even if the run is valid"},
    {"bare-disk", OPTION_FLAG, AT(bare_disk), 0, 0,
     "run without the disk layer, which injects disk and clock faults"},
    {"no-progress", OPTION_FLAG, AT(quiet), 0, 0,
     "do not print a status line every second"},
    {"initial", OPTION_U64, AT(initial), 0, INT64_MAX,
     "for check: the first value of each register (default: nil)"},
    {"total", OPTION_U64, AT(total), 0, INT64_MAX,
     "for check: the sum of a bank's accounts (default: that of the first read)"},
    {"negative-balances", OPTION_FLAG, AT(negative_balances), 0, 0,
     "for check: allow negative balances in a bank"},
};

_Static_assert(KV_ARRAY_COUNT(rows) <= 64, "a bit of options.given for each");

void options_init(struct options *o)
{
    *o = (struct options){
        .workload = "register",
        .nemesis = "none",
        .nodes = 5,
        .groups = 4,
        .env = "auto",
        .time_s = 60,
        .clean_s = 10,
        .quiet_s = 3,
        .interval_s = 5,
        .rate = 1000,
        .rate_min = 20,
        .keys = 4,
        .ops_per_key = 500,
        .deadline_ms = 1000,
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

bool options_has(const struct options *o, const char *name)
{
    const struct option_row *row = row_find(name);

    KV_ASSERT(row != NULL);
    return (o->given >> (row - rows) & 1) != 0;
}

const char *options_first_of(const struct options *o, const char *names)
{
    char list[256], word[32];

    snprintf(list, sizeof list, " %s ", names);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        snprintf(word, sizeof word, " %s ", rows[i].name);
        if ((o->given >> i & 1) != 0 && strstr(list, word) != NULL) {
            return rows[i].name;
        }
    }
    return NULL;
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
    unsigned long long n;

    if (row->kind == OPTION_TEXT) {
        *(const char **)field_of(o, row) = text;
        return text[0] != '\0';
    }
    errno = 0;
    n = strtoull(text, &rest, 10);
    if (errno != 0 || rest == text || *rest != '\0' || text[0] == '-' || n < row->min ||
        n > row->max) {
        return false;
    }
    if (row->kind == OPTION_U64) {
        *(uint64_t *)field_of(o, row) = n;
    } else {
        *(uint32_t *)field_of(o, row) = (uint32_t)n;
    }
    return true;
}

int options_parse(struct options *o, int argc, char **argv, char *error,
                  size_t error_bytes)
{
    for (int i = 0; i < argc; i++) {
        const struct option_row *row =
            strncmp(argv[i], "--", 2) == 0 ? row_find(argv[i] + 2) : NULL;

        if (row == NULL) {
            snprintf(error, error_bytes, "%s: no such option", argv[i]);
            return KV_EINVAL;
        }
        o->given |= UINT64_C(1) << (row - rows);
        if (row->kind == OPTION_FLAG) {
            *(bool *)field_of(o, row) = true;
            continue;
        }
        if (i + 1 >= argc) {
            snprintf(error, error_bytes, "%s: needs a value", argv[i]);
            return KV_EINVAL;
        }
        if (!value_set(o, row, argv[i + 1])) {
            if (row->kind == OPTION_TEXT) {
                snprintf(error, error_bytes, "%s: the value is empty", argv[i]);
            } else {
                snprintf(error, error_bytes,
                         "%s %s: must be a number from %" PRIu64 " to %" PRIu64,
                         argv[i], argv[i + 1], row->min, row->max);
            }
            return KV_EINVAL;
        }
        i++;
    }
    return 0;
}

/* kvd's flags: ours, then those of the command line. */
static int args_split(struct options *o, char *error, size_t error_bytes)
{
    char *p = o->args_text;
    uint32_t count = 0;

    snprintf(o->replicas_text, sizeof o->replicas_text, "%u", o->replicas);
    o->args[count++] = "--replicas";
    o->args[count++] = o->replicas_text;
    o->args[count++] = "--journal-bytes"; /* Its space is used again within seconds. */
    o->args[count++] = "16M";
    if (o->kvd_args != NULL) {
        if (strlen(o->kvd_args) >= sizeof o->args_text) {
            snprintf(error, error_bytes, "--kvd-args: too long");
            return KV_EINVAL;
        }
        snprintf(o->args_text, sizeof o->args_text, "%s", o->kvd_args);
    }
    for (;;) {
        char *word = strsep(&p, " ");

        if (word == NULL) {
            break;
        }
        if (word[0] == '\0') {
            continue;
        }
        if (count + 1 == OPTIONS_ARGS_MAX) {
            snprintf(error, error_bytes, "--kvd-args: too many arguments");
            return KV_EINVAL;
        }
        o->args[count++] = word;
    }
    o->args[count] = NULL;
    return 0;
}

/* "WORKLOAD-NEMESIS", with what a folder's name should not have turned into '_'. */
static void name_derive(struct options *o)
{
    if (o->name == NULL) {
        snprintf(o->name_text, sizeof o->name_text, "%s-%s", o->workload, o->nemesis);
    } else {
        snprintf(o->name_text, sizeof o->name_text, "%s", o->name);
    }
    for (char *p = o->name_text; *p != '\0'; p++) {
        bool plain = (*p >= 'a' && *p <= 'z') || (*p >= 'A' && *p <= 'Z') ||
                     (*p >= '0' && *p <= '9') || *p == '-';

        *p = plain ? *p : '_';
    }
    o->name = o->name_text;
}

enum kv_level options_level(const struct options *o)
{
    static const char *const names[] = {
        [KV_LEVEL_LINEARIZABLE] = "linearizable",
        [KV_LEVEL_QUORUM] = "quorum",
        [KV_LEVEL_SESSION] = "session",
        [KV_LEVEL_STALE] = "stale",
    };

    for (size_t i = 1; o->read_level != NULL && i < KV_ARRAY_COUNT(names); i++) {
        if (strcmp(names[i], o->read_level) == 0) {
            return (enum kv_level)i;
        }
    }
    return KV_LEVEL_DEFAULT;
}

/* A node without a client; 0: none. */
static uint32_t node_without(const struct options *o)
{
    const struct workload_setup setup = {
        .keys = o->keys, .workers = o->concurrency, .nodes = o->nodes};
    uint32_t left = CLUSTER_ALL(o->nodes);

    for (uint32_t i = 0; i < o->concurrency; i++) {
        left &= ~CLUSTER_BIT(workload_node(&setup, i));
    }
    return left == 0 ? 0 : (uint32_t)__builtin_ctz(left) + 1;
}

/* What the nodes must speak, or be. */
static int protocols_check(const struct options *o, const struct workload *w,
                           char *error, size_t error_bytes)
{
    if (o->kvd_old != NULL && w != NULL && (w->speaks_redis || w->speaks_http)) {
        snprintf(error, error_bytes,
                 "--kvd-old: the workload %s needs %s, which kvd 0.1.0 lacks",
                 o->workload, w->speaks_http ? "the HTTP API" : "the Redis protocol");
        return KV_EINVAL;
    }
    if (w != NULL && w->spans_groups && (o->kvd_old != NULL || o->groups < 2)) {
        snprintf(error, error_bytes,
                 "%s: the workload %s needs transactions across at least two groups",
                 o->groups < 2 ? "--groups 1" : "--kvd-old", o->workload);
        return KV_EINVAL;
    }
    if (o->lead > o->nodes) {
        snprintf(error, error_bytes, "--lead %u: there are only %u nodes", o->lead,
                 o->nodes);
        return KV_EINVAL;
    }
    if (o->secure && o->kvd_old != NULL) {
        snprintf(error, error_bytes,
                 "--secure: kvd 0.1.0 has no TLS; remove --kvd-old");
        return KV_EINVAL;
    }
    return 0;
}

int options_finish(struct options *o, char *error, size_t error_bytes)
{
    const struct workload *w = workload_find(o->workload);
    enum cluster_env env;

    if (!cluster_env_of(o->env, &env)) {
        snprintf(error, error_bytes, "--env %s: must be auto, netns, veth or proxy",
                 o->env);
        return KV_EINVAL;
    }
    if (!options_has(o, "rate-min")) {
        o->rate_min = KV_MIN(o->rate_min, o->rate / 2);
    }
    o->replicas = o->replicas == 0 ? o->nodes : o->replicas;
    o->concurrency = o->concurrency == 0 ? 2 * o->nodes * o->keys : o->concurrency;
    if (o->replicas > o->nodes) {
        snprintf(error, error_bytes, "--replicas %u: there are only %u nodes",
                 o->replicas, o->nodes);
        return KV_EINVAL;
    }
    if (o->concurrency < o->keys || o->concurrency > 1024) {
        snprintf(error, error_bytes,
                 "--concurrency %u: must be at least --keys and at most 1024",
                 o->concurrency);
        return KV_EINVAL;
    }
    if (node_without(o) != 0) {
        snprintf(error, error_bytes,
                 "--concurrency %u: node %u would have no client; use %u",
                 o->concurrency, node_without(o), 2 * o->nodes * o->keys);
        return KV_EINVAL;
    }
    if (o->clean_s >= o->time_s) {
        snprintf(error, error_bytes,
                 "--clean %u: must be less than --time %u, to leave time for faults",
                 o->clean_s, o->time_s);
        return KV_EINVAL;
    }
    if (o->read_level != NULL && options_level(o) == KV_LEVEL_DEFAULT) {
        snprintf(error, error_bytes,
                 "--read-level %s: must be linearizable, quorum, session or stale",
                 o->read_level);
        return KV_EINVAL;
    }
    if (o->read_level != NULL && w != NULL && !w->takes_level) {
        snprintf(error, error_bytes,
                 "--read-level %s: the workload %s does not support consistency levels",
                 o->read_level, o->workload);
        return KV_EINVAL;
    }
    if (o->read_level != NULL && strcmp(o->read_level, "quorum") == 0 &&
        strcmp(o->workload, "set") == 0) {
        snprintf(
            error, error_bytes,
            "--read-level quorum: the workload set reads ranges, which do not support "
            "this level");
        return KV_EINVAL;
    }
    if (protocols_check(o, w, error, error_bytes) != 0) {
        return KV_EINVAL;
    }
    name_derive(o);
    return args_split(o, error, error_bytes);
}

/* ---- help ---- */

static void value_print(const struct options *o, const struct option_row *row,
                        char *out, size_t bytes)
{
    const void *field = field_in(o, row);

    out[0] = '\0';
    if (row->kind == OPTION_TEXT && *(const char *const *)field != NULL) {
        snprintf(out, bytes, "%s", *(const char *const *)field);
    } else if (row->kind == OPTION_U32 && *(const uint32_t *)field != 0) {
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
    char value[128];

    options_init(&o);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        value_print(&o, &rows[i], value, sizeof value);
        printf("  --%-12s %s%s%s%s\n", rows[i].name, rows[i].help,
               value[0] != '\0' ? " (default: " : "", value,
               value[0] != '\0' ? ")" : "");
    }
}

void options_command(const struct options *o, char *out, size_t bytes)
{
    struct options usual;
    char mine[512], theirs[512];
    size_t len;

    options_init(&usual);
    len = (size_t)snprintf(out, bytes, "kvjepsen");
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows) && len < bytes; i++) {
        bool shown = strcmp(rows[i].name, "workload") == 0 ||
                     strcmp(rows[i].name, "nemesis") == 0;

        value_print(o, &rows[i], mine, sizeof mine);
        value_print(&usual, &rows[i], theirs, sizeof theirs);
        if (!shown && (strcmp(mine, theirs) == 0 || rows[i].at == AT(name))) {
            continue;
        }
        if (mine[0] == '\0') {
            snprintf(mine, sizeof mine, "0"); /* No text is empty: a number. */
        }
        if (rows[i].kind == OPTION_FLAG) {
            len += (size_t)snprintf(out + len, bytes - len, " --%s", rows[i].name);
        } else if (strchr(mine, ' ') != NULL) {
            len += (size_t)snprintf(out + len, bytes - len, " --%s '%s'", rows[i].name,
                                    mine);
        } else {
            len += (size_t)snprintf(out + len, bytes - len, " --%s %s", rows[i].name,
                                    mine);
        }
    }
}
