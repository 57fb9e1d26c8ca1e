/* client/kvctl/backup/restore.h - a backup on its way back: `restore`, `drill`,
 * `import`.
 *
 *   source ──► keys as of the moment ──► putter ──► cluster ──► read back, compared
 *
 * A source is read to its end, with all checks, before its first key is handed out.
 * Functions that return int give CTL_OK, or a status after a message.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_BACKUP_RESTORE_H
#define KV_CLIENT_KVCTL_BACKUP_RESTORE_H

#include "client/kvctl/backup/backup_file.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/scan.h"

/* ---- restore_later.c: which line of a key is its last; pure ---- */

struct later_row {
    uint64_t hash[2]; /* Of the key. */
    uint64_t line;
};

/* Zeroed, it is empty. Takes 24 bytes for each key, and up to as many in reserve. */
struct later {
    struct later_row *rows;
    size_t count, cap;
};

/* Lines come in ascending order. False: no memory. */
bool later_add(struct later *l, struct kv_view key, uint64_t line);
/* Behind the last later_add(). */
void later_end(struct later *l);
/* Was a line behind this one added for the key? */
bool later_has(const struct later *l, struct kv_view key, uint64_t line);
void later_close(struct later *l);

/* ---- restore_source.c ---- */

struct source {
    struct ctl *ctl;
    const char *name; /* For messages, */
    const char *word; /* and for commands in them. */
    struct backup_head head;
    struct backup_end end;
    uint64_t bytes;
    struct buf users;      /* A table of rpc/user.h, in the order of the file. */
    uint64_t until_ms_max; /* The latest expiry time; 0: no key has a TTL. */
    int fd;                /* Its own; it can be read again from `begin`. */
    off_t begin;
    uint64_t void_lines; /* They stand above an "again". */
    uint64_t hash;       /* Of the first reading. */
    uint64_t at;         /* Bytes that a walk has behind it. */
    struct later later;
};

/* Opens the file, or stdin for "-"; *out_fd is the caller's to close. */
int source_file(struct ctl *ctl, const char *path, int *out_fd);
/* Reads and checks all of a backup; `first` was taken from `fd` before. A pipe is
 * copied to a file without a name. Close the source also after a failure. */
int source_open(struct source *s, struct ctl *ctl, const char *path, int fd,
                struct kv_view first);
void source_close(struct source *s);

/* Tells each key once, as it was at the moment, and the rows of filters, until `take`
 * fails. */
int source_walk(struct source *s, int (*take)(void *ctx, const struct backup_line *l),
                void *ctx);

/* $TMPDIR, or where large files may lie for a while. */
const char *source_dir(void);

/* ---- restore_filter.c ---- */

/* The Bloom filters of one walk. Zeroed, there are none. */
struct filters {
    json_t *heads;    /* Not begun yet: key -> [hash of the head, is it empty?] */
    struct buf parts; /* Of this one, not sent yet: */
    uint8_t key[KV_KEY_BYTES_MAX];
    size_t key_len;
    bool is_wanted;
};

bool filter_is_head(struct kv_view value);
/* Of a head, without what loading changes. */
uint64_t filter_hash(struct kv_view value, uint64_t seed);
/* For each key that is put. */
int filters_note(struct filters *f, const struct backup_line *l);
/* For each row, once no put is under way. */
int filters_put(struct filters *f, struct ctl *ctl, const struct backup_line *l);
/* Loads the rest, unless `status` is a failure, and forgets all. */
int filters_end(struct filters *f, struct ctl *ctl, int status);

/* ---- restore_put.c ---- */

/* Of keys and their values, in any order. */
struct sum {
    uint64_t count, hash;
};

void sum_add(struct sum *s, struct kv_view key, struct kv_view value);

struct putter_slot;

/* Puts under way at ctl's client, which is on ctl's loop. */
struct putter {
    struct ctl *ctl;
    const struct source *source;
    struct kv_request put; /* What all of them have, as if_rev. */
    bool reads_back;       /* Each key that ends, right behind its put. */
    uint64_t done, there;  /* Put; not put, because of if_rev. */
    uint64_t capped;       /* Keys for which backup_ttl_is_capped() is true. */
    struct filters filters;
    struct ctl_progress progress;
    int status; /* The first failure. */
    struct putter_slot *free;
    uint32_t flight;
    uint64_t flight_bytes, turns;
};

/* Takes --flight. The putter has to outlive ctl's client. */
int putter_init(struct putter *p, struct ctl *ctl, const struct source *source);
/* Starts the put of a key, with the time that it had left; or of a row of a filter. */
int putter_put(struct putter *p, const struct backup_line *l);
/* Lets calls go on; for lines that are not put. */
int putter_turn(struct putter *p);
/* Waits for what is under way. `status` is that of the walk, and goes first. */
int putter_end(struct putter *p, int status);
/* Says what did not come along whole. */
void putter_tell(const struct putter *p);

/* One call, with the timeout for itself and no fence. */
int restore_call(struct ctl *ctl, struct kv_request request,
                 const struct kv_result **out);
/* "1,204,112 keys", or for NULL the number alone; in the arena. */
const char *restore_count(struct ctl *ctl, uint64_t count, const char *one);

/* ---- restore_fill.c ---- */

/* Puts all keys into a cluster that has no others, reads them back and compares.
 * `goes_on`: some may be there. *out_keys: how many the backup has. */
int restore_fill(struct putter *p, struct source *s, bool goes_on, uint64_t *out_keys);

/* ---- restore_users.c ---- */

/* Those of the backup, without the rows of root and nodes. */
uint32_t restore_users_count(const struct source *s);
/* Could they be put into this cluster? */
int restore_users_check(struct ctl *ctl, const struct source *s);
/* Puts them, and appends their names to one of two lists. */
int restore_users_put(struct ctl *ctl, const struct source *s, json_t *put,
                      json_t *kept);

/* ---- import_backup.c ---- */

/* `import` of a backup, of which `first` was read. ctl has neither loop nor client. */
int import_backup(struct ctl *ctl, int fd, struct kv_view first);

#endif
