/* storage/legacy/log_v1.c - migrates the log from format 1. */
#include "storage/legacy/log_v1.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/crc.h"
#include "common/base/err.h"
#include "common/base/step_size.h"
#include "storage/file.h"
#include "storage/listing.h"
#include "storage/log_scan.h"

enum {
    V1_NAME_BYTES = 24, /* "0123456789abcdef.log" */
    V1_SECTOR_BYTES = 512,
    V1_SEGMENT_BITS = 40,             /* Low bits of a place: the offset. */
    V1_BATCH_BYTES = 4 * 1024 * 1024, /* Record bytes per transaction. */
};

struct segment {
    uint64_t number;
    uint64_t nonce;
    const uint8_t *map;
    uint64_t bytes; /* Rounded down to whole sectors. */
};

/* All segments as a source of frames. A place has the 1-based index into `segments` in
 * its high bits, and the offset within the segment in its low bits. */
struct v1 {
    struct log_source base;
    struct segment *segments;
    size_t count;
};

static const char v1_new[] = "new"; /* Name of an incomplete segment. */
static const uint8_t magic[8] = {'K', 'V', 'D', 'L', 'O', 'G', 0, 1};

static void name_of(uint64_t number, char out[V1_NAME_BYTES])
{
    (void)snprintf(out, V1_NAME_BYTES, "%016llx.log", (unsigned long long)number);
}

static bool name_is(const char *name, uint64_t *out_number)
{
    char right[V1_NAME_BYTES];

    *out_number = strtoull(name, NULL, 16);
    name_of(*out_number, right);
    return strcmp(name, right) == 0;
}

bool log_v1_is(const char *name)
{
    uint64_t number;

    return name_is(name, &number);
}

/* ---- segments ---- */

static int number_compare(const void *a, const void *b)
{
    uint64_t x = ((const struct segment *)a)->number;
    uint64_t y = ((const struct segment *)b)->number;

    return x < y ? -1 : x > y;
}

/* Lists the segments in ascending order. */
static int segments_list(struct v1 *v, int log_fd)
{
    DIR *dir = listing_open(log_fd, ".");
    struct dirent *entry;
    int rc = 0;

    if (dir == NULL) {
        return KV_EIO;
    }
    while (rc == 0 && (entry = readdir(dir)) != NULL) {
        struct segment *more;
        uint64_t number;

        if (!name_is(entry->d_name, &number)) {
            continue;
        }
        more = kv_mem_realloc(v->segments, (v->count + 1) * sizeof *more);
        if (more == NULL) {
            rc = KV_ENOMEM;
            break;
        }
        v->segments = more;
        v->segments[v->count++] = (struct segment){.number = number};
    }
    (void)closedir(dir);
    if (v->count > 0) {
        qsort(v->segments, v->count, sizeof *v->segments, number_compare);
    }
    return rc;
}

static int segment_open(struct segment *s, int log_fd)
{
    char name[V1_NAME_BYTES];
    struct stat st;
    void *map;
    int fd;

    name_of(s->number, name);
    fd = openat(log_fd, name, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return KV_EIO;
    }
    if (fstat(fd, &st) != 0) {
        (void)close(fd);
        return KV_EIO;
    }
    /* A crash may leave a partial sector after the fsynced data. */
    s->bytes = (uint64_t)st.st_size / V1_SECTOR_BYTES * V1_SECTOR_BYTES;
    if (s->bytes == 0) {
        (void)close(fd);
        return KV_EDAMAGED;
    }
    map = mmap(NULL, s->bytes, PROT_READ, MAP_SHARED, fd, 0);
    (void)close(fd);
    if (map == MAP_FAILED) {
        return KV_ENOMEM;
    }
    s->map = map;
    if (kv_get_u32le(s->map + 24) != kv_crc32c(0, s->map, 24) ||
        kv_get_u64le(s->map + 8) != s->number) {
        return KV_EDAMAGED;
    }
    s->nonce = kv_get_u64le(s->map + 16);
    return memcmp(s->map, magic, sizeof magic) == 0 ? 0 : KV_EFORMAT;
}

static void v1_close(struct v1 *v)
{
    for (size_t i = 0; i < v->count; i++) {
        if (v->segments[i].map != NULL) {
            (void)munmap((void *)(uintptr_t)v->segments[i].map, v->segments[i].bytes);
        }
    }
    kv_mem_free(v->segments);
}

/* ---- frames ---- */

/* Returns the fill word of an unwritten sector. It is never 0, so that a zeroed sector
 * counts as damage. */
static uint64_t blank_word(uint64_t nonce, uint64_t sector)
{
    return (nonce + sector * 0x9e3779b97f4a7c15ULL) | 1;
}

static bool has_blank(const struct segment *s, uint64_t at, uint64_t bytes)
{
    for (uint64_t i = at; i < at + bytes; i += V1_SECTOR_BYTES) {
        uint64_t word = blank_word(s->nonce, i / V1_SECTOR_BYTES);
        bool same = true;

        for (uint32_t k = 0; k < V1_SECTOR_BYTES; k += 8) {
            same = same && kv_get_u64le(s->map + i + k) == word;
        }
        if (same) {
            return true;
        }
    }
    return false;
}

/* Reads the frame header at `at`, and checks that the frame is newer than `number` and
 * ends within the file. */
static int frame_check(const struct segment *s, uint64_t number, uint64_t at,
                       struct frame *out)
{
    int rc;

    if (at + V1_SECTOR_BYTES > s->bytes) {
        return KV_ENOTFOUND;
    }
    rc = frame_get(s->map + at, s->nonce, out);
    if (rc == 0 && (out->number <= number || out->bytes > s->bytes - at ||
                    out->bytes % V1_SECTOR_BYTES != 0)) {
        rc = KV_EDAMAGED;
    }
    return rc;
}

/* Returns true if a crash tore the frame. A frame with a successor cannot be torn. */
static bool is_torn(const struct segment *s, uint64_t at, const struct frame *f)
{
    uint64_t end = at + f->bytes;
    struct frame next;

    return (frame_check(s, f->number, end, &next) != 0 ||
            next.number != f->number + 1) &&
           has_blank(s, at, f->bytes);
}

static int v1_frame(struct log_source *base, uint64_t place, const uint8_t **out_at,
                    struct frame *out)
{
    const struct v1 *v = (const struct v1 *)base;
    const struct segment *s = &v->segments[(place >> V1_SEGMENT_BITS) - 1];

    *out_at = s->map + (place & ((1ULL << V1_SEGMENT_BITS) - 1));
    return frame_get(*out_at, s->nonce, out);
}

static int v1_entry(struct log_source *base, group_id group, raft_index index,
                    const struct log_place *place, struct log_found *out)
{
    struct frame f;
    const uint8_t *at;
    int rc;

    (void)group;
    if (place->commit == LOG_ROW || place->commit == LOG_LOST) {
        return KV_EDAMAGED; /* No frame holds the entry. */
    }
    rc = v1_frame(base, place->commit, &at, &f);
    if (rc != 0) {
        return rc;
    }
    out->record = kv_bytes(at + place->offset, place->bytes);
    rc = raft_record_decode(out->record, &out->entry);
    if (rc == 0 && out->entry.pos.index != index) {
        return KV_EDAMAGED;
    }
    return rc;
}

static int segment_scan(const struct v1 *v, size_t which, struct log_scan *scan,
                        const char **out_reason)
{
    const struct segment *s = &v->segments[which];
    uint64_t base = (uint64_t)(which + 1) << V1_SEGMENT_BITS;
    bool is_last = which + 1 == v->count;
    uint64_t at = V1_SECTOR_BYTES;

    for (;;) {
        struct frame f;
        int rc = frame_check(s, scan->number, at, &f);

        if (rc == 0 && is_torn(s, at, &f)) {
            break; /* Its commit never completed, so it was not acknowledged. */
        }
        if (rc == 0) {
            rc = log_scan_frame(scan, base | at, out_reason);
            at += f.bytes;
        } else if (rc == KV_ENOTFOUND || has_blank(s, at, V1_SECTOR_BYTES)) {
            break; /* The written part of the segment ends here. */
        } else if (rc == KV_EDAMAGED) {
            uint64_t begin = at;

            do { /* Search for the next frame. */
                at += V1_SECTOR_BYTES;
                rc = frame_check(s, scan->number, at, &f);
            } while (rc != 0 && rc != KV_ENOTFOUND);
            /* No later frame tells what this one has changed. */
            if (is_last && rc != 0) {
                *out_reason = "the last commit is damaged";
                return KV_EDAMAGED;
            }
            rc = log_scan_gap(scan, base | begin);
        }
        if (rc != 0) {
            return rc;
        }
    }
    if (is_last && at + V1_SECTOR_BYTES > s->bytes) {
        *out_reason = "the newest *.log file is truncated or missing";
        return KV_EDAMAGED;
    }
    return 0;
}

bool log_v1_any(int log_fd)
{
    struct v1 v = {0};
    bool found = segments_list(&v, log_fd) == 0 && v.count > 0;

    kv_mem_free(v.segments);
    return found;
}

/* ---- migration ---- */

/* Copies the readable entries of a group into `rows`. */
static int group_migrate(struct v1 *v, const struct log_index *ix, group_id group,
                         struct log_rows *rows, struct log_rows_write *w)
{
    const struct log_state *h = &ix->groups[group].head;
    int rc = 0;

    for (raft_index i = h->base.pos.index + 1; rc == 0 && i <= h->last.pos.index; i++) {
        struct log_state head;
        struct log_place place;
        struct log_found found;

        (void)log_index_get((struct log_index *)(uintptr_t)ix, group, i, i + 1, &head,
                            &place);
        if (v1_entry(&v->base, group, i, &place, &found) != 0) {
            continue; /* A hole, which the group repairs from its peers. */
        }
        rc = log_rows_add(w, group, i, found.record);
        if (rc == 0 && w->bytes >= step_size(V1_BATCH_BYTES)) {
            rc = log_rows_commit(rows, w);
        }
    }
    return rc;
}

/* Commits the remaining rows, all heads and the boundary. */
static int heads_migrate(struct log_index *ix, struct log_rows *rows,
                         struct log_rows_write *w, struct log_boundary *boundary)
{
    struct log_moment moment = {
        .heads = kv_mem_zalloc(ix->groups_max * sizeof *moment.heads),
        .bases = kv_mem_zalloc(ix->groups_max * sizeof *moment.bases),
    };
    int rc = moment.heads == NULL || moment.bases == NULL ? KV_ENOMEM : 0;

    if (rc == 0) {
        w->heads_count = log_index_moment(ix, rows->heads, &moment);
        w->moment = &moment;
        w->boundary = boundary;
        boundary->number = moment.number;
        boundary->heads_hash = moment.heads_hash;
        boundary->from.number = moment.number + 1;
        rc = log_rows_commit(rows, w);
    }
    kv_mem_free(moment.heads);
    kv_mem_free(moment.bases);
    return rc;
}

/* Runs the scan's first pass over all segments. */
static int v1_scan(struct v1 *v, int log_fd, struct log_index *ix,
                   struct log_scan *scan, const char **out_reason)
{
    int rc = log_scan_open(scan, ix, &v->base, 0);

    if (rc == 0) {
        rc = segments_list(v, log_fd);
    }
    for (size_t i = 0; rc == 0 && i < v->count; i++) {
        rc = segment_open(&v->segments[i], log_fd);
        if (rc == KV_EDAMAGED) {
            *out_reason = "the header of a *.log file is damaged";
        }
    }
    for (size_t i = 0; rc == 0 && i < v->count; i++) {
        rc = segment_scan(v, i, scan, out_reason);
    }
    return rc;
}

int log_v1_migrate(int log_fd, struct log_rows *rows, struct log_boundary *boundary,
                   const char **out_reason)
{
    struct v1 v = {.base = {.frame = v1_frame, .entry = v1_entry}};
    struct log_rows_write w = {.is_urgent = true}; /* The node needs it to start. */
    struct log_scan scan = {0};
    struct log_index ix;
    int rc = log_index_open(&ix, rows->groups_max);

    if (rc == 0) {
        rc = v1_scan(&v, log_fd, &ix, &scan, out_reason);
    }
    if (rc == 0) {
        rc = log_scan_end(&scan, out_reason);
    }
    for (group_id g = 0; rc == 0 && g < ix.groups_max; g++) {
        rc = group_migrate(&v, &ix, g, rows, &w);
    }
    if (rc == 0) {
        rc = heads_migrate(&ix, rows, &w, boundary);
    }
    kv_mem_free(w.rows);
    log_scan_close(&scan);
    log_index_close(&ix);
    v1_close(&v);
    return rc;
}

bool log_v1_is_newer(int log_fd, struct log_index *ix)
{
    struct v1 v = {.base = {.frame = v1_frame, .entry = v1_entry}};
    uint8_t record[META_IDENTITY_BYTES_MAX];
    struct store_identity ours = {0}, theirs = {0};
    struct log_scan scan = {0};
    const char *reason;
    int rc;

    /* Ignore errors: unreadable data was migrated or is damaged, and can be deleted. */
    (void)v1_scan(&v, log_fd, ix, &scan, &reason);
    rc = meta_identity_decode(kv_bytes(record, log_index_identity(ix, record)), &ours);
    if (rc == 0) {
        rc =
            meta_identity_decode(kv_bytes(scan.identity, scan.identity_bytes), &theirs);
    }
    log_scan_close(&scan);
    v1_close(&v);
    return rc == 0 && theirs.boots > ours.boots;
}

int log_v1_delete(int dir_fd)
{
    int log_fd = openat(dir_fd, "log", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct v1 v = {0};
    int rc;

    if (log_fd < 0) {
        return KV_EIO;
    }
    rc = segments_list(&v, log_fd);
    for (size_t i = 0; rc == 0 && i < v.count; i++) {
        char name[V1_NAME_BYTES];

        name_of(v.segments[i].number, name);
        if (unlinkat(log_fd, name, 0) != 0) {
            rc = KV_EIO;
        }
    }
    kv_mem_free(v.segments);
    file_discard(log_fd, v1_new); /* Left by an interrupted downgrade. */
    (void)close(log_fd);
    return rc;
}
