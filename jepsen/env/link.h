/* jepsen/env/link.h - what one direction of a link does to a piece that passes.
 *
 * Pure: the time and the random numbers come in, a decision goes out. The switch
 * carries it out on packets, the proxy on pieces of a stream.
 *
 * Threads:  the keeper's only one.
 */
#ifndef KV_JEPSEN_ENV_LINK_H
#define KV_JEPSEN_ENV_LINK_H

#include "jepsen/env/faults.h"
#include "common/base/prng.h"

/* A limited link without a queue_us holds this much time in its queue; more is lost. */
#define LINK_QUEUE_NS 1000000000ull

/* What a lost piece of a stream costs: TCP's smallest usual resend timer. */
#define LINK_RESEND_NS 200000000ull

struct link {
    struct fault_link shape;
    bool cut;
    uint64_t free_ns; /* When the wire has sent all it took so far. */
    uint64_t last_ns; /* When the last piece of a stream arrives. */
    uint64_t passed;  /* Pieces. */
    uint64_t lost;    /* By cut, chance, or a full queue. */
};

/* Gives the link a new shape and an empty wire. */
void link_shape(struct link *l, const struct fault_link *shape);

/* Copies of a piece that arrive, and when: due_ns[0...copies-1]. */
struct link_fate {
    uint32_t copies; /* 0: lost; at most 2. */
    uint64_t due_ns[2];
};

/* A packet: may be lost, doubled, and overtake. */
struct link_fate link_packet(struct link *l, struct prng *p, uint64_t now_ns,
                             size_t bytes);

/* A piece of a stream: never lost, doubled or overtaken, only late. Whether the link
 * is cut is the caller's business. Returns when it arrives. */
uint64_t link_piece(struct link *l, struct prng *p, uint64_t now_ns, size_t bytes);

/* Is a packet, or a piece of a stream, too large for the link? */
bool link_is_too_large(const struct link *l, size_t bytes);

/* Returns how many bytes of one stream may wait for the link, at most `bytes_max`. */
size_t link_backlog_bytes(const struct link *l, size_t bytes_max);

/* When a piece arrives that was to at `due_ns`: a healed link holds nothing back. */
uint64_t link_due(const struct link *l, uint64_t due_ns);

#endif
