/* storage/disklog_move.c - moves retained entries from the journal into LMDB.
 *
 * The journal is freed one part at a time. The part's retained entries are copied in as
 * many transactions as needed. The last one also stores the current heads and the
 * boundary, which holds the journal's new start. A crash before that transaction loses
 * nothing, because the part is overwritten only afterwards.
 *
 * For an unreadable entry, any older row at its index is deleted, so that the row
 * cannot be mistaken for the entry. */
#include "common/base/err.h"
#include "common/base/step_size.h"
#include "storage/disklog.h"
#include "storage/failpoint.h"
#include "storage/lmdb_store.h"

enum {
    MOVE_BYTES = 1024 * 1024, /* Record bytes per transaction. */
    MOVE_ENTRIES = 1024,      /* Entries examined per index query. */
    URGENT_PART = 8,          /* 1/8 of the journal is for urgent writes. */
};

int log_mover_open(struct disklog *l)
{
    struct log_mover *m = &l->mover;
    size_t groups = l->index.groups_max;

    pthread_mutex_init(&m->lock, NULL);
    arena_init(&m->arena, 64 * 1024, 0);
    m->moment.heads = kv_mem_zalloc(groups * sizeof *m->moment.heads);
    m->moment.bases = kv_mem_zalloc(groups * sizeof *m->moment.bases);
    return m->moment.heads == NULL || m->moment.bases == NULL ? KV_ENOMEM : 0;
}

void log_mover_close(struct log_mover *m)
{
    log_reader_close(&m->reader);
    arena_close(&m->arena);
    kv_mem_free(m->moment.heads);
    kv_mem_free(m->moment.bases);
    kv_mem_free(m->write.rows);
    pthread_mutex_destroy(&m->lock);
}

/* ---- the caller holds the mover's lock ---- */

static int rows_commit(struct disklog *l)
{
    int rc = log_rows_commit(&l->rows, &l->mover.write);

    arena_reset(&l->mover.arena);
    return rc;
}

/* Adds an entry to the pending transaction, and commits that if it is full. */
static int entry_move(struct disklog *l, group_id group, const struct log_leaving *e)
{
    struct log_mover *m = &l->mover;
    struct kv_bytes record = {0};
    struct log_found found;
    int rc = log_reader_entry(l, &m->reader, group, e->index, &e->place, &found);

    if (rc == 0) {
        rc = arena_copy(&m->arena, found.record, &record);
    } else if (rc == KV_EDAMAGED || rc == KV_EFORMAT) {
        rc = 0;
    }
    if (rc == 0) {
        rc = log_rows_add(&m->write, group, e->index, record);
    }
    if (rc == 0 && m->write.bytes >= step_size(MOVE_BYTES)) {
        rc = rows_commit(l);
    }
    return rc;
}

/* Moves the entries located before `before`. Sets *out_moved if there were any. */
static int entries_move(struct disklog *l, uint64_t before, bool *out_moved)
{
    int rc = 0;

    *out_moved = false;
    for (group_id g = 0; rc == 0 && g < l->index.groups_max; g++) {
        struct log_leaving leaving[MOVE_ENTRIES];
        raft_index next = 0;
        uint32_t count = 0;
        bool has_more = true;

        while (rc == 0 && has_more) {
            has_more = log_index_leaving(&l->index, g, before, &next, leaving,
                                         step_size(MOVE_ENTRIES), &count);
            if (count > 0 && !*out_moved) {
                journal_file_warm(
                    &l->journal, 0,
                    KV_MIN(before, journal_file_cached_from(&l->journal)));
                *out_moved = true;
            }
            for (uint32_t i = 0; rc == 0 && i < count; i++) {
                rc = entry_move(l, g, &leaving[i]);
            }
        }
    }
    return rc;
}

/* Commits the pending rows, the current heads, and a boundary that names the journal
 * `form` and its start `from`. */
static int boundary_commit(struct disklog *l, const struct journal_form *form,
                           const struct journal_position *from)
{
    struct log_mover *m = &l->mover;
    struct log_boundary boundary = {.form = *form, .from = *from};
    int rc;

    m->write.heads_count = log_index_moment(&l->index, l->rows.heads, &m->moment);
    m->write.moment = &m->moment;
    m->write.boundary = &boundary;
    KV_ASSERT(from->number <= m->moment.number + 1); /* No commit is skipped. */
    boundary.number = m->moment.number;
    boundary.heads_hash = m->moment.heads_hash;
    rc = rows_commit(l);
    m->write.boundary = NULL;
    return rc;
}

/* Frees the journal up to `next`. The index must have all commits before it. */
static int span_move(struct disklog *l, struct journal_position next, bool is_urgent)
{
    bool has_moved;
    int rc;

    (void)KV_FAILPOINT(log_sweep);
    l->mover.write.is_urgent = is_urgent;
    rc = entries_move(l, next.place, &has_moved);
    if (rc == 0) { /* A transaction that copies nothing only frees space. */
        l->mover.write.is_urgent = is_urgent || !has_moved;
        rc = boundary_commit(l, &l->journal.form, &next);
    }
    if (rc == 0) {
        log_index_left(&l->index, next.place);
        journal_file_free(&l->journal, &next);
        (void)KV_FAILPOINT(log_swept);
    }
    return rc;
}

/* Frees the oldest part of the journal. */
static int part_move(struct disklog *l, bool is_urgent)
{
    return span_move(l, journal_file_next_part(&l->journal), is_urgent);
}

/* Rewrites the boundary in place, which also deletes a batch of compacted entries. */
static int boundary_rewrite(struct disklog *l)
{
    struct journal_position from, end;

    journal_file_span(&l->journal, &from, &end);
    l->mover.write.is_urgent = true;
    return boundary_commit(l, &l->journal.form, &from);
}

/* ---- making space and direct commits ---- */

/* Urgent writes may have used the ballast. Ordinary writes resume only when it is
 * restored, or when LMDB's free pages make up for it. */
static bool reserve_restore(struct disklog *l)
{
    if (ballast_is_full(l->ballast)) {
        return true;
    }
    if (ballast_restore(l->ballast)) {
        return true;
    }
    return !l->ballast->is_used_by_state &&
           atomic_load(&l->rows.env.shared.free_bytes) >= l->ballast->full_bytes;
}

uint64_t disklog_room_bytes(struct disklog *l)
{
    uint64_t available = journal_file_available(&l->journal);

    return available - KV_MIN(available, l->journal.form.bytes / URGENT_PART);
}

int disklog_reserve(struct disklog *l, uint64_t bytes, bool is_urgent)
{
    atomic_bool *is_full = &l->rows.env.shared.is_full;
    uint64_t need = bytes;
    int rc = 0;

    if (!is_urgent) {
        need += l->journal.form.bytes / URGENT_PART;
    }
    if (!is_urgent && !reserve_restore(l)) {
        rc = KV_ENOSPACE;
    }
    if (rc == 0 && !is_urgent && atomic_load(is_full)) {
        /* Urgent writes freed journal space, but LMDB may still be full. */
        pthread_mutex_lock(&l->mover.lock);
        rc = log_rows_probe(&l->rows, bytes);
        pthread_mutex_unlock(&l->mover.lock);
    }
    while (rc == 0 && journal_file_available(&l->journal) < need) {
        pthread_mutex_lock(&l->mover.lock);
        if (journal_file_available(&l->journal) < need) { /* Recheck under the lock. */
            rc = part_move(l, is_urgent);
        }
        pthread_mutex_unlock(&l->mover.lock);
    }
    if (rc == KV_ENOSPACE) {
        atomic_store(is_full, true);
    }
    return rc;
}

/* Overrides the index's heads with those that the plan produces. */
static void plan_heads_add(struct disklog *l)
{
    struct log_mover *m = &l->mover;
    const struct log_plan *p = &l->plan;

    for (size_t i = 0; i < p->changes_count; i++) {
        const struct log_change *c = &p->changes[i];
        uint32_t at = 0;

        if (p->newest[c->group] != i + 1) {
            continue;
        }
        while (at < m->write.heads_count && m->moment.heads[at].group != c->group) {
            at++;
        }
        m->moment.heads[at] = (struct log_head){c->group, c->head, c->head_hash};
        m->write.heads_count = KV_MAX(m->write.heads_count, at + 1);
    }
}

static int plan_commit(struct disklog *l, const struct frame *f,
                       struct kv_bytes identity)
{
    struct log_mover *m = &l->mover;
    struct log_boundary boundary = {
        .form = l->journal.form,
        .from = {.place = l->journal.end.place, .number = f->number + 1},
        .number = f->number,
        .heads_hash = f->heads_hash,
    };
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < l->plan.items_count; i++) {
        const struct plan_item *item = &l->plan.items[i];

        rc = log_rows_add(&m->write, item->group, item->index, item->record);
    }
    if (rc != 0) {
        return rc;
    }
    m->write.heads_count = log_index_moment(&l->index, l->rows.heads, &m->moment);
    plan_heads_add(l);
    if (identity.len > 0) {
        memcpy(m->moment.identity, identity.data, identity.len);
        m->moment.identity_bytes = (uint32_t)identity.len;
    }
    m->write.moment = &m->moment;
    m->write.boundary = &boundary;
    rc = rows_commit(l);
    m->write.boundary = NULL;
    if (rc == 0) {
        journal_file_advance(&l->journal, boundary.from.place, boundary.from.number);
        journal_file_free(&l->journal, &boundary.from);
        log_index_left(&l->index, boundary.from.place);
        atomic_store(&l->rows_place, 0);
    }
    return rc;
}

int disklog_commit_rows(struct disklog *l, const struct frame *frame,
                        struct kv_bytes identity, bool is_urgent)
{
    int rc = 0;

    if (!is_urgent && !reserve_restore(l)) {
        rc = KV_ENOSPACE;
    }
    while (rc == 0 && journal_file_available(&l->journal) < l->journal.form.bytes) {
        rc = part_move(l, is_urgent);
    }
    if (rc == 0) {
        l->mover.write.is_urgent = is_urgent;
        rc = plan_commit(l, frame, identity);
    }
    if (rc == KV_ENOSPACE) {
        atomic_store(&l->rows.env.shared.is_full, true);
    }
    return rc;
}

int disklog_empty(struct disklog *l, const struct journal_form *next)
{
    struct journal_position from, end;
    int rc = 0;

    pthread_mutex_lock(&l->mover.lock);
    while (rc == 0 && journal_file_available(&l->journal) < l->journal.form.bytes) {
        rc = part_move(l, true);
    }
    if (rc == 0) {
        journal_file_span(&l->journal, &from, &end);
        from = (struct journal_position){journal_first_place(next), end.number};
        l->mover.write.is_urgent = true;
        rc = boundary_commit(l, next, &from);
    }
    pthread_mutex_unlock(&l->mover.lock);
    return rc;
}

/* ---- flush and clean stop ---- */

/* Moves the oldest part of the journal, if any. May run concurrently with a commit.
 * Returns 0, KV_ENOSPACE or a fatal error. */
static int flush_step(struct disklog *l, bool *out_more)
{
    atomic_bool *is_full = &l->rows.env.shared.is_full;
    struct journal_position from, end, next;
    int rc = 0;

    pthread_mutex_lock(&l->mover.lock);
    next = journal_file_next_part(&l->journal);
    journal_file_span(&l->journal, &from, &end);
    *out_more = next.place < end.place;
    if (next.number > log_index_number(&l->index) + 1) {
        *out_more = true; /* The newest commit is durable but not indexed yet. */
    } else if (next.place > from.place) {
        bool was_full = atomic_load(is_full);

        if (reserve_restore(l)) {
            rc = span_move(l, next, false);
        } else {
            rc = KV_ENOSPACE;
        }
        if (rc == 0) {
            atomic_store(&l->rows_place, next.place);
        } else if (rc == KV_ENOSPACE) {
            /* A flush is optional: writes that fit in the journal must go on. */
            atomic_store(is_full, was_full);
            *out_more = false;
        }
    }
    pthread_mutex_unlock(&l->mover.lock);
    return rc;
}

int disklog_flush(struct store *s, bool *out_more)
{
    int rc = flush_step(&lmdb_store_of(s)->log, out_more);

    return rc == KV_ENOSPACE ? 0 : rc;
}

int disklog_seal(struct disklog *l)
{
    bool has_more = true;
    int rc = 0;

    /* Any later commit would make the mark false. */
    if (atomic_exchange(&l->is_broken, true)) {
        return KV_EIO;
    }
    while (rc == 0 && has_more) {
        rc = flush_step(l, &has_more);
    }
    if (rc == 0 && l->journal.form.bytes != 0) {
        pthread_mutex_lock(&l->mover.lock);
        rc = log_rows_mark_clean(&l->rows);
        pthread_mutex_unlock(&l->mover.lock);
    }
    return rc;
}

int disklog_unseal(struct disklog *l)
{
    int rc;

    pthread_mutex_lock(&l->mover.lock);
    rc = boundary_rewrite(l);
    pthread_mutex_unlock(&l->mover.lock);
    return rc;
}

/* ---- sweeping ---- */

/* Sweeps begin when half of the journal is in use. Flushed entries age as if they were
 * still in the journal, so that a flush does not shorten the retained log. */
bool disklog_is_old(struct store *s, group_id group, raft_index index)
{
    struct disklog *l = &lmdb_store_of(s)->log;
    struct journal_position from, end;
    struct log_place place;
    struct log_state head;

    journal_file_span(&l->journal, &from, &end);
    (void)log_index_get(&l->index, group, index, index + 1, &head, &place);
    if (place.commit == LOG_ROW) {
        place.commit = atomic_load(&l->rows_place);
    }
    return l->journal.form.bytes != 0 &&
           place.commit + l->journal.form.bytes / 2 < end.place;
}

/* Deletes a batch of compacted entries, which frees space even on a full disk. */
static int compacted_sweep(struct disklog *l, bool *out_more)
{
    int rc = 0;

    (void)log_index_moment(&l->index, l->rows.heads, &l->mover.moment);
    if (log_rows_has_compacted(&l->rows, l->mover.moment.bases)) {
        rc = boundary_rewrite(l);
        *out_more = rc == 0;
    }
    if (rc == KV_ENOSPACE) {
        atomic_store(&l->rows.env.shared.is_full, true);
    }
    return rc;
}

int disklog_sweep(struct store *s, bool *out_more)
{
    struct disklog *l = &lmdb_store_of(s)->log;
    int rc = KV_ENOSPACE;

    *out_more = false;
    pthread_mutex_lock(&l->mover.lock);
    if (journal_file_available(&l->journal) < l->journal.form.bytes / 2) {
        rc = part_move(l, false);
        *out_more = rc == 0;
    }
    if (rc == KV_ENOSPACE) { /* No part was due, or LMDB has no space for it. */
        rc = compacted_sweep(l, out_more);
    }
    pthread_mutex_unlock(&l->mover.lock);
    return rc == KV_ENOSPACE ? 0 : rc; /* Writes report a full disk themselves. */
}
