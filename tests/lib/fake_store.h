/* tests/lib/fake_store.h - the naive store behind the fake server: a sorted array.
 *
 * Threads:  one owner at a time.
 */
#ifndef KV_TESTS_LIB_FAKE_STORE_H
#define KV_TESTS_LIB_FAKE_STORE_H

#include "rpc/map.h"
#include "rpc/msg.h"

enum {
    FAKE_ITEMS_MAX = 4096,
    FAKE_RECORDS_MAX = 4096,
    FAKE_CHANGES_MAX = 1024, /* Older ones are dropped. */
    FAKE_TEXT_MAX = 16,      /* Of keys and values that watches see; cut behind it. */
};

/* What a watch is told of. */
struct fake_change {
    bool is_put;
    char key[FAKE_TEXT_MAX];
    char value[FAKE_TEXT_MAX];
};

/* What came of an incr with a session, or with an idempotency key (session 0). */
struct fake_record {
    uint64_t session;
    uint64_t seq;
    char idem[32];
    int64_t number;
    uint64_t rev;
};

struct fake_store {
    uint32_t node;
    const struct map *map; /* Of the server: who has replicas of which group. */
    uint64_t rev;
    uint64_t cluster;       /* What hello says. */
    uint64_t time_ms;       /* What hello says, 1. */
    uint32_t limit;         /* Of items in a range; 0: as asked. */
    uint64_t forgotten;     /* Watches may not begin behind lower revisions. */
    uint64_t watches_count; /* So far: their numbers. */
    struct fake_change changes[FAKE_CHANGES_MAX]; /* By revision, modulo the size. */
    uint32_t records_count;
    struct fake_record records[FAKE_RECORDS_MAX];
    uint32_t count;
    struct rpc_item items[FAKE_ITEMS_MAX]; /* Ascending keys; bytes are its own. */
};

void fake_store_init(struct fake_store *s, uint32_t node, const struct map *map);
void fake_store_close(struct fake_store *s);

/* Carries out a kv.* request (or hello) and appends the reply. */
void fake_store_answer(struct fake_store *s, const struct rpc_request *q,
                       const struct rpc_at *at, struct buf *b);

/* What a client's put would do. */
void fake_store_put(struct fake_store *s, struct kv_bytes key, struct kv_bytes value);

/* ---- bytes that the fakes keep ---- */

struct kv_bytes fake_bytes_copy(struct kv_bytes from);
void fake_bytes_free(struct kv_bytes bytes);

#endif
