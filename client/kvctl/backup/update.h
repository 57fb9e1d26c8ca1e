/* client/kvctl/backup/update.h - the put of an import, which leaves an unchanged key
 * alone, and writes nothing in a dry run.
 *
 * A linearizable get precedes the put. Leaving the key alone is then the same as
 * writing its value at the time of the get, but wakes no watcher. The get carries the
 * put's fence, so that earlier holders of the lock cannot write the key afterwards.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_BACKUP_UPDATE_H
#define KV_CLIENT_KVCTL_BACKUP_UPDATE_H

#include "client/kvctl/core/ctl.h"

enum update_kind {
    UPDATE_NEW,
    UPDATE_CHANGED,   /* Or the user may not read the key. */
    UPDATE_UNCHANGED, /* It has the value, and neither it nor the put has a TTL. */
    UPDATE_PRESENT,   /* --missing leaves it out. */
};

/* The options and counts of one import. */
struct updates {
    struct ctl *ctl;
    bool is_dry_run;
    bool is_blind;    /* No get precedes a put. A refused get sets this. */
    bool is_unknown;  /* One transaction has written either all keys or none. */
    uint64_t written; /* In a dry run: would have been written. */
    uint64_t unchanged, present;
    struct update *waiting; /* Puts that follow a get, until a connection has room. */
};

struct updates updates_of(struct ctl *ctl);

/* Returns the get that precedes `put`. */
struct kv_request update_get(const struct updates *u, const struct kv_request *put);
/* Returns true if the import can go on after this result of that get. */
bool update_get_is_usable(const struct updates *u, const struct kv_result *got);
enum update_kind update_kind_of(const struct kv_request *put,
                                const struct kv_result *got);
bool update_writes(enum update_kind kind);
/* Counts a key that is done. A dry run also prints the keys that it would write. */
void update_count(struct updates *u, struct kv_view key, enum update_kind kind);

/* Like kv_start() of `put`. `done` gets the result of the last request, after the key
 * has been counted. The put's key and value are copied; its fences are borrowed. */
int update_start(struct updates *u, struct kv_client *client, struct kv_request put,
                 kv_callback done, void *ctx);

/* Returns the summary's beginning, such as "3 keys imported; 2 unchanged". `written` is
 * the number with its unit. */
const char *updates_text(const struct updates *u, const char *written);

#endif
