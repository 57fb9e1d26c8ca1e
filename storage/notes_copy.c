/* storage/notes_copy.c - reads, writes and reconciles log/notes.
 *
 *   0 u32 CRC32C of the rest, 4 u8 version (1), 5 u8 is partial, 6 u16 0,
 *   8 u64 incarnation, then per name of `names`: u32 length, the record of notes.c
 *
 * Later versions may append records, which this one ignores. */
#include "storage/notes_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/crc.h"
#include "common/base/err.h"
#include "storage/failpoint.h"
#include "storage/file.h"
#include "storage/lmdb_check.h"
#include "storage/lmdb_store.h"
#include "storage/meta.h"

enum {
    COPY_VERSION = 1,
    COPY_HEAD_BYTES = 16,
    COPY_BYTES_MAX = 16 * 1024 * 1024,
};

static const char next_file[] = NOTES_COPY_FILE ".tmp";

/* Their order is part of the format. storage/README.md says why each is here. */
static const char *const names[NOTES_COPY_COUNT] = {
    "place",   "files",  "folder",     "starts", "generation",
    "replica", "listen", "standalone", "map",
};

/* ---- in memory ---- */

/* Returns NOTES_COPY_COUNT if the note is not copied. */
static size_t name_find(const char *name)
{
    size_t i = 0;

    while (i < NOTES_COPY_COUNT && strcmp(names[i], name) != 0) {
        i++;
    }
    return i;
}

static void record_free(struct kv_bytes *record)
{
    kv_mem_free((void *)(uintptr_t)record->data);
    *record = (struct kv_bytes){0};
}

static int record_set(struct kv_bytes *record, struct kv_bytes value)
{
    uint8_t *data = kv_mem_zalloc(value.len);

    if (data == NULL) {
        return KV_ENOMEM;
    }
    memcpy(data, value.data, value.len);
    record_free(record);
    *record = kv_bytes(data, value.len);
    return 0;
}

void notes_copy_close(struct notes_copy *c)
{
    for (size_t i = 0; i < NOTES_COPY_COUNT; i++) {
        record_free(&c->records[i]);
    }
}

/* ---- the file ---- */

static int copy_decode(struct kv_bytes in, struct notes_copy *io)
{
    size_t at = COPY_HEAD_BYTES;

    if (in.len < at || kv_get_u32le(in.data) != kv_crc32c(0, in.data + 4, in.len - 4) ||
        in.data[4] != COPY_VERSION || kv_get_u64le(in.data + 8) != io->incarnation) {
        return KV_ENOTFOUND;
    }
    for (size_t i = 0; i < NOTES_COPY_COUNT; i++) {
        size_t len;

        if (in.len - at < 4 || kv_get_u32le(in.data + at) > in.len - at - 4) {
            return KV_ENOTFOUND;
        }
        len = kv_get_u32le(in.data + at);
        if (len > 0 &&
            record_set(&io->records[i], kv_bytes(in.data + at + 4, len)) != 0) {
            return KV_ENOMEM;
        }
        at += 4 + len;
    }
    io->is_partial = in.data[5] != 0;
    return 0;
}

/* Returns 0, KV_ENOTFOUND if the file is missing or useless, or another error if that
 * is not known. */
static int copy_read(int dir, struct notes_copy *io)
{
    int fd = openat(dir, NOTES_COPY_FILE, O_RDONLY | O_CLOEXEC);
    uint8_t *image = NULL;
    struct stat st;
    int rc = KV_ENOTFOUND;

    if (fd < 0 && errno == ENOENT) {
        return KV_ENOTFOUND;
    }
    if (fd < 0) {
        return file_error(errno);
    }
    if (fstat(fd, &st) != 0) {
        rc = KV_EIO;
    } else if (st.st_size > 0 && st.st_size <= COPY_BYTES_MAX) {
        size_t len = (size_t)st.st_size;

        image = kv_mem_zalloc(len);
        if (image == NULL) {
            rc = KV_ENOMEM;
        } else if (file_read(fd, image, len, 0) != (ssize_t)len) {
            rc = KV_EIO;
        } else {
            rc = copy_decode(kv_bytes(image, len), io);
        }
    }
    kv_mem_free(image);
    (void)close(fd);
    if (rc != 0) {
        notes_copy_close(io);
    }
    return rc;
}

int notes_copy_inspect(int dir_fd, uint64_t incarnation, const char *name,
                       struct arena *arena, struct kv_bytes *out)
{
    struct notes_copy c = {.incarnation = incarnation};
    size_t i = name_find(name);
    int rc = copy_read(dir_fd, &c);

    KV_ASSERT(i < NOTES_COPY_COUNT);
    if (rc == 0 && (c.is_partial || !note_is_intact(name, c.records[i]))) {
        rc = KV_ENOTFOUND;
    }
    if (rc == 0) {
        rc = arena_copy(arena, note_value(c.records[i]), out);
    }
    notes_copy_close(&c);
    return rc;
}

/* Writes the next file, which copy_commit() or file_discard() must follow. */
static int copy_stage(struct lmdb_store *ls, const struct notes_copy *c)
{
    size_t len = COPY_HEAD_BYTES, at = COPY_HEAD_BYTES;
    uint8_t *image;
    int rc;

    for (size_t i = 0; i < NOTES_COPY_COUNT; i++) {
        len += 4 + c->records[i].len;
    }
    image = kv_mem_zalloc(len);
    if (image == NULL) {
        return KV_ENOMEM;
    }
    image[4] = COPY_VERSION;
    image[5] = c->is_partial;
    kv_put_u64le(image + 8, c->incarnation);
    for (size_t i = 0; i < NOTES_COPY_COUNT; i++) {
        kv_put_u32le(image + at, (uint32_t)c->records[i].len);
        if (c->records[i].len > 0) {
            memcpy(image + at + 4, c->records[i].data, c->records[i].len);
        }
        at += 4 + c->records[i].len;
    }
    kv_put_u32le(image, kv_crc32c(0, image + 4, len - 4));
    rc = urgent_file_write(ls, next_file, kv_bytes(image, len));
    kv_mem_free(image);
    return rc;
}

static int copy_commit(int dir)
{
    int rc;

    (void)KV_FAILPOINT(notes_staged);
    if (renameat(dir, next_file, dir, NOTES_COPY_FILE) != 0) {
        file_discard(dir, next_file);
        return KV_EIO;
    }
    rc = file_sync_dir(dir, "log");
    (void)KV_FAILPOINT(notes_copied);
    return rc == 0 ? 0 : KV_EIO;
}

static int copy_write(struct lmdb_store *ls)
{
    int rc = copy_stage(ls, &ls->notes);

    if (rc != 0) {
        return rc;
    }
    return copy_commit(ls->dir_fd);
}

/* ---- reading the notes from a damaged state ---- */

struct salvage {
    struct notes_copy copy;
    bool is_own; /* The state has the incarnation of the log. */
};

static bool salvage_visit(void *ctx, uint32_t database, struct kv_bytes key,
                          struct kv_bytes value)
{
    struct salvage *s = ctx;
    struct store_identity id;

    if (database != STATE_NODE) {
        return true;
    }
    if (kv_bytes_equal(key, kv_bytes_str("identity"))) {
        s->is_own = meta_identity_decode(value, &id) == 0 &&
                    id.incarnation == s->copy.incarnation;
    }
    for (size_t i = 0; i < NOTES_COPY_COUNT; i++) {
        if (kv_bytes_equal(key, kv_bytes_str(names[i]))) {
            return note_is_intact(names[i], value) &&
                   record_set(&s->copy.records[i], value) == 0;
        }
    }
    return true;
}

/* Replaces the records by those of state/data.mdb and returns true, if the damage lies
 * in that file's rows or freelist. A file without damaged pages is rebuilt because it
 * is an older version, and its notes are older too. */
static bool notes_salvage(struct lmdb_store *ls)
{
    struct salvage s = {
        .copy = {.is_kept = true, .incarnation = ls->notes.incarnation}};
    struct lmdb_check whole = {
        .fd = openat(ls->dir_fd, "state/data.mdb", O_RDONLY | O_CLOEXEC),
        .databases = {"groups", "rows", "node"}};
    struct lmdb_check brief = whole;
    bool is_saved = false;

    if (whole.fd < 0) {
        return false;
    }
    brief.is_brief = true;
    brief.visit = salvage_visit;
    brief.ctx = &s;
    if (lmdb_check_file(&brief) == 0 && s.is_own) {
        is_saved = lmdb_check_file(&whole) == KV_EDAMAGED;
    }
    (void)close(whole.fd);
    if (!is_saved) {
        notes_copy_close(&s.copy);
        return false;
    }
    notes_copy_close(&ls->notes);
    ls->notes = s.copy;
    return true;
}

/* ---- opening ---- */

/* Writes the copy's record into the state, unless the state has it. If the copy has
 * none, takes the state's and sets *io_has_changed. */
static int note_reconcile(struct lmdb_store *ls, size_t i, uint8_t *room,
                          bool *io_has_changed)
{
    struct kv_bytes *record = &ls->notes.records[i];
    size_t len = 0;
    int rc = node_row_get(ls, names[i], room, NOTE_RECORD_BYTES_MAX, &len);
    struct kv_bytes stored = kv_bytes(room, len);

    if (rc != 0 && rc != KV_ENOTFOUND) {
        return rc;
    }
    if (record->len > 0) {
        if (kv_bytes_equal(*record, stored)) {
            return 0;
        }
        return node_row_put(ls, names[i], *record);
    }
    if (rc == KV_ENOTFOUND) {
        return 0;
    }
    /* An intact note is unknown, and a copy without it would pass for complete. */
    if (!note_is_intact(names[i], stored)) {
        ls->notes.is_kept = false;
        return 0;
    }
    *io_has_changed = true;
    return record_set(record, stored);
}

static int notes_reconcile(struct lmdb_store *ls, bool *io_has_changed)
{
    uint8_t *room = kv_mem_zalloc(NOTE_RECORD_BYTES_MAX);
    int rc = room == NULL ? KV_ENOMEM : 0;

    for (size_t i = 0; rc == 0 && i < NOTES_COPY_COUNT; i++) {
        rc = note_reconcile(ls, i, room, io_has_changed);
    }
    kv_mem_free(room);
    return rc;
}

/* A node can run without the copy, but an outdated one must not become current. */
static int copy_abandon(struct lmdb_store *ls)
{
    ls->notes.is_kept = false;
    if (unlinkat(ls->dir_fd, NOTES_COPY_FILE, 0) != 0 && errno != ENOENT) {
        return file_error(errno);
    }
    return file_sync_dir(ls->dir_fd, "log");
}

int notes_copy_open(struct lmdb_store *ls, uint64_t incarnation, bool has_flag,
                    const char **out_reason)
{
    struct notes_copy *c = &ls->notes;
    bool is_provisional = ls->rebuild.is_provisional;
    bool is_unreadable, must_write;
    int rc;

    *c = (struct notes_copy){.is_kept = true, .incarnation = incarnation};
    if (faccessat(ls->dir_fd, next_file, F_OK, 0) == 0) {
        file_discard(ls->dir_fd, next_file);
    }
    rc = copy_read(ls->dir_fd, c);
    is_unreadable = rc == KV_EIO && file_is_disk_error(errno);
    if (rc != 0 && rc != KV_ENOTFOUND && !is_unreadable) {
        return rc;
    }
    must_write = rc != 0 || !has_flag || (c->is_partial && !is_provisional);
    rc = 0;
    /* The copy is written anew from the state. A provisional state has no notes, so
     * they come from the damaged file, or the copy remains partial. */
    if (must_write && !is_provisional) {
        c->is_partial = false;
        notes_copy_close(c);
    } else if (must_write && !notes_salvage(ls)) {
        if (is_unreadable && has_flag) { /* It is the only copy, and may be intact. */
            *out_reason = NOTES_COPY_FILE
                " cannot be read; check the disk and try again; only if the error "
                "persists, delete that file";
            return KV_EIO;
        }
        c->is_partial = true;
        rc = note_place_forget(ls);
    }
    if (rc == 0) {
        rc = notes_reconcile(ls, &must_write);
    }
    if (rc == 0 && !c->is_kept) {
        return copy_abandon(ls);
    }
    if (rc != 0 || !must_write) {
        return rc;
    }
    rc = copy_write(ls);
    /* A provisional state is deleted at the next open, so it depends on the copy. */
    if (rc == KV_ENOSPACE && !is_provisional) {
        return copy_abandon(ls);
    }
    return rc;
}

/* ---- writing ---- */

/* The new file is written first and renamed last, so that a full disk changes
 * nothing. */
static int both_put(struct lmdb_store *ls, const struct notes_copy *next, size_t i)
{
    uint64_t held_bytes = ls->ballast.held_bytes;
    int rc = copy_stage(ls, next);
    bool used_reserve = ls->ballast.held_bytes < held_bytes;

    if (rc != 0) {
        return rc;
    }
    rc = node_row_put(ls, names[i], next->records[i]);
    if (rc != 0) {
        file_discard(ls->dir_fd, next_file);
        return rc;
    }
    rc = copy_commit(ls->dir_fd);
    /* The old file's space repays what the new one has taken from the reserve. */
    if (used_reserve) {
        ballast_take_back(&ls->ballast, held_bytes);
    }
    return rc;
}

int notes_copy_put(struct lmdb_store *ls, const char *name, struct kv_bytes record)
{
    struct notes_copy next = ls->notes;
    size_t i = name_find(name);
    int rc;

    if (i == NOTES_COPY_COUNT || !next.is_kept) {
        return node_row_put(ls, name, record);
    }
    next.records[i] = (struct kv_bytes){0};
    rc = record_set(&next.records[i], record);
    if (rc == 0) {
        rc = both_put(ls, &next, i);
    }
    if (rc != 0) {
        record_free(&next.records[i]);
        return rc;
    }
    record_free(&ls->notes.records[i]);
    ls->notes.records[i] = next.records[i];
    return 0;
}

void notes_copy_complete(struct lmdb_store *ls)
{
    if (ls->notes.is_partial) {
        ls->notes.is_partial = false;
        (void)copy_write(ls);
    }
}
