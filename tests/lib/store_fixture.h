/* tests/lib/store_fixture.h - shared fixture for the tests of storage/.
 *
 * Functions fail the current cmocka test on any unexpected error.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_LIB_STORE_FIXTURE_H
#define KV_TESTS_LIB_STORE_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "storage/lmdb_store.h"
#include "tests/lib/log_damage.h"
#include "tests/lib/mem_store.h"
#include "tests/lib/store_dir.h"
#include "tests/lib/store_model.h"

enum {
    HISTORY_ENTRIES = 64,
    LMDB_PAGE = LMDB_PAGE_BYTES_MIN,
    DAMAGE_GROUPS = MODEL_PRINT_GROUPS,
    DAMAGE_READS_MAX = 8192,
    DAMAGE_BLOCK_BYTES = 4096,
};

/* ---- a store on disk or in memory ---- */

struct fixture {
    struct mem_store *disk; /* NULL for the LMDB store. */
    char dir[STORE_DIR_BYTES];
    struct store *s;
    struct arena arena;
};

void fixture_open(struct fixture *f, bool in_memory);
int fixture_reopen(struct fixture *f);
void fixture_close(struct fixture *f);

/* cmocka hooks; *state is a struct fixture. */
int fixture_setup_memory(void **state);
int fixture_setup_lmdb(void **state);
int fixture_teardown(void **state);

#define ON_LMDB(test) \
    cmocka_unit_test_setup_teardown(test, fixture_setup_lmdb, fixture_teardown)
#define ON_STORE(test, kind)                                                     \
    {                                                                            \
#test " (" #kind ")", test, fixture_setup_##kind, fixture_teardown, NULL \
    }
#define ON_BOTH(test) ON_STORE(test, memory), ON_STORE(test, lmdb)

struct log_state head_of(struct store *s, group_id group);
void sweep_all(struct store *s);

/* ---- files ---- */

struct temp_dir {
    char dir[STORE_DIR_BYTES];
    int fd;
};

void temp_dir_open(struct temp_dir *t);
void temp_dir_close(struct temp_dir *t);

/* Returns -1 if the file does not exist. */
int64_t size_at(int dir, const char *name);
/* Creates the file if necessary. */
void write_at(int dir, const char *name, int64_t offset, const void *data, size_t len);
void truncate_at(int dir, const char *name, int64_t bytes);

/* ---- log entries ---- */

/* A hash-chained sequence of entries; entry 0 is the empty base. */
struct history {
    struct raft_meta metas[HISTORY_ENTRIES + 1];
    struct kv_bytes records[HISTORY_ENTRIES + 1];
};

/* Creates or replaces entries [first, last]; their records live in `arena`. */
void history_make(struct history *h, struct arena *arena, raft_term term,
                  raft_index first, raft_index last, uint32_t payload_bytes);
struct raft_base history_base(const struct history *h, raft_index index);
struct log_write history_write(const struct history *h, group_id group,
                               raft_index first, raft_index last);
/* Writes each entry in its own commit. */
void history_store(const struct history *h, struct store *s, group_id group,
                   raft_index first, raft_index last);

/* ---- rows ---- */

/* Writes log entries 1 to 3 and the group's first checkpoint, with `count` rows whose
 * keys are fixture_key() of 2, 4, 6 and so on. Returns the stored meta. */
struct state_meta fixture_fill(struct fixture *f, group_id group, uint32_t count,
                               size_t value_bytes);
struct kv_bytes fixture_key(struct arena *arena, uint32_t number);
/* Returns the LMDB key of such a row. */
struct kv_bytes fixture_row_key(struct arena *arena, group_id group,
                                uint32_t generation, uint32_t number);

/* ---- LMDB databases, bypassing the store ---- */

/* Commits a value, or deletes the key if value.data is NULL. */
void table_put(struct lmdb_env *e, uint32_t table, struct kv_bytes key,
               struct kv_bytes value);
/* Returns a writable copy of a value, or NULL if the key does not exist. */
uint8_t *table_get(struct lmdb_env *e, uint32_t table, struct kv_bytes key,
                   struct arena *arena, size_t *out_len);
/* Flips a bit in the value's last byte. */
void table_flip(struct lmdb_env *e, uint32_t table, struct kv_bytes key,
                struct arena *arena);
/* The count includes the transaction mark. */
size_t table_count(struct lmdb_env *e, uint32_t table);

/* ---- damaged copies of a store (store_fixture_damage.c) ---- */

/* The result of reading everything in a store. */
struct damage_reads {
    struct {
        int rc;
        uint64_t hash; /* Of the returned data. */
    } list[DAMAGE_READS_MAX];
    size_t count;
    struct log_state heads[DAMAGE_GROUPS]; /* Determine which entries are read. */
};

struct damage {
    char whole[STORE_DIR_BYTES]; /* The intact store. */
    char dir[STORE_DIR_BYTES];   /* The copy to damage. */
    /* After damage_open_tracked(): a directory whose files journal, log and state have
     * the bytes that each block had before its last change. */
    char previous[STORE_DIR_BYTES];
    struct damage_reads want;
    const char *later; /* If set, this file is damaged after the store is opened. */
    off_t later_block;
    uint64_t later_bit;
    group_id later_group; /* The group that the scrubber must then report. */
    uint64_t right, errors, refused, died, wrong; /* Outcomes of damage_check(). */
    char note[200];                               /* `what` of the first wrong one. */
};

/* Builds the intact store. The `commits` term changes at its end push earlier entries
 * out of the journal if there are enough of them. */
void damage_open(struct damage *d, uint32_t commits);
/* The same, and fills d->previous. */
void damage_open_tracked(struct damage *d, uint32_t commits);
void damage_close(struct damage *d);
/* Replaces d->dir by a fresh copy of the intact store. */
void damage_restore(struct damage *d);
/* Opens and reads d->dir in a child process, and counts the outcome. Every read must
 * return the right data or an error; a crash inside LMDB counts as `died`. */
void damage_check(struct damage *d, const char *what);

/* `name` is relative to d->dir. */
int damage_file_open(const struct damage *d, const char *name);
off_t damage_blocks(const struct damage *d, const char *name);
bool damage_block_is_zero(const struct damage *d, const char *name, off_t block);
/* Flips one bit of a block, or zeroes the block if `bit` is UINT64_MAX. */
void damage_block(const struct damage *d, const char *name, off_t block, uint64_t bit);
/* Gives a block its previous bytes. Returns false, and changes nothing, if that would
 * equal zeroing it, or undo the file's last commit, which nothing can reveal. */
bool damage_block_revert(const struct damage *d, const char *name, off_t block);

#endif
