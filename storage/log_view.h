/* storage/log_view.h - reads the Raft logs of a data directory that is not open.
 *
 * A view has the entries of LMDB and of the journal, as the next start would find them.
 * It changes no file, and its memory does not grow with the entries in LMDB. While it
 * is open, no node can start on the directory.
 *
 * Threads: the main thread; opening forks (storage/store_verify.h). */
#ifndef KV_STORAGE_LOG_VIEW_H
#define KV_STORAGE_LOG_VIEW_H

#include "storage/store.h"

enum {
    LOG_VIEW_WHY_BYTES = 256
};

struct log_view;

/* Returns 0; KV_EEXIST if the directory is in use; KV_ENOTFOUND if it has no store;
 * KV_ENOMEM; or, with the file and the cause in `out_why`, KV_EDAMAGED if the log is
 * damaged or missing and KV_EFORMAT if it is unreadable for another reason. */
KV_MUST_CHECK int log_view_open(const char *dir, uint32_t groups_max,
                                struct log_view **out,
                                char out_why[LOG_VIEW_WHY_BYTES]);
void log_view_close(struct log_view *v);

/* Returns the id of the directory's node, or 0 if it has none. */
uint32_t log_view_node(const struct log_view *v);

/* The head is all zero for a group that was never written. */
void log_view_head(struct log_view *v, group_id group, struct log_state *out);

/* Reads and verifies an entry. Its payload is valid until the next call. Errors as
 * disklog_find(). */
KV_MUST_CHECK int log_view_entry(struct log_view *v, group_id group, raft_index index,
                                 struct raft_entry *out);

/* Reads the record of the group's last checkpoint, which is all zero if there was none.
 * Returns false if the state's file or that record is unreadable. */
bool log_view_checkpoint(const struct log_view *v, group_id group,
                         struct state_meta *out);

/* Reads a note from log/notes into `arena`. Returns false if it is not available. */
bool log_view_note(const struct log_view *v, const char *name, struct arena *arena,
                   struct kv_bytes *out);

#endif
