/* client/kvctl/demo/demo_ledger.h - what the demo's cluster has promised, and what it
 * lost.
 *
 * Writes go round a fixed number of keys, so a demo may run for ever. No write is
 * covered up by the next: that one is done only if the key still has the revision of
 * the one before. For the same reason a write that arrives late does no harm.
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
    uint64_t rev;     /* As last seen; 0: it is not there. */
    uint32_t count;   /* It holds "write COUNT", if it is promised. */
    bool is_promised; /* A write was acknowledged, and not found lost since. */
    bool is_rollback_suspected; /* Write count + 1 was sent, and may be done. */
    bool is_taken;
};

/* All 0 at first. */
struct ledger {
    uint64_t acknowledged;
    uint64_t lost;
    uint32_t first_lost; /* Its key, */
    bool is_first_gone;  /* which was missing; else it held something else. */
    uint32_t used;       /* Keys below this one were taken for a write. */
    uint32_t write_at, read_at;
    bool is_closing; /* The last round of reads has begun, */
    uint32_t unread; /* and so many promised keys are still to come. */
    struct ledger_key keys[LEDGER_KEYS];
};

/* The bytes of a request. */
struct ledger_texts {
    char key[LEDGER_TEXT_BYTES];
    char value[LEDGER_TEXT_BYTES];
};

/* "demo/00012", in out->key. */
const char *ledger_name(uint32_t key, struct ledger_texts *out);

/* Take the next key to write, or a promised one to read. False: there is none now. */
bool ledger_take_write(struct ledger *l, uint32_t *out_key);
bool ledger_take_read(struct ledger *l, uint32_t *out_key);

/* The requests for a key that is taken. Each may be sent until it has an answer. */
struct kv_request ledger_put(struct ledger *l, uint32_t key, struct ledger_texts *out);
struct kv_request ledger_get(uint32_t key, struct ledger_texts *out);

/* The answer to a put. True: acknowledged, and the key is given back. False: the key is
 * not as it was last seen, and has to be read. */
bool ledger_put_done(struct ledger *l, uint32_t key, const struct kv_result *r);
/* The answer to a get; the key is given back. */
void ledger_get_done(struct ledger *l, uint32_t key, const struct kv_result *r);

/* Takes all keys back. From now on nothing is written, and each promise is read
 * once. */
void ledger_close_begin(struct ledger *l);

#endif
