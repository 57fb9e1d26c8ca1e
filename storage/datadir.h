/* storage/datadir.h - creates, locks and validates the data directory.
 *
 * The checks run before the store opens any file, so that a problem which an operator
 * can fix is reported in one line, and files of other programs are never modified.
 *
 * Threads: the thread that calls store_open(). */
#ifndef KV_STORAGE_DATADIR_H
#define KV_STORAGE_DATADIR_H

#include "storage/lmdb_store.h"
#include "storage/store.h"

/* A store_open() call in progress, with its buffer for the error or the warnings. */
struct opening {
    const struct store_options *o;
    struct lmdb_store *ls;
    char *text;
    size_t text_bytes;
};

/* Writes the error message and returns `code`. */
KV_PRINTF(3, 4)
int open_failed(const struct opening *op, int code, const char *format, ...);

/* Completes the message of an open that failed with `code` and errno `os_error`: names
 * the exhausted resource or appends the system's error. Returns `code`, or KV_ENOSPACE
 * if a write failed for lack of space. */
int datadir_explain(const struct opening *op, int code, int os_error);

/* Creates the directory if it is missing, locks it and validates its contents. Sets
 * *out_is_new if it holds no store, or an incompletely initialized one. Returns 0,
 * KV_EEXIST (locked), KV_EINVAL, KV_ENOSPACE or KV_EIO. */
KV_MUST_CHECK int datadir_open(const struct opening *op, bool *out_is_new);

/* Deletes the state files if the log proves that their initialization never completed.
 * Call between opening the log and the state. Returns 0, KV_ENOSPACE or KV_EIO. */
KV_MUST_CHECK int datadir_clear(const struct opening *op);

/* Durably marks a new directory as initialized. Returns 0, KV_ENOSPACE or KV_EIO. */
KV_MUST_CHECK int datadir_finish(const struct opening *op);

/* Writes warnings about the directory of an open store, one per line. */
void datadir_warn(const struct opening *op);

#endif
