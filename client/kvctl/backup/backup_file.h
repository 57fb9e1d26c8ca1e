/* client/kvctl/backup/backup_file.h - a backup as JSON lines: written, and read with
 * checks.
 *
 *   {"kvd":"backup","v":1,"level":6,"id":"9f3c..","cluster":"0216..","began":"..Z"}
 *   {"key":"user/1","value":"ann","rev":12,"until":1797735641207}   `until` if it ends
 *   {"key":"user/2","gone":true,"rev":14}
 *   {"filter":"seen","part":0,"value_b64":".."}       a row of a Bloom filter's bits
 *   {"user":"shop","row_b64":".."}                    a row of rpc/user.h
 *   {"check":"16 hex","lines":N}                      about each MiB
 *   {"again":"COMPACTED"}                             all above but the head is void
 *   {"end":true,"moment":"..Z","took_us":410,"rev":14,"w":"2 of 3","check":"16 hex"}
 *
 * The last line of a key counts. What is no text stands in base64, under NAME_b64. A
 * check is a chain: XXH3 of each line without its end, with the hash of the line before
 * as the seed. That of the end covers its own line up to the comma before "check". So a
 * BOM, CRLF and empty lines do no harm, and any other change is noticed.
 *
 * Threads:  one owner at a time. */
#ifndef KV_CLIENT_KVCTL_BACKUP_BACKUP_FILE_H
#define KV_CLIENT_KVCTL_BACKUP_BACKUP_FILE_H

#include <jansson.h>

#include "client/kv.h"
#include "common/util/buf.h"
#include "rpc/limits.h"

enum {
    BACKUP_VERSION = 1,
    BACKUP_LINE_BYTES_MAX = 2 * (KV_VALUE_BYTES_MAX + KV_KEY_BYTES_MAX) + 256,
    BACKUP_W_BYTES = 64,
    BACKUP_TIME_BYTES = 32,
};

enum backup_kind {
    BACKUP_HEAD,
    BACKUP_KEY,
    BACKUP_GONE,
    BACKUP_FILTER,
    BACKUP_USER,
    BACKUP_AGAIN,
    BACKUP_END,
};

/* Times are ms since 1970, all by the clock of the kvctl that wrote. */
struct backup_head {
    uint32_t level; /* Of the cluster. */
    uint64_t id;    /* Of this backup; above 0. */
    uint64_t cluster;
    uint64_t began_ms;
};

struct backup_end {
    uint64_t moment_ms;
    uint64_t took_us;       /* How long the moment lasted. */
    uint64_t rev;           /* The highest of all groups. */
    char w[BACKUP_W_BYTES]; /* "2 of 3"; printable ASCII. */
};

struct backup_line {
    enum backup_kind kind;
    struct kv_view key;   /* KEY, GONE, FILTER; USER: the name; AGAIN: why. */
    struct kv_view value; /* KEY, FILTER; USER: the row. */
    uint64_t rev;         /* KEY, GONE */
    uint64_t until_ms;    /* KEY: when it ends, perhaps before the moment; 0: never. */
    uint64_t part;        /* FILTER; below 2^63. */
    /* Set by the reader, for KEY and GONE. False: no line above has this key, nor a
     * higher one. */
    bool is_later;
};

/* Since the head, or the last AGAIN. */
struct backup_counts {
    uint64_t keys;    /* Lines KEY that are not `is_later`, */
    uint64_t changes; /* and all other lines KEY and GONE. */
    uint64_t users, parts;
};

/* What writer and reader both keep. */
struct backup_tally {
    uint64_t lines, bytes; /* So far; a reader counts empty lines, too. */
    uint64_t hash;
    struct backup_counts counts;
    size_t highest_len;
    uint8_t highest[KV_KEY_BYTES_MAX]; /* Key. */
};

/* Below LEVEL_NUMBERS nodes report at most UINT32_MAX ms of a TTL. Returns true if the
 * line's key may therefore have had a longer TTL than the line records. */
bool backup_ttl_is_capped(const struct backup_head *head,
                          const struct backup_line *line);

/* "2026-12-20T03:00:41.207Z" */
void backup_time_text(uint64_t ms, char out[BACKUP_TIME_BYTES]);

/* ---- writing; `out` remembers if it had no room ---- */

struct backup_writer {
    struct buf *out; /* Its owner may take bytes away between two calls. */
    struct backup_tally tally;
    uint64_t checked_bytes;
};

/* Begins anew. */
void backup_write_head(struct backup_writer *w, struct buf *out,
                       const struct backup_head *head);
/* Any kind but HEAD and END. */
void backup_write_line(struct backup_writer *w, const struct backup_line *line);
void backup_write_end(struct backup_writer *w, const struct backup_end *end);

/* ---- reading ---- */

struct backup_reader {
    struct backup_head head; /* From the line HEAD on, */
    struct backup_end end;   /* and from END on. */
    struct backup_tally tally;
    char why[256]; /* Of a failure: "not whole: it stops behind line 812". */
    /* Its own: */
    int fd;
    bool has_head, is_drained;
    uint64_t checked_lines;
    uint8_t *text; /* [at, len) is read and not looked at. */
    size_t at, len;
    uint8_t *bytes; /* What was base64. */
    json_t *json;
};

/* Do these first bytes of a file, 32 or all that it has, look like a backup's? */
bool backup_is_one(struct kv_view first);

/* Reads from where `fd` stands, which stays the caller's; `first`, up to 1 MiB, is what
 * was taken from it before. False: see `why`. Close it in both cases. */
bool backup_reader_open(struct backup_reader *r, int fd, struct kv_view first);
void backup_reader_close(struct backup_reader *r);

/* The next line, HEAD first and END last; its views hold until the next call. Only END
 * says that the lines before it were right, and that nothing follows. False: see `why`
 * (the status for that is CTL_DATA). Not to be called behind either. */
bool backup_read(struct backup_reader *r, struct backup_line *out);

#endif
