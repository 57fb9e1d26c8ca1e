/* server/recovery/rollback_detect.h - detects that the data directory may be an older
 * copy.
 *
 * A data directory that was copied or restored from a backup may lack votes and
 * acknowledgments that the node has given since. The node stores the directory's
 * location (`place` in storage/store.h). If the location changes, all its replicas
 * suspect a rollback (raft/rollback.h). That state survives restarts, and ends when
 * the node has the current map, and each replica has caught up (rollback_rule.h):
 *
 *   same location ──────────────────────────────────────────────────────────► whole
 *   other location, or still suspected ──► suspected ──all have caught up───► whole
 *
 * After --trusted, a directory is suspected but makes no claim, and the node may begin
 * a generation without absent voters (generation_rule.h). The trust ends with the
 * suspicion.
 *
 * An older copy at the same location, such as a virtual machine snapshot, can be
 * detected only by the other nodes. Each node stores the latest start number of every
 * peer, and notifies a peer that reuses one.
 *
 * A block-level snapshot of all volumes cannot be detected, so the operator declares
 * it. Every suspicion is also a claim in the sense of revision_jump.h.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_RECOVERY_ROLLBACK_DETECT_H
#define KV_SERVER_RECOVERY_ROLLBACK_DETECT_H

#include "server/node.h"

struct rollback_detect; /* One per node. */

/* Loads the stored state; call it before opening any group. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int rollback_detect_new(struct node *n, struct rollback_detect **out);
void rollback_detect_free(struct rollback_detect *f);
/* Returns true if a stopped node would suspect a rollback when it starts. */
bool rollback_detect_would_suspect(struct store *s);
/* Makes a stopped node suspect a rollback when it starts, its groups' revisions jump,
 * and its cluster begin a generation. `ticket` is random. Returns 0 or an error of the
 * store. */
KV_MUST_CHECK int rollback_detect_declare(struct store *s, uint64_t ticket);
/* Trusts the present state of a stopped node's data directory.
 * Returns 0 or an error of the store. */
KV_MUST_CHECK int rollback_detect_trust(struct store *s);
bool rollback_detect_is_trusted(const struct node *n);
/* Ends any suspicion and trust. The caller tells the open groups. */
void rollback_detect_end(struct node *n);
/* Makes the groups' revisions jump. Returns 0 once that claim is durable, and until
 * then KV_EAGAIN or KV_ENOSPACE. */
KV_MUST_CHECK int rollback_detect_claim_jump(struct node *n);
/* Forgets the peers' starts, because their copies may be older than this one. */
void rollback_detect_generation_entered(struct node *n);

enum {
    ROLLBACK_START_SHIFT =
        40, /* A nonce has a 24-bit start number and 40 random bits. */
};

/* Returns a nonce for this process: its start number followed by random bits. */
uint64_t rollback_detect_nonce(const struct node *n, uint64_t random_bits);
/* Records the nonce of a peer's process. Returns false if its start number has been
 * seen before, which means that its data directory was rolled back. */
bool rollback_detect_start_seen(struct node *n, uint32_t node, uint64_t nonce);
/* Accepts the nonce of a peer that has durably recorded its own rollback. */
void rollback_detect_start_known(struct node *n, uint32_t node, uint64_t nonce);
/* Handles a peer's report that this node's data directory was rolled back. */
void rollback_detect_is_older(struct node *n);

/* Returns true if the suspicion is durable, so that peers can stop reporting it. */
bool rollback_detect_is_stored(const struct node *n);

/* Returns true if the data directory may lack votes or acknowledgments of this node. */
bool rollback_detect_is_suspected(const struct node *n);
/* Call after a peer's claim has changed or a group was opened, before any vote. */
void rollback_detect_review(struct node *n);

#endif
