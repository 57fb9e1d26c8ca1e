/* client/kvctl/demo/demo_frame.h - the demo's screen as text.
 *
 * Pure.
 */
#ifndef KV_CLIENT_KVCTL_DEMO_DEMO_FRAME_H
#define KV_CLIENT_KVCTL_DEMO_DEMO_FRAME_H

#include "client/kvctl/core/local.h"
#include "common/util/buf.h"

enum {
    DEMO_NODES_MAX = 5,
    DEMO_BARS = 22,
    DEMO_BAR_MS = 500,
    DEMO_NUMBER_BYTES = 32,
    DEMO_FRAME_BYTES_MAX = 64 * 1024,
};

/* Ordered from best to worst. From DEMO_CUT on, a node cannot be part of a quorum. */
enum demo_state {
    DEMO_SERVES,
    DEMO_STARTS,
    DEMO_SILENT,
    DEMO_CUT,
    DEMO_PAUSED,
    DEMO_KILLED,
    DEMO_ENDED, /* Exited without being killed by the demo. */
};

struct demo_node_view {
    enum demo_state state;
    uint64_t since_ms; /* Time spent in this state. */
    uint32_t leads;    /* DEMO_SERVES: data groups that it leads. */
    int ended;         /* DEMO_ENDED: its exit status. */
    uint16_t client_port, http_port;
};

struct demo_view {
    const char *directory;
    uint32_t nodes_count;
    struct demo_node_view nodes[DEMO_NODES_MAX + 1]; /* Indexed by node ID. */
    uint32_t chosen;
    uint32_t bars[DEMO_BARS]; /* Writes per DEMO_BAR_MS, newest last. */
    uint64_t gap_ms;
    uint64_t acknowledged, lost;
    const char *trouble; /* Why writes are stalled despite a majority, or NULL. */
    bool is_closing;
    uint32_t unread; /* While closing, the keys left to read back. */
};

struct demo_screen {
    uint32_t columns, rows;
    bool has_utf8;
    bool has_colour;
};

/* Appends lines separated by '\n' that fit the screen's width and height. Control
 * characters in the view's strings are escaped. */
void demo_frame(const struct demo_view *v, const struct demo_screen *screen,
                struct buf *out);

/* Returns the number of nodes that are running, not paused and not partitioned. */
uint32_t demo_available_count(const struct demo_view *v);

/* Formats a number with thousands separators, such as "61,804". */
const char *demo_number(uint64_t number, char out[DEMO_NUMBER_BYTES]);

#endif
