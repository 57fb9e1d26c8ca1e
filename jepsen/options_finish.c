/* jepsen/options_finish.c - checks the options against each other, and derives the
 * values that the command line lacks. */
#include "jepsen/options.h"

#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "jepsen/bottleneck.h"
#include "jepsen/env/cluster.h"
#include "jepsen/env/release.h"
#include "jepsen/nemesis/nemesis.h"
#include "jepsen/text.h"
#include "jepsen/workload/workload.h"

/* The defaults with --bottleneck. */
enum {
    BOTTLENECK_RATE = 10,     /* The workload is not part of the measured load. */
    BOTTLENECK_JUDGED_S = 10, /* After the last fault and --recovery-max. */
};

/* The defaults with the nemesis guarantees. */
enum {
    GUARANTEES_RATE = 400, /* So that five nodes leave a small machine time to spare. */
    GUARANTEES_CLEAN_S = 4,
    GUARANTEES_CLEAN_PARTS = 6,    /* The clean phase is at most one of so many. */
    GUARANTEES_RECOVERY_MS = 5000, /* The promise of docs/guarantees.md. */
};

/* kvd's flags: ours, then those of the command line. */
static int args_split(struct options *o, char *error, size_t error_bytes)
{
    char *p = o->args_text;
    uint32_t count = 0;

    snprintf(o->replicas_text, sizeof o->replicas_text, "%u", o->replicas);
    o->args[count++] = "--replicas";
    o->args[count++] = o->replicas_text;
    o->args[count++] = "--journal-bytes"; /* Its space is used again within seconds. */
    o->args[count++] = options_is_plain(o) ? "1M" : "16M";
    if (options_is_plain(o) || strcmp(o->nemesis, NEMESIS_ROUND) == 0) {
        o->args[count++] = "--reserve-bytes=64K"; /* No fault fills the disk. */
    }
    /* A single node has only itself to elect, which it does after this timeout.
     * The user's own options might contradict it. */
    if (options_is_plain(o) && o->nodes == 1 && o->kvd_args == NULL) {
        o->args[count++] = "--election-timeout-ms=40";
        o->args[count++] = "--heartbeat-ms=20";
    }
    if (o->evict) { /* Only rows of a checkpoint are read from the disk. */
        o->args[count++] = "--cold-bytes=0";
        o->args[count++] = "--checkpoint-ms=200";
    }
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

/* Names the run's directory, by default WORKLOAD-NEMESIS. Characters other than
 * letters, digits and '-' become '_'. */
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

        if (!plain) {
            *p = '_';
        }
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
    if (w != NULL && w->spans_groups && o->groups < 2) {
        snprintf(error, error_bytes,
                 "--groups 1: the workload %s needs transactions across at least two "
                 "groups",
                 w->name);
        return KV_EINVAL;
    }
    if (o->kvd_old != NULL && o->old_version == 0) {
        snprintf(
            error, error_bytes,
            "--kvd-old %.120s: prints no version of kvd; give the path of a release",
            o->kvd_old);
        return KV_EINVAL;
    }
    if (o->kvd_old != NULL && o->old_version < RELEASE_OLDEST) {
        snprintf(error, error_bytes,
                 "--kvd-old %.120s: is a release before 0.8.0; give a later one",
                 o->kvd_old);
        return KV_EINVAL;
    }
    if (strcmp(o->indirect_links, "on") != 0 && strcmp(o->indirect_links, "off") != 0 &&
        strcmp(o->indirect_links, "auto") != 0) {
        snprintf(error, error_bytes, "--indirect-links %s: must be on, off or auto",
                 o->indirect_links);
        return KV_EINVAL;
    }
    if (strcmp(o->leaders, "together") != 0 && strcmp(o->leaders, "spread") != 0 &&
        strcmp(o->leaders, "auto") != 0) {
        snprintf(error, error_bytes, "--leaders %s: must be together, spread or auto",
                 o->leaders);
        return KV_EINVAL;
    }
    if (o->lead > o->nodes) {
        snprintf(error, error_bytes, "--lead %u: there are only %u nodes", o->lead,
                 o->nodes);
        return KV_EINVAL;
    }
    return 0;
}

static int bottleneck_check(const struct options *o, char *error, size_t error_bytes)
{
    const struct fault_limits *limits;

    if (o->bottleneck == NULL) {
        return 0;
    }
    limits = bottleneck_limits(o->bottleneck);
    if (limits == NULL) {
        snprintf(error, error_bytes, "--bottleneck %s: must be link, site, disk or cpu",
                 o->bottleneck);
        return KV_EINVAL;
    }
    if (limits->link_bytes_per_s != 0 && o->nodes < 3) {
        snprintf(error, error_bytes, "--bottleneck %s: needs at least 3 nodes",
                 o->bottleneck);
        return KV_EINVAL;
    }
    return 0;
}

static int beside_split(struct options *o, char *error, size_t error_bytes)
{
    o->beside_count = 0;
    for (const char *at = o->beside; at != NULL;) {
        size_t len = strcspn(at, ",");
        const struct workload *w;
        char name[64];

        snprintf(name, sizeof name, "%.*s", (int)len, at);
        w = workload_find(name);
        if (w == NULL) {
            snprintf(error, error_bytes, "--beside: no such workload: \"%s\"", name);
            text_add_nearest(error, error_bytes, name, "", workload_name_at);
            return KV_EINVAL;
        }
        if (o->beside_count == OPTIONS_BESIDE_MAX) {
            snprintf(error, error_bytes, "--beside: give at most %d workloads",
                     OPTIONS_BESIDE_MAX);
            return KV_EINVAL;
        }
        if (protocols_check(o, w, error, error_bytes) != 0) {
            return KV_EINVAL;
        }
        o->beside_names[o->beside_count++] = w->name;
        at = at[len] == ',' ? at + len + 1 : NULL;
    }
    return 0;
}

static void defaults_derive(struct options *o)
{
    if (options_tests_guarantees(o) && !options_has(o, "clean")) {
        o->clean_s =
            KV_MIN(o->time_s / GUARANTEES_CLEAN_PARTS, (uint32_t)GUARANTEES_CLEAN_S);
    }
    if (options_tests_guarantees(o) && !options_has(o, "rate")) {
        o->rate = GUARANTEES_RATE;
    }
    if (options_tests_guarantees(o) && !options_has(o, "recovery-max")) {
        o->recovery_max_ms = GUARANTEES_RECOVERY_MS;
    }
    if (o->bottleneck != NULL && !options_has(o, "rate")) {
        o->rate = BOTTLENECK_RATE;
    }
    if (o->bottleneck != NULL && !options_has(o, "quiet")) {
        o->quiet_s = o->recovery_max_ms / 1000 + BOTTLENECK_JUDGED_S;
    }
    if (!options_has(o, "rate-min")) {
        o->rate_min = KV_MIN(o->rate_min, o->rate / 2);
    }
    if (options_has(o, "time") && !options_has(o, "clean") && o->clean_s >= o->time_s) {
        o->clean_s = o->time_s / 2;
    }
    if (options_is_remote(o)) {
        o->nemesis = o->fault_start != NULL ? "commands" : "manual";
    }
    if (o->fault_start != NULL && o->fault_ms == 0) {
        o->fault_ms = options_period_ms(o) / 2;
    }
    if (o->replicas == 0) {
        o->replicas = o->nodes;
    }
    if (o->concurrency == 0) {
        o->concurrency = 2 * o->nodes * o->keys;
    }
}

/* Checks the options that depend on the number of replicas. */
static int replicas_check(const struct options *o, char *error, size_t error_bytes)
{
    const uint32_t majority = o->replicas / 2 + 1, w = options_write_quorum(o);

    if (o->replicas > o->nodes) {
        snprintf(error, error_bytes, "--replicas %u: there are only %u nodes",
                 o->replicas, o->nodes);
        return KV_EINVAL;
    }
    if (w < majority || w > o->replicas) {
        snprintf(error, error_bytes,
                 "--write-quorum %u: must be from the majority, %u, to the number of "
                 "replicas, %u",
                 w, majority, o->replicas);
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
    defaults_derive(o);
    if (replicas_check(o, error, error_bytes) != 0) {
        return KV_EINVAL;
    }
    if (bottleneck_check(o, error, error_bytes) != 0) {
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
    if (beside_split(o, error, error_bytes) != 0) {
        return KV_EINVAL;
    }
    name_derive(o);
    return args_split(o, error, error_bytes);
}
