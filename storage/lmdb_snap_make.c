/* storage/lmdb_snap_make.c - a snapshot file is made, step by step, and read for
 * sending. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "storage/failpoint.h"
#include "storage/file.h"
#include "storage/lmdb_snapfile.h"

#define SNAP_AHEAD_CHUNKS 16 /* Twice as many as are in flight. */

/* A file that is being written through a buffer. */
struct writer {
    int fd;
    uint8_t *buffer; /* SNAP_BUFFER_BYTES */
    size_t filled;
    uint64_t written;
};

/* A snapshot that is being made, a step in each call. */
struct snap_make {
    struct snapshot_head head;
    uint32_t generation;
    MDB_cursor *cursor;    /* Of ls->make_reader, which sees one commit to the end. */
    bool has_row;          /* The cursor is on the next row. */
    struct state_meta sum; /* Of the rows so far. */
    struct writer out;
    bool is_whole; /* The file has its name; else it goes with this. */
};

/* ---- writing through a buffer ---- */

static int writer_flush(struct writer *w)
{
    int rc;

    KV_FAILPOINT_WRITE(snap_write, w->fd, w->buffer, w->filled, (off_t)w->written);
    rc = file_write(w->fd, w->buffer, w->filled, w->written);
    if (rc == 0) {
        w->written += w->filled;
        w->filled = 0;
    }
    return rc;
}

/* Makes room for `len` bytes in the buffer; *out points at it. */
static int writer_room(struct writer *w, size_t len, uint8_t **out)
{
    int rc = w->filled + len > 128 * step_size(SNAP_BUFFER_BYTES / 128)
                 ? writer_flush(w)
                 : 0;

    KV_ASSERT(len <= SNAP_BUFFER_BYTES);
    *out = w->buffer + w->filled;
    return rc;
}

static int writer_row(struct writer *w, const struct row *r)
{
    size_t len = snapshot_row_bytes(r);
    uint8_t *large;
    uint8_t *at;
    int rc;

    if (len <= 128 * step_size(SNAP_BUFFER_BYTES / 128)) {
        rc = writer_room(w, len, &at);
        w->filled += rc == 0 ? snapshot_row_encode(r, at) : 0;
        return rc;
    }
    rc = writer_flush(w);
    if (rc != 0) {
        return rc;
    }
    large = kv_mem_zalloc(len);
    if (large == NULL) {
        return KV_ENOMEM;
    }
    rc = file_write(w->fd, large, snapshot_row_encode(r, large), w->written);
    w->written += len;
    kv_mem_free(large);
    return rc;
}

/* ---- the steps ---- */

/* Opens the file for the group's rows as of now, and writes its head. */
static int make_begin(struct lmdb_store *ls, group_id group, struct snap_make *m)
{
    struct lmdb_reader *r = &ls->make_reader;
    char tmp[SNAP_NAME_BYTES];
    uint8_t *at;
    int rc = lmdb_read_begin(&ls->state, r);

    if (rc != 0) {
        return rc;
    }
    rc = lmdb_state_meta(ls, r->txn, group, &m->head.meta, &m->generation);
    if (rc == 0 && m->generation == 0) {
        rc = KV_ENOTFOUND;
    }
    if (rc == 0) {
        rc = KV_FAILPOINT(snap_make);
    }
    if (rc == 0) {
        rc = mdb_cursor_open(r->txn, ls->state.dbis[STATE_ROWS], &m->cursor);
    }
    if (rc != 0) {
        return rc;
    }
    m->out.buffer = kv_mem_zalloc(SNAP_BUFFER_BYTES);
    if (m->out.buffer == NULL) {
        return KV_ENOMEM;
    }
    m->out.fd = openat(ls->snap_fd, snap_name(group, snapshot_id(&m->head), "tmp", tmp),
                       O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (m->out.fd < 0) {
        return file_error(errno);
    }
    rc = writer_room(&m->out, SNAPSHOT_HEAD_BYTES_MAX, &at);
    m->out.filled += rc == 0 ? snapshot_head_encode(&m->head, at) : 0;
    return rc;
}

/* Writes the row under the cursor. 0; KV_ENOTFOUND: it is not of this generation. */
static int row_copy_out(struct snap_make *m, const MDB_val *key, const MDB_val *value)
{
    group_id group;
    uint32_t generation;
    uint8_t kind;
    struct kv_bytes bytes;
    struct row row;
    int rc;

    if (!lmdb_state_key_split(key, &group, &generation, &kind, &bytes) ||
        group != m->head.group || generation != m->generation) {
        return KV_ENOTFOUND;
    }
    rc = row_decode(group, kind, bytes, lmdb_bytes(value), &row);
    if (rc == 0) {
        rc = writer_row(&m->out, &row);
    }
    if (rc == 0) {
        m->sum.rows_count++;
        m->sum.rows_bytes += row.key.len + row.value.len;
        m->sum.state_hash += row_hash(&row);
    }
    return rc;
}

/* Writes rows and sums them up. 0: that were all; KV_EAGAIN: a step's worth is on the
 * disk. */
static int rows_step(struct lmdb_store *ls, struct snap_make *m)
{
    uint64_t end = m->out.written + m->out.filled + ls->step_bytes;
    uint32_t ahead = 0;
    uint8_t begin[8];
    MDB_val key = {sizeof begin, begin};
    MDB_val value;
    int rc;

    kv_put_u32be(begin, m->head.group);
    kv_put_u32be(begin + 4, m->generation);
    rc = mdb_cursor_get(m->cursor, &key, &value,
                        m->has_row ? MDB_GET_CURRENT : MDB_SET_RANGE);
    m->has_row = true;
    while (rc == 0 && m->out.written + m->out.filled < end) {
        lmdb_warm_ahead(&ls->state, ls->make_reader.txn, &key, &ahead);
        rc = row_copy_out(m, &key, &value);
        if (rc == 0) {
            rc = mdb_cursor_get(m->cursor, &key, &value, MDB_NEXT);
        }
    }
    if (rc != 0) {
        return rc == MDB_NOTFOUND || rc == KV_ENOTFOUND ? 0 : rc;
    }
    rc = writer_flush(&m->out);
    if (rc == 0 && fdatasync(m->out.fd) != 0) {
        rc = file_error(errno);
    }
    return rc == 0 ? KV_EAGAIN : rc;
}

/* The end of the stream, synced. KV_EDAMAGED when the rows are not those of the
 * meta. */
static int stream_end(struct snap_make *m)
{
    const struct state_meta *meta = &m->head.meta;
    uint8_t *at;
    int rc;

    if (m->sum.rows_count != meta->rows_count ||
        m->sum.rows_bytes != meta->rows_bytes ||
        m->sum.state_hash != meta->state_hash) {
        return KV_EDAMAGED;
    }
    rc = writer_room(&m->out, SNAPSHOT_END_BYTES, &at);
    if (rc == 0) {
        m->out.filled += snapshot_end_encode(meta->rows_count, meta->state_hash, at);
        rc = writer_flush(&m->out);
    }
    if (rc == 0) {
        rc = KV_FAILPOINT(snap_sync);
    }
    if (rc == 0 && fsync(m->out.fd) != 0) {
        rc = file_error(errno);
    }
    return rc;
}

/* Gives the whole file its name and puts it in the place of the group's old one. What
 * has the name is in the table: nothing can fail in between. The folder is not synced:
 * opening deletes these files. */
static int file_publish(struct lmdb_store *ls, const struct raft_snapshot *about,
                        group_id group)
{
    char tmp[SNAP_NAME_BYTES];
    char name[SNAP_NAME_BYTES];
    struct snapshot_slot *slot;
    uint64_t old;
    int rc = KV_FAILPOINT(snap_rename);

    pthread_mutex_lock(&ls->files_lock);
    slot = snap_slot(ls, group);
    pthread_mutex_unlock(&ls->files_lock);
    if (rc != 0 || slot == NULL) {
        return rc != 0 ? rc : KV_ENOMEM;
    }
    /* Without the lock, which the loop takes, too: a disk may be slow. */
    if (renameat(ls->snap_fd, snap_name(group, about->id, "tmp", tmp), ls->snap_fd,
                 snap_name(group, about->id, "snap", name)) != 0) {
        return file_error(errno);
    }
    pthread_mutex_lock(&ls->files_lock);
    old = slot->made.id;
    slot->made =
        (struct snapshot_file){.id = about->id, .bytes = about->bytes, .about = *about};
    slot->idle_looks = 0;
    pthread_mutex_unlock(&ls->files_lock);
    (void)KV_FAILPOINT(snap_made);
    if (old != 0 && old != about->id) {
        snap_delete(ls, group, old, "snap");
    }
    return 0;
}

/* Has the file of this id been made already? */
static bool made_is(struct lmdb_store *ls, group_id group, uint64_t id,
                    struct raft_snapshot *out)
{
    bool found = false;

    pthread_mutex_lock(&ls->files_lock);
    if (ls->files[group] != NULL && ls->files[group]->made.id == id) {
        *out = ls->files[group]->made.about;
        ls->files[group]->idle_looks = 0;
        found = true;
    }
    pthread_mutex_unlock(&ls->files_lock);
    return found;
}

void lmdb_snapshot_expire(struct lmdb_store *ls, uint32_t looks_max)
{
    for (group_id g = 0; g < ls->groups_max; g++) {
        struct snapshot_slot *slot;
        uint64_t id = 0;

        pthread_mutex_lock(&ls->files_lock);
        slot = ls->files[g];
        if (slot != NULL && slot->made.id != 0 && ++slot->idle_looks > looks_max) {
            id = slot->made.id;
            slot->made = (struct snapshot_file){0};
        }
        pthread_mutex_unlock(&ls->files_lock);
        if (id != 0) {
            snap_delete(ls, g, id, "snap");
        }
    }
}

void lmdb_snapshot_make_drop(struct lmdb_store *ls)
{
    struct snap_make *m = ls->making;

    if (m == NULL) {
        return;
    }
    ls->making = NULL;
    if (m->cursor != NULL) {
        mdb_cursor_close(m->cursor);
    }
    lmdb_read_end(&ls->make_reader);
    if (m->out.fd >= 0) {
        (void)close(m->out.fd);
        if (!m->is_whole) {
            snap_delete(ls, m->head.group, snapshot_id(&m->head), "tmp");
        }
    }
    kv_mem_free(m->out.buffer);
    kv_mem_free(m);
}

int lmdb_snapshot_make(struct store *s, group_id group, struct raft_snapshot *out)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    struct snap_make *m = ls->making;
    int rc = 0;

    if (group >= ls->groups_max) {
        return KV_EINVAL;
    }
    if (m == NULL) {
        m = kv_mem_zalloc(sizeof *m);
        if (m == NULL) {
            return KV_ENOMEM;
        }
        m->head.group = group;
        m->out.fd = -1;
        ls->making = m;
        rc = make_begin(ls, group, m);
    }
    KV_ASSERT(m->head.group == group); /* One at a time. */
    if (rc == 0) {
        rc = rows_step(ls, m);
    }
    if (rc == KV_EAGAIN) {
        return rc;
    }
    if (rc == 0) {
        rc = stream_end(m);
    }
    if (rc == 0) {
        snapshot_describe(&m->head, m->out.written, out);
        rc = file_publish(ls, out, group);
        m->is_whole = rc == 0;
    }
    lmdb_snapshot_make_drop(ls);
    return lmdb_error(rc);
}

int lmdb_snapshot_read(struct store *s, group_id group, uint64_t id, uint64_t offset,
                       uint32_t len, uint8_t *out)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    char room[SNAP_NAME_BYTES];
    struct raft_snapshot about;
    ssize_t got;
    int fd;

    if (group >= ls->groups_max || id == 0 || !made_is(ls, group, id, &about)) {
        return KV_ENOTFOUND;
    }
    if (offset > about.bytes || len > about.bytes - offset) {
        return KV_EINVAL;
    }
    fd = openat(ls->snap_fd, snap_name(group, id, "snap", room), O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return errno == ENOENT ? KV_ENOTFOUND : KV_EIO; /* Just replaced by another. */
    }
    got = file_read(fd, out, len, offset);
    /* The event loop reads the following chunks next. */
    file_read_ahead(fd, offset + len, (uint64_t)len * SNAP_AHEAD_CHUNKS);
    (void)close(fd);
    return got == (ssize_t)len ? 0 : KV_EIO;
}
