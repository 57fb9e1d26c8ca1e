/* storage/disklog_write.c - writing the log: entries, term, vote and base of all
 * groups. */
#include "common/base/err.h"
#include "storage/disklog_plan.h"
#include "storage/failpoint.h"
#include "storage/lmdb_store.h"

static struct raft_meta meta_of_base(const struct raft_base *b)
{
    return (struct raft_meta){.pos = b->pos, .time_ms = b->time_ms, .hash = b->hash};
}

/* ---- the parts of a write ---- */

/* Reads the entry at `index`, which the head says is there, as the commit will leave
 * it; a view until the next one. 0, KV_EDAMAGED, others. */
static int entry_find(struct disklog *l, group_id group, raft_index index,
                      struct raft_entry *out)
{
    struct log_found found;
    int rc;

    if (log_plan_find(&l->plan, group, index, &found.record)) {
        return raft_record_decode(found.record, out);
    }
    rc = disklog_find(l, &l->own, group, index, &found);
    if (rc == 0) {
        *out = found.entry;
    }
    return rc;
}

/* Is the entry that the log holds at `at` the one that it names? 1 yes, 0 no, or a
 * failure. A damaged entry is known by its successor, which hashes it in. When that is
 * damaged as well, nothing speaks against it: what was acked behind them must stay, and
 * the group finds out about the successor. */
static int entry_is(struct disklog *l, group_id group, const struct log_state *h,
                    const struct raft_base *at)
{
    struct raft_entry entry;
    int rc = entry_find(l, group, at->pos.index, &entry);

    if (rc == 0) {
        return entry.pos.term == at->pos.term && entry.hash == at->hash;
    }
    if (rc != KV_EDAMAGED) {
        return rc;
    }
    if (at->pos.index == h->last.pos.index) {
        return h->last.pos.term == at->pos.term && h->last.hash == at->hash;
    }
    rc = entry_find(l, group, at->pos.index + 1, &entry);
    if (rc != 0) {
        return rc == KV_EDAMAGED ? 1 : rc;
    }
    return raft_entry_hash(at->hash, &entry) == entry.hash;
}

/* The log begins behind a snapshot now. */
static int reset_apply(struct disklog *l, struct log_change *c, struct log_state *h,
                       const struct raft_base *to)
{
    bool is_kept = false; /* What lies behind it. */

    if (to->pos.index > 0 && to->pos.index <= h->base.pos.index) {
        return 0; /* A late snapshot, or the same once more. */
    }
    if (to->pos.index > 0 && to->pos.index <= h->last.pos.index) {
        int same = entry_is(l, c->group, h, to);

        if (same != 0 && same != 1) {
            return same;
        }
        is_kept = same == 1 && to->pos.index < h->last.pos.index;
    }
    if (!is_kept) { /* Another history, or nothing. */
        c->cut = to->pos.index + 1;
        h->last = meta_of_base(to);
    }
    h->base = *to;
    c->base = to->pos.index;
    h->commit_hint = KV_MAX(h->commit_hint, to->pos.index);
    h->commit_hint = KV_MIN(h->commit_hint, h->last.pos.index);
    return 0;
}

static int compact_apply(struct disklog *l, struct log_change *c, struct log_state *h,
                         const struct raft_base *to)
{
    struct raft_entry entry;
    int rc;

    if (to->pos.index <= h->base.pos.index) {
        return 0;
    }
    if (to->pos.index > h->last.pos.index) {
        return KV_EINVAL;
    }
    rc = entry_find(l, c->group, to->pos.index, &entry);
    if (rc == 0 && (entry.pos.term != to->pos.term || entry.hash != to->hash)) {
        return KV_EINVAL;
    }
    if (rc != 0 && rc != KV_EDAMAGED) { /* A damaged entry may go: the state has it. */
        return rc;
    }
    h->base = *to;
    c->base = to->pos.index;
    if (h->last.pos.index == to->pos.index) {
        h->last = meta_of_base(to);
    }
    h->commit_hint = KV_MAX(h->commit_hint, to->pos.index);
    return 0;
}

static int records_apply(struct log_plan *p, struct log_change *c,
                         const struct log_write *w, struct log_state *h)
{
    raft_index old_last = h->last.pos.index;
    uint64_t hash = 0; /* Of the entry before. */

    if (w->first_index <= h->base.pos.index || w->first_index > old_last + 1) {
        return KV_EINVAL; /* A gap, or behind the base. */
    }
    if (w->first_index <= h->commit_hint) {
        return KV_ECORRUPT; /* It would replace what is committed. */
    }
    c->cut = KV_MIN(c->cut, w->first_index);
    c->first = w->first_index;
    c->count = w->records_count;
    c->item = (uint32_t)p->items_count;
    for (uint32_t i = 0; i < w->records_count; i++) {
        struct raft_entry entry;
        int rc = raft_record_decode(w->records[i], &entry);

        if (rc != 0 || entry.pos.index != w->first_index + i ||
            (i > 0 && raft_entry_hash(hash, &entry) != entry.hash)) {
            return KV_EINVAL; /* Never store what could not be read again. */
        }
        hash = entry.hash;
        log_plan_add(p, w->group, entry.pos.index, w->records[i]);
        h->last = disklog_meta_of(&entry);
    }
    if (c->first <= old_last) {
        (void)KV_FAILPOINT(log_truncate);
    }
    return 0;
}

/* One group's share. Order: storage/store.h. */
static int write_apply(struct disklog *l, const struct log_write *w)
{
    struct log_change *c = &l->plan.changes[l->plan.changes_count];
    struct log_state *h = &c->head;
    int rc = 0;

    if (w->group >= l->index.groups_max) {
        return KV_EINVAL;
    }
    *c = (struct log_change){.group = w->group, .cut = UINT64_MAX};
    log_plan_head(l, w->group, h);
    if (w->reset_to != NULL) {
        rc = reset_apply(l, c, h, w->reset_to);
        (void)KV_FAILPOINT(log_reset);
    }
    if (rc == 0 && w->compact_to != NULL) {
        rc = compact_apply(l, c, h, w->compact_to);
        (void)KV_FAILPOINT(log_compact);
    }
    if (rc == 0 && w->records_count > 0) {
        rc = records_apply(&l->plan, c, w, h);
    }
    if (rc != 0) {
        return rc;
    }
    if (w->store_hard) {
        if (w->term < h->term) {
            return KV_ECORRUPT; /* Terms never go back. */
        }
        h->term = w->term;
        h->vote = w->vote;
        rc = KV_FAILPOINT(log_hard);
    }
    if (w->commit_hint > h->last.pos.index) {
        return KV_EINVAL;
    }
    h->commit_hint = KV_MAX(h->commit_hint, w->commit_hint);
    l->plan.newest[w->group] = (uint32_t)++l->plan.changes_count;
    return rc;
}

/* ---- verbs that write ---- */

/* Fills the plan. */
static int writes_apply(struct disklog *l, const struct log_write *writes, size_t count)
{
    size_t items = 0;
    int rc = KV_FAILPOINT(log_write);

    for (size_t i = 0; i < count; i++) {
        items += writes[i].records_count;
    }
    if (rc == 0) {
        rc = log_plan_begin(&l->plan, items, count);
    }
    for (size_t i = 0; rc == 0 && i < count; i++) {
        rc = write_apply(l, &writes[i]);
    }
    if (rc == 0) {
        rc = log_plan_reserve(l);
    }
    return rc != 0 ? rc : KV_FAILPOINT(log_filled);
}

static bool is_urgent(const struct log_write *writes, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (!writes[i].urgent) {
            return false;
        }
    }
    return true;
}

/* The commit is on the disk, and its caller does not know yet. */
static void written(const struct log_write *w)
{
    (void)KV_FAILPOINT(log_written);
    if (w->store_hard) {
        (void)KV_FAILPOINT(log_hard_written);
    }
    if (w->compact_to != NULL) {
        (void)KV_FAILPOINT(log_compacted);
    }
    if (w->reset_to != NULL) {
        (void)KV_FAILPOINT(log_was_reset);
    }
}

/* Ends every verb that writes. */
static void write_end(struct disklog *l)
{
    log_plan_end(&l->plan);
    log_reader_end(&l->own);
    pthread_mutex_unlock(&l->writer);
}

int disklog_write(struct store *s, const struct log_write *writes, size_t count)
{
    struct disklog *l = &lmdb_store_of(s)->log;
    int rc;

    pthread_mutex_lock(&l->writer);
    rc = writes_apply(l, writes, count);
    if (rc == 0) {
        rc = log_plan_commit(l, kv_bytes(NULL, 0), is_urgent(writes, count));
    }
    write_end(l);
    for (size_t i = 0; rc == 0 && i < count; i++) {
        written(&writes[i]);
    }
    return rc;
}

int disklog_identity_save(struct disklog *l, struct kv_bytes record)
{
    int rc;

    KV_ASSERT(record.len > 0 && record.len <= META_IDENTITY_BYTES_MAX);
    pthread_mutex_lock(&l->writer);
    rc = log_plan_begin(&l->plan, 0, 0);
    if (rc == 0) {
        rc = log_plan_commit(l, record, true);
    }
    write_end(l);
    return rc;
}

/* ---- repair ---- */

/* Do the entry's neighbours, or the head, demand exactly this entry? */
static int repair_check(struct disklog *l, group_id group,
                        const struct raft_entry *entry)
{
    struct raft_entry next;
    struct log_state h;
    int rc;

    (void)log_index_head(&l->index, group, &h);
    if (entry->pos.index <= h.base.pos.index || entry->pos.index > h.last.pos.index) {
        return KV_EINVAL;
    }
    if (entry->pos.index == h.last.pos.index) {
        return entry->pos.term == h.last.pos.term && entry->hash == h.last.hash
                   ? 0
                   : KV_EINVAL;
    }
    rc = entry_find(l, group, entry->pos.index + 1, &next);
    if (rc != 0) {
        return rc == KV_EDAMAGED ? KV_EINVAL : rc; /* Repair that one first. */
    }
    return raft_entry_hash(entry->hash, &next) == next.hash ? 0 : KV_EINVAL;
}

int disklog_repair(struct store *s, group_id group, raft_index index,
                   struct kv_bytes record)
{
    struct disklog *l = &lmdb_store_of(s)->log;
    struct raft_entry entry;
    int rc;

    if (raft_record_decode(record, &entry) != 0 || entry.pos.index != index ||
        group >= l->index.groups_max) {
        return KV_EINVAL;
    }
    pthread_mutex_lock(&l->writer);
    rc = log_plan_begin(&l->plan, 1, 0);
    if (rc == 0) {
        rc = repair_check(l, group, &entry);
    }
    if (rc == 0) {
        (void)KV_FAILPOINT(log_repair);
        log_plan_add(&l->plan, group, index, record);
        rc = log_index_reserve(&l->index, group, index, 0);
    }
    if (rc == 0) {
        rc = log_plan_commit(l, kv_bytes(NULL, 0), true);
    }
    if (rc == 0) {
        log_index_repaired(&l->index, group, index, &l->plan.places[0]);
    }
    write_end(l);
    (void)KV_FAILPOINT(log_repaired);
    return rc;
}
