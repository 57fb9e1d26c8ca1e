/* storage/datadir.h - the data folder itself: is it ours, and is it fit?
 *
 * Looked at before anything in it is opened, so that what a person can mend is said in
 * one line, and so that nothing of another program is ever changed.
 *
 * Threads:  the one that opens.
 */
#ifndef KV_STORAGE_DATADIR_H
#define KV_STORAGE_DATADIR_H

#include "storage/lmdb_store.h"
#include "storage/store.h"

/* One open under way, and what to say when it fails. */
struct opening {
    const struct store_options *o;
    struct lmdb_store *ls;
    char *text;
    size_t text_bytes;
};

/* Writes the line for the operator; returns `code`. */
KV_PRINTF(3, 4)
int open_failed(const struct opening *op, int code, const char *format, ...);

/* Completes the line of an open that failed with `code` and the errno `os_error`: says
 * which kind of space has run out, or adds the system's error. Returns `code`, or
 * KV_ENOSPACE if a write failed for lack of space. */
int datadir_explain(const struct opening *op, int code, int os_error);

/* Makes the folder if it is missing, takes its lock, and looks at what lies in it.
 * *out_is_new: nothing of a store was there, or one that was never finished.
 * 0, KV_EEXIST, KV_EINVAL, KV_ENOSPACE, KV_EIO. */
KV_MUST_CHECK int folder_open(const struct opening *op, bool *out_is_new);

/* Behind the log, before the state of a new folder: deletes the state's files if the
 * log proves that they were never finished. 0, KV_EIO. */
KV_MUST_CHECK int datadir_clear(const struct opening *op);

/* The new folder is whole. 0, KV_EIO. */
KV_MUST_CHECK int datadir_finish(const struct opening *op);

/* Writes what an operator should know of an open store's folder, a line each. */
void datadir_warn(const struct opening *op);

#endif
