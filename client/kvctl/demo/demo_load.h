/* client/kvctl/demo/demo_load.h - the writers and readers of the demo.
 *
 * Each worker takes one key at a time and retries until its request succeeds.
 *
 * Threads:  the event loop's. */
#ifndef KV_CLIENT_KVCTL_DEMO_DEMO_LOAD_H
#define KV_CLIENT_KVCTL_DEMO_DEMO_LOAD_H

#include "client/kvctl/demo/demo_frame.h"
#include "client/kvctl/demo/demo_ledger.h"

enum {
    DEMO_WRITERS = 32,
    DEMO_READERS = 8,
    DEMO_WORKERS = 128, /* All of them read in the final pass. */
    DEMO_TROUBLE_BYTES = 256,
};

struct demo_worker {
    struct demo_load *load;
    uint32_t key;
    bool has_key;
    bool puts;       /* The next request is a put, not a get. */
    bool is_calling; /* A request is in flight. */
    bool waits;      /* A write is not acknowledged yet. */
    uint64_t since;  /* When that wait began. */
};

/* Starts zeroed. Times are values of demo_load_now(), in ms. */
struct demo_load {
    struct ctl *ctl;
    const char *endpoints;
    struct kv_client *client;
    /* Total time that kvctl was suspended; updated by the caller. */
    uint64_t asleep_ms;
    uint64_t ticked_at;
    uint64_t writes_due, reads_due; /* Token buckets. */
    uint64_t gap_ms;                /* The longest wait of any writer. */
    uint64_t bar_at;                /* When the next bar is complete. */
    uint64_t bar_from;              /* ledger.acknowledged when that bar began. */
    uint32_t bars[DEMO_BARS];
    char trouble[DEMO_TROUBLE_BYTES]; /* The last error. */
    struct demo_worker workers[DEMO_WORKERS];
    struct ledger ledger;
};

/* Creates a client on ctl->loop. Returns 0 or a libkv error. */
int demo_client(struct ctl *ctl, const char *endpoints, enum kv_routing routing,
                struct kv_client **out);

/* Returns 0 or a libkv error. */
int demo_load_open(struct demo_load *l, struct ctl *ctl, const char *endpoints);

/* Starts the requests that are due. Call it about 50 times per second. */
void demo_load_tick(struct demo_load *l);

/* Stops writing and starts reading back all keys, until ledger.unread is 0. Returns 0
 * or a libkv error. */
int demo_load_close_begin(struct demo_load *l);

void demo_load_close(struct demo_load *l);

uint64_t demo_load_now(const struct demo_load *l);

/* Fills in the statistics of a view. */
void demo_load_view(const struct demo_load *l, struct demo_view *out);

#endif
