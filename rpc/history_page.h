/* rpc/history_page.h - the value of a kv.history result: one page of a group's changes.
 *
 * docs/protocol.md has the format.
 *
 * Threads:  any. */
#ifndef KV_RPC_HISTORY_PAGE_H
#define KV_RPC_HISTORY_PAGE_H

#include "common/util/buf.h"
#include "rpc/event.h"

enum {
    HISTORY_PAGE_HEADER_BYTES = 37,
    HISTORY_PAGE_CHANGE_BYTES = 23,      /* Without key and value. */
    HISTORY_PAGE_BYTES_MAX = 256 * 1024, /* The change that reaches this is the last. */
};

/* After revision `rev`, and after `skip` selected changes of the next revision. */
struct history_position {
    uint64_t rev;
    uint32_t skip;
};

/* Times are Unix times, and 0 if they are unknown. */
struct history_page {
    uint64_t floor;    /* The replica has all changes after this revision, */
    uint64_t since_ms; /* and no change after this time is missing. */
    bool is_complete;  /* No change since the group's creation is missing. */
    uint64_t applied_rev;
    struct history_position next;
    struct kv_bytes changes; /* For history_page_take(). */
};

struct history_page_change {
    enum rpc_event_type type; /* rpc_event_is_change() */
    uint64_t rev, time_ms;
    struct kv_bytes key, value;
};

static inline bool history_position_is_before(struct history_position a,
                                              struct history_position b)
{
    return a.rev < b.rev || (a.rev == b.rev && a.skip < b.skip);
}

/* A page is written to an empty buffer with these three, in this order. b->error tells
 * whether it has fitted. history_page_end() ignores page->changes. */
void history_page_begin(struct buf *b);
void history_page_add(struct buf *b, const struct history_page_change *change);
void history_page_end(struct buf *b, const struct history_page *page);

/* Returns false if `bytes` is no valid page. *out has a view into it. */
KV_MUST_CHECK bool history_page_decode(struct kv_bytes bytes, struct history_page *out);
/* Takes the first change. Returns false if there is none, or if it is not valid. */
bool history_page_take(struct kv_bytes *io_changes, struct history_page_change *out);

#endif
