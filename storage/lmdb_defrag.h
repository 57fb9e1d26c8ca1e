/* storage/lmdb_defrag.h - online defragmentation of an LMDB environment.
 *
 * LMDB reuses free pages but never shortens its file. Defragmentation copies the rows
 * into a new environment in the subdirectory defrag/ and renames that over the old one.
 * The copy proceeds in bounded steps in key order, between other writes. Writers report
 * the keys that they change, and each step first copies those rows again.
 * mdb_env_copy2() is of no use here: it would stop all writes for the whole copy.
 *
 * The last step runs without a write in between, in this order:
 *
 *   1. Copy the remaining rows and the small databases, and commit with marks. Both
 *      files are durable now and have the same contents.
 *   2. Swap the environments in memory, at a moment when no reader is reading.
 *   3. Rename the copy over data.mdb.
 *   4. Sync the directory.
 *
 * A crash before 3 leaves the old file, which has every commit; the next open deletes
 * defrag/. A crash between 3 and 4 leaves either file, and by 1 they are equal. Writes
 * continue only after 4, so none can go to a file that may still lose its name. If the
 * process is killed between 3 and 4, lmdb_env_open() syncs the directory before the
 * first write. A failure in 3 or 4 is fatal; an earlier one only discards the copy.
 *
 * Threads:  all functions count as writers of the environment: one at a time.
 */
#ifndef KV_STORAGE_LMDB_DEFRAG_H
#define KV_STORAGE_LMDB_DEFRAG_H

#include "storage/lmdb_env.h"

/* Creates an empty copy of `e` and sets e->defrag. Returns 0, or an error of
 * lmdb_env_open() and leaves nothing behind. */
KV_MUST_CHECK int lmdb_defrag_begin(struct lmdb_env *e);

/* Returns true if the rest of the copy fits on the disk, counting up to half of the
 * ballast as available. */
bool lmdb_defrag_fits(struct lmdb_env *e);

/* Reports that a write changes or deletes `key` in the database LMDB_BULK. Every such
 * write must call this. */
void lmdb_defrag_note(struct lmdb_env *e, const MDB_val *key);

/* Copies the changed rows and about `step_bytes` of further rows. Returns 0 if the copy
 * is complete (1 above), KV_EAGAIN if it is not, or an error that affects only the
 * copy: KV_ENOSPACE, KV_ENOMEM, KV_EIO; KV_EDAMAGED or KV_ELOST if the file of `e` is
 * faulty. */
KV_MUST_CHECK int lmdb_defrag_step(struct lmdb_env *e, uint64_t step_bytes);

/* Returns the environment of the copy. */
struct lmdb_env *lmdb_defrag_copy(struct lmdb_env *e);

/* Replaces the file by the copy (2 to 4 above). Must directly follow a step that
 * returned 0. `swapped` and `ctx` are as for lmdb_env_swap(). Returns 0; KV_EAGAIN if
 * readers were reading, and another step must come first; or KV_EIO, which is fatal. */
KV_MUST_CHECK int lmdb_defrag_switch(struct lmdb_env *e, void (*swapped)(void *ctx),
                                     void *ctx);

/* Clears e->defrag and returns it for lmdb_defrag_free(); NULL if there is none. */
struct lmdb_defrag *lmdb_defrag_take(struct lmdb_env *e);

/* Deletes the file that is not in use: the copy, or after a switch the old file. This
 * can be slow, and may run concurrently with writes. `d` may be NULL. */
void lmdb_defrag_free(struct lmdb_defrag *d);

/* Deletes what an interrupted defragmentation left in the directory `name`. */
void lmdb_defrag_clear(int dir_fd, const char *name);

#endif
