/* storage/log_index.c - in memory: what the log says, and where each entry lies. */
#include "storage/log_index.h"

#include "common/base/err.h"
#include "common/base/hash.h"

enum {
    PLACES_CAP_MIN = 16,
    PLACES_CAP_KEPT =
        256, /* More are freed after their entries have left the journal. */
};

#define PLACES_MAX (1u << 26) /* Of one group: 1 GiB of index. */

/* ---- life ---- */

int log_index_open(struct log_index *ix, uint32_t groups_max)
{
    *ix = (struct log_index){.groups_max = groups_max, .from = LOG_ROW + 1};
    ix->groups = kv_mem_zalloc(groups_max * sizeof *ix->groups);
    if (ix->groups == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < groups_max; i++) {
        ix->groups[i].begin = 1;
    }
    pthread_mutex_init(&ix->lock, NULL);
    return 0;
}

void log_index_close(struct log_index *ix)
{
    if (ix->groups == NULL) {
        return;
    }
    for (uint32_t i = 0; i < ix->groups_max; i++) {
        kv_mem_free(ix->groups[i].places);
    }
    kv_mem_free(ix->groups);
    pthread_mutex_destroy(&ix->lock);
}

uint64_t log_head_hash(const uint8_t head[META_LOG_BYTES])
{
    return kv_hash64(head, META_LOG_BYTES) | 1; /* 0 means that there is none. */
}

/* ---- places; the lock is held ---- */

static struct log_place *place_at(const struct log_group *p, raft_index index)
{
    KV_ASSERT(index >= p->begin && index - p->begin < p->count);
    return &p->places[index & (p->cap - 1)];
}

/* Do the places go up to the last entry, and none below the base? */
static void group_check(const struct log_group *p)
{
    KV_ASSERT(p->begin + p->count == p->head.last.pos.index + 1);
    KV_ASSERT(p->count == 0 || p->begin > p->head.base.pos.index);
}

void log_index_check(struct log_index *ix)
{
    uint64_t sum = ix->identity_hash;

    pthread_mutex_lock(&ix->lock);
    for (uint32_t g = 0; g < ix->groups_max; g++) {
        group_check(&ix->groups[g]);
        sum += ix->groups[g].head_hash;
    }
    KV_ASSERT(sum == ix->heads_hash);
    pthread_mutex_unlock(&ix->lock);
}

static int places_resize(struct log_group *p, uint64_t count)
{
    uint32_t cap = PLACES_CAP_MIN;
    struct log_place *places;

    if (count > PLACES_MAX) {
        return KV_ENOMEM;
    }
    while (cap < count) {
        cap *= 2;
    }
    places = kv_mem_zalloc(cap * sizeof *places);
    if (places == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < p->count; i++) {
        places[(p->begin + i) & (cap - 1)] = *place_at(p, p->begin + i);
    }
    kv_mem_free(p->places);
    p->places = places;
    p->cap = cap;
    return 0;
}

static int places_room(struct log_group *p, uint64_t count)
{
    return count <= p->cap ? 0 : places_resize(p, count);
}

/* Has places from `index` on: those of rows, for which there is room. */
static void places_from(struct log_group *p, raft_index index)
{
    while (p->begin > index) {
        p->begin--;
        p->count++;
        *place_at(p, p->begin) = (struct log_place){.commit = LOG_ROW};
    }
}

/* Forgets the places of the first entries when they are rows. */
static void rows_forget(const struct log_index *ix, struct log_group *p)
{
    while (p->count > 0 && place_at(p, p->begin)->commit < ix->from) {
        p->begin++;
        p->count--;
    }
}

/* ---- building it at open ---- */

void log_index_group(struct log_index *ix, group_id group, const struct log_state *head,
                     uint64_t head_hash)
{
    struct log_group *p = &ix->groups[group];

    KV_ASSERT(group < ix->groups_max && p->count == 0);
    p->head = *head;
    p->head_hash = head_hash;
    p->begin = head->last.pos.index + 1;
}

int log_index_found(struct log_index *ix, group_id group, raft_index index,
                    const struct log_place *place)
{
    struct log_group *p = &ix->groups[group];
    int rc = 0;

    if (group >= ix->groups_max || index <= p->head.base.pos.index ||
        index > p->head.last.pos.index) {
        return 0; /* Compacted or cut off. */
    }
    if (index < p->begin) {
        rc = places_room(p, p->count + (p->begin - index));
    }
    if (rc == 0) {
        places_from(p, index);
        *place_at(p, index) = *place;
    }
    return rc;
}

/* ---- looking in ---- */

uint64_t log_index_head(struct log_index *ix, group_id group, struct log_state *out)
{
    uint64_t hash;

    KV_ASSERT(group < ix->groups_max);
    pthread_mutex_lock(&ix->lock);
    *out = ix->groups[group].head;
    hash = ix->groups[group].head_hash;
    pthread_mutex_unlock(&ix->lock);
    return hash;
}

uint64_t log_index_get(struct log_index *ix, group_id group, raft_index begin,
                       raft_index end, struct log_state *out_head,
                       struct log_place *out)
{
    const struct log_group *p = &ix->groups[group];
    uint64_t moves;

    KV_ASSERT(group < ix->groups_max && begin <= end);
    pthread_mutex_lock(&ix->lock);
    *out_head = p->head;
    for (raft_index i = begin; i < end; i++) {
        struct log_place *place = &out[i - begin];

        *place = (struct log_place){.commit = LOG_ROW};
        if (i >= p->begin && i - p->begin < p->count) {
            *place = *place_at(p, i);
            place->commit = place->commit < ix->from ? LOG_ROW : place->commit;
        }
    }
    moves = ix->moves;
    pthread_mutex_unlock(&ix->lock);
    return moves;
}

uint64_t log_index_moves(struct log_index *ix)
{
    uint64_t moves;

    pthread_mutex_lock(&ix->lock);
    moves = ix->moves;
    pthread_mutex_unlock(&ix->lock);
    return moves;
}

uint64_t log_index_number(struct log_index *ix)
{
    uint64_t number;

    pthread_mutex_lock(&ix->lock);
    number = ix->number;
    pthread_mutex_unlock(&ix->lock);
    return number;
}

uint32_t log_index_identity(struct log_index *ix, uint8_t out[META_IDENTITY_BYTES_MAX])
{
    uint32_t bytes;

    pthread_mutex_lock(&ix->lock);
    bytes = ix->identity_bytes;
    memcpy(out, ix->identity, bytes);
    pthread_mutex_unlock(&ix->lock);
    return bytes;
}

/* ---- commits ---- */

int log_index_reserve(struct log_index *ix, group_id group, raft_index first,
                      uint32_t entries)
{
    struct log_group *p = &ix->groups[group];
    uint64_t before;
    int rc;

    KV_ASSERT(group < ix->groups_max);
    pthread_mutex_lock(&ix->lock);
    before = p->begin > first ? p->begin - first : 0;
    rc = places_room(p, before + p->count + entries);
    p->is_reserved = true;
    pthread_mutex_unlock(&ix->lock);
    return rc;
}

static void change_apply(struct log_index *ix, const struct log_change *c,
                         const struct log_place *places)
{
    struct log_group *p = &ix->groups[c->group];
    raft_index end = p->begin + p->count;

    if (c->cut < end) {
        p->begin = KV_MIN(p->begin, c->cut);
        p->count = (uint32_t)(c->cut - p->begin);
    }
    while (p->count > 0 && p->begin <= c->base) {
        p->begin++;
        p->count--;
    }
    if (p->count == 0 && p->begin <= c->base) {
        p->begin = c->base + 1;
    }
    KV_ASSERT(c->count == 0 || c->first == p->begin + p->count);
    KV_ASSERT(p->count + c->count <= p->cap || c->count == 0);
    for (uint32_t i = 0; i < c->count; i++) {
        p->count++;
        *place_at(p, c->first + i) = places[i];
    }
    p->is_reserved = false;
    p->head = c->head;
    p->head_hash = c->head_hash;
    ix->moves += c->base > 0 || c->cut < end;
}

void log_index_commit(struct log_index *ix, const struct log_commit *c)
{
    pthread_mutex_lock(&ix->lock);
    for (size_t i = 0; i < c->changes_count; i++) {
        change_apply(ix, &c->changes[i], c->places + c->changes[i].item);
    }
    for (size_t i = 0; i < c->changes_count; i++) {
        group_check(&ix->groups[c->changes[i].group]);
    }
    if (c->identity.len > 0) {
        memcpy(ix->identity, c->identity.data, c->identity.len);
        ix->identity_bytes = (uint32_t)c->identity.len;
        ix->identity_hash = kv_hash64(c->identity.data, c->identity.len);
    }
    ix->number = c->number;
    ix->heads_hash = c->heads_hash;
    pthread_mutex_unlock(&ix->lock);
}

void log_index_repaired(struct log_index *ix, group_id group, raft_index index,
                        const struct log_place *place)
{
    struct log_group *p = &ix->groups[group];

    pthread_mutex_lock(&ix->lock);
    places_from(p, index);
    *place_at(p, index) = *place;
    pthread_mutex_unlock(&ix->lock);
}

/* ---- what leaves the journal ---- */

bool log_index_leaving(struct log_index *ix, group_id group, uint64_t before,
                       raft_index *io_next, struct log_leaving *out, uint32_t room,
                       uint32_t *out_count)
{
    struct log_group *p = &ix->groups[group];
    uint32_t count = 0;
    raft_index i, end;
    bool has_more;

    pthread_mutex_lock(&ix->lock);
    rows_forget(ix, p);
    i = KV_MAX(*io_next, p->begin);
    end = KV_MIN(i + room, p->begin + p->count);
    for (; i < end; i++) {
        const struct log_place *place = place_at(p, i);

        if (place->commit == LOG_LOST ||
            (place->commit >= ix->from && place->commit < before)) {
            out[count++] = (struct log_leaving){i, *place};
        }
    }
    has_more = i < p->begin + p->count;
    pthread_mutex_unlock(&ix->lock);
    *io_next = i;
    *out_count = count;
    return has_more;
}

void log_index_left(struct log_index *ix, uint64_t from)
{
    pthread_mutex_lock(&ix->lock);
    ix->from = from;
    for (struct log_group *p = ix->groups; p < ix->groups + ix->groups_max; p++) {
        if (p->cap > PLACES_CAP_KEPT && !p->is_reserved) {
            rows_forget(ix, p);
            if (p->count < p->cap / 8) {
                (void)places_resize(p, 2 * (uint64_t)p->count);
            }
        }
    }
    ix->moves++;
    pthread_mutex_unlock(&ix->lock);
}

uint32_t log_index_moment(struct log_index *ix, const uint64_t *known,
                          struct log_moment *out)
{
    uint32_t count = 0;

    pthread_mutex_lock(&ix->lock);
    for (group_id g = 0; g < ix->groups_max; g++) {
        const struct log_group *p = &ix->groups[g];

        out->bases[g] = p->head.base.pos.index;
        if (p->head_hash != known[g]) {
            out->heads[count++] = (struct log_head){g, p->head, p->head_hash};
        }
    }
    out->number = ix->number;
    out->heads_hash = ix->heads_hash;
    out->identity_bytes = ix->identity_bytes;
    memcpy(out->identity, ix->identity, ix->identity_bytes);
    pthread_mutex_unlock(&ix->lock);
    return count;
}
