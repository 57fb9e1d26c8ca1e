/* tests/lib/store_dir.h - temporary folders with a store in them.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_LIB_STORE_DIR_H
#define KV_TESTS_LIB_STORE_DIR_H

#include "storage/store.h"

enum {
    STORE_DIR_BYTES = 256,
    STORE_DIR_GROUPS = 5, /* Of a small store: tests use the last one, too. */
    STORE_DIR_JOURNAL_BYTES = 256 * 1024, /* Of a store that store_dir_open() makes. */
};

/* Sanitizers make mapping and unmapping slow: tests that open thousands of stores do a
 * part of it there, and all of it in the other builds. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define STORE_DIR_SLOW 1
#else
#define STORE_DIR_SLOW 0
#endif

/* ThreadSanitizer looks for races, and finds none in one thread: there, tests with one
 * thread that go through thousands of stores take every eighth. */
#ifdef __SANITIZE_THREAD__
#define STORE_DIR_STRIDE 8
#else
#define STORE_DIR_STRIDE 1
#endif

/* Makes an empty folder below $TMPDIR or /tmp. Ends the test program when it cannot. */
void store_dir_make(char path[STORE_DIR_BYTES]);

/* The same, in memory where the system has /dev/shm: for tests that build thousands of
 * folders and sync none of them. */
void store_dir_make_fast(char path[STORE_DIR_BYTES]);

/* Copies the files of a folder and of the folders in it. */
void store_dir_copy(const char *from, const char *to);

/* Looks for what the folder of a store that was closed must not hold: unfinished files,
 * anything unknown. Returns its name, below the folder, in a buffer of its own; NULL:
 * there is nothing of that kind. */
const char *store_dir_stray(const char *path);

/* The name of the log's journal, below the folder, in a buffer of its own. */
const char *store_dir_journal(const char *path);

/* Deletes a folder and all below it. */
void store_dir_remove(const char *path);

/* Takes a step of the log's sweep or, once that is complete, of the state's. */
int store_sweep_step(struct store *s, bool *out_more);

/* store_open(); closing that store ends the test program if a stray file is left, or
 * a snapshot that the store does not know of. */
KV_MUST_CHECK int store_dir_open_as(const struct store_options *o, struct store **out,
                                    char *text, size_t text_bytes);

/* Its closing ends nothing any more: the caller has another way. */
void store_dir_forget(struct store *s);

/* Opens a small store there in the same way: 64 MiB maps, 64 KiB reserve, a small
 * journal, snapshots in steps of 16 KiB. Returns store_open()'s code. */
KV_MUST_CHECK int store_dir_open(const char *path, struct store **out);

/* The same with a quota for log and state; 0: the usual one. */
KV_MUST_CHECK int store_dir_open_quota(const char *path, uint64_t quota_bytes,
                                       struct store **out);

/* The same with store_options.journal_bytes. */
KV_MUST_CHECK int store_dir_open_journal(const char *path, uint64_t journal_bytes,
                                         struct store **out);

/* Deletes the log's journal files. Returns how many there were. */
size_t store_dir_journals_remove(const char *path);

/* Calls log_flush until it has no more to do. */
KV_MUST_CHECK int store_dir_flush(struct store *s);

/* snapshot_make and install of any store, with all their steps. */
KV_MUST_CHECK int store_dir_snapshot(struct store *s, group_id group,
                                     struct raft_snapshot *out);
KV_MUST_CHECK int store_dir_install(struct store *s, group_id group,
                                    const struct raft_snapshot *snap);

#endif
