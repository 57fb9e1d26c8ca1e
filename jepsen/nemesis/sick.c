/* jepsen/nemesis/sick.c - the nemeses sick and slow-dns: one node keeps running, but
 * its disk or its name server is faulty. */
#include <stdio.h>
#include <string.h>

#include "jepsen/nemesis/nemesis_parts.h"

enum {
    EFFECT_MS = 10000, /* For a probe to see the fault. */
    POLL_MS = 100,
    FILLER_BYTES = 1000 * 1000,
    FILLERS_MAX = 200,
    FULL_MS = 2000,
    LOOKUP_MS = 1500,
    REJOIN_MS = 15000,
    STOP_MS = 10000,
};

static uint32_t victim_of(const struct nemesis_fault *f)
{
    return (uint32_t)__builtin_ctz(f->mask) + 1;
}

static uint64_t held_calls(struct nemesis *n, uint32_t node)
{
    struct fault_disk_seen seen = {0};

    if (fault_disk_seen(n->c, node, &seen) != 0) {
        return 0;
    }
    return seen.held;
}

/* Sets the layer, and waits until it has delayed a call. */
static bool calls_delay(struct nemesis *n, uint32_t node, const struct fault_disk *d,
                        struct nemesis_outcome *out)
{
    uint64_t held = held_calls(n, node);

    if (fault_disk(n->c, node, d) != 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    if (cluster_start(n->c, CLUSTER_BIT(node)) != 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    for (uint32_t ms = 0; ms < EFFECT_MS; ms += POLL_MS) {
        nemesis_sleep_ms(POLL_MS);
        if (held_calls(n, node) > held) {
            return true;
        }
    }
    return nemesis_blame(out, "node %u did not meet the fault within %d ms", node,
                         EFFECT_MS);
}

/* The workload alone fits into the journal and the free pages of the node's files, so
 * large values are written until the node stays full without them. */
static bool disk_fill(struct nemesis *n, uint32_t node, struct kv_client *client)
{
    static const char filler[FILLER_BYTES];
    uint32_t full_ms = 0;

    if (fault_disk(n->c, node, &(struct fault_disk){.full = true}) != 0) {
        return false;
    }
    for (uint32_t i = 0; i < FILLERS_MAX && full_ms < FULL_MS;) {
        char key[32];

        if (nemesis_metric(n, node, "kvd_disk_no_space") == 1) {
            nemesis_sleep_ms(POLL_MS);
            full_ms += POLL_MS;
        } else {
            snprintf(key, sizeof key, "filler/%u", i++);
            kv_result_free(
                kv_wait(client, kv_put(kv_str(key), kv_mem(filler, sizeof filler))));
            full_ms = 0;
        }
    }
    return full_ms >= FULL_MS;
}

/* ---- a lost write ---- */

/* Writes a value, and waits until it is in the node's state file. */
static bool value_store(struct nemesis *n, struct kv_client *client, uint32_t node,
                        const char *key, const char *value, uint8_t *out_row)
{
    const struct kv_result *r = kv_wait(client, kv_put(kv_str(key), kv_str(value)));
    bool is_written = r->error == 0;

    kv_result_free(r);
    for (uint32_t ms = 0; is_written && ms < EFFECT_MS; ms += POLL_MS) {
        nemesis_sleep_ms(POLL_MS);
        if (fault_row(n->c, node, value, false, out_row)) {
            return true;
        }
    }
    return false;
}

static bool serves(struct kv_client *client, const char *key, const char *value)
{
    struct kv_request get = kv_get(kv_str(key));
    const struct kv_result *r;
    bool does;

    get.level = KV_LEVEL_STALE;
    r = kv_wait(client, get);
    does = r->error == 0 && r->value.len == strlen(value) &&
           memcmp(r->value.data, value, r->value.len) == 0;
    kv_result_free(r);
    return does;
}

/* Gives a row its previous bytes, with their valid checksum. A checkpoint in flight may
 * hold a copy of the page, so this is repeated until the node shows an effect. */
static bool write_lose(struct nemesis *n, struct nemesis_fault *f,
                       struct kv_client *client)
{
    const uint32_t node = victim_of(f);
    const uint64_t damages = nemesis_metric(n, node, "kvd_damages_found_total");
    char key[32], old[FAULT_ROW_VALUE_BYTES + 1], new[FAULT_ROW_VALUE_BYTES + 1];
    uint8_t old_row[FAULT_ROW_BYTES], new_row[FAULT_ROW_BYTES];

    snprintf(key, sizeof key, "lost-write/%u", f->number);
    snprintf(old, sizeof old, "old-value-%022u", f->number);
    snprintf(new, sizeof new, "new-value-%022u", f->number);
    if (!value_store(n, client, node, key, old, old_row)) {
        return false;
    }
    if (!value_store(n, client, node, key, new, new_row)) {
        return false;
    }
    for (uint32_t ms = 0; ms < EFFECT_MS; ms += POLL_MS) {
        (void)fault_row(n->c, node, new, true, old_row);
        nemesis_sleep_ms(POLL_MS);
        if (serves(client, key, old) ||
            nemesis_metric(n, node, "kvd_damages_found_total") > damages) {
            return true;
        }
    }
    return false;
}

/* ---- sick ---- */

static const char *roles_set(struct nemesis *n, struct cluster_role role)
{
    for (uint32_t node = 1; node <= n->nodes; node++) {
        cluster_role_set(n->c, node, &role);
    }
    return tolerated_open(n);
}

static const char *sick_open(struct nemesis *n)
{
    return roles_set(n, (struct cluster_role){.is_eager = true});
}

static bool sick_inject(struct nemesis *n, struct nemesis_fault *f,
                        struct nemesis_outcome *out)
{
    struct cluster_node_info info;
    struct kv_client *client = NULL;
    struct kv_options options;
    bool is_done;

    if (strcmp(f->word, "hung") == 0) {
        return calls_delay(n, victim_of(f), &(struct fault_disk){.hung = true}, out);
    }
    cluster_node(n->c, victim_of(f), &info);
    kv_options_init(&options);
    options.endpoints = info.client;
    options.routing = KV_ROUTE_ENDPOINTS;
    if (kv_new(&options, &client) != 0) {
        is_done = false;
    } else if (strcmp(f->word, "full") == 0) {
        is_done = disk_fill(n, victim_of(f), client);
    } else {
        is_done = write_lose(n, f, client);
    }
    kv_free(client);
    if (!is_done) {
        return nemesis_blame(out, "node %u showed no effect", victim_of(f));
    }
    return true;
}

/* The victim leads a group, because a sick follower hardly matters. */
static bool sick_begin(struct nemesis *n, struct nemesis_fault *f,
                       struct nemesis_outcome *out)
{
    f->mask = cluster_leaders(n->c, cluster_group_id(n->c, 1));
    if (f->mask == 0) {
        return nemesis_blame(out, "the first group has no leader");
    }
    nemesis_say(out, "{:node %u}", victim_of(f));
    tolerated_begin(n, victim_of(f));
    if (!sick_inject(n, f, out)) {
        return false;
    }
    tolerated_observe(n, victim_of(f), out);
    return true;
}

static bool sick_end(struct nemesis *n, struct nemesis_fault *f,
                     struct nemesis_outcome *out)
{
    if (f->mask == 0) {
        return nemesis_blame(out, "the fault never started");
    }
    nemesis_say(out, "{:node %u}", victim_of(f));
    if (fault_disk(n->c, victim_of(f), &(struct fault_disk){0}) != 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    tolerated_end(n);
    return true;
}

const struct nemesis_action nemesis_sick = {
    .kind = {"sick", "full hung lost-write",
             "fill or hang a leader's disk, or undo its write of one row; the cluster "
             "must serve and report it",
             true, false, false},
    .f_begin = "start-sick",
    .f_end = "stop-sick",
    .begin = sick_begin,
    .end = sick_end,
    .open = sick_open,
};

/* ---- slow-dns ---- */

static const char *slow_dns_open(struct nemesis *n)
{
    return roles_set(n, (struct cluster_role){.uses_names = true});
}

/* The node with the highest id dials all others. A restart makes it look them up. */
static bool slow_dns_begin(struct nemesis *n, struct nemesis_fault *f,
                           struct nemesis_outcome *out)
{
    f->mask = CLUSTER_BIT(n->nodes);
    nemesis_say(out, "{:node %u, :lookup-ms %d}", n->nodes, LOOKUP_MS);
    tolerated_begin(n, n->nodes);
    if (cluster_stop(n->c, f->mask, STOP_MS) != 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    if (!calls_delay(n, n->nodes, &(struct fault_disk){.lookup_delay_ms = LOOKUP_MS},
                     out)) {
        return false;
    }
    if (cluster_wait_ready(n->c, f->mask, REJOIN_MS) != 0) {
        nemesis_say(out, "{:node %u, :ready false}", n->nodes);
    }
    tolerated_observe(n, n->nodes, out);
    return true;
}

const struct nemesis_action nemesis_slow_dns = {
    .kind = {"slow-dns", "one",
             "delay one node's name lookups by 1.5 s and restart it; it must rejoin",
             true, false, false},
    .f_begin = "start-slow-dns",
    .f_end = "stop-slow-dns",
    .begin = slow_dns_begin,
    .end = sick_end,
    .open = slow_dns_open,
};
