/* storage/log_scan.h - rebuilds the log index from a sequence of frames, at open.
 *
 * The first pass applies the heads of the frames (storage/frame.h) in commit order.
 * Once all heads are known, the second pass adds the entries to the index.
 *
 * The entries of an unreadable frame become holes, which the groups repair from their
 * peers. Such a frame loses a term or vote only if no later frame has that group's
 * head. The last frame's hash of all heads then mismatches, and the node must not
 * start. The frame may also have replaced entries that older frames still contain.
 * Those are accepted only if the hash chain confirms them, through their successor or
 * the group's head; otherwise they become holes too.
 *
 * Threads: the thread that opens the store. */
#ifndef KV_STORAGE_LOG_SCAN_H
#define KV_STORAGE_LOG_SCAN_H

#include "raft/record.h"
#include "storage/frame.h"
#include "storage/log_index.h"

/* An intact entry; it points into the buffer that it was read from. */
struct log_found {
    struct kv_bytes record;
    struct raft_entry entry;
};

/* Supplies frames and entries, addressed as in struct log_place. Results are valid
 * until the next call. */
struct log_source {
    /* Returns 0, KV_EDAMAGED, KV_EFORMAT or KV_ENOMEM. */
    int (*frame)(struct log_source *s, uint64_t place, const uint8_t **out_at,
                 struct frame *out);
    /* Reads and verifies an entry. Errors as log_reader_entry(). */
    int (*entry)(struct log_source *s, group_id group, raft_index index,
                 const struct log_place *place, struct log_found *out);
};

struct log_scan {
    struct log_source *source;
    struct log_index *index;
    struct log_head *heads; /* [groups_max]; hash 0: none. */
    raft_index *hints;      /* [groups_max] commit hints so far. */
    uint64_t known;         /* The initial heads reflect commits up to this. */
    uint64_t number;        /* Number of the last frame. */
    bool is_consecutive;    /* A skipped number counts as an unreadable frame. */
    uint64_t heads_hash;    /* Computed over the heads and identity so far. */
    uint64_t promised;      /* The value that the last frame records for it. */
    uint8_t identity[META_IDENTITY_BYTES_MAX];
    uint32_t identity_bytes;
    uint64_t identity_hash;
    uint64_t *frames; /* Places of the readable frames. */
    size_t frames_count, frames_cap;
    struct scan_bad { /* An unreadable frame. */
        uint64_t place;
        raft_index *final; /* [groups_max] commit hints before this frame. */
    } * bads;
    size_t bads_count;
    struct arena arena; /* Holds the `final` arrays. */
};

/* Starts a scan into the empty `index`. Frames up to commit `known` contribute only
 * entries, not heads. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int log_scan_open(struct log_scan *s, struct log_index *index,
                                struct log_source *source, uint64_t known);
void log_scan_close(struct log_scan *s);

/* Set a head or the identity as of commit `known`. Call them before the first frame. */
void log_scan_head(struct log_scan *s, const struct log_head *head);
void log_scan_identity(struct log_scan *s, struct kv_bytes record);

/* Scans the next frame. Returns 0, KV_EFORMAT (see *out_reason) or KV_ENOMEM. */
KV_MUST_CHECK int log_scan_frame(struct log_scan *s, uint64_t place,
                                 const char **out_reason);
/* Records that the next frame is unreadable. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int log_scan_gap(struct log_scan *s, uint64_t place);
/* Records that frames from `place` on have lost sectors. What is readable at `place`
 * may be a torn frame that they replaced, so its entries count only if the hash chain
 * confirms them. Errors as log_scan_frame(). */
KV_MUST_CHECK int log_scan_remains(struct log_scan *s, uint64_t place,
                                   const char **out_reason);

/* Returns true if the last frame was unreadable. */
bool log_scan_is_last_bad(const struct log_scan *s);

/* Completes the scan and fills the index. Returns 0, KV_EDAMAGED (a term or vote may be
 * lost) or KV_ENOMEM. */
KV_MUST_CHECK int log_scan_end(struct log_scan *s, const char **out_reason);

#endif
