/* jepsen/nemesis/fillers.c - rows that the nemesis corrupt writes and checks itself. */
#include "jepsen/nemesis/fillers.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/io/monotonic.h"
#include "jepsen/nemesis/nemesis_parts.h"

#define ROW_PREFIX   "filler/row/"
#define GUARD_KEY    "filler/version"
#define LARGE_PREFIX "filler/xl/"
#define COPY_PREFIX  "filler/copy/" /* An update writes the row and this copy. */

enum {
    LARGE_COUNT = 4,
    VALUE_BYTES = 600,  /* A few rows fill a leaf. */
    LARGE_BYTES = 6000, /* Needs overflow pages. */
    VERSION_DIGITS = 16,
    NUMBER_DIGITS = 3,
    KEY_BYTES = 32,
    STORED_KEY_AT = 9, /* In LMDB, after the group, generation and kind. */
};

static struct kv_view key_format(const char *prefix, uint32_t number,
                                 char out[KEY_BYTES])
{
    snprintf(out, KEY_BYTES, "%s%0*u", prefix, NUMBER_DIGITS, number);
    return kv_str(out);
}

/* Values sort in the order of their versions. */
static struct kv_view value_format(uint64_t version, char *out, size_t bytes)
{
    memset(out, '.', bytes);
    snprintf(out, bytes, "%0*" PRIu64, VERSION_DIGITS, version);
    return kv_mem(out, bytes);
}

/* Returns the number in a key that has this prefix, or FILLERS_COUNT. */
static uint32_t number_of(const void *key, size_t bytes, const char *prefix)
{
    char digits[NUMBER_DIGITS + 1] = "";

    if (bytes != strlen(prefix) + NUMBER_DIGITS ||
        memcmp(key, prefix, strlen(prefix)) != 0) {
        return FILLERS_COUNT;
    }
    memcpy(digits, (const char *)key + strlen(prefix), NUMBER_DIGITS);
    return (uint32_t)KV_MIN(strtoul(digits, NULL, 10), (unsigned long)FILLERS_COUNT);
}

static const struct kv_result *transact(struct nemesis *n, struct task *t,
                                        const struct kv_txn *txn)
{
    return task_ask(n, t, targets_any(&t->prng, CLUSTER_ALL(n->nodes)),
                    kv_transact(txn));
}

/* The guard makes a repeated or delayed request do nothing. */
bool fillers_write(struct nemesis *n, struct task *t)
{
    struct fillers *f = &n->corrupt.fillers;
    char keys[FILLERS_COUNT + LARGE_COUNT][KEY_BYTES], number[KEY_BYTES];
    char value[LARGE_BYTES];
    struct kv_txn_op ops[FILLERS_COUNT + LARGE_COUNT + 1];
    struct kv_compare guard;
    const struct kv_result *r;

    if (!f->is_writing) {
        *f = (struct fillers){.version = 2 * monotonic_ms(), .is_writing = true};
    }
    (void)value_format(f->version, value, sizeof value);
    for (uint32_t i = 0; i < FILLERS_COUNT + LARGE_COUNT; i++) {
        bool is_large = i >= FILLERS_COUNT;

        ops[i] = (struct kv_txn_op){
            .op = KV_OP_PUT,
            .key = key_format(is_large ? LARGE_PREFIX : ROW_PREFIX, i, keys[i]),
            .value = kv_mem(value, is_large ? LARGE_BYTES : VALUE_BYTES)};
    }
    snprintf(number, sizeof number, "%" PRIu64, f->version);
    ops[FILLERS_COUNT + LARGE_COUNT] = (struct kv_txn_op){
        .op = KV_OP_PUT, .key = kv_str(GUARD_KEY), .value = kv_str(number)};
    guard = kv_compare_number(kv_str(GUARD_KEY), KV_TEST_LT, (int64_t)f->version);
    r = transact(n, t,
                 &(struct kv_txn){.compares = &guard,
                                  .compares_count = 1,
                                  .then = ops,
                                  .then_count = KV_ARRAY_COUNT(ops)});
    f->is_writing = r == NULL;
    kv_result_free(r);
    return !f->is_writing;
}

/* ---- leaves ---- */

/* Returns the number of the filler that a leaf has at `index`, or FILLERS_COUNT. */
static uint32_t leaf_number(const uint8_t *leaf, uint32_t index)
{
    size_t bytes = 0;
    const uint8_t *key = block_key(leaf, index, &bytes);

    if (key == NULL || bytes < STORED_KEY_AT) {
        return FILLERS_COUNT;
    }
    return number_of(key + STORED_KEY_AT, bytes - STORED_KEY_AT, ROW_PREFIX);
}

static bool leaf_has_version(const uint8_t *leaf, uint64_t version)
{
    char value[VERSION_DIGITS + 1];

    (void)value_format(version, value, sizeof value);
    return memmem(leaf, BLOCK_BYTES, value, VERSION_DIGITS) != NULL;
}

/* Do both leaves have the same keys, and all of them are fillers? */
static bool leaves_match(const uint8_t *a, const uint8_t *b)
{
    if (block_keys_count(a) == 0 || block_keys_count(a) != block_keys_count(b)) {
        return false;
    }
    for (uint32_t i = 0; i < block_keys_count(a); i++) {
        size_t bytes = 0;

        if (leaf_number(a, i) >= FILLERS_COUNT ||
            leaf_number(a, i) != leaf_number(b, i)) {
            return false;
        }
        if (memcmp(block_key(a, i, &bytes), block_key(b, i, &bytes), STORED_KEY_AT) !=
            0) {
            return false;
        }
    }
    return true;
}

bool fillers_are_stored(const struct fillers *f, const struct blocks *state)
{
    for (size_t i = 0; i < state->count; i++) {
        if (state->kinds[i] == BLOCK_LEAF &&
            leaf_has_version(blocks_at(state, i), f->version)) {
            return true;
        }
    }
    return false;
}

bool fillers_find_stale(const struct fillers *f, const struct blocks *before,
                        const struct blocks *now, uint32_t group, size_t *out_before,
                        size_t *out_now)
{
    bool is_found = false;

    for (size_t i = 0; i < now->count; i++) {
        const uint8_t *leaf = blocks_at(now, i);

        if (now->kinds[i] != BLOCK_LEAF || !leaf_has_version(leaf, f->version)) {
            continue;
        }
        for (size_t k = 0; k < before->count; k++) {
            size_t bytes = 0;

            if (before->kinds[k] != BLOCK_LEAF ||
                !leaves_match(leaf, blocks_at(before, k))) {
                continue;
            }
            *out_before = k;
            *out_now = i;
            is_found = true;
            if (kv_get_u32be(block_key(leaf, 0, &bytes)) == group) {
                return true;
            }
        }
    }
    return is_found;
}

/* ---- updates ---- */

/* The comparison is true only for the right row or, with `wants_stale`, only for the
 * stale one. */
static bool row_update(struct nemesis *n, struct task *t, uint32_t number,
                       bool wants_stale)
{
    struct fillers *f = &n->corrupt.fillers;
    char key[KEY_BYTES], copy[KEY_BYTES], value[VALUE_BYTES], next[VALUE_BYTES];
    const struct kv_compare compare = {
        .what = KV_WHAT_VALUE,
        .test = wants_stale ? KV_TEST_LT : KV_TEST_EQ,
        .key = key_format(ROW_PREFIX, number, key),
        .value = value_format(f->version, value, sizeof value)};
    const struct kv_view updated = value_format(f->version + 1, next, sizeof next);
    const struct kv_txn_op ops[] = {
        {.op = KV_OP_PUT, .key = compare.key, .value = updated},
        {.op = KV_OP_PUT,
         .key = key_format(COPY_PREFIX, number, copy),
         .value = updated},
    };
    const struct kv_result *r = transact(
        n, t,
        &(struct kv_txn){
            .compares = &compare, .compares_count = 1, .then = ops, .then_count = 2});
    const bool is_applied = r != NULL && r->succeeded;

    if (!wants_stale && r == NULL) {
        f->updates[number] = FILLER_UNKNOWN;
    } else if (is_applied) {
        f->updates[number] = FILLER_APPLIED;
    }
    kv_result_free(r);
    if (wants_stale && is_applied) {
        return task_break(t, "a transaction succeeded because %s was stale", key);
    }
    return true;
}

bool fillers_update(struct nemesis *n, struct task *t, const uint8_t *leaf)
{
    for (uint32_t i = 0; i < block_keys_count(leaf); i++) {
        if (!row_update(n, t, leaf_number(leaf, i), prng_below(&t->prng, 2) == 0)) {
            return false;
        }
    }
    return true;
}

/* ---- verification ---- */

/* Collects the versions of the keys with this prefix. */
static void versions_take(const struct kv_result *r, const char *prefix,
                          uint64_t out[FILLERS_COUNT])
{
    for (size_t i = 0; i < r->items_count; i++) {
        const struct kv_item *item = &r->items[i];
        uint32_t number = number_of(item->key.data, item->key.len, prefix);
        char digits[VERSION_DIGITS + 1] = "";

        if (number < FILLERS_COUNT && item->value.len == VALUE_BYTES) {
            memcpy(digits, item->value.data, VERSION_DIGITS);
            out[number] = strtoull(digits, NULL, 10);
        }
    }
}

static bool node_verify(struct nemesis *n, struct task *t, uint32_t node)
{
    static const char *const outcomes[] = {"not applied", "applied", "unknown"};
    const struct fillers *f = &n->corrupt.fillers;
    struct kv_request range = kv_range(kv_str(COPY_PREFIX), kv_str(GUARD_KEY));
    uint64_t rows[FILLERS_COUNT] = {0}, copies[FILLERS_COUNT] = {0};
    const struct kv_result *r;
    bool is_whole;

    range.limit = 4 * FILLERS_COUNT;
    r = task_ask(n, t, node, range);
    if (r == NULL) {
        return false;
    }
    versions_take(r, ROW_PREFIX, rows);
    versions_take(r, COPY_PREFIX, copies);
    is_whole = !r->more;
    kv_result_free(r);
    if (!is_whole) {
        return task_wait(t, "node %u returned only a part of the fillers", node);
    }
    for (uint32_t i = 0; i < FILLERS_COUNT; i++) {
        bool is_applied = copies[i] == f->version + 1;

        uint64_t expected = is_applied ? f->version + 1 : f->version;

        if (rows[i] != expected ||
            f->updates[i] == (is_applied ? FILLER_NOT_APPLIED : FILLER_APPLIED)) {
            return task_break(
                t,
                "node %u has version %" PRIu64 " of filler %u and %" PRIu64
                " of its copy; the update of %" PRIu64 " was %s",
                node, rows[i], i, copies[i], f->version, outcomes[f->updates[i]]);
        }
    }
    return true;
}

bool fillers_verify(struct nemesis *n, struct task *t)
{
    for (uint32_t node = 1; node <= n->nodes && !t->broken; node++) {
        if ((t->seen & CLUSTER_BIT(node)) == 0 && node_verify(n, t, node)) {
            t->seen |= CLUSTER_BIT(node);
        }
    }
    return t->seen == CLUSTER_ALL(n->nodes);
}
