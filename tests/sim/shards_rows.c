/* tests/sim/shards_rows.c - compares the rows of a handoff's source and destination.
 *
 * The source's rows are read at RELEASE, which changes none of them. This file
 * classifies rows by their documented formats, without the server's code for moves. */
#include <inttypes.h>
#include <stdio.h>

#include "rpc/slot.h"
#include "server/apply/apply_receipt.h"
#include "server/group/group_internal.h"
#include "tests/lib/mem_store.h"
#include "tests/sim/disks.h"
#include "tests/sim/shards.h"
#include "tests/sim/stale.h"

enum {
    TTL_BINDING_AT = 10,       /* In the value of a ROW_TTL. */
    RECEIPT_UNTIL_END = 1 + 8, /* A receipt begins with its format and expiry. */
    BLOOM_ID_BYTES = 10,
    BLOOM_KEY_BYTES_MAX = 32,
};

enum table_number {
    TABLE_KV,
    TABLE_TTL,
    TABLE_LOCK,
    TABLE_RECEIPT,
    TABLE_BLOOM,
    TABLES_COUNT,
};

struct table {
    struct row *rows;
    uint32_t count;
};

/* All rows of one replica that can move. */
struct shards_rows {
    struct arena arena;
    struct table tables[TABLES_COUNT];
    uint64_t begun_ms, time_ms; /* The group's time at BEGIN and at the handoff. */
    uint16_t delrange_slot;
};

struct comparison {
    struct sim *s;
    const struct shards_handoff *h;
    const struct shards_rows *from, *to;
};

/* ---- reading ---- */

static void rows_free(struct shards_rows *r)
{
    if (r != NULL) {
        arena_close(&r->arena);
        kv_mem_free(r);
    }
}

/* Returns NULL if a row is damaged or stale. The reads meet no injected faults. */
static struct shards_rows *rows_read(struct sim *s, uint32_t node, struct group *g)
{
    static const uint8_t kinds[] = {ROW_KV, ROW_TTL, ROW_LOCK, ROW_RECEIPT, ROW_BLOOM};
    struct shards_rows *r = kv_mem_zalloc(sizeof *r);
    struct mem_store *disk = s->nodes[node].disk;
    struct kv_bytes all = kv_bytes(NULL, 0);
    bool more = false;
    int rc = 0;

    KV_ASSERT(r != NULL);
    arena_init(&r->arena, 65536, 0);
    r->begun_ms = s->shards->groups[g->id].begun_ms;
    r->time_ms = g->apply.time_ms;
    r->delrange_slot = g->apply.move.delrange_slot;
    if (disk != NULL) {
        mem_store_observe(disk, true);
    }
    for (uint32_t i = 0; i < TABLES_COUNT && rc == 0; i++) {
        uint32_t count = 0;
        struct kv_bytes next;

        rc = state_count(g->st, kinds[i], all, all, UINT32_MAX, &r->arena, &count,
                         &next);
        if (rc == 0 && count > 0) {
            rc = state_range(g->st, kinds[i], all, all, count, SIZE_MAX / 2, &r->arena,
                             &r->tables[i].rows, &r->tables[i].count, &more);
        }
        KV_ASSERT(rc != 0 || r->tables[i].count == count);
    }
    if (disk != NULL) {
        mem_store_observe(disk, false);
    }
    if (rc != 0 || stale_has_rows(s, node, g->id)) {
        rows_free(r);
        return NULL;
    }
    return r;
}

static const struct row *row_find(const struct table *t, struct kv_bytes key)
{
    uint32_t low = 0, high = t->count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        int order = kv_bytes_compare(t->rows[middle].key, key);

        if (order == 0) {
            return &t->rows[middle];
        }
        low = order < 0 ? middle + 1 : low;
        high = order < 0 ? high : middle;
    }
    return NULL;
}

void shards_rows_free(struct sim *s)
{
    rows_free(s->shards->rows);
    s->shards->rows = NULL;
}

void shards_rows_save(struct sim *s, uint32_t node, struct group *g,
                      const struct shards_handoff *h)
{
    if (g->apply.locks.count > 0) {
        judge_fail(&s->judge, JUDGE_OUTCOME,
                   "group %u releases slots in move %" PRIu64 " with a prepared part",
                   g->id, h->move);
    }
    shards_rows_free(s);
    s->shards->rows = rows_read(s, node, g);
}

/* ---- invariant 22 ---- */

static void differs(const struct comparison *k, const struct row *row, const char *how)
{
    char name[64];
    size_t len = 0;

    for (size_t i = 0; i < row->key.len && len + 4 < sizeof name; i++) {
        uint8_t c = row->key.data[i];

        len += (size_t)snprintf(name + len, 4, c > ' ' && c < 127 ? "%c" : "%%%02x", c);
    }
    judge_fail(&k->s->judge, JUDGE_COPY,
               "move %" PRIu64 " from group %u to %u: the row %.*s of kind %u %s",
               k->h->move, k->h->from, k->h->to, (int)len, name, row->kind, how);
}

static struct kv_bytes bytes_after(struct kv_bytes b, size_t skipped)
{
    return kv_bytes(b.data + skipped, b.len - skipped);
}

/* The lifetime left at some time after BEGIN is added to the destination's time. */
static void expiry_compare(const struct comparison *k, const struct row *source,
                           const struct row *copy)
{
    uint64_t until_ms = kv_get_u64le(source->value.data);
    uint64_t copy_ms = kv_get_u64le(copy->value.data);
    uint64_t least_ms = until_ms - KV_MIN(until_ms, k->from->time_ms);
    uint64_t most_ms = until_ms - KV_MIN(until_ms, k->from->begun_ms);

    if (until_ms == 0 || copy_ms == 0) { /* A leased key that is not due. */
        if (until_ms != copy_ms ||
            !kv_bytes_equal(bytes_after(source->value, TTL_BINDING_AT),
                            bytes_after(copy->value, TTL_BINDING_AT))) {
            differs(k, source, "has another lease");
        }
    } else if (copy_ms < k->to->begun_ms + least_ms) {
        differs(k, source, "expires early");
    } else if (copy_ms > k->to->time_ms + KV_MAX(most_ms, (uint64_t)MOVE_POSTPONE_MS)) {
        differs(k, source, "expires late");
    }
}

/* For the kinds of rows whose key is a client's key or a lock's name. */
static void named_compare(const struct comparison *k, enum table_number number)
{
    const struct table *from = &k->from->tables[number], *to = &k->to->tables[number];

    for (uint32_t i = 0; i < from->count; i++) {
        const struct row *row = &from->rows[i], *copy = row_find(to, row->key);

        if (!shards_has(k->h->slots, slot_of(row->key))) {
            continue;
        }
        k->s->counts.groups_rows++;
        if (copy == NULL) {
            differs(k, row, "is missing");
        } else if (number == TABLE_TTL) {
            expiry_compare(k, row, copy);
        } else if (row->rev != copy->rev || !kv_bytes_equal(row->value, copy->value)) {
            differs(k, row, "has another value or revision");
        }
    }
    for (uint32_t i = 0; i < to->count; i++) {
        const struct row *copy = &to->rows[i];

        if (shards_has(k->h->slots, slot_of(copy->key)) &&
            row_find(from, copy->key) == NULL) {
            differs(k, copy, "is not in the source");
        }
    }
}

/* The destination may have swept a receipt that could expire during the move. */
static void receipt_compare(const struct comparison *k, const struct row *row)
{
    const struct row *copy = row_find(&k->to->tables[TABLE_RECEIPT], row->key);
    uint32_t slot = (uint32_t)row->key.data[0] << 8 | row->key.data[1];
    uint64_t until_ms = kv_get_u64le(row->value.data + 1);
    uint8_t kind = row->key.data[2];

    if (until_ms <= k->from->time_ms + (k->to->time_ms - k->to->begun_ms) ||
        (slot != MOVE_SLOT_GROUP &&
         (!shards_has(k->h->slots, slot) || kind == 'r' ||
          (kind == 'i' && slot == k->from->delrange_slot)))) {
        return;
    }
    if (copy == NULL) {
        differs(k, row, "is missing");
    } else if (kv_get_u64le(copy->value.data + 1) < until_ms) {
        differs(k, row, "expires early");
    } else if (kind == 'l'
                   ? kv_get_u64le(copy->value.data + RECEIPT_UNTIL_END) <
                         kv_get_u64le(row->value.data + RECEIPT_UNTIL_END)
                   : slot != MOVE_SLOT_GROUP &&
                         !kv_bytes_equal(bytes_after(row->value, RECEIPT_UNTIL_END),
                                         bytes_after(copy->value, RECEIPT_UNTIL_END))) {
        differs(k, row, "has other results");
    }
}

/* Checks the rows of filters whose keys exist. The copy's row key names the slot. */
static void bloom_compare(const struct comparison *k, const struct row *row)
{
    bool has_slot = row->key.data[0] == 'O' || row->key.data[0] == 'R';
    size_t head = has_slot ? 3 : 1;
    struct kv_bytes rest = bytes_after(row->key, head);
    const struct row *owner, *object, *copy;
    uint8_t key[BLOOM_KEY_BYTES_MAX];
    uint16_t slot;

    KV_ASSERT(row->key.len + 2 <= sizeof key);
    memcpy(key, row->key.data, row->key.len);
    key[0] = has_slot ? 'O' : 'o';
    owner =
        row_find(&k->from->tables[TABLE_BLOOM], kv_bytes(key, head + BLOOM_ID_BYTES));
    object = owner == NULL ? NULL : row_find(&k->from->tables[TABLE_KV], owner->value);
    if (object == NULL || !shards_has(k->h->slots, slot_of(object->key)) ||
        memmem(object->value.data, object->value.len, rest.data, BLOOM_ID_BYTES) ==
            NULL) {
        return;
    }
    slot = slot_of(object->key);
    key[0] = rest.len == BLOOM_ID_BYTES ? 'O' : 'R';
    key[1] = (uint8_t)(slot >> 8);
    key[2] = (uint8_t)slot;
    memcpy(key + 3, rest.data, rest.len);
    copy = row_find(&k->to->tables[TABLE_BLOOM], kv_bytes(key, 3 + rest.len));
    if (copy == NULL || !kv_bytes_equal(row->value, copy->value)) {
        differs(k, row, copy == NULL ? "is missing" : "has another value");
    }
}

/* This needs no rows of the source, whose replica may be the stale one. */
static void stale_find(const struct comparison *k)
{
    const struct table *to = &k->to->tables[TABLE_KV];

    for (uint32_t i = 0; i < to->count; i++) {
        if (stale_is_row(&to->rows[i])) {
            differs(k, &to->rows[i], "is a stale row of the source");
        }
    }
}

void shards_rows_compare(struct sim *s, uint32_t node, struct group *g,
                         const struct shards_handoff *h)
{
    struct shards_rows *to = rows_read(s, node, g);
    const struct comparison k = {s, h, s->shards->rows, to};

    if (k.from != NULL &&
        KV_MAX(g->apply.time_ms, g->apply.move.stamp_floor_ms) < k.from->time_ms) {
        judge_fail(&s->judge, JUDGE_COPY,
                   "move %" PRIu64
                   ": group %u accepts stamps whose receipts group %u may have deleted",
                   h->move, h->to, h->from);
    }
    if (k.to != NULL && s->counts.stale_rows > 0) {
        stale_find(&k);
    }
    if (k.from != NULL && k.to != NULL) {
        named_compare(&k, TABLE_KV);
        named_compare(&k, TABLE_TTL);
        named_compare(&k, TABLE_LOCK);
        for (uint32_t i = 0; i < k.from->tables[TABLE_RECEIPT].count; i++) {
            receipt_compare(&k, &k.from->tables[TABLE_RECEIPT].rows[i]);
        }
        for (uint32_t i = 0; i < k.from->tables[TABLE_BLOOM].count; i++) {
            bloom_compare(&k, &k.from->tables[TABLE_BLOOM].rows[i]);
        }
    }
    rows_free(to);
    shards_rows_free(s);
}

/* ---- liveness ---- */

/* A job needs all nodes of the map, and the quorums of all groups that have begun. */
static bool job_can_end(const struct sim *s, const struct peace *p)
{
    const struct map *m = &s->shards->map;
    bool can = m->epoch != 0;

    for (uint32_t i = 0; i < m->nodes_count; i++) {
        can = can && p->core[m->nodes[i].id];
    }
    for (uint32_t id = 0; id <= s->last_group && can; id++) {
        can = shards_is_retired(s, id) || peace_lives(s, p, id) ||
              (id > s->swarm.groups && judge_commit_max(&s->judge, id) == 0);
    }
    return can;
}

static bool is_hidden(const struct group *g, enum table_number number,
                      const struct row *row)
{
    const uint8_t *key = row->key.data;
    uint32_t slot;

    if (number == TABLE_BLOOM) {
        slot = key[0] == 'O' || key[0] == 'R' ? (uint32_t)key[1] << 8 | key[2]
                                              : MOVE_SLOT_GROUP;
    } else if (number == TABLE_RECEIPT) {
        slot = (uint32_t)key[0] << 8 | key[1];
        slot = slot == g->apply.move.delrange_slot ? MOVE_SLOT_GROUP : slot;
    } else {
        slot = slot_of(row->key);
    }
    return slot != MOVE_SLOT_GROUP && !apply_owns(&g->apply, (uint16_t)slot);
}

/* Returns what a replica has left of a job, or NULL. */
static const char *replica_leftover(struct sim *s, uint32_t node, struct group *g)
{
    const struct move_state *rule = &g->apply.move.rule;
    const char *left = NULL;
    struct shards_rows *r;

    if (shards_is_retired(s, g->id)) {
        return "a replica, although the group is retired";
    }
    if (!g->apply.move.has_begun || !group_is_leader(g)) {
        return NULL;
    }
    if (rule->move != 0 || rule->hidden != MOVE_HIDDEN_NONE) {
        return "an open move or an unfinished purge";
    }
    r = rows_read(s, node, g);
    for (uint32_t t = 0; r != NULL && t < TABLES_COUNT; t++) {
        for (uint32_t i = 0; i < r->tables[t].count; i++) {
            left = is_hidden(g, t, &r->tables[t].rows[i]) ? "a hidden row" : left;
        }
    }
    rows_free(r);
    return left;
}

/* Without a job, a decoded map has the ring's table, and shards.c has compared it. */
bool shards_are_settled(struct sim *s, struct peace *p)
{
    const struct map *m = s->shards == NULL ? NULL : &s->shards->map;

    if (m == NULL || m->last_group == 0 || !job_can_end(s, p)) {
        return true;
    }
    if (shards_have_job(s)) {
        snprintf(p->why, sizeof p->why,
                 "the resharding job has not ended: move %" PRIu64
                 " from group %u to %u is in phase %u",
                 m->move.id, m->move.from, m->move.to, m->move.phase);
        return false;
    }
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        for (uint32_t id = 1; p->core[i] && id <= s->last_group; id++) {
            struct group *g =
                s->nodes[i].node == NULL ? NULL : node_group(s->nodes[i].node, id);
            const char *left = g == NULL ? NULL : replica_leftover(s, i, g);

            if (left != NULL) {
                snprintf(p->why, sizeof p->why, "group %u on node %u has %s", id, i,
                         left);
                return false;
            }
        }
    }
    return true;
}
