/* storage/notes.c - notes: small named records in the state's "node" database.
 *
 * Versions of kvd ignore names that they do not know, so optional node-local data can
 * be added without a format change. Most notes have a second copy (notes_copy.h). */
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "common/base/crc.h"
#include "common/base/err.h"
#include "common/base/hash.h"
#include "storage/lmdb_store.h"

enum {
    NOTE_HEAD_BYTES = 4, /* u32 CRC32C over the name and the value. */
    /* The note "files": u64 files_place, then the two u64 hashes that map to it: with
     * the state file from before the last defragmentation or rebuild, and with its
     * successor. */
    NOTE_FILES_BYTES = 24,
    /* The note "place": u64 place, u64 place_now() that stands for it, and u64
     * stop_hash() at the last clean stop, or 0. */
    NOTE_PLACE_BYTES = 24,
};

int node_row_get(struct lmdb_store *ls, const char *name, uint8_t *out, size_t capacity,
                 size_t *out_bytes)
{
    struct lmdb_env *e = &ls->state;
    MDB_val key = lmdb_val(kv_bytes_str(name));
    MDB_val value;
    int rc = lmdb_read_begin(e, &ls->state_reader);

    if (rc != 0) {
        return rc;
    }
    rc = lmdb_error(mdb_get(ls->state_reader.txn, e->dbis[STATE_NODE], &key, &value));
    if (rc == 0 && value.mv_size > capacity) {
        rc = KV_EDAMAGED;
    }
    if (rc == 0) {
        memcpy(out, value.mv_data, value.mv_size);
        *out_bytes = value.mv_size;
    }
    lmdb_read_end(&ls->state_reader);
    return rc;
}

int node_row_put(struct lmdb_store *ls, const char *name, struct kv_bytes value)
{
    struct lmdb_demand d = {.pages = 16 + value.len / ls->state.pages.bytes,
                            .urgent = true};
    struct lmdb_env *e = &ls->state;
    MDB_val key = lmdb_val(kv_bytes_str(name));
    MDB_val data = lmdb_val(value);
    MDB_txn *txn;
    int rc = lmdb_write_begin(e, &d, &txn);

    if (rc != 0) {
        return rc;
    }
    rc = mdb_put(txn, e->dbis[STATE_NODE], &key, &data, 0);
    return lmdb_write_end(e, txn, rc);
}

static uint32_t note_crc(const char *name, const uint8_t *value, size_t bytes)
{
    return kv_crc32c(kv_crc32c(0, name, strlen(name)), value, bytes);
}

bool note_is_intact(const char *name, struct kv_bytes record)
{
    return record.len >= NOTE_HEAD_BYTES &&
           kv_get_u32le(record.data) == note_crc(name, record.data + NOTE_HEAD_BYTES,
                                                 record.len - NOTE_HEAD_BYTES);
}

struct kv_bytes note_value(struct kv_bytes record)
{
    return kv_bytes(record.data + NOTE_HEAD_BYTES, record.len - NOTE_HEAD_BYTES);
}

int note_load(struct store *s, const char *name, uint8_t *out, size_t capacity,
              size_t *out_bytes)
{
    uint8_t record[NOTE_RECORD_BYTES_MAX];
    size_t bytes;
    int rc = node_row_get(lmdb_store_of(s), name, record, sizeof record, &bytes);

    if (rc != 0) {
        return rc;
    }
    if (!note_is_intact(name, kv_bytes(record, bytes)) ||
        bytes - NOTE_HEAD_BYTES > capacity) {
        return KV_EDAMAGED;
    }
    memcpy(out, record + NOTE_HEAD_BYTES, bytes - NOTE_HEAD_BYTES);
    *out_bytes = bytes - NOTE_HEAD_BYTES;
    return 0;
}

int note_save(struct store *s, const char *name, struct kv_bytes value)
{
    uint8_t record[NOTE_RECORD_BYTES_MAX];

    KV_ASSERT(value.len <= STORE_NOTE_BYTES_MAX);
    kv_put_u32le(record, note_crc(name, value.data, value.len));
    memcpy(record + NOTE_HEAD_BYTES, value.data, value.len);
    return notes_copy_put(lmdb_store_of(s), name,
                          kv_bytes(record, NOTE_HEAD_BYTES + value.len));
}

/* ---- detecting a copied directory ---- */

static const char place_text[] =
    "kvd tells by this file whether its folder was copied\n";

/* Some file systems claim birth times and report 0 for every file. */
static bool has_birth_time(const struct statx *about)
{
    return (about->stx_mask & STATX_BTIME) != 0 && about->stx_btime.tv_sec != 0;
}

/* gVisor presents a volume as 9p with such birth times; Linux's 9p claims none. It
 * numbers inodes anew in each sandbox, and after a write it reports a ctime that
 * differs from the one on disk. */
static bool is_gvisor_volume(int dir)
{
    struct statx about;
    struct statfs fs;

    return fstatfs(dir, &fs) == 0 && fs.f_type == V9FS_MAGIC &&
           statx(dir, ".", 0, STATX_BTIME, &about) == 0 &&
           (about.stx_mask & STATX_BTIME) != 0 && !has_birth_time(&about);
}

/* PLACE is written only once, so copying over it shows in its ctime. */
static void place_file_make(struct lmdb_store *ls)
{
    int fd = openat(ls->dir_fd, "PLACE", O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

    if (fd < 0) {
        return; /* It exists, or the disk is full; the inode checks still apply. */
    }
    if (!is_gvisor_volume(ls->dir_fd)) {
        (void)!write(fd, place_text, sizeof place_text - 1);
    }
    (void)fsync(fd);
    (void)close(fd);
    (void)fsync(ls->dir_fd);
}

/* Hashes a file's inode number and birth time. A copy has another inode, and a reused
 * inode number has another birth time. */
static uint64_t place_hash(int dir, const char *path, uint64_t seed)
{
    struct statx about;
    uint64_t fields[3] = {0};

    if (statx(dir, path, 0, STATX_INO | STATX_BTIME, &about) != 0) {
        return seed;
    }
    fields[0] = about.stx_ino;
    if ((about.stx_mask & STATX_BTIME) != 0) {
        fields[1] = (uint64_t)about.stx_btime.tv_sec;
        fields[2] = about.stx_btime.tv_nsec;
    }
    return kv_hash64_seed(fields, sizeof fields, seed);
}

static uint64_t files_hash(int dir, const char *state_file)
{
    if (is_gvisor_volume(dir)) {
        return 0;
    }
    return place_hash(dir, state_file, place_hash(dir, "log", 0));
}

static uint64_t place_now(const struct lmdb_store *ls)
{
    uint64_t hash = ls->files_place;
    struct stat st;

    if (fstatat(ls->dir_fd, "PLACE", &st, 0) == 0) {
        hash = kv_hash64_seed(&st.st_ctim, sizeof st.st_ctim, hash);
    }
    return hash | 1;
}

/* chmod and chown change the ctime of PLACE, just as copying older files over it does.
 * The file STOPPED tells them apart: a clean stop creates it, and the next start
 * deletes it. If it is the same file, the node has not run since that stop, so no newer
 * data has existed. Returns 0 if it is missing, or if the file system has no birth
 * times, without which a reused inode number looks the same. */
static uint64_t stop_hash(const struct lmdb_store *ls)
{
    struct statx about;

    if (statx(ls->dir_fd, "STOPPED", 0, STATX_BTIME, &about) != 0 ||
        !has_birth_time(&about)) {
        return 0;
    }
    return place_hash(ls->dir_fd, "STOPPED", ls->files_place) | 1;
}

static int place_save(struct lmdb_store *ls, uint64_t stop)
{
    uint8_t note[NOTE_PLACE_BYTES];

    kv_put_u64le(note, ls->place);
    kv_put_u64le(note + 8, place_now(ls));
    kv_put_u64le(note + 16, stop);
    return note_save(&ls->base, "place", kv_bytes(note, sizeof note));
}

/* After any failure here, a changed ctime only counts as a copy again. */
void note_place_seal(struct lmdb_store *ls)
{
    int fd =
        openat(ls->dir_fd, "STOPPED", O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

    if (fd >= 0) {
        (void)close(fd);
        (void)place_save(ls, stop_hash(ls));
    }
}

static void place_load(struct lmdb_store *ls)
{
    uint8_t note[NOTE_PLACE_BYTES];
    size_t bytes = 0;
    struct stat st;
    uint64_t stop = stop_hash(ls);
    bool is_noted = note_load(&ls->base, "place", note, sizeof note, &bytes) == 0 &&
                    bytes == sizeof note;
    bool is_stopped = is_noted && stop != 0 && stop == kv_get_u64le(note + 16);

    ls->place = place_now(ls);
    if (is_noted && ls->place == kv_get_u64le(note + 8)) {
        ls->place = kv_get_u64le(note);
    } else if (is_stopped) {
        ls->place = kv_get_u64le(note);
        (void)place_save(ls, 0);
    }
    if (fstatat(ls->dir_fd, "STOPPED", &st, 0) != 0 || st.st_size != 0) {
        return; /* It is missing, or not kvd's. */
    }
    if (unlinkat(ls->dir_fd, "STOPPED", 0) == 0) {
        (void)fsync(ls->dir_fd);
    }
}

void note_place_make(struct lmdb_store *ls)
{
    uint64_t hash = files_hash(ls->dir_fd, "state/data.mdb");
    uint8_t note[NOTE_FILES_BYTES];
    size_t bytes = 0;
    bool is_known = note_load(&ls->base, "files", note, sizeof note, &bytes) == 0 &&
                    bytes == sizeof note &&
                    (kv_get_u64le(note + 8) == hash || kv_get_u64le(note + 16) == hash);

    place_file_make(ls);
    ls->files_place = is_known ? kv_get_u64le(note) : hash;
    place_load(ls);
}

int note_place_forget(struct lmdb_store *ls)
{
    if (unlinkat(ls->dir_fd, "STOPPED", 0) != 0 && errno != ENOENT) {
        return KV_EIO;
    }
    if (unlinkat(ls->dir_fd, "PLACE", 0) != 0 && errno != ENOENT) {
        return KV_EIO;
    }
    if (fsync(ls->dir_fd) != 0) {
        return KV_EIO;
    }
    return 0;
}

int note_place_keep(struct lmdb_store *ls, const char *next_file)
{
    uint8_t note[NOTE_FILES_BYTES];

    kv_put_u64le(note, ls->files_place);
    kv_put_u64le(note + 8, files_hash(ls->dir_fd, "state/data.mdb"));
    kv_put_u64le(note + 16, files_hash(ls->dir_fd, next_file));
    return note_save(&ls->base, "files", kv_bytes(note, sizeof note));
}

uint64_t note_place(struct store *s)
{
    return lmdb_store_of(s)->place;
}
