/* tests/client/kvctl_lists.h - reports and lists of waits out of the book's lines.
 *
 * Both travel as bytes of their own, which nobody would write as JSON.
 * tests/scenarios/kvctl/README.md has the words.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_CLIENT_KVCTL_LISTS_H
#define KV_TESTS_CLIENT_KVCTL_LISTS_H

#include "tests/client/kvctl_box.h"

#include "rpc/waits.h"
#include "tests/rpc/diagnostics_sample.h"

/* The next word as a number. */
static inline uint64_t number_next(char **rest)
{
    const char *word = word_next(rest);

    assert_non_null(word);
    return strtoull(word, NULL, 0);
}

/* ---- reports ---- */

/* NULL: facts have no such number. */
static inline uint64_t *diag_field(struct diag *f, const char *name, char **rest)
{
#define FIELD(member)       \
    {                       \
#member, &f->member \
    }
    const struct {
        const char *name;
        uint64_t *number;
    } rows[] = {FIELD(reads),           FIELD(writes),      FIELD(uptime_ms),
                FIELD(disk_bytes),      FIELD(log_bytes),   FIELD(log_quota_bytes),
                FIELD(disk_free_bytes), FIELD(state_bytes), FIELD(state_quota_bytes),
                FIELD(swap_bytes),      FIELD(auth),        FIELD(damages)};
#undef FIELD
    struct diag_times *times = strcmp(name, "gets") == 0    ? &f->gets
                               : strcmp(name, "puts") == 0  ? &f->puts
                               : strcmp(name, "syncs") == 0 ? &f->syncs
                                                            : NULL;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        if (strcmp(name, rows[i].name) == 0) {
            return rows[i].number;
        }
    }
    return times == NULL ? NULL : &times->buckets[number_next(rest) % DIAG_BUCKETS];
}

/* "NODE WHAT..." */
static inline void diag_change(char *rest)
{
    static const char *const zones[] = {"north", "east", "south"};
    uint32_t node = (uint32_t)number_next(&rest);

    for (const char *name; (name = word_next(&rest)) != NULL;) {
        uint64_t *number = diag_field(world_diag(node), name, &rest);

        if (number != NULL) {
            *number = number_next(&rest);
        } else if (strcmp(name, "down") == 0) {
            world_kill(node, 120000);
        } else if (strcmp(name, "unheard") == 0) {
            world_mute(node, DIAG_NONE);
        } else if (strcmp(name, "old") == 0) {
            world_mute(node, DIAG_NO_MORE);
        } else if (strcmp(name, "zone") == 0) {
            world.nodes[node - 1].zone = zones[number_next(&rest) % 3];
        } else if (strcmp(name, "clock") == 0) {
            world.r.wall_at_ms = WORLD_NOW_MS + number_next(&rest);
        } else if (strcmp(name, "cluster") == 0) {
            world.r.cluster = number_next(&rest);
        } else if (strcmp(name, "behind") == 0) {
            struct diag_replica *x = world_replica(node, (uint32_t)number_next(&rest));

            x->applied = WORLD_INDEX - number_next(&rest);
            x->age_ms = number_next(&rest);
        } else {
            fail_msg("no fact %s", name);
        }
    }
}

/* ---- waits ---- */

/* "lock NAME PERMITS", "holder WHO TOKEN", "waiter WHO PLACE MS N (NAME TOKEN)...",
 * "cut" */
static inline void waits_append(struct buf *b, char *rest)
{
    for (const char *kind; (kind = word_next(&rest)) != NULL;) {
        struct rpc_wait w = {.kind = RPC_WAIT_CUT};
        uint8_t under[RPC_UNDER_BYTES_MAX];
        uint8_t *end = under;

        if (strcmp(kind, "cut") != 0) {
            w.text = kv_bytes_str(word_next(&rest));
        }
        if (strcmp(kind, "lock") == 0) {
            w.kind = RPC_WAIT_LOCK;
            w.number = (uint16_t)number_next(&rest);
        } else if (strcmp(kind, "holder") == 0) {
            w.kind = RPC_WAIT_HOLDER;
            w.id = number_next(&rest);
        } else if (strcmp(kind, "waiter") == 0) {
            w.kind = RPC_WAIT_WAITER;
            w.number = (uint16_t)number_next(&rest);
            w.age_ms = (uint32_t)number_next(&rest);
            for (uint64_t left = number_next(&rest); left > 0; left--) {
                struct rpc_under one = {.lock = kv_bytes_str(word_next(&rest))};

                one.token = number_next(&rest);
                end = rpc_under_put(end, &one);
            }
            w.under = kv_bytes(under, (size_t)(end - under));
        }
        rpc_wait_append(b, &w);
    }
}

#endif
