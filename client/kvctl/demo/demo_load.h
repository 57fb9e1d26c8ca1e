/* client/kvctl/demo/demo_load.h - the writers and readers of the demo.
 *
 * Each has one key at a time, and asks until it has an answer.
 *
 * Threads:  that of the loop.
 */
#ifndef KV_CLIENT_KVCTL_DEMO_DEMO_LOAD_H
#define KV_CLIENT_KVCTL_DEMO_DEMO_LOAD_H

#include "client/kvctl/demo/demo_frame.h"
#include "client/kvctl/demo/demo_ledger.h"

enum {
    DEMO_WRITERS = 32,
    DEMO_READERS = 8,
    DEMO_WORKERS = 128, /* At the end all read. */
    DEMO_TROUBLE_BYTES = 256,
};

struct demo_worker {
    struct demo_load *load;
    uint32_t key;
    bool has_key;
    bool puts;       /* The key; else it gets it. */
    bool is_calling; /* A call is under way. */
    bool waits;      /* For a write to be acknowledged, */
    uint64_t since;  /* since then. */
};

/* All 0 at first. Times are ms of demo_load_now(). */
struct demo_load {
    struct ctl *ctl;
    const char *endpoints;
    struct kv_client *client;
    uint64_t asleep_ms; /* For so long kvctl was stopped; the caller adds to it. */
    uint64_t turned_at;
    uint64_t writes_due, reads_due; /* So many may begin now. */
    uint64_t gap_ms;                /* The longest wait of a writer. */
    uint64_t bar_at;                /* When the next bar is whole, */
    uint64_t bar_from;              /* which counts from so many acknowledged. */
    uint32_t bars[DEMO_BARS];
    char trouble[DEMO_TROUBLE_BYTES]; /* The last error. */
    struct demo_worker workers[DEMO_WORKERS];
    struct ledger ledger;
};

/* A client of these endpoints on ctl->loop. Returns 0 or an error of libkv. */
int demo_client(struct ctl *ctl, const char *endpoints, enum kv_routing routing,
                struct kv_client **out);

/* Returns 0 or an error of libkv. */
int demo_load_open(struct demo_load *l, struct ctl *ctl, const char *endpoints);

/* Begins the calls that are due; some 50 times a second. */
void demo_load_turn(struct demo_load *l);

/* Ends the writes; from now on all is read back, until ledger.unread is 0. Returns 0 or
 * an error of libkv. */
int demo_load_close_begin(struct demo_load *l);

void demo_load_close(struct demo_load *l);

uint64_t demo_load_now(const struct demo_load *l);

/* Fills in the numbers of a view. */
void demo_load_view(const struct demo_load *l, struct demo_view *out);

#endif
