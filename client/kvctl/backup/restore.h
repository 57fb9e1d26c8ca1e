/* client/kvctl/backup/restore.h - loads a backup into a cluster, for `restore`, `backup
 * drill` and `import`.
 *
 *   source ──► final state of each key ──► putter ──► cluster ──► verification
 *
 * A source is read and verified completely before it yields its first key. Functions
 * that return int return CTL_OK, or a status after a message. Single-threaded. */
#ifndef KV_CLIENT_KVCTL_BACKUP_RESTORE_H
#define KV_CLIENT_KVCTL_BACKUP_RESTORE_H

#include "client/kvctl/backup/backup_dir.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/backup/flight.h"
#include "client/kvctl/backup/update.h"
#include "client/kvctl/core/scan.h"

/* ---- restore_later.c: finds the last line for each key; no I/O ---- */

struct later_row {
    uint64_t hash[2]; /* Of the key. */
    uint64_t line;
};

/* A zeroed struct is empty. Uses 24 bytes per key, and at most as much again in unused
 * capacity. */
struct later {
    struct later_row *rows;
    size_t count, cap;
};

/* Add lines in ascending order. Returns false if out of memory. */
bool later_add(struct later *l, struct kv_view key, uint64_t line);
/* Call after the last later_add() and before later_has(). */
void later_end(struct later *l);
/* True if a line after `line` was added for the key. */
bool later_has(const struct later *l, struct kv_view key, uint64_t line);
void later_close(struct later *l);

/* ---- restore_source.c ---- */

struct source {
    struct ctl *ctl;
    const char *name;      /* The file's name, escaped for messages. */
    const char *word;      /* The arguments that select it, quoted for a shell. */
    struct kv_view prefix; /* Of the keys that it yields. */
    struct backup_header header;
    struct backup_end end;
    uint64_t bytes;
    struct buf users;      /* An encoded user table, in file order. */
    uint64_t until_ms_max; /* The latest expiry time; 0: no key has a TTL. */
    int fd;                /* Of a single file; owned; seekable to `begin`. */
    off_t begin;
    struct backup_dir dir; /* Of a continuous backup; `path` is NULL otherwise. */
    size_t base, last;     /* The first and last of its files that are needed. */
    uint64_t void_lines;   /* Lines up to the last "again", which are ignored. */
    uint64_t hash;         /* A single file's checksum from the verification pass. */
    uint64_t at;           /* Bytes that the current walk has read. */
    struct later later, later_rows; /* Of keys, and of the rows of Bloom filters. */
    json_t *rows_of_users;          /* Name -> row, during the verification pass. */
};

/* Returns the time that the source's state is shown as. */
uint64_t source_time_ms(const struct source *s);
/* Returns a remark to print after the time of a point whose interval is long, or "". */
const char *source_time_remark(struct ctl *ctl, const struct backup_end *end);
/* Returns the highest revision that the file, or any point of the directory,
 * records. */
uint64_t source_rev_max(const struct source *s);
/* For a continuous backup, adds the fields of backup_point_json(). */
void source_time_json(const struct source *s, json_t *object);

/* Opens the file or directory, or stdin for "-", and checks --at. The caller closes
 * *out_fd. */
int source_file(struct ctl *ctl, const char *path, int *out_fd);
/* Reads and verifies a whole backup. `first` holds the bytes already read from `fd`. A
 * pipe is copied to an unlinked temporary file. In a directory, chooses a recovery
 * point by --at and prints it. Call source_close() even after a failure. */
int source_open(struct source *s, struct ctl *ctl, const char *path, int fd,
                struct kv_view first);
/* Like source_open(), but decodes only the keys with the borrowed `prefix`. The
 * checksums of all lines are still verified. */
int source_open_prefix(struct source *s, struct ctl *ctl, const char *path, int fd,
                       struct kv_view first, struct kv_view prefix);
void source_close(struct source *s);

/* Calls `take` once for each key, with its final state, and then for each row of a
 * Bloom filter. Lines outside the prefix come as BACKUP_SKIPPED, so that `take` can run
 * its event loop. Stops when `take` fails. */
int source_walk(struct source *s, int (*take)(void *ctx, const struct backup_line *l),
                void *ctx);

/* Returns the directory for large temporary files: $TMPDIR, or /var/tmp. */
const char *source_dir(void);
/* Creates a private file there. It is unlinked, so it disappears however kvctl exits.
 * Returns its descriptor, or -1 with errno. */
int source_temporary_open(void);

/* ---- restore_filter.c ---- */

/* The Bloom filters of one walk. A zeroed struct is empty. */
struct filters {
    json_t *heads;    /* Key -> [hash of the head, is empty]. */
    json_t *unloaded; /* The keys of `heads` for which no row has come. */
    struct buf parts; /* Unsent rows of the current filter, `key`. */
    uint8_t key[KV_KEY_BYTES_MAX];
    size_t key_len;
    bool is_wanted;
    json_t *added; /* Key -> part -> the unsent bits of lines with `is_bits`. */
    size_t added_rows;
};

bool filter_is_head(struct kv_view value);
/* Hashes a filter's head without its ID, which loading changes. */
uint64_t filter_hash(struct kv_view value, uint64_t seed);
/* Call for each key that is put. */
int filters_note(struct filters *f, const struct backup_line *l);
/* Call for each row of a filter, with no put in flight. */
int filters_put(struct filters *f, struct ctl *ctl, const struct backup_line *l);
/* Loads the remaining rows unless `status` is a failure, and resets *f. */
int filters_end(struct filters *f, struct ctl *ctl, int status);

/* ---- restore_put.c ---- */

/* An order-independent checksum of keys and values. */
struct sum {
    uint64_t count, hash;
};

void sum_add(struct sum *s, struct kv_view key, struct kv_view value);

struct putter_slot;

/* Pipelines puts through ctl's client, which must run on ctl's loop. */
struct putter {
    struct ctl *ctl;
    const struct source *source;
    struct kv_request put;  /* Template for all puts. */
    bool reads_back;        /* Verify each key with a TTL right after its put. */
    bool keeps_expiry;      /* Keys expire when they would have without the backup. */
    uint64_t expired;       /* Keys skipped because that time has passed. */
    struct updates updates; /* Blind, unless the caller changes that. */
    uint64_t capped;        /* Keys for which backup_ttl_is_capped() is true. */
    struct filters filters;
    struct ctl_progress progress;
    int status; /* The first failure. */
    struct putter_slot *free;
    struct flight flight;
    uint64_t turns;
};

/* Parses --flight. The putter must outlive ctl's client. */
int putter_init(struct putter *p, struct ctl *ctl, const struct source *source);
/* Starts the put of a key with its remaining TTL, or loads a row of a filter. */
int putter_put(struct putter *p, const struct backup_line *l);
/* Keeps the event loop running. Call for each line that is not put. */
int putter_turn(struct putter *p);
/* Waits for the puts in flight. A failure in `status`, the walk's result, takes
 * precedence over the putter's. */
int putter_end(struct putter *p, int status);
/* Warns about keys whose TTL the backup may have capped. */
void putter_warn(const struct putter *p);

/* Sends one request, with a full timeout and no fencing token. */
int restore_call(struct ctl *ctl, struct kv_request request,
                 const struct kv_result **out);
/* Returns a string such as "1,204,112 keys" in ctl->arena; only the number if `one` is
 * NULL. */
const char *restore_count(struct ctl *ctl, uint64_t count, const char *one);

/* ---- restore_fill.c ---- */

/* Puts all keys into a cluster that has no other keys, then reads them back and
 * compares. With `is_resumed`, some may already exist. Sets *out_keys to the number of
 * keys in the backup. */
int restore_fill(struct putter *p, struct source *s, bool is_resumed,
                 uint64_t *out_keys);

/* ---- restore_users.c ---- */

/* Counts the backup's users, excluding root and nodes. */
uint32_t restore_users_count(const struct source *s);
/* Fails if the backup has users and kvctl is not logged in. */
int restore_users_check(struct ctl *ctl, const struct source *s);
/* Creates the users. Appends each name to `put`, or to `kept` if the cluster's row was
 * left unchanged. */
int restore_users_put(struct ctl *ctl, const struct source *s, json_t *put,
                      json_t *kept);

/* ---- import_backup.c ---- */

/* Imports a backup, of which `first` was already read. ctl must have no loop or client
 * yet. */
int import_backup(struct ctl *ctl, int fd, struct kv_view first);

#endif
