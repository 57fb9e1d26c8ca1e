/* storage/failpoint.h - named places at which a test lets the process die.
 *
 * Test builds only (KV_FAILPOINTS: MODE=debug, asan, mutants); elsewhere KV_FAILPOINT()
 * is the constant 0 and nothing of it is compiled. Each durable step, and each step
 * from which others or clients learn something, has a name in the list below.
 *
 *     KVD_FAILPOINTS=NAME=ACTION[@N[..]],... kvd ...     armed at the start
 *     curl HOST:HTTPPORT/debug/failpoints?NAME=ACTION    while it runs
 *     kvd --failpoints                                   prints the list
 *
 * ACTION   panic (ends the process at once, as kill -9 does), sleep:MS, error (KV_EIO),
 *          nospace (KV_ENOSPACE), torn (writes a half, then panic), off.
 * N        from now on the N-th time it is reached (default 1); "..": and always then.
 *
 * error and nospace work where the result is looked at, torn where something is
 * written; elsewhere arming them fails.
 *
 * Threads:  any.
 */
#ifndef KV_STORAGE_FAILPOINT_H
#define KV_STORAGE_FAILPOINT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* What an armed point can do besides panic, sleep and off. */
#define FAILPOINT_PLAIN 0
#define FAILPOINT_ERROR 1 /* error, nospace */
#define FAILPOINT_WRITE 2 /* torn */

/* X(name, kinds, where, what a crash there must leave) */
#define FAILPOINT_MAP(X)                                                               \
    /* Opening a data directory. */                                                    \
    X(open_lock, PLAIN, "datadir.c: after taking the lock", "nothing has changed")     \
    X(open_new, PLAIN, "datadir.c: after creating NEW", "the next start cleans up")    \
    X(open_log, PLAIN, "store.c: after opening the log", "initialization starts over") \
    X(open_state, PLAIN, "store.c: after opening the state",                           \
      "initialization starts over")                                                    \
    X(open_identity_log, PLAIN, "identity.c: only the log has the identity",           \
      "the next start completes it")                                                   \
    X(open_identity_state, PLAIN, "identity.c: before counting the boot",              \
      "the next start counts it")                                                      \
    X(open_boot, PLAIN, "identity.c: after counting the boot",                         \
      "boots may skip a number")                                                       \
    X(open_new_gone, PLAIN, "datadir.c: NEW deleted, before fsync",                    \
      "the unused directory is accepted or initialized again")                         \
    X(open_snapshots, PLAIN, "store.c: after cleaning snap/",                          \
      "files are received again")                                                      \
    X(open_verified, PLAIN, "store.c: after verifying the rows",                       \
      "nothing has changed")                                                           \
    X(open_recover, PLAIN, "recover.c: install mark found, before the log reset",      \
      "the next start resets the log")                                                 \
    X(open_recovered, PLAIN, "recover.c: log reset, install mark still set",           \
      "the next start clears the mark")                                                \
    X(open_done, PLAIN, "store.c: the store is open", "nothing is lost")               \
    X(node_start, PLAIN, "node.c: groups loaded, no port open", "nothing is lost")     \
    /* The copy of the notes, and the rebuild of a damaged state. */                   \
    X(notes_staged, PLAIN, "notes_copy.c: before the rename", "the old notes")         \
    X(notes_copied, PLAIN, "notes_copy.c: after the rename", "the new notes")          \
    X(rebuild_reported, PLAIN, "state_rebuild.c: REPAIRED is written",                 \
      "the damaged state")                                                             \
    X(rebuild_linked, PLAIN, "state_rebuild.c: the damaged file has two names",        \
      "the damaged state")                                                             \
    X(rebuild_renamed, PLAIN, "state_rebuild.c: renamed, before fsync",                \
      "either state")                                                                  \
    X(rebuild_set_aside, PLAIN, "state_rebuild.c: the rename is durable",              \
      "the new state")                                                                 \
    X(rebuild_finish, PLAIN, "state_rebuild.c: before deleting damaged files",         \
      "the next start deletes them")                                                   \
    /* Either environment. */                                                          \
    X(env_grow, ERROR, "lmdb_space.c: before extending the file", "the old size")      \
    X(env_grown, PLAIN, "lmdb_space.c: after extending the file", "unused space")      \
    X(env_commit, ERROR, "lmdb_env.c: before a commit", "the previous commit")         \
    X(env_committed, PLAIN, "lmdb_env.c: after a commit", "the whole commit")          \
    X(defrag_step, PLAIN, "lmdb_defrag.c: before a step", "a copy to delete")          \
    X(defrag_copied, PLAIN, "lmdb_defrag.c: copy complete", "a copy to delete")        \
    X(defrag_rename, PLAIN, "lmdb_defrag.c: readers use the copy", "the old file")     \
    X(defrag_sync, PLAIN, "lmdb_defrag.c: renamed, before fsync", "either file")       \
    X(defrag_switched, PLAIN, "lmdb_defrag.c: the rename is durable", "the new file")  \
    X(ballast_fill, PLAIN, "ballast.c: before allocating", "a smaller reserve")        \
    X(ballast_give, PLAIN, "ballast.c: before releasing a part", "the same size")      \
    X(ballast_given, PLAIN, "ballast.c: after releasing a part", "a smaller reserve")  \
    /* The log. */                                                                     \
    X(log_journal, PLAIN, "journal_file.c: journal created, not yet referenced",       \
      "a file to delete")                                                              \
    X(log_next, PLAIN, "disklog_open.c: before renaming a new log", "it is rebuilt")   \
    X(log_taken, PLAIN, "disklog_open.c: after renaming a new log", "files to delete") \
    X(log_grow, ERROR, "journal_file.c: before formatting sectors", "no change")       \
    X(log_grown, PLAIN, "journal_file.c: after formatting sectors", "unused space")    \
    X(log_write, ERROR, "disklog_write.c: at the start of a write", "no change")       \
    X(log_filled, ERROR, "disklog_write.c: before the commit", "no change")            \
    X(log_written, PLAIN, "disklog_write.c: durable, not reported", "the whole write") \
    X(log_hard, ERROR, "disklog_write.c: before committing term and vote",             \
      "the old vote; the new one was not sent")                                        \
    X(log_hard_written, PLAIN, "disklog_write.c: vote durable, not sent",              \
      "the new vote")                                                                  \
    X(log_truncate, PLAIN, "disklog_write.c: before a truncation", "the old entries")  \
    X(log_compact, PLAIN, "disklog_write.c: before a compaction", "all entries")       \
    X(log_compacted, PLAIN, "disklog_write.c: after a compaction",                     \
      "the state covers the dropped entries")                                          \
    X(log_reset, PLAIN, "disklog_write.c: before a log reset",                         \
      "the next start resets the log")                                                 \
    X(log_was_reset, PLAIN, "disklog_write.c: log reset, install mark still set",      \
      "the next start clears the mark")                                                \
    X(log_repair, PLAIN, "disklog_write.c: before repairing an entry",                 \
      "the entry is fetched again")                                                    \
    X(log_repaired, PLAIN, "disklog_write.c: after repairing an entry",                \
      "an intact entry")                                                               \
    X(log_sweep, PLAIN, "disklog_move.c: before moving entries",                       \
      "they are in the journal")                                                       \
    X(log_swept, PLAIN, "disklog_move.c: after moving entries", "they are in LMDB")    \
    X(identity_save, ERROR, "identity.c: before storing a peer's incarnation",         \
      "the next handshake stores it")                                                  \
    X(identity_saved, PLAIN, "identity.c: incarnation stored, no reply sent",          \
      "the peer reconnects")                                                           \
    /* The state. */                                                                   \
    X(checkpoint_freeze, PLAIN, "group_store.c: the delta is frozen",                  \
      "the log has its entries")                                                       \
    X(checkpoint, ERROR, "lmdb_state_write.c: before the transaction",                 \
      "the last checkpoint")                                                           \
    X(checkpoint_rows, ERROR, "lmdb_state_write.c: rows written, before the commit",   \
      "the last checkpoint")                                                           \
    X(checkpoint_written, PLAIN, "lmdb_state_write.c: durable, not reported",          \
      "covered entries are not applied twice")                                         \
    X(mark_clear, ERROR, "lmdb_state_write.c: before clearing the install mark",       \
      "the log reset is repeated")                                                     \
    X(mark_cleared, PLAIN, "lmdb_state_write.c: install mark cleared",                 \
      "state and log agree")                                                           \
    X(state_sweep, PLAIN, "lmdb_state.c: before deleting old rows", "they remain")     \
    X(state_swept, PLAIN, "lmdb_state.c: after deleting old rows", "they are gone")    \
    /* Snapshots that are made. */                                                     \
    X(snap_make, ERROR, "lmdb_snap_make.c: before creating the file", "no file")       \
    X(snap_write, WRITE, "lmdb_snap_make.c: writing the file", "a .tmp to delete")     \
    X(snap_sync, ERROR, "lmdb_snap_make.c: before fsync", "a .tmp to delete")          \
    X(snap_rename, ERROR, "lmdb_snap_make.c: before the rename", "a .tmp to delete")   \
    X(snap_made, PLAIN, "lmdb_snap_make.c: the old file remains", "files to delete")   \
    /* Snapshots that are received and installed. */                                   \
    X(chunk_new, PLAIN, "lmdb_snap_recv.c: empty file created",                        \
      "the transfer restarts")                                                         \
    X(chunk_write, WRITE, "lmdb_snap_recv.c: writing a chunk", "complete frames stay") \
    X(chunk_sync, ERROR, "lmdb_snap_recv.c: before fsync", "complete frames stay")     \
    X(chunk_folder, PLAIN,                                                             \
      "lmdb_snap_recv.c: first chunk, before the directory's fsync",                   \
      "the transfer restarts")                                                         \
    X(chunk_stored, PLAIN, "lmdb_snap_recv.c: chunk durable, not reported",            \
      "the transfer resumes after it")                                                 \
    X(install, ERROR, "lmdb_snap_install.c: verified, no row written",                 \
      "the old state")                                                                 \
    X(install_batch, PLAIN, "lmdb_snap_install.c: some new rows written",              \
      "the old state, rows to sweep")                                                  \
    X(install_switch, ERROR, "lmdb_snap_install.c: all rows, before the switch",       \
      "the old state, rows to sweep")                                                  \
    X(install_switched, PLAIN, "lmdb_snap_install.c: switched, install mark set",      \
      "the new state; the next start resets the log")                                  \
    X(install_forgot, PLAIN, "lmdb_snap_install.c: received file deleted",             \
      "the new state; the next start resets the log")                                  \
    /* The loop: between what is durable, what others hear, what clients hear. */      \
    X(turn_disk, PLAIN, "node.c: before submitting writes to the disk",                \
      "unacknowledged writes may be lost")                                             \
    X(turn_peers, PLAIN, "node.c: before sending to peers", "as turn_disk")            \
    X(turn_clients, PLAIN, "node.c: before replying to clients", "commits persist")    \
    X(turn_done, PLAIN, "node.c: end of an event loop iteration", "commits persist")   \
    X(log_heard, PLAIN, "disk.c: log write durable, groups not notified",              \
      "the next start finds the entries")                                              \
    X(job_heard, PLAIN, "disk.c: other job done, group not notified",                  \
      "the next start finds its result")                                               \
    X(feed, PLAIN, "group_feed.c: before an event", "the event is lost")               \
    X(feed_store, PLAIN, "group_feed.c: before queuing an update's writes",            \
      "none of its messages was sent")                                                 \
    X(feed_send, PLAIN, "group_feed.c: before sending an update",                      \
      "its messages are lost")                                                         \
    X(send_pre_vote, PLAIN, "peers_raft.c: pre-vote request", "a lost message")        \
    X(send_pre_vote_reply, PLAIN, "peers_raft.c: pre-vote reply", "a lost message")    \
    X(send_vote, PLAIN, "peers_raft.c: vote request", "the own vote is durable")       \
    X(send_vote_reply, PLAIN, "peers_raft.c: vote reply", "the vote is durable")       \
    X(send_append, PLAIN, "peers_raft.c: AppendEntries",                               \
      "the entries may not be durable locally")                                        \
    X(send_append_reply, PLAIN, "peers_raft.c: AppendEntries reply",                   \
      "the entries are durable")                                                       \
    X(send_heartbeat, PLAIN, "peers_raft.c: heartbeat", "a lost message")              \
    X(send_heartbeat_reply, PLAIN, "peers_raft.c: heartbeat reply", "a lost message")  \
    X(send_snapshot, PLAIN, "peers_raft.c: snapshot chunk", "another leader resumes")  \
    X(send_snapshot_reply, PLAIN, "peers_raft.c: snapshot reply",                      \
      "the chunk is durable")                                                          \
    X(send_timeout_now, PLAIN, "peers_raft.c: TimeoutNow", "a leader is elected")      \
    X(hello_send, PLAIN, "peers_hello.c: sending the handshake", "a reconnect")        \
    X(hello_accept, PLAIN, "peers_hello.c: before accepting a peer", "a reconnect")    \
    X(apply, PLAIN, "group_apply.c: before applying an entry",                         \
      "it is applied after the restart")                                               \
    X(applied, PLAIN, "group_apply.c: applied, no reply sent",                         \
      "it is reapplied once on top of the last checkpoint")                            \
    X(read_serve, PLAIN, "group_read.c: confirmed, no reply sent", "no change")        \
    X(compact, PLAIN, "group_store.c: before compacting the log", "the whole log")     \
    X(reply, PLAIN, "reply.c: before encoding a reply", "commits persist")             \
    X(replied, PLAIN, "reply.c: reply encoded, not sent", "commits persist")           \
    X(forward, PLAIN, "peers_forward.c: before forwarding a request",                  \
      "not applied, or outcome unknown")                                               \
    X(forward_reply, PLAIN, "peers_forward.c: before returning a forwarded reply",     \
      "applied; outcome unknown to the client")                                        \
    X(txn_voted, PLAIN, "group_txn.c: participant prepared, vote not sent",            \
      "it votes again or is aborted")                                                  \
    X(txn_decided, PLAIN, "group_txn.c: decided, participants not notified",           \
      "the next leader notifies them")                                                 \
    X(txn_ended, PLAIN, "group_txn.c: participant finished, no reply sent",            \
      "it takes effect once")                                                          \
    /* A clean end. */                                                                 \
    X(stop, PLAIN, "node_stop.c: shutdown requested", "as kill -9")                    \
    X(stop_hand_over, PLAIN, "node_stop.c: before a leader transfer", "as kill -9")    \
    X(stop_loop, PLAIN, "main.c: the event loop has stopped", "as kill -9")            \
    X(stop_threads, PLAIN, "main.c: threads and sockets closed", "as kill -9")         \
    X(stop_node, PLAIN, "main.c: node freed, store still open", "as kill -9")          \
    X(stop_done, PLAIN, "main.c: the store is closed", "as kill -9")

#ifdef KV_FAILPOINTS

enum failpoint {
#define FAILPOINT_ENUM(name, kinds, where, leaves) FAILPOINT_AT_##name,
    FAILPOINT_MAP(FAILPOINT_ENUM)
#undef FAILPOINT_ENUM
    FAILPOINTS_COUNT
};

/* Reached: does what it is armed for. 0, or the KV_E* to go on with. */
#define KV_FAILPOINT(name) failpoint_hit(FAILPOINT_AT_##name)

/* Reached, before pwrite(fd, data, len, offset). */
#define KV_FAILPOINT_WRITE(name, fd, data, len, offset) \
    failpoint_hit_write(FAILPOINT_AT_##name, fd, data, len, offset)

int failpoint_hit(enum failpoint p);
void failpoint_hit_write(enum failpoint p, int fd, const void *data, size_t len,
                         off_t offset);

/* Arms "NAME=ACTION[@N[..]]", several with commas between. False, and those before the
 * wrong one are armed, when it cannot be read or the point cannot do that. */
bool failpoint_arm(const char *text);

/* One of the list, for printing; hits: how often it was reached. False behind the end.
 */
struct failpoint_about {
    const char *name, *kinds, *where, *leaves;
    uint64_t hits;
};
bool failpoint_about(size_t at, struct failpoint_about *out);

#else

#define KV_FAILPOINT(name)                              0
#define KV_FAILPOINT_WRITE(name, fd, data, len, offset) ((void)0)

#endif
#endif
