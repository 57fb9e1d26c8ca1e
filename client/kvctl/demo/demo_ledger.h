/* client/kvctl/demo/demo_ledger.h - tracks acknowledged writes and detects lost ones.
 *
 * Writes cycle through a fixed set of keys, so the demo can run indefinitely. Each
 * write is conditional on the revision of the previous one. It therefore cannot hide a
 * lost write, and a delayed duplicate has no effect.
 *
 * Pure. A key is taken by one caller at a time. */
#ifndef KV_CLIENT_KVCTL_DEMO_DEMO_LEDGER_H
#define KV_CLIENT_KVCTL_DEMO_DEMO_LEDGER_H

#include <stdbool.h>
#include <stdint.h>

#include "client/kv.h"

enum {
    LEDGER_KEYS = 50000,
    LEDGER_TEXT_BYTES = 32,
};

struct ledger_key {
    uint64_t rev;     /* The last revision seen; 0: absent. */
    uint32_t count;   /* If is_promised, the value must be "write COUNT". */
    bool is_promised; /* A write was acknowledged and has not been found lost. */
    /* Write count + 1 was sent and may have been applied. */
    bool is_write_pending;
    bool is_taken;
};

/* Starts zeroed. */
struct ledger {
    uint64_t acknowledged;
    uint64_t lost;
    uint32_t first_lost; /* The key of the first lost write. */
    bool is_first_gone;  /* That key was missing, rather than changed. */
    uint32_t used;       /* Keys below this number have been taken for a write. */
    uint32_t write_at, read_at;
    bool is_closing; /* The final read pass has begun. */
    uint32_t unread; /* Promised keys that it has yet to read. */
    struct ledger_key keys[LEDGER_KEYS];
};

/* Storage for a request's key and value. */
struct ledger_texts {
    char key[LEDGER_TEXT_BYTES];
    char value[LEDGER_TEXT_BYTES];
};

/* Formats a key such as "demo/00012" in out->key. */
const char *ledger_name(uint32_t key, struct ledger_texts *out);

/* Take the next key to write, or the next promised key to read. Return false if no key
 * is available. */
bool ledger_take_write(struct ledger *l, uint32_t *out_key);
bool ledger_take_read(struct ledger *l, uint32_t *out_key);

/* Build the requests for a taken key. They are safe to retry. */
struct kv_request ledger_put(struct ledger *l, uint32_t key, struct ledger_texts *out);
struct kv_request ledger_get(uint32_t key, struct ledger_texts *out);

/* Records a put's result. Returns true and releases the key if the write was applied.
 * Returns false if the revision did not match; the caller must then read the key. */
bool ledger_put_done(struct ledger *l, uint32_t key, const struct kv_result *r);
/* Verifies a get's result and releases the key. */
void ledger_get_done(struct ledger *l, uint32_t key, const struct kv_result *r);

/* Releases all keys and starts the final pass, which writes nothing and reads each
 * promised key once. */
void ledger_close_begin(struct ledger *l);

#endif
