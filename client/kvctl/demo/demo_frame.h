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

/* From best to worst. From DEMO_CUT on it is of no use to the others. */
enum demo_state {
    DEMO_SERVES,
    DEMO_STARTS,
    DEMO_SILENT,
    DEMO_CUT,
    DEMO_PAUSED,
    DEMO_KILLED,
    DEMO_ENDED, /* Not by the demo's hand. */
};

struct demo_node_view {
    enum demo_state state;
    uint64_t since_ms; /* It is so for that long. */
    uint32_t leads;    /* DEMO_SERVES: groups with keys. */
    int ended;         /* DEMO_ENDED: its exit status. */
    uint16_t client_port, http_port;
};

struct demo_view {
    const char *directory;
    uint32_t nodes_count;
    struct demo_node_view nodes[DEMO_NODES_MAX + 1]; /* By id. */
    uint32_t chosen;
    uint32_t bars[DEMO_BARS]; /* Writes in each DEMO_BAR_MS, the newest last. */
    uint64_t gap_ms;
    uint64_t acknowledged, lost;
    const char *trouble; /* Why writes wait although there is a majority; or NULL. */
    bool is_closing;
    uint32_t unread; /* Then: keys that are still to be read back. */
};

struct demo_screen {
    uint32_t columns, rows;
    bool has_utf8;
    bool has_colour;
};

/* Appends the lines, with '\n' between them: no more and none wider than the screen.
 * Control bytes of the view's texts are escaped. */
void demo_frame(const struct demo_view *v, const struct demo_screen *screen,
                struct buf *out);

/* How many nodes can work together. */
uint32_t demo_together(const struct demo_view *v);

/* "61,804" */
const char *demo_number(uint64_t number, char out[DEMO_NUMBER_BYTES]);

#endif
