/* storage/disklog_plan.c - what a commit is going to store, written as one frame. */
#include "storage/disklog_plan.h"

#include "common/base/err.h"
#include "common/base/hash.h"

enum {
    OUT_BYTES_KEPT = 1024 * 1024, /* Of the buffer, between commits. */
};

int log_plan_begin(struct log_plan *p, size_t items, size_t changes)
{
    p->items_count = 0;
    p->changes_count = 0;
    p->records_bytes = 0;
    if (items > p->items_cap) {
        kv_mem_free(p->items);
        kv_mem_free(p->places);
        p->items = kv_mem_zalloc(items * sizeof *p->items);
        p->places = kv_mem_zalloc(items * sizeof *p->places);
        p->items_cap = p->items == NULL || p->places == NULL ? 0 : items;
    }
    if (changes > p->changes_cap) {
        kv_mem_free(p->changes);
        p->changes = kv_mem_zalloc(changes * sizeof *p->changes);
        p->changes_cap = p->changes == NULL ? 0 : changes;
    }
    return items > p->items_cap || changes > p->changes_cap ? KV_ENOMEM : 0;
}

void log_plan_end(struct log_plan *p)
{
    for (size_t i = 0; i < p->changes_count; i++) {
        p->newest[p->changes[i].group] = 0;
    }
    if (p->out_cap > OUT_BYTES_KEPT) {
        kv_mem_free(p->out);
        p->out = NULL;
        p->out_cap = 0;
    }
}

void log_plan_add(struct log_plan *p, group_id group, raft_index index,
                  struct kv_bytes record)
{
    KV_ASSERT(p->items_count < p->items_cap);
    p->items[p->items_count++] =
        (struct plan_item){.group = group, .index = index, .record = record};
    p->records_bytes += record.len;
}

bool log_plan_find(const struct log_plan *p, group_id group, raft_index index,
                   struct kv_bytes *out)
{
    for (size_t i = p->items_count; i-- > 0;) {
        if (p->items[i].group == group && p->items[i].index == index) {
            *out = p->items[i].record;
            return true;
        }
    }
    return false;
}

void log_plan_head(struct disklog *l, group_id group, struct log_state *out)
{
    uint32_t newest = l->plan.newest[group];

    if (newest > 0) {
        *out = l->plan.changes[newest - 1].head;
    } else {
        (void)log_index_head(&l->index, group, out);
    }
}

/* ---- the frame ---- */

/* Makes room for the frame that is being composed. */
static int out_room(struct log_plan *p, size_t bytes)
{
    size_t cap = KV_MAX(p->out_cap, (size_t)64 * 1024);

    if (bytes <= p->out_cap) {
        return 0;
    }
    while (cap < bytes) {
        cap *= 2;
    }
    kv_mem_free(p->out);
    p->out = kv_mem_zalloc(cap);
    p->out_cap = p->out == NULL ? 0 : cap;
    p->out_first_bytes = KV_MIN(bytes, p->out_cap);
    return p->out == NULL ? KV_ENOMEM : 0;
}

/* The group's last change of the plan: its head is the one that counts. */
static bool is_newest(const struct log_plan *p, size_t change)
{
    return p->newest[p->changes[change].group] == change + 1;
}

static uint32_t heads_count(const struct log_plan *p)
{
    uint32_t count = 0;

    for (size_t i = 0; i < p->changes_count; i++) {
        count += is_newest(p, i);
    }
    return count;
}

/* Writes the heads of the groups that change. Adds what that does to the sum over all
 * groups' heads. */
static void heads_put(struct disklog *l, uint8_t *at, uint64_t *sum)
{
    for (size_t i = 0; i < l->plan.changes_count; i++) {
        struct log_change *c = &l->plan.changes[i];
        struct log_state before;

        if (is_newest(&l->plan, i)) {
            KV_ASSERT(c->head.base.pos.index <= c->head.last.pos.index);
            KV_ASSERT(c->head.commit_hint <= c->head.last.pos.index);
            kv_put_u32le(at, c->group);
            meta_log_encode(c->group, &c->head, at + 4);
            c->head_hash = log_head_hash(at + 4);
            *sum += c->head_hash - log_index_head(&l->index, c->group, &before);
            at += FRAME_GROUP_BYTES;
        }
    }
}

static void items_put(struct log_plan *p, uint8_t *at, const struct frame *f)
{
    size_t offset = frame_records(f);

    for (uint32_t i = 0; i < f->items; i++) {
        const struct plan_item *planned = &p->items[i];
        const struct frame_item item = {.group = planned->group,
                                        .index = planned->index,
                                        .offset = (uint32_t)offset,
                                        .bytes = (uint32_t)planned->record.len};

        memcpy(at + offset, planned->record.data, item.bytes);
        frame_item_put(at, f, i, &item);
        p->places[i] = (struct log_place){
            .commit = LOG_ROW, .offset = item.offset, .bytes = item.bytes};
        offset += item.bytes;
    }
}

/* ---- the commit ---- */

/* Composes the frame in plan.out. 0, KV_EINVAL, KV_ENOMEM. */
static int frame_compose(struct disklog *l, struct kv_bytes identity, struct frame *out)
{
    struct frame f = {.number = l->index.number + 1,
                      .heads_hash = l->index.heads_hash,
                      .groups = heads_count(&l->plan),
                      .items = (uint32_t)l->plan.items_count,
                      .identity_bytes = (uint32_t)identity.len};
    uint64_t bytes = frame_records(&f) + l->plan.records_bytes;
    uint8_t *at;

    if (bytes > UINT32_MAX) {
        return KV_EINVAL;
    }
    if (out_room(&l->plan, bytes) != 0) {
        return KV_ENOMEM;
    }
    f.bytes = (uint32_t)bytes;
    at = l->plan.out;
    heads_put(l, at + FRAME_HEAD_BYTES, &f.heads_hash);
    if (identity.len > 0) {
        f.heads_hash += kv_hash64(identity.data, identity.len) - l->index.identity_hash;
        memcpy(at + frame_directory(&f) - identity.len, identity.data, identity.len);
    }
    items_put(&l->plan, at, &f);
    frame_seal(at, &f, l->journal.form.nonce);
    *out = f;
    return 0;
}

/* All entries of the plan lie in this commit. */
static void places_set(struct log_plan *p, uint64_t commit)
{
    for (size_t i = 0; i < p->items_count; i++) {
        p->places[i].commit = commit;
    }
}

/* Writes the frame to the journal. */
static int journal_commit(struct disklog *l, const struct frame *f, bool is_urgent)
{
    uint64_t place = 0;
    int rc = disklog_reserve(l, journal_commit_bytes(f->bytes), is_urgent);

    if (rc == 0) {
        rc = journal_file_append(&l->journal, l->plan.out, f->bytes, f->number, &place);
        if (rc != 0) {
            atomic_store(&l->is_broken, true);
        }
    }
    places_set(&l->plan, place);
    return rc;
}

/* Is it worth its place in the journal? A long one pushes out much that is young. One
 * with the identity, which has no entries, is short. */
_Static_assert(META_IDENTITY_BYTES_MAX + JOURNAL_BLOCK_BYTES <= JOURNAL_BYTES_MIN / 4,
               "the identity fits into the smallest journal");
static bool is_for_journal(const struct disklog *l, uint64_t bytes)
{
    return journal_commit_bytes(bytes) <= l->journal.form.bytes / 4;
}

/* The frame is durable, and the plan knows where its entries lie. */
static void frame_done(struct disklog *l, const struct frame *f,
                       struct kv_bytes identity)
{
    const struct log_commit done = {
        .number = f->number,
        .heads_hash = f->heads_hash,
        .identity = identity,
        .changes = l->plan.changes,
        .changes_count = l->plan.changes_count,
        .places = l->plan.places,
    };

    log_index_commit(&l->index, &done);
    atomic_fetch_add(&l->commits, 1);
}

int log_plan_commit(struct disklog *l, struct kv_bytes identity, bool is_urgent)
{
    struct frame f;
    int rc = atomic_load(&l->is_broken) ? KV_EIO : frame_compose(l, identity, &f);

    if (rc != 0) {
        return rc;
    }
    if (is_for_journal(l, f.bytes)) {
        rc = journal_commit(l, &f, is_urgent);
        if (rc == 0) {
            frame_done(l, &f, identity);
        }
        return rc;
    }
    pthread_mutex_lock(&l->mover.lock);
    atomic_store(&l->is_direct, true);
    rc = disklog_commit_rows(l, &f, identity, is_urgent);
    if (rc == 0) {
        frame_done(l, &f, identity);
    }
    atomic_store(&l->is_direct, false);
    pthread_mutex_unlock(&l->mover.lock);
    return rc;
}

int log_plan_reserve(struct disklog *l)
{
    const struct log_plan *p = &l->plan;
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < p->changes_count; i++) {
        /* A group with several changes may have all entries of the commit. */
        uint32_t count =
            is_newest(p, i) ? p->changes[i].count : (uint32_t)p->items_count;

        rc = log_index_reserve(&l->index, p->changes[i].group, UINT64_MAX, count);
    }
    return rc;
}
