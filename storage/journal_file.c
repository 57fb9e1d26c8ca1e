/* storage/journal_file.c - appends to, reads and frees the circular journal. */
#include "storage/journal_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "storage/failpoint.h"
#include "storage/file.h"
#include "storage/listing.h"

enum {
    JOURNAL_STEP_BYTES_MIN = 64 * 1024,
    JOURNAL_STEP_BYTES_MAX = 1024 * 1024, /* Formatted per write. */
    JOURNAL_STEPS = 64,
    JOURNAL_NEWEST_BYTES_MAX = 16 * 1024 * 1024,
    JOURNAL_SEARCH_BYTES = 2 * 1024 * 1024, /* Per read of journal_next(). */
    READ_BYTES_ON_STACK = 8 * JOURNAL_SECTOR_BYTES,
};

void journal_file_name(uint64_t nonce, char out[JOURNAL_NAME_BYTES])
{
    (void)snprintf(out, JOURNAL_NAME_BYTES, "%016llx.journal",
                   (unsigned long long)nonce);
}

static bool name_is(const char *name, uint64_t *out_nonce)
{
    char right[JOURNAL_NAME_BYTES];

    *out_nonce = strtoull(name, NULL, 16);
    journal_file_name(*out_nonce, right);
    return strcmp(name, right) == 0;
}

bool journal_file_is(const char *name)
{
    uint64_t nonce;

    return name_is(name, &nonce);
}

/* ---- formatting during the first pass ---- */

static uint64_t step_bytes(const struct journal_form *f)
{
    uint64_t step =
        f->bytes / JOURNAL_STEPS / JOURNAL_BLOCK_BYTES * JOURNAL_BLOCK_BYTES;

    return KV_MIN(KV_MAX(step, (uint64_t)JOURNAL_STEP_BYTES_MIN),
                  (uint64_t)JOURNAL_STEP_BYTES_MAX);
}

/* Formats sectors up to `end`. Does nothing after the first pass. */
static int format_ahead(struct journal_file *r, uint64_t end)
{
    uint64_t round_end = 2 * r->form.bytes;
    uint64_t step = step_bytes(&r->form);
    int rc = 0;

    end = KV_MIN(end, round_end);
    if (r->formatted_end < end && r->blanks == NULL) {
        r->blanks = journal_disk_alloc(step);
    }
    while (rc == 0 && r->formatted_end < end) {
        uint64_t bytes = KV_MIN(step, round_end - r->formatted_end);

        if (r->blanks == NULL) {
            rc = KV_ENOMEM;
        } else if (KV_FAILPOINT(log_grow) != 0) {
            rc = KV_EIO;
        } else {
            journal_format(r->blanks, &r->form, r->formatted_end, bytes);
            rc = journal_disk_put(&r->disk, r->formatted_end, r->blanks, bytes);
        }
        if (rc == 0) {
            r->formatted_end += bytes;
        }
        (void)KV_FAILPOINT(log_grown);
    }
    return rc;
}

/* ---- open and close ---- */

static void memory_free(struct journal_file *r)
{
    journal_disk_free(r->blanks, step_bytes(&r->form));
    journal_disk_free(r->newest, r->newest_bytes);
    journal_disk_free(r->searched, JOURNAL_SEARCH_BYTES);
    r->searched = NULL;
    r->blanks = NULL;
    r->newest = NULL;
}

int journal_file_make(int dir_fd, uint64_t nonce, uint64_t *io_bytes)
{
    struct journal_file r = {.form.nonce = nonce};
    uint64_t bytes = KV_MAX(*io_bytes, (uint64_t)JOURNAL_BYTES_MIN);
    char name[JOURNAL_NAME_BYTES];
    int rc;

    journal_file_name(nonce, name);
    do {
        r.form.bytes = bytes / JOURNAL_BYTES_MIN * JOURNAL_BYTES_MIN;
        rc = journal_disk_make(&r.disk, dir_fd, name, r.form.bytes);
        bytes = r.form.bytes / 2;
    } while (rc == KV_ENOSPACE && bytes >= JOURNAL_BYTES_MIN);
    r.formatted_end = r.form.bytes;
    if (rc == 0) {
        rc = format_ahead(&r, r.formatted_end + 1);
    }
    if (rc == 0 && fsync(r.disk.fd) != 0) {
        rc = KV_EIO;
    }
    (void)KV_FAILPOINT(log_journal);
    journal_disk_close(&r.disk);
    memory_free(&r);
    if (rc != 0) {
        file_discard(dir_fd, name);
    }
    *io_bytes = r.form.bytes;
    return rc;
}

static uint32_t run_new(void)
{
    uint32_t run = 0;
    struct timespec now;

    if (getrandom(&run, sizeof run, GRND_NONBLOCK) != (ssize_t)sizeof run) {
        (void)clock_gettime(CLOCK_REALTIME, &now);
        run = (uint32_t)now.tv_nsec ^ (uint32_t)now.tv_sec << 10;
    }
    return run;
}

int journal_file_open(struct journal_file *r, int dir_fd,
                      const struct journal_form *form,
                      const struct journal_position *from)
{
    char name[JOURNAL_NAME_BYTES];
    struct stat st;
    int rc;

    *r = (struct journal_file){
        .form = *form,
        .run = run_new(),
        .newest_bytes = KV_MIN(form->bytes, (uint64_t)JOURNAL_NEWEST_BYTES_MAX),
        .from = *from,
        .end = *from,
    };
    pthread_mutex_init(&r->lock, NULL);
    if (form->bytes == 0) {
        return 0;
    }
    for (uint32_t i = 0; i < JOURNAL_PARTS; i++) {
        r->parts[i] = *from;
    }
    journal_file_name(form->nonce, name);
    rc = journal_disk_open(&r->disk, dir_fd, name, form->bytes);
    if (rc != 0) {
        return rc;
    }
    r->newest = journal_disk_alloc(r->newest_bytes);
    r->searched = journal_disk_alloc(JOURNAL_SEARCH_BYTES);
    if (r->newest == NULL || r->searched == NULL) {
        return KV_ENOMEM;
    }
    if (fstat(r->disk.fd, &st) != 0) {
        return KV_EIO;
    }
    return (uint64_t)st.st_size == form->bytes ? 0 : KV_EDAMAGED;
}

void journal_file_close(struct journal_file *r)
{
    if (r->form.bytes == 0) {
        return;
    }
    journal_disk_close(&r->disk);
    memory_free(r);
    pthread_mutex_destroy(&r->lock);
    r->form.bytes = 0;
}

/* Calls `visit` for each journal file in the directory. Returns 0 or KV_EIO. */
static int journals_walk(int dir_fd,
                         int (*visit)(int dir_fd, const char *name, uint64_t nonce,
                                      void *ctx),
                         void *ctx)
{
    DIR *dir = listing_open(dir_fd, ".");
    struct dirent *entry;
    int rc = 0;

    if (dir == NULL) {
        return KV_EIO;
    }
    while (rc == 0 && (entry = readdir(dir)) != NULL) {
        uint64_t nonce;

        if (name_is(entry->d_name, &nonce)) {
            rc = visit(dir_fd, entry->d_name, nonce, ctx);
        }
    }
    (void)closedir(dir);
    return rc;
}

static int journal_count(int dir_fd, const char *name, uint64_t nonce, void *ctx)
{
    (void)dir_fd, (void)name, (void)nonce;
    ++*(uint32_t *)ctx;
    return 0;
}

bool journal_file_any(int dir_fd)
{
    uint32_t count = 0;

    return journals_walk(dir_fd, journal_count, &count) == 0 && count > 0;
}

static int journal_delete(int dir_fd, const char *name, uint64_t nonce, void *ctx)
{
    const uint64_t *keep = ctx;

    if (nonce == *keep) {
        return 0;
    }
    if (unlinkat(dir_fd, name, 0) != 0) {
        return KV_EIO;
    }
    return 0;
}

int journal_file_clear(int dir_fd, uint64_t keep)
{
    return journals_walk(dir_fd, journal_delete, &keep);
}

/* ---- positions; the caller holds the lock ---- */

static uint64_t part_of(const struct journal_file *r, uint64_t place)
{
    return r->form.bytes == 0 ? 0 : place / (r->form.bytes / JOURNAL_PARTS);
}

/* Advances the end to `to`, which becomes the first commit of every part entered. */
static void end_move(struct journal_file *r, const struct journal_position *to)
{
    for (uint64_t part = part_of(r, r->end.place) + 1; part <= part_of(r, to->place);
         part++) {
        r->parts[part % JOURNAL_PARTS] = *to;
    }
    r->end = *to;
}

/* ---- replay ---- */

static void file_get(void *ctx, uint64_t place, uint8_t *out, uint64_t bytes)
{
    struct journal_file *r = ctx;

    /* The search reads the whole file once, which would only fill the page cache. */
    if (out == r->searched) {
        journal_disk_get_direct(&r->disk, place, out, bytes);
    } else {
        journal_disk_get(&r->disk, place, out, bytes);
    }
}

bool journal_file_is_unused(struct journal_file *r, uint64_t place)
{
    uint8_t sector[JOURNAL_SECTOR_BYTES];
    uint64_t owner;

    journal_disk_get(&r->disk, place, sector, sizeof sector);
    owner = journal_owner(sector, &r->form, place);
    return owner != 0 && owner < place;
}

enum journal_result journal_file_next(struct journal_file *r, uint64_t place,
                                      uint64_t *out_next)
{
    const struct journal_input in = {file_get, r, r->searched, JOURNAL_SEARCH_BYTES};

    return journal_next(&r->form, &in, place, out_next);
}

void journal_file_advance(struct journal_file *r, uint64_t place, uint64_t next)
{
    const struct journal_position to = {place, next};

    pthread_mutex_lock(&r->lock);
    end_move(r, &to);
    pthread_mutex_unlock(&r->lock);
}

/* Returns the end of the formatted sectors, searching at most one step past the end. */
static uint64_t formatted_end_find(struct journal_file *r)
{
    uint64_t at = r->end.place;
    uint64_t end = KV_MIN(at + step_bytes(&r->form), 2 * r->form.bytes);

    for (; at < end; at += JOURNAL_SECTOR_BYTES) {
        uint8_t sector[JOURNAL_SECTOR_BYTES];

        journal_disk_get(&r->disk, at, sector, sizeof sector);
        if (journal_owner(sector, &r->form, at) == 0) {
            break;
        }
    }
    return at / JOURNAL_BLOCK_BYTES * JOURNAL_BLOCK_BYTES;
}

/* Returns the cache address of `place`, and limits *io_bytes to the contiguous run. */
static uint8_t *newest_at(const struct journal_file *r, uint64_t place,
                          uint64_t *io_bytes)
{
    uint64_t at = place % r->newest_bytes;

    *io_bytes = KV_MIN(*io_bytes, r->newest_bytes - at);
    return r->newest + at;
}

int journal_file_replay_end(struct journal_file *r, uint64_t newest)
{
    uint64_t at = newest == 0 ? r->end.place : newest;
    int rc = 0;

    /* Rewrite the commit instead of only fsyncing it: after a failed fsync, the kernel
     * may mark pages clean that never reached the disk (fsyncgate). */
    while (rc == 0 && at < r->end.place) {
        uint64_t bytes = r->end.place - at;
        uint8_t *sectors = newest_at(r, at, &bytes);

        if (!journal_disk_get(&r->disk, at, sectors, bytes)) {
            return KV_EIO; /* The zeros must not replace the commit. */
        }
        rc = journal_disk_put(&r->disk, at, sectors, bytes);
        at += bytes;
    }
    if (rc == 0 && fdatasync(r->disk.fd) != 0) {
        rc = KV_EIO;
    }
    journal_disk_release(r->searched, JOURNAL_SEARCH_BYTES);
    r->newest_from = r->end.place;
    r->opened_end = r->end.place;
    if (r->end.place >= 2 * r->form.bytes) {
        r->formatted_end = r->end.place; /* The first pass has formatted all sectors. */
    } else {
        r->formatted_end = formatted_end_find(r);
    }
    return rc;
}

/* ---- writing ---- */

uint64_t journal_file_available(struct journal_file *r)
{
    uint64_t available;

    pthread_mutex_lock(&r->lock);
    available = r->form.bytes - (r->end.place - r->from.place);
    pthread_mutex_unlock(&r->lock);
    return available;
}

/* Evicts the cached sectors that a commit ending at `end` will overwrite. */
static void newest_evict(struct journal_file *r, uint64_t end)
{
    pthread_mutex_lock(&r->lock);
    if (end > r->newest_from + r->newest_bytes) {
        r->newest_from = end - r->newest_bytes;
    }
    pthread_mutex_unlock(&r->lock);
}

int journal_file_append(struct journal_file *r, const uint8_t *in, size_t bytes,
                        uint64_t number, uint64_t *out_place)
{
    const struct journal_commit c = {/* Only the writer changes r->end. */
                                     .place = r->end.place,
                                     .run = r->run,
                                     .contents = in,
                                     .bytes = bytes};
    uint64_t span_bytes = journal_commit_bytes(bytes);
    int rc;

    KV_ASSERT(number == r->end.number);
    KV_ASSERT(span_bytes <= journal_file_available(r));
    rc = format_ahead(r, c.place + span_bytes + JOURNAL_BLOCK_BYTES);
    newest_evict(r, c.place + span_bytes);
    for (uint64_t at = 0, len; rc == 0 && at < span_bytes; at += len) {
        uint8_t *sectors;

        len = span_bytes - at;
        sectors = newest_at(r, c.place + at, &len);
        journal_pack(sectors, &r->form, &c, at, len);
        rc = journal_disk_put(&r->disk, c.place + at, sectors, len);
    }
    if (rc == 0) {
        journal_file_advance(r, c.place + span_bytes, number + 1);
        *out_place = c.place;
    }
    return rc;
}

/* ---- reading and freeing ---- */

/* Copies sectors from the cache. Returns false if they are not cached. */
static bool newest_get(struct journal_file *r, uint64_t place, uint8_t *out,
                       uint64_t bytes)
{
    bool is_there;

    pthread_mutex_lock(&r->lock);
    is_there = place >= r->newest_from && place + bytes <= r->end.place;
    for (uint64_t at = 0, len; is_there && at < bytes; at += len) {
        const uint8_t *sectors;

        len = bytes - at;
        sectors = newest_at(r, place + at, &len);
        memcpy(out + at, sectors, len);
    }
    pthread_mutex_unlock(&r->lock);
    return is_there;
}

int journal_file_read(struct journal_file *r, uint64_t place, uint64_t offset,
                      size_t bytes, bool on_disk, uint8_t *out)
{
    uint64_t first = journal_sector_of(offset);
    uint64_t count = journal_sector_of(offset + KV_MAX(bytes, 1u) - 1) - first + 1;
    uint64_t begin = place + first * JOURNAL_SECTOR_BYTES;
    uint8_t few[READ_BYTES_ON_STACK];
    uint8_t *in = few;
    bool is_ours;

    if (count * JOURNAL_SECTOR_BYTES > sizeof few) {
        in = kv_mem_zalloc(count * JOURNAL_SECTOR_BYTES);
    }
    if (in == NULL) {
        return KV_ENOMEM;
    }
    if (on_disk || !newest_get(r, begin, in, count * JOURNAL_SECTOR_BYTES)) {
        journal_disk_get(&r->disk, begin, in, count * JOURNAL_SECTOR_BYTES);
    }
    is_ours = journal_unpack(in, place, offset, bytes, out);
    if (in != few) {
        kv_mem_free(in);
    }
    return is_ours ? 0 : KV_EDAMAGED;
}

uint64_t journal_file_cached_from(struct journal_file *r)
{
    uint64_t place;

    pthread_mutex_lock(&r->lock);
    place = r->newest_from;
    pthread_mutex_unlock(&r->lock);
    return place;
}

/* Returns where the blocks of these contents begin that the pass has not seen and that
 * are not among the newest sectors. They end at w->end. */
static uint64_t blocks_take(struct journal_file *r, struct journal_warm *w,
                            uint64_t place, uint64_t offset, size_t bytes)
{
    uint64_t begin = place + journal_sector_of(offset) * JOURNAL_SECTOR_BYTES;
    uint64_t last =
        place + journal_sector_of(offset + bytes - 1) * JOURNAL_SECTOR_BYTES;
    bool is_newest = begin >= journal_file_cached_from(r);

    begin = KV_MAX(begin - begin % JOURNAL_BLOCK_BYTES, w->end);
    w->end = KV_MAX(last - last % JOURNAL_BLOCK_BYTES + JOURNAL_BLOCK_BYTES, w->end);
    return is_newest ? w->end : begin;
}

void journal_file_request(struct journal_file *r, struct journal_warm *w,
                          uint64_t place, uint64_t offset, size_t bytes)
{
    uint64_t begin = blocks_take(r, w, place, offset, bytes);

    if (begin < w->end) {
        journal_disk_request(&r->disk, begin, w->end - begin);
    }
}

void journal_file_warm(struct journal_file *r, uint64_t begin, uint64_t end)
{
    pthread_mutex_lock(&r->lock);
    begin = KV_MAX(begin, r->from.place);
    end = KV_MIN(end, r->end.place);
    pthread_mutex_unlock(&r->lock);
    /* One read at a time leaves the disk's queue to the commits. */
    for (uint64_t at = begin; at < end; at += FILE_AHEAD_BYTES) {
        journal_disk_request(&r->disk, at, KV_MIN(end - at, FILE_AHEAD_BYTES));
        (void)journal_disk_is_warm(&r->disk, at, true);
    }
}

bool journal_file_is_warm(struct journal_file *r, struct journal_warm *w,
                          uint64_t place, uint64_t offset, size_t bytes)
{
    uint64_t at = blocks_take(r, w, place, offset, bytes);

    while (at < w->end && journal_disk_is_warm(&r->disk, at, w->waits)) {
        at += JOURNAL_BLOCK_BYTES;
    }
    return at >= w->end;
}

/* Returns true if the block before `end`, which this process wrote, now holds data of
 * an earlier pass or zeros. Other damage is left to the scrubber. */
static bool is_block_rolled_back(const struct journal_file *r, int fd, uint64_t end)
{
    static const uint8_t zeros[JOURNAL_BLOCK_BYTES];
    _Alignas(JOURNAL_BLOCK_BYTES) uint8_t block[JOURNAL_BLOCK_BYTES];
    uint64_t place = end - sizeof block;
    uint64_t owner;

    if (end <= r->opened_end ||
        file_read(fd, block, sizeof block, place % r->form.bytes) !=
            (ssize_t)sizeof block) {
        return false;
    }
    owner = journal_owner(block, &r->form, place);
    if (owner == 0) {
        return memcmp(block, zeros, sizeof zeros) == 0;
    }
    return owner + r->form.bytes <= place;
}

bool journal_file_check_rollback(struct journal_file *r, int dir_fd, const char *name)
{
    uint64_t previous_end = r->checked_end;
    struct journal_position from, end;
    bool is_rolled_back;
    /* A buffered read would read ahead into blocks that are being written directly. */
    int fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC | O_DIRECT);

    if (fd < 0 && errno == EINVAL) {
        fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC);
    }
    if (fd < 0) {
        return false;
    }
    journal_file_span(r, &from, &end);
    r->checked_end = end.place;
    /* Under load, the newest commit was written after the copy. */
    is_rolled_back =
        is_block_rolled_back(r, fd, previous_end) ||
        (end.place != previous_end && is_block_rolled_back(r, fd, end.place));
    (void)close(fd);
    return is_rolled_back;
}

void journal_file_span(struct journal_file *r, struct journal_position *out_from,
                       struct journal_position *out_end)
{
    pthread_mutex_lock(&r->lock);
    *out_from = r->from;
    *out_end = r->end;
    pthread_mutex_unlock(&r->lock);
}

struct journal_position journal_file_next_part(struct journal_file *r)
{
    struct journal_position next;
    uint64_t part;

    pthread_mutex_lock(&r->lock);
    part = part_of(r, r->from.place) + 1;
    next = part <= part_of(r, r->end.place) ? r->parts[part % JOURNAL_PARTS] : r->end;
    pthread_mutex_unlock(&r->lock);
    return next;
}

void journal_file_free(struct journal_file *r, const struct journal_position *to)
{
    pthread_mutex_lock(&r->lock);
    KV_ASSERT(to->place >= r->from.place && to->place <= r->end.place);
    r->from = *to;
    pthread_mutex_unlock(&r->lock);
}

void journal_file_memory_add(const struct journal_file *r, struct memory_usage *u)
{
    memory_add_mapping(u, MEMORY_JOURNAL, r->newest, r->newest_bytes);
    memory_add_mapping(u, MEMORY_JOURNAL, r->blanks, step_bytes(&r->form));
}
