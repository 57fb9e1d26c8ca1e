/* tests/lib/mem_store_parts.h - what the files of mem_store share.
 */
#ifndef KV_TESTS_LIB_MEM_STORE_PARTS_H
#define KV_TESTS_LIB_MEM_STORE_PARTS_H

#include <pthread.h>

#include "common/util/buf.h"
#include "tests/lib/mem_store.h"

enum {
    MEM_PAGES = 8192, /* See mem_cold.c. */
    MEM_GROUPS_MAX = 4096,
    MEM_NOTES_MAX = 12,
};

/* One group's log. slots[begin + i] is the record of base.index + 1 + i. */
struct mem_log {
    struct log_state head; /* `last` is kept with every change. */
    bool hard_damaged;
    struct kv_bytes *slots; /* Owned records. */
    size_t begin, count, room;
};

/* A checkpointed row: never changed, shared by versions of the state. */
struct mem_row {
    uint32_t references;
    uint64_t hash; /* row_hash() when it was stored. */
    struct row row;
    uint8_t bytes[]; /* Key, then value. */
};

/* One version of a group's rows: ascending. */
struct mem_rows {
    struct mem_row **rows;
    size_t count;
};

/* Bytes of a snapshot file. */
struct mem_file {
    struct raft_snapshot about;
    uint8_t *data;
    size_t len, room;
};

struct mem_group {
    struct mem_log log;
    struct state_meta meta;
    bool was_state_lost; /* The state is absent while `meta` is zero. */
    struct mem_rows rows;
    struct mem_file made;
    struct mem_file received;
};

/* How to take back one group's share of a verb. Those of the log are many, so they are
 * small. */
enum mem_undo_kind {
    MEM_UNDO_LOG,      /* head, and the records that went away */
    MEM_UNDO_REPAIR,   /* one record */
    MEM_UNDO_ROWS,     /* meta and rows */
    MEM_UNDO_CHUNK,    /* the received file's length, or its whole former self */
    MEM_UNDO_IDENTITY, /* identity */
    MEM_UNDO_NOTE,     /* one note */
};

struct mem_undo_more {
    /* MEM_UNDO_ROWS */
    struct state_meta meta;
    struct mem_rows rows;
    bool has_rows; /* Else only the meta changed. */
    /* MEM_UNDO_CHUNK */
    struct mem_file file;
    bool has_file; /* Else only file.len counts. */
    /* MEM_UNDO_IDENTITY */
    struct store_identity identity;
    /* MEM_UNDO_NOTE */
    uint32_t note_at;
    struct kv_bytes note; /* Owned. */
};

/* What a node remembers for its own use. */
struct mem_note {
    const char *name;      /* A literal of the caller. */
    struct kv_bytes value; /* Owned; NULL: there is none. */
};

struct mem_audit_file {
    struct mem_audit_file *next;
    char name[40];
    size_t len;
    uint8_t data[];
};

struct mem_discarded_file {
    struct mem_discarded_file *next;
    char name[STORE_DISCARDED_NAME_BYTES + 32];
    struct buf bytes;
};

struct mem_history_file {
    struct mem_history_file *next;
    uint64_t number;
    struct buf bytes;
};

struct mem_undo {
    struct mem_undo *older;
    enum mem_undo_kind kind;
    enum mem_env env;
    uint64_t verb; /* Number of the verb that it belongs to. */
    struct mem_group *group;
    /* MEM_UNDO_LOG: what of [keep_begin, keep_end) is in the log is not new. */
    struct log_state head;
    bool hard_damaged;
    raft_index keep_begin, keep_end;
    struct kv_bytes *front, *back; /* Records that were before and behind it. */
    size_t front_count, back_count;
    /* MEM_UNDO_REPAIR */
    raft_index index;
    struct kv_bytes record;
    struct mem_undo_more *more; /* The other kinds: owned. */
};

struct mem_store {
    struct store base; /* First: store.h. */
    pthread_mutex_t lock;
    struct store_identity identity;
    struct mem_note notes[MEM_NOTES_MAX];
    struct mem_audit_file *audit;
    struct mem_history_file *history;
    struct mem_discarded_file *discarded, *partial;
    bool is_discarded_full, is_discarded_waived;
    uint64_t place;
    struct mem_group *groups[MEM_GROUPS_MAX];
    uint32_t groups_end;     /* Group numbers in use are below it. */
    struct mem_undo *newest; /* Since the last sync. */
    uint64_t verbs;          /* Writing verbs so far. */
    uint32_t pending[2];     /* Undoable verbs by environment. */
    bool hold;
    bool is_full;
    bool is_reserve_used;  /* is_full: urgent writes do not fit either. */
    uint32_t read_fail_in; /* Reading verbs until the one that fails; 0: none. */
    uint32_t cold_every;   /* One page of so many is missing; 0: none. */
    uint64_t coolings, pages_fetched, page_faults;
    uint8_t pages_loaded[MEM_PAGES / 8];
    uint32_t steps;         /* Of snapshot_make and install, but the last one. */
    uint32_t make_left;     /* Steps until it is made. */
    struct mem_file making; /* Its content; id 0: none is being made. */
    uint32_t install_left;
    bool is_installing;
    bool is_observed;    /* A test reads: no faults of reading verbs. */
    uint64_t faults_met; /* Verbs that met a fault. */
    uint32_t fail_in;    /* Writing verbs until the one that fails; 0: none. */
    int fail_code;
    bool fail_done;
    struct store_stats stats;
    group_id scrub_group; /* Where the scrubber goes on. */
    bool scrub_state;
    uint64_t scrub_at;
    uint64_t scrub_rounds;
    bool had_stale_rows; /* Rows and sums may differ without a bug. */
};

/* ---- mem_store.c ---- */

/* The group, made when it was never seen. */
struct mem_group *mem_store_group(struct mem_store *m, group_id group);

/* A new undo record of the verb under way, newest first. */
struct mem_undo *mem_store_undo_new(struct mem_store *m, enum mem_undo_kind kind,
                                    enum mem_env env, struct mem_group *g);

/* Everything goes but the identity; the directory lies in another place then. */
void mem_store_empty(struct mem_store *m);

/* Copies bytes into an object of their own. */
struct kv_bytes mem_store_copy(struct kv_bytes src);

/* ---- mem_notes.c ---- */

int mem_notes_load(struct mem_store *m, const char *name, uint8_t *out, size_t room,
                   size_t *out_bytes);
int mem_notes_save(struct mem_store *m, const char *name, struct kv_bytes value);
void mem_notes_undo(struct mem_store *m, struct mem_undo *u);
void mem_notes_forget(struct mem_undo *u);
void mem_notes_close(struct mem_store *m);

/* ---- mem_audit.c ---- */

int mem_audit_list(struct store *s, void (*found)(void *ctx, const char *name),
                   void *ctx);
int mem_audit_tail(struct store *s, const char *name, struct store_tail *io);
int mem_audit_append(struct store *s, const char *name, uint64_t offset,
                     struct kv_bytes bytes);
int mem_audit_cut(struct store *s, const char *name, uint64_t bytes);
void mem_audit_close(struct mem_store *m);

/* ---- mem_discarded.c ---- */

const char *mem_discarded_dir(struct store *s);
int mem_discarded_write(struct store *s, const struct store_discarded *w);
void mem_discarded_list(struct store *s, uint32_t node, store_discarded_fn *found,
                        void *ctx);

/* ---- mem_history.c ---- */

void mem_history_list(struct store *s, store_file_fn *found, void *ctx);
int mem_history_write(struct store *s, struct store_offset at, struct kv_bytes bytes);
int mem_history_read(struct store *s, struct store_offset at, uint8_t *out, size_t len);
void mem_history_trim(struct store *s, uint64_t first_file);

/* ---- mem_scrub.c ---- */

void mem_scrub_step(struct mem_store *m, size_t bytes, struct store_scrub *out);

/* ---- mem_log.c ---- */

int mem_log_apply(struct mem_store *m, const struct log_write *w);
int mem_log_repair(struct mem_store *m, group_id group, raft_index index,
                   struct kv_bytes record);
int mem_log_record(const struct mem_log *log, raft_index index, struct kv_bytes *out);
int mem_log_meta(const struct mem_log *log, raft_index index, struct raft_meta *out);
void mem_log_undo(struct mem_undo *u);
void mem_log_forget(struct mem_undo *u);
void mem_log_close(struct mem_log *log);

/* ---- mem_rows.c ---- */

int mem_rows_checkpoint(struct mem_store *m, group_id group, struct state_meta *io_meta,
                        const struct row *rows, size_t count);
/* The first row at or behind (kind, key). */
size_t mem_rows_seek(const struct mem_rows *v, uint8_t kind, struct kv_bytes key);
bool mem_rows_intact(const struct mem_row *row);
/* True if all rows are intact, and have the sums of the group's meta. */
bool mem_rows_add_up(const struct mem_group *g);
void mem_rows_drop(struct mem_rows *v);
/* Another version with the same rows. */
void mem_rows_share(struct mem_rows *to, const struct mem_rows *from);
int mem_rows_snapshot(const struct mem_group *g, group_id group, struct mem_file *f);
int mem_rows_chunk(struct mem_store *m, group_id group,
                   const struct raft_snapshot *snap, const struct raft_chunk *chunk);
/* The group's rows go, and its meta says so. */
void mem_rows_give_up(struct mem_store *m, struct mem_group *g);
int mem_rows_install(struct mem_store *m, group_id group,
                     const struct raft_snapshot *snap);
void mem_rows_undo(struct mem_undo *u);
void mem_rows_forget(struct mem_undo *u);
void mem_rows_file_close(struct mem_file *f);

/* ---- mem_cold.c ---- */

/* Counts and loads the missing pages of a read. The caller holds the lock. */
void mem_cold_read(struct mem_store *m, const struct store_span *span);
bool mem_span_is_warm(struct store *s, const struct store_span *span, uint64_t now_ms);
void mem_spans_warm(struct store *s, const struct store_span *first);
bool mem_all_is_warm(struct store *s);

#endif
