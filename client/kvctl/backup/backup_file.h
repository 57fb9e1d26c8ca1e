/* client/kvctl/backup/backup_file.h - writes, reads and verifies the backup format,
 * which is JSON lines.
 *
 *   {"kvd":"backup","v":1,"level":6,"id":"9f3c..","cluster":"0216..","began":"..Z"}
 *   {"key":"user/1","value":"ann","rev":12,"until":1797735641207}   until: expiry
 *   {"key":"user/2","gone":true,"rev":14}         a deletion
 *   {"filter":"seen","part":0,"value_b64":".."}   a row of a Bloom filter's bits
 *   {"user":"shop","row_b64":".."}                a row of the user table
 *   {"check":"16 hex","lines":N}                  a checksum, about once per MiB
 *   {"again":"COMPACTED"}                         voids all earlier lines but the first
 *   {"end":true,"moment":"..Z","took_us":410,"rev":14,"w":"2 of 3","check":"16 hex"}
 *
 * From feature level 12 on, the header ends with "min_client": the feature level that a
 * reader must know. Without it, that is "level".
 *
 * A change file of a continuous backup (backup_dir.h) has no end line. Its header
 * begins with {"kvd":"changes", and it has four more kinds of lines:
 *
 *   {"reset":"users"}                             voids all earlier users
 *   {"reset":"filter","filter":"seen"}            voids the filter's earlier rows
 *   {"filter":"seen","part":0,"bits_b64":".."}    bits to set in that row; u16be each
 *   {"point":"..Z","took_ms":2,"rev":14,"w":"2 of 3","pos_b64":"..","check":"16 hex"}
 *
 * Only a change file with "v":2 has "bits_b64".
 *
 * A recovery point lies in the "took_ms" that end at "point". It omits "rev", "w" and
 * the watch position if it keeps those of the previous point. Its checksum is its link,
 * which the header of the next change file repeats as "after". The end line of a base
 * has the fields "link", "after" and "pos_b64", which released readers ignore.
 *
 * The last line for a key wins. Bytes that are not text are stored in base64, in the
 * field NAME_b64.
 *
 * Checksums form a chain: each line, without its line ending, is hashed by XXH3 with
 * the previous line's hash as the seed. The checksum of an end line or a point covers
 * that line up to the comma before "check". A BOM, CRLF line endings and empty lines
 * are therefore harmless, and any other change is detected.
 *
 * A writer or reader belongs to one thread at a time. */
#ifndef KV_CLIENT_KVCTL_BACKUP_BACKUP_FILE_H
#define KV_CLIENT_KVCTL_BACKUP_BACKUP_FILE_H

#include <jansson.h>

#include "client/kv.h"
#include "client/kvctl/backup/backup_time.h"
#include "common/base/duration.h"
#include "common/util/buf.h"
#include "rpc/limits.h"

enum {
    BACKUP_VERSION = 1,
    BACKUP_VERSION_BITS = 2,
    BACKUP_ROW_BYTES = 4096, /* Of a Bloom filter. */
    BACKUP_LINE_BYTES_MAX = 2 * (KV_VALUE_BYTES_MAX + KV_KEY_BYTES_MAX) + 256,
    BACKUP_W_BYTES = 64,
};

enum backup_kind {
    BACKUP_HEADER,
    BACKUP_KEY,
    BACKUP_GONE,
    BACKUP_FILTER,
    BACKUP_USER,
    BACKUP_AGAIN,
    BACKUP_END,
    /* Only in change files: */
    BACKUP_USERS_RESET,
    BACKUP_FILTER_RESET,
    BACKUP_POINT,
    /* Only from a reader with a prefix: a line of another key or filter. */
    BACKUP_SKIPPED,
};

/* Times are in ms since 1970, by the clock of the kvctl that wrote the backup. */
struct backup_header {
    uint32_t level; /* The cluster's feature level. */
    uint64_t id;    /* Identifies this backup; never 0. */
    uint64_t cluster;
    uint64_t began_ms;
    uint32_t min_client; /* From cluster.status; 0 if the cluster states none. */
    uint32_t every_ms;   /* The interval of recovery points; 0: an ordinary backup. */
    uint64_t after;      /* The link that a change file continues; 0: another file. */
    bool has_bits;       /* A change file that may have lines with `is_bits`. */
};

/* The feature level that kvctl must know to write or read this backup. */
static inline uint32_t backup_level_needed(const struct backup_header *header)
{
    return header->min_client != 0 ? header->min_client : header->level;
}

/* The end of a backup, or a recovery point. */
struct backup_end {
    uint64_t moment_ms;
    uint64_t took_us;       /* The state existed within this time after moment_ms. */
    uint64_t rev;           /* The highest revision of any group. */
    char w[BACKUP_W_BYTES]; /* Write quorum, such as "2 of 3"; printable ASCII. */
    /* Only in a continuous backup: */
    uint64_t link;  /* Identifies the recovery point; never 0. */
    uint64_t after; /* Of a base: the link of the last point in earlier files, or 0. */
    struct kv_view
        pos; /* The watch position. A reader's is valid until it is closed. */
};

/* The time that names a recovery point. It contains no write that began later. */
static inline uint64_t backup_point_ms(const struct backup_end *end)
{
    return end->moment_ms + end->took_us / US_PER_MS;
}

struct backup_line {
    enum backup_kind kind;
    struct kv_view key;   /* KEY, GONE, FILTER*; USER: the name; AGAIN: the reason. */
    struct kv_view value; /* KEY, FILTER; USER: the row. */
    uint64_t rev;         /* KEY, GONE */
    uint64_t until_ms;    /* KEY: expiry time, possibly before moment_ms; 0: none. */
    uint64_t part;        /* FILTER; below 2^63. */
    /* Set by the reader for KEY and GONE: an earlier line has this key or a higher
     * one. */
    bool is_later;
    bool is_bits; /* FILTER: `value` lists bits to set, and earlier lines stay valid. */
};

/* Counted since the header or the last AGAIN. */
struct backup_counts {
    uint64_t keys;    /* KEY lines without `is_later`. */
    uint64_t changes; /* All other KEY and GONE lines. */
    uint64_t users, parts;
};

/* Running state of both the writer and the reader. */
struct backup_tally {
    uint64_t lines, bytes; /* A reader also counts empty lines. */
    uint64_t hash;
    struct backup_counts counts;
    size_t highest_len;
    uint8_t highest[KV_KEY_BYTES_MAX]; /* The highest key so far. */
};

/* Below LEVEL_NUMBERS nodes report at most UINT32_MAX ms of a TTL. Returns true if the
 * line's key may therefore have had a longer TTL than the line records. */
bool backup_ttl_is_capped(const struct backup_header *header,
                          const struct backup_line *line);

/* ---- writing; out->error records an overflow ---- */

struct backup_writer {
    struct buf *out; /* The owner may remove bytes between calls. */
    struct backup_tally tally;
    uint64_t checked_bytes;
};

/* Initializes or resets the writer, and writes the header. */
void backup_write_header(struct backup_writer *w, struct buf *out,
                         const struct backup_header *header);
/* Writes a line of any kind but HEADER, END and POINT. */
void backup_write_line(struct backup_writer *w, const struct backup_line *line);
void backup_write_end(struct backup_writer *w, const struct backup_end *end);
/* Writes a recovery point and returns its link. If end->pos is empty, the point keeps
 * `rev`, `w` and `pos` of the previous one in this file. */
uint64_t backup_write_point(struct backup_writer *w, const struct backup_end *end);

/* ---- reading ---- */

/* Lets the caller do other work before each read of a file. `run` returns false to make
 * the read fail. */
struct backup_turn {
    bool (*run)(void *ctx);
    void *ctx;
};

struct backup_reader {
    struct backup_header header; /* Valid once HEADER has been read. */
    struct backup_end end;       /* Valid once END or POINT has been read. */
    struct backup_tally tally;
    char why[256];      /* Error text, such as "incomplete: the file is empty". */
    bool is_incomplete; /* The file has ended at or within the last line read. */
    /* Set these after opening to hash such lines without parsing or returning them. */
    bool skips_keys, skips_filters;
    /* Optional; set these after opening. */
    struct kv_view prefix; /* The lines of other keys are hashed, but not decoded. */
    struct backup_turn turn;
    /* Private: */
    int fd;
    bool has_header, is_drained, has_io_error;
    bool has_bad_point; /* A line that looks like a point has not been accepted. */
    uint64_t checked_lines;
    uint8_t *text; /* [at, len) is read but not yet parsed. */
    size_t at, len;
    uint8_t *bytes; /* The decoded key, value and position. */
    json_t *json;
};

/* True if a file begins like a backup. Pass its first 32 bytes, or all if it is
 * shorter. */
bool backup_has_magic(struct kv_view first);

/* Reads from the current position of `fd`, which the caller still owns. `first` holds
 * the bytes already read from it, at most 1 MiB. On failure returns false and sets
 * `why`. Close the reader in either case. */
bool backup_reader_open(struct backup_reader *r, int fd, struct kv_view first);
void backup_reader_close(struct backup_reader *r);

/* Reads the next line, HEADER first and END last. Its views are valid until the next
 * call. Only END proves that the earlier lines are intact and that nothing follows. On
 * failure returns false and sets `why`; the exit status is then CTL_DATA. Do not call
 * it after END or a failure.
 *
 * In a change file, each POINT proves that the earlier lines are intact, and reading
 * always ends with a failure. */
bool backup_read(struct backup_reader *r, struct backup_line *out);

/* Call after a failure in a change file. Returns true if no complete recovery point
 * follows the last one that was read, so that the failure is the file's normal end. */
bool backup_reader_is_torn(struct backup_reader *r);

/* Use instead of backup_read(). Returns the highest revision in the file's points or
 * end line, or 0, and sets `why` after an I/O error. Ignores checksums, because the
 * points after a damaged line also show which revisions were issued. */
uint64_t backup_reader_rev_max(struct backup_reader *r);

#endif
