/* tests/lib/log_v1_writer.c - writes a store's log as one segment of format 1. */
#include "tests/lib/log_v1_writer.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "common/base/crc.h"
#include "common/base/err.h"
#include "common/base/step_size.h"
#include "storage/file.h"
#include "storage/frame.h"
#include "storage/lmdb_store.h"
#include "storage/notes_copy.h"

enum {
    V1_SECTOR_BYTES = 512,
    V1_FIRST = 1,
    V1_BATCH_BYTES = 4 * 1024 * 1024, /* Record bytes per frame. */
};

static const char v1_new[] = "new";
static const char v1_first[] = "0000000000000001.log";
static const uint8_t magic[8] = {'K', 'V', 'D', 'L', 'O', 'G', 0, 1};

/* Returns the fill word of an unwritten sector. */
static uint64_t blank_word(uint64_t nonce, uint64_t sector)
{
    return (nonce + sector * 0x9e3779b97f4a7c15ULL) | 1;
}

/* A segment that is being written. */
struct writer {
    int fd;
    uint64_t nonce;
    uint64_t at;
    uint64_t number;            /* Number of the next frame. */
    uint64_t heads_hash;        /* The same in all frames. */
    struct log_rows_write rows; /* Entries of the next frame. */
    struct arena arena;         /* Holds their records. */
    uint8_t *out;               /* Frame buffer. */
};

static uint64_t sectors(uint64_t bytes)
{
    return (bytes + V1_SECTOR_BYTES - 1) / V1_SECTOR_BYTES * V1_SECTOR_BYTES;
}

static int bytes_put(struct writer *w, const uint8_t *data, size_t bytes)
{
    int rc = file_write(w->fd, data, bytes, w->at);

    w->at += bytes;
    return rc;
}

/* Writes the pending rows as one frame; with `moment`, also the heads and identity. */
static int frame_write(struct writer *w, const struct log_moment *moment,
                       uint32_t heads)
{
    struct frame f = {.number = w->number++,
                      .heads_hash = w->heads_hash,
                      .groups = heads,
                      .items = w->rows.rows_count,
                      .identity_bytes = moment == NULL ? 0 : moment->identity_bytes};
    size_t offset = frame_records(&f);
    uint8_t *p;

    f.bytes = (uint32_t)sectors(offset + w->rows.bytes);
    p = kv_mem_realloc(w->out, f.bytes);
    if (p == NULL) {
        return KV_ENOMEM;
    }
    w->out = p;
    memset(w->out, 0, f.bytes);
    p = w->out + FRAME_HEAD_BYTES;
    for (uint32_t i = 0; i < heads; i++, p += FRAME_GROUP_BYTES) {
        kv_put_u32le(p, moment->heads[i].group);
        meta_log_encode(moment->heads[i].group, &moment->heads[i].state, p + 4);
    }
    if (f.identity_bytes > 0) {
        memcpy(p, moment->identity, f.identity_bytes);
    }
    for (uint32_t i = 0; i < f.items; i++) {
        const struct log_row *row = &w->rows.rows[i];
        const struct frame_item item = {.group = row->group,
                                        .index = row->index,
                                        .offset = (uint32_t)offset,
                                        .bytes = (uint32_t)row->record.len};

        memcpy(w->out + offset, row->record.data, row->record.len);
        frame_item_put(w->out, &f, i, &item);
        offset += row->record.len;
    }
    frame_seal(w->out, &f, w->nonce);
    w->rows.rows_count = 0;
    w->rows.bytes = 0;
    arena_reset(&w->arena);
    return bytes_put(w, w->out, f.bytes);
}

static int entries_write(struct writer *w, struct disklog *l, group_id group)
{
    struct log_state h;
    int rc = 0;

    (void)log_index_head(&l->index, group, &h);
    for (raft_index i = h.base.pos.index + 1; rc == 0 && i <= h.last.pos.index; i++) {
        struct log_found found;
        struct kv_bytes record;

        rc = disklog_find(l, &l->loop, group, i, &found);
        if (rc == KV_EDAMAGED) {
            rc = 0; /* A hole stays a hole. */
            continue;
        }
        if (rc == 0) {
            rc = arena_copy(&w->arena, found.record, &record);
        }
        if (rc == 0) {
            rc = log_rows_add(&w->rows, group, i, record);
        }
        if (rc == 0 && w->rows.bytes >= step_size(V1_BATCH_BYTES)) {
            rc = frame_write(w, NULL, 0);
        }
    }
    log_reader_end(&l->loop);
    return rc;
}

/* Writes the terminating unwritten sector and the segment header, then fsyncs. */
static int segment_finish(struct writer *w)
{
    uint8_t sector[V1_SECTOR_BYTES];
    uint64_t word = blank_word(w->nonce, w->at / V1_SECTOR_BYTES);
    int rc;

    for (uint32_t k = 0; k < V1_SECTOR_BYTES; k += 8) {
        kv_put_u64le(sector + k, word);
    }
    rc = bytes_put(w, sector, sizeof sector);
    if (rc != 0) {
        return rc;
    }
    memset(sector, 0, sizeof sector);
    memcpy(sector, magic, sizeof magic);
    kv_put_u64le(sector + 8, V1_FIRST);
    kv_put_u64le(sector + 16, w->nonce);
    kv_put_u32le(sector + 24, kv_crc32c(0, sector, 24));
    w->at = 0;
    rc = bytes_put(w, sector, sizeof sector);
    if (rc != 0) {
        return rc;
    }
    if (fsync(w->fd) != 0) {
        return KV_EIO;
    }
    return 0;
}

static int segment_write(struct writer *w, struct disklog *l)
{
    struct log_moment *moment = &l->mover.moment;
    uint64_t *none = kv_mem_zalloc(l->index.groups_max * sizeof *none);
    uint32_t heads;
    int rc;

    if (none == NULL) {
        return KV_ENOMEM;
    }
    heads = log_index_moment(&l->index, none, moment);
    kv_mem_free(none);
    w->heads_hash = moment->heads_hash;
    w->number = moment->number + 1;
    rc = frame_write(w, moment, heads);
    for (group_id g = 0; rc == 0 && g < l->index.groups_max; g++) {
        rc = entries_write(w, l, g);
    }
    if (rc == 0 && w->rows.rows_count > 0) {
        rc = frame_write(w, NULL, 0);
    }
    if (rc != 0) {
        return rc;
    }
    return segment_finish(w);
}

static int log_v1_write(int log_fd, struct disklog *l)
{
    struct writer w = {.nonce = l->journal.form.nonce, .at = V1_SECTOR_BYTES};
    int rc;

    arena_init(&w.arena, 64 * 1024, 0);
    w.fd = openat(log_fd, v1_new, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (w.fd < 0) {
        rc = KV_EIO;
    } else {
        rc = segment_write(&w, l);
    }
    if (rc == 0 && renameat(log_fd, v1_new, log_fd, v1_first) != 0) {
        rc = KV_EIO;
    }
    if (rc == 0 && fsync(log_fd) != 0) {
        rc = KV_EIO;
    }
    if (rc != 0) {
        file_discard(log_fd, v1_new);
    }
    if (w.fd >= 0) {
        (void)close(w.fd);
    }
    kv_mem_free(w.rows.rows);
    kv_mem_free(w.out);
    arena_close(&w.arena);
    return rc;
}

/* Deletes the new log; data.mdb first, as the old one counts without it. */
static int log_delete(int log_fd)
{
    int rc = unlinkat(log_fd, "data.mdb", 0) == 0 && fsync(log_fd) == 0 ? 0 : KV_EIO;

    (void)unlinkat(log_fd, "lock.mdb", 0);
    (void)unlinkat(log_fd, NOTES_COPY_NAME, 0);
    return rc == 0 ? journal_file_clear(log_fd, 0) : rc;
}

int store_close_as_v1(struct store *s)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    int log_fd = openat(ls->dir_fd, "log", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rc = log_fd < 0 ? KV_EIO : log_v1_write(log_fd, &ls->log);

    s->ops->close(s);
    if (rc == 0) {
        rc = log_delete(log_fd);
    }
    if (log_fd >= 0) {
        (void)close(log_fd);
    }
    return rc;
}
