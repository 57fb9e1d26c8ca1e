/* storage/log_terms.h - proves that an intact entry is not one that was replaced.
 *
 * A stale page of LMDB can hold entries of a deposed leader. They have valid checksums
 * and continue the hash chain; only the entry after them does not. So the proof goes
 * backwards from the group's head, which is verified at open:
 *
 *   - A leader never replaces its own entries. If the log has an entry of a term, every
 *     earlier entry of that term is therefore in it too.
 *   - The first entry of a term contains the hash of the last one of the term before.
 *
 * An entry of the newest term needs no read, and an older one a search for each term
 * after it. If the entries at a change of terms are damaged, all earlier ones stay
 * unproven until those are repaired.
 *
 * Threads: one per struct. */
#ifndef KV_STORAGE_LOG_TERMS_H
#define KV_STORAGE_LOG_TERMS_H

#include "raft/record.h"

/* Reads stored entries, which are valid until the next call. Returns 0, KV_EDAMAGED, or
 * an error that ends the proof. */
struct log_terms_source {
    int (*entry)(void *ctx, raft_index index, struct raft_entry *out);
    void *ctx;
};

/* What is proven about one group's log. All zero is valid. */
struct log_terms {
    struct raft_pos last;  /* The log's last entry. */
    struct raft_pos *ends; /* [cap] the last entries of earlier terms, newest first. */
    size_t count, cap;
    struct raft_pos low; /* The earliest proven entry. */
    raft_index searched; /* No entry of low.term was found in [searched, low.index). */
};

/* Forgets all proofs, and begins with a log that ends at `last`. Entries of that term
 * may be appended later. */
void log_terms_reset(struct log_terms *t, struct raft_pos last);
void log_terms_close(struct log_terms *t);

/* Returns 0 if the log has an entry at `pos`, KV_EDAMAGED if it has another one or that
 * is not known, KV_ENOMEM, or an error of the source. */
KV_MUST_CHECK int log_terms_prove(struct log_terms *t, const struct log_terms_source *s,
                                  struct raft_pos pos);

#endif
