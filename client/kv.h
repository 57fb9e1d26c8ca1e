/* client/kv.h - libkv, the C client library of kvd. This header is the API reference.
 *
 *     struct kv_client *c = NULL;
 *     int error = kv_open("127.0.0.1:7410,127.0.0.1:7420", &c);
 *     const struct kv_result *r = kv_wait(c, kv_get(kv_str("greeting")));
 *     if (r->error == 0 && r->found) { ... r->value.data, r->value.len ... }
 *     kv_result_free(r);
 *     kv_free(c);
 *
 * kv_get(), kv_put() and the other constructors build a request, which is a plain
 * value. kv_wait() executes a request and blocks. kv_start() executes it on your libuv
 * loop and invokes a callback. One execution of a request is a "call". "Result:" in a
 * constructor's comment lists the fields of struct kv_result that the call fills in.
 *
 * A call has one deadline, which covers connecting, redirects and retries, and ends
 * with one of three outcomes: applied, certainly not applied, or unknown. By default
 * failed attempts are retried until the deadline. That includes writes whose outcome is
 * unknown: the client numbers its writes, and the server deduplicates them (see
 * options.sessions). Without a session or an idempotency key, such a write is never
 * resent.
 *
 * Threads: A client is not thread-safe. Use one per thread, or protect it with a mutex.
 * Different clients may be used concurrently.
 *
 * Fork: A child process may keep using a client that has a private loop (kv_open()). It
 * gets its own session and connections, and keeps the session token. The parent's
 * descriptors stay open, unused, until the child closes them or calls exec. A client on
 * your own loop belongs to the parent, and so do its calls and watches. In a child, new
 * calls fail with KV_ERR_INVALID, and results say nothing about the parent's calls.
 * Free the client there and create a new one.
 *
 * Memory: The library copies its arguments before a function returns. A request only
 * borrows the memory it points to, which must stay valid until kv_start() or kv_wait()
 * returns.
 *
 * Limits: A key has 1 to 480 bytes and a value up to 1 MiB. A client uses one
 * connection per node, with up to 1,024 requests in flight on each. */
#ifndef KV_H
#define KV_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#ifdef __cplusplus
extern "C" {
#endif

#define KV_API __attribute__((visibility("default")))

/* Functions marked KV_INLINE are inline in C and C++. The library also exports them
 * under the same names, for bindings in other languages. */
#ifndef KV_INLINE
#define KV_INLINE static inline
#endif

#define KV_VERSION_MAJOR 0
#define KV_VERSION_MINOR 9
#define KV_VERSION_PATCH 0

/* ---- errors and outcomes ---- */

/* What is known about a write after its call has completed. A failed read is always
 * KV_NOT_DONE, because it changes nothing. */
enum kv_result_outcome {
    KV_DONE = 0,     /* The request was executed. Implies error 0. */
    KV_NOT_DONE = 1, /* It was not applied and never will be; retrying is safe. */
    KV_UNKNOWN = 2,  /* It may have been applied, or may be later; check first. */
};

/* The values of kv_result.error and of functions that return int. 0 means success. */
enum kv_error {
    /* Errors that the server reports; docs/protocol.md describes them. */
    KV_ERR_BAD_REQUEST = -19999,
    KV_ERR_TOO_LARGE = -19998,
    KV_ERR_BAD_QUORUM = -19997,
    KV_ERR_CROSS_SLOT = -19996,
    KV_ERR_FENCED = -19995,
    KV_ERR_SESSION_EXPIRED = -19994,
    KV_ERR_NOT_LEADER = -19993,
    KV_ERR_NO_LEADER = -19992,
    KV_ERR_TIMEOUT = -19991, /* The deadline passed, and nothing was applied. */
    KV_ERR_BUSY = -19990,    /* A queue is full on the server or in the client. */
    KV_ERR_NO_SPACE = -19989,
    KV_ERR_DAMAGED = -19988,
    KV_ERR_COMPACTED = -19987,
    KV_ERR_OVERFLOW = -19986,
    KV_ERR_DENIED = -19985,
    KV_ERR_UNKNOWN = -19984, /* The outcome of the write is unknown. */
    /* Errors that the client detects. */
    KV_ERR_NO_MEMORY = -19979,
    KV_ERR_INVALID = -19978,  /* An argument or option is invalid. */
    KV_ERR_PROTOCOL = -19976, /* The server sent a malformed message. */
    KV_ERR_IO = -19973,
    KV_ERR_CONNECT = -19970, /* No endpoint can be reached. */
    KV_ERR_CLOSED = -19969,  /* The connection broke, or the client was closed. */
    /* The endpoints belong to another cluster; see kv_report_other_cluster(). */
    KV_ERR_OTHER_CLUSTER = -19950,
};

/* Returns a static one-line description of an error code, even of an unknown code. */
KV_API const char *kv_strerror(int error);

/* Returns the static name of an error code, such as "BUSY", or "ERROR" if unknown. */
KV_API const char *kv_errname(int error);

/* ---- byte strings ---- */

/* A borrowed byte string. If `data` is NULL the view is nil, which means "no value"
 * (see kv_cas()). An empty value has a non-NULL `data` and a `len` of 0. */
struct kv_view {
    const void *data;
    size_t len;
};

KV_INLINE struct kv_view kv_mem(const void *data, size_t len)
{
    struct kv_view view;

    view.data = data == NULL ? "" : data;
    view.len = len;
    return view;
}

KV_INLINE struct kv_view kv_str(const char *text)
{
    return kv_mem(text, strlen(text));
}

KV_INLINE struct kv_view kv_nil(void)
{
    struct kv_view view = {NULL, 0};

    return view;
}

/* ---- requests ---- */

/* The operation of a request. Most have a constructor below, which documents them.
 * Build the others with kv_request_make(). */
enum kv_op {
    KV_OP_GET = 1,
    KV_OP_PUT,
    KV_OP_DEL,
    KV_OP_CAS,
    KV_OP_INCR,
    KV_OP_RANGE,
    KV_OP_STATUS,
    KV_OP_MAP,
    KV_OP_TXN,
    KV_OP_LOCK,
    KV_OP_LOCK_KEEPALIVE,
    KV_OP_LOCK_RELEASE,
    KV_OP_LOCK_INFO,
    KV_OP_GETSET,
    KV_OP_SET_W,
    KV_OP_DELRANGE,
    KV_OP_COUNT,
    KV_OP_UPGRADE,
    KV_OP_REPLACE,
    KV_OP_NODE_ADD,
    KV_OP_NODE_REMOVE,
    KV_OP_SET_REPLICAS,
    KV_OP_SET_HEAL,
    KV_OP_REPLACE_WITH,
    KV_OP_MOVES,
    KV_OP_MOVE_CANCEL,
    KV_OP_USER_SET,
    KV_OP_USER_LIST,
    KV_OP_DOOR,        /* See kv_auth_status(). */
    KV_OP_AUDIT_SEALS, /* Result: value (the audit log seals of request.node). */
    KV_OP_FACTS,       /* See kv_diagnostics(). */
    /* kvctl backup and kvctl restore use the next five operations and KV_OP_MOMENT;
     * docs/protocol.md defines their encodings. KV_OP_NOTE records that the event in
     * `value` ("backup", "drill" or "restore") took place at `lock_token` (Unix ms). */
    KV_OP_NOTE,
    KV_OP_CLOSE, /* Reserves all keys for this client; `lock_token` is a restore id. */
    KV_OP_OPEN,  /* Undoes KV_OP_CLOSE; `lock_token` is the same id. */
    /* Reads parts of the Bloom filter `key`. `value` holds the first part's number and
     * the filter's header. Result: value. */
    KV_OP_FILTER_DUMP,
    KV_OP_FILTER_LOAD, /* Loads the parts in `value` into the Bloom filter `key`. */
    KV_OP_ADD,
    KV_OP_WAITS, /* Result: value (the wait-for graph of locks; docs/protocol.md). */
    KV_OP_TOUCH,
    /* Takes a backup barrier, which blocks writes for at most `delta` ms. It fails
     * unless `lock_token` is the map's layout; see kv_map(). Result: found, value (a
     * session token). */
    KV_OP_MOMENT,
    KV_OP_LOCK_LIST,
    KV_OP_LOCK_REVOKE,
    KV_OP_SET_GROUPS,
    KV_OP_CANCEL_GROUPS,
    /* Reports a recovery point of a continuous backup at `lock_token` (Unix ms).
     * `delta` is the interval between points in ms; 0 ends their monitoring. */
    KV_OP_POINT,
    /* Has `node` verify its stored rows of the groups in the bitmap `value`. Repeat
     * it with the result's rev as `lock_token` until that is 0 (docs/protocol.md). */
    KV_OP_CHECK_ROWS,
    KV_OP_NODE_DRAIN,
    KV_OP_NODE_UNDRAIN,
    /* For kvctl history: a page of the changes that `node` retains in `group`. `key` is
     * a prefix unless `value` is nil. `lock_token`, `delta` and `if_rev` are the
     * options after, skip and layout (docs/protocol.md). Result: value. */
    KV_OP_HISTORY,
};

/* Flags for kv_request.change. */
enum {
    /* For a replace or remove: promises that no node will run on the old disk again, so
     * that writes whose W is all replicas need not wait for it. If a node does run on
     * it, that node may answer quorum reads with stale values. */
    KV_CHANGE_DISK_IS_GONE = 1,
    /* For kv_node_add(): the node is a non-voting replica of every group. */
    KV_CHANGE_READER = 2,
    KV_CHANGE_FILL = 4, /* Set by kv_get_fill(), kv_keep_fill(), kv_put_fill(). */
    /* Set by kv_transact_one_slot(). */
    KV_CHANGE_ONE_SLOT = 8,
    /* On a put, kv_with_ttl() sets this flag. On a get or range, it requests 64-bit
     * TTLs; read them with kv_result_ttl_ms() and kv_item_ttl_ms(). Without it, TTLs
     * are capped at UINT32_MAX ms, about 49 days. */
    KV_CHANGE_LONG_TTL = 16,
    KV_CHANGE_OUTER_FENCES = 32, /* Set by kv_outer_fences(). */
    KV_CHANGE_KEEP_TTL = 64,     /* Set by kv_keep_ttl(). */
    KV_CHANGE_EXTENDED = 128,    /* Set by kv_extend(). */
};

/* The consistency level of a read. */
enum kv_level {
    KV_LEVEL_DEFAULT = 0,  /* Uses options.level, which defaults to linearizable. */
    KV_LEVEL_LINEARIZABLE, /* Sees every write acknowledged before the read began. */
    KV_LEVEL_QUORUM,       /* Gives the same guarantee for one key, without a leader. */
    /* Reads from any replica, but never returns data older than what this client has
     * already seen; see kv_token(). */
    KV_LEVEL_SESSION,
    KV_LEVEL_STALE, /* Reads from any replica; max_age_ms limits staleness. */
};

/* ---- transactions ---- */

/* The property of a key that a comparison tests. */
enum kv_what {
    KV_WHAT_VALUE = 0, /* The value. A missing key differs from every value. */
    KV_WHAT_REV,       /* The revision. A missing key has revision 0. */
    KV_WHAT_EXISTS,
    /* `key` is a lock name. KV_TEST_EQ is true if the lock is held with the token in
     * `rev`, and KV_TEST_NE if it is not. The lock must be in the same slot as the
     * transaction's first comparison, so put it first. */
    KV_WHAT_LOCK,
    /* The remaining TTL in ms, or 0 without a TTL. The operand is `rev`. */
    KV_WHAT_LEASE,
    KV_WHAT_NUMBER, /* See kv_compare_number(). */
};

/* Values are ordered bytewise. KV_WHAT_EXISTS and KV_WHAT_LOCK allow only KV_TEST_EQ
 * and KV_TEST_NE. */
enum kv_test {
    KV_TEST_EQ = 0,
    KV_TEST_NE,
    KV_TEST_LT,
    KV_TEST_GT,
    KV_TEST_LE,
    KV_TEST_GE,
};

/* One condition of a transaction. `what` selects the operand: `value`, `rev` or
 * `exists`. */
struct kv_compare {
    enum kv_what what;
    enum kv_test test;
    struct kv_view key;
    struct kv_view value;
    uint64_t rev;
    bool exists;
};

/* Compares the key's value as a decimal int64, the format of kv_incr(). A missing key
 * counts as 0. If the value is not such a number, every test is false,
 * KV_TEST_NE too. */
KV_INLINE struct kv_compare kv_compare_number(struct kv_view key, enum kv_test test,
                                              int64_t number)
{
    struct kv_compare compare;

    memset(&compare, 0, sizeof compare);
    compare.what = KV_WHAT_NUMBER;
    compare.test = test;
    compare.key = key;
    compare.rev = (uint64_t)number;
    return compare;
}

/* One operation of a transaction: KV_OP_GET, PUT, DEL, INCR, RANGE or ADD. The fields
 * mean the same as in struct kv_request. Both bounds of a range must begin with the
 * same {tag}, except in a transaction that counts as a read (see kv_transact()). Such a
 * range takes no limit, and may have empty bounds. */
struct kv_txn_op {
    enum kv_op op;
    struct kv_view key;
    struct kv_view value;
    int64_t delta;
    uint32_t limit;
    uint32_t ttl_ms;
};

/* Values for `limit` in a PUT or INCR of a transaction. */
enum {
    KV_TXN_SET_TTL = 0x40000001,  /* An INCR sets the TTL even if ttl_ms is 0. */
    KV_TXN_KEEP_TTL = 0x40000002, /* As kv_keep_ttl(). */
    KV_TXN_LEASE = 0x40000003,    /* A PUT binds its key to kv_extension.lease_lock. */
};

/* A transaction. Its keys may be in any slots and groups. Each list has at most 128
 * entries. */
struct kv_txn {
    const struct kv_compare *compares;
    const struct kv_txn_op *then;      /* Executed if all comparisons are true. */
    const struct kv_txn_op *otherwise; /* Executed if any comparison is false. */
    size_t compares_count;
    size_t then_count;
    size_t otherwise_count;
};

/* A request. Build it with one of the constructors below, then set any options. A field
 * that is 0 has its default. */
struct kv_request {
    enum kv_op op;
    struct kv_view key;       /* For a range, the first key (inclusive). */
    struct kv_view value;     /* The new value. For a range, the end (exclusive). */
    struct kv_view expected;  /* For cas, the value that the key must have. */
    int64_t delta;            /* For incr, the amount to add. */
    const struct kv_txn *txn; /* For kv_transact(); borrowed, with its lists. */

    uint32_t deadline_ms; /* Time limit of the call; 0 uses options.deadline_ms. */
    enum kv_level level;  /* Consistency level of a get or range. */
    /* For KV_LEVEL_SESSION and KV_LEVEL_STALE: if the replica may be staler than this,
     * the leader answers instead. 0 accepts any age. */
    uint32_t max_age_ms;
    /* For KV_LEVEL_QUORUM: the number of replicas that must answer. 0 uses the smallest
     * safe number. Too few or too many give KV_ERR_BAD_QUORUM. */
    uint32_t r;
    uint32_t limit;   /* Maximum items of a range; 0 uses the server's default. */
    bool with_ttl;    /* A range also returns each item's remaining TTL. */
    bool trace;       /* A read or write fills result.trace; see kv_trace_parent(). */
    bool with_hashes; /* kv_user_list() returns the secrets' hashes, not zeroes. */
    /* For a write: the number of replicas that must store it durably, if more than the
     * group's write quorum W. 0 uses W. If fewer have stored it at the deadline, the
     * write still succeeds, and result.replicas gives their number. For kv_set_w(): the
     * new W. */
    uint32_t w;
    uint32_t group; /* The group of kv_set_w() and kv_move_cancel(). */
    /* With has_if_rev, a put, del or getset applies only if the key has this revision;
     * 0 requires a missing key. If the condition fails, result.swapped is false and
     * result.rev is the current revision. */
    uint64_t if_rev;
    bool has_if_rev;
    bool no_forward; /* The contacted node must not forward the request. */
    bool dry_run;    /* A cluster change only reports what it would do. */
    uint8_t change;  /* KV_CHANGE_* flags. */
    uint32_t node;   /* The node that a cluster change refers to. */

    struct kv_view owner; /* For a lock, identifies the holder; must be unique. */
    uint32_t permits;     /* Permits of a semaphore; 0 or 1 means a plain lock. */
    /* For a lock: the lease duration; 0 means 10 seconds. For put, getset, add,
     * incr and cas: the key's TTL, up to 30 days. With 0,
     * incr and cas keep the key's TTL or lease, and the others leave it without. */
    uint32_t ttl_ms;
    /* For a lock: the time to wait in the queue, within deadline_ms; 0 is none. */
    uint32_t wait_ms;
    /* The token for keepalive and release. 0 releases by `owner`. */
    uint64_t lock_token;

    /* A fence for get, put, del, cas, incr, range and txn: the request fails with
     * KV_ERR_FENCED if the key's group has seen a newer token of the lock `fence_lock`.
     * A read with a fence is linearizable. An empty name means no fence. */
    struct kv_view fence_lock;
    uint64_t fence_token;
    uint64_t fence_oldest; /* For a semaphore, result.oldest; 0 uses fence_token. */
    /* The idempotency key of a write, 1 to 255 bytes. Within idem_ttl_ms (by default
     * and at most one day), a write with this key is applied at most once, even if
     * several clients send it. */
    struct kv_view idem;
    uint32_t idem_ttl_ms;
};

/* Further fields of a request, because struct kv_request cannot grow. Later versions
 * append members. A library that is older than the program refuses a request in which a
 * member that it does not know is not zero. */
struct kv_extension {
    size_t size;              /* Set by kv_extend(). */
    const struct kv_txn *txn; /* Set by kv_extend(). */
    /* For kv_lock() and kv_lock_release(): the option `attempt` (docs/locks.md), for
     * processes that share an owner and order its requests themselves. It is never
     * replaced after a refusal. 0 lets the library choose. */
    uint64_t attempt;
    /* For kv_count(): 1 lets the call return before its deadline with `more` set. Its
     * number then covers the keys below `next`; count from there, and add the
     * numbers. */
    uint64_t partial;
    /* For kv_put(), and for the puts of a transaction that have KV_TXN_LEASE: binds the
     * key to this held lock, so that it expires when the lease ends (docs/locks.md).
     * The key needs the lock's {tag} or name, and takes no TTL. KV_ERR_FENCED means
     * that the token does not hold the lock. */
    struct kv_view lease_lock;
    uint64_t lease_token;
    /* For kv_range(): 1 implies with_ttl, and sets KV_TTL_LEASED in the TTL of each
     * leased key. */
    uint64_t leased;
    /* For kv_range(): 1 reads the whole range at one point in time, in the same order
     * as transactions. It takes no limit, level or TTLs. KV_ERR_TOO_LARGE means
     * more than 10,000 keys or 2 MiB. Result: items, value (the
     * position from which a watch reports exactly the later changes). */
    uint64_t snapshot;
    /* For kv_incr() and kv_cas() without ttl_ms: 1 removes the key's TTL or lease. */
    uint64_t drop_ttl;
    /* For kv_range(): the page ends with the item at which its keys and values reach
     * this size. At most 2 MiB, which is also the default. */
    uint64_t limit_bytes;
};

/* Marks the TTL of a leased key, if the range or watch has the option `leased`. The
 * other bits are the TTL of the lease. */
#define KV_TTL_LEASED (UINT64_C(1) << 63)

/* Attaches `extension`, whose unused members must be zero, to a request that has none.
 * `size` is sizeof *extension. The extension is borrowed until the call has started. */
KV_API struct kv_request kv_extend(struct kv_request request,
                                   struct kv_extension *extension, size_t size);

KV_INLINE struct kv_request kv_request_make(enum kv_op op, struct kv_view key)
{
    struct kv_request request;

    memset(&request, 0, sizeof request);
    request.op = op;
    request.key = key;
    return request;
}

/* Reads a key. Result: found, value, rev, ttl_ms, leased. */
KV_INLINE struct kv_request kv_get(struct kv_view key)
{
    return kv_request_make(KV_OP_GET, key);
}

/* Sets a key. Result: rev. */
KV_INLINE struct kv_request kv_put(struct kv_view key, struct kv_view value)
{
    struct kv_request request = kv_request_make(KV_OP_PUT, key);

    request.value = value;
    return request;
}

/* Gives a kv_put() a TTL of up to INT64_MAX ms; 0 means none. */
KV_INLINE struct kv_request kv_with_ttl(struct kv_request put, uint64_t ttl_ms)
{
    if (ttl_ms <= UINT64_C(30) * 24 * 3600 * 1000) {
        put.ttl_ms = (uint32_t)ttl_ms;
    } else {
        put.ttl_ms = 0;
        put.change |= KV_CHANGE_LONG_TTL;
        put.delta = (int64_t)ttl_ms;
    }
    return put;
}

/* The read that kv_fill() is built on (docs/recipes.md). If the key is missing or
 * expires within early_ms, the first caller receives a fill token that is valid for
 * fill_ms. Other callers get the old value or, if there is none, wait up to
 * request.wait_ms for the new one. Result: found, value, ttl_ms, token. */
KV_INLINE struct kv_request kv_get_fill(struct kv_view key, uint32_t fill_ms,
                                        uint32_t early_ms)
{
    struct kv_request request = kv_get(key);

    request.change = KV_CHANGE_FILL;
    request.delta = fill_ms;
    request.node = early_ms;
    return request;
}

/* Renews a fill token for another fill_ms, or releases it if fill_ms is 0. Result:
 * token (0 if the token is no longer valid). */
KV_INLINE struct kv_request kv_keep_fill(struct kv_view key, uint64_t token,
                                         uint32_t fill_ms)
{
    struct kv_request request = kv_get_fill(key, fill_ms, 0);

    request.lock_token = token;
    return request;
}

/* Sets a key only if the fill token is still valid. Result: swapped, rev. */
KV_INLINE struct kv_request kv_put_fill(struct kv_view key, struct kv_view value,
                                        uint64_t token)
{
    struct kv_request request = kv_put(key, value);

    request.change = KV_CHANGE_FILL;
    request.lock_token = token;
    return request;
}

/* Sets a key and returns its previous value. Result: rev, found, value. */
KV_INLINE struct kv_request kv_getset(struct kv_view key, struct kv_view value)
{
    struct kv_request request = kv_request_make(KV_OP_GETSET, key);

    request.value = value;
    return request;
}

/* Sets a key's TTL, up to 30 days; 0 removes the TTL. The value and revision do not
 * change, and only watches with the option `ttl` get an event. Result: swapped (false
 * if the key is missing or if_rev does not match), rev. */
KV_INLINE struct kv_request kv_touch(struct kv_view key, uint32_t ttl_ms)
{
    struct kv_request request = kv_request_make(KV_OP_TOUCH, key);

    request.delta = ttl_ms;
    return request;
}

/* Deletes a key. Result: deleted, rev. */
KV_INLINE struct kv_request kv_del(struct kv_view key)
{
    return kv_request_make(KV_OP_DEL, key);
}

/* Compare-and-swap: sets the key to `value` if it holds `expected`. A nil `expected`
 * requires a missing key, and a nil `value` deletes the key. Result: swapped, rev. If
 * swapped is false, found and value describe the key's current state. */
KV_INLINE struct kv_request kv_cas(struct kv_view key, struct kv_view expected,
                                   struct kv_view value)
{
    struct kv_request request = kv_request_make(KV_OP_CAS, key);

    request.expected = expected;
    request.value = value;
    return request;
}

/* Adds `delta` to the key's value, a decimal int64. A missing key counts as 0. Result:
 * number, rev. */
KV_INLINE struct kv_request kv_incr(struct kv_view key, int64_t delta)
{
    struct kv_request request = kv_request_make(KV_OP_INCR, key);

    request.delta = delta;
    return request;
}

/* Makes the request.ttl_ms of a kv_incr() or kv_cas() apply only if the key is missing
 * or has no TTL, as a rate limiter needs. */
KV_INLINE struct kv_request kv_keep_ttl(struct kv_request request)
{
    request.change |= KV_CHANGE_KEEP_TTL;
    return request;
}

/* Creates a sequential key: `prefix`, which must contain a {tag} and has up to 462
 * bytes, followed by 18 hex digits that increase in commit order. A reader that
 * continues after the last key it saw therefore misses none. The request may have a
 * ttl_ms. Result: value (the new key, even if `repeated` is set), rev. */
KV_INLINE struct kv_request kv_add(struct kv_view prefix, struct kv_view value)
{
    struct kv_request request = kv_request_make(KV_OP_ADD, prefix);

    request.value = value;
    return request;
}

/* Reads the keys in [begin, end) in bytewise order. An empty bound is unlimited. A
 * linearizable result shows one point in time. It holds up to 10,000 keys and 2 MiB; if
 * `more` is set, the range continues at `next`, and that page is a later point in time.
 * Result: items, more, next. */
KV_INLINE struct kv_request kv_range(struct kv_view begin, struct kv_view end)
{
    struct kv_request request = kv_request_make(KV_OP_RANGE, begin);

    request.value = end;
    return request;
}

/* Counts the keys in [begin, end) without transferring them; bounds are as in
 * kv_range(). A linearizable count of up to 10,000 keys shows one point in time. In a
 * larger one, a key that is written or deleted concurrently may or may not be counted.
 * For a range that takes longer than one deadline, see kv_extension.partial.
 * Result: number; with `partial`, also more, next. */
KV_INLINE struct kv_request kv_count(struct kv_view begin, struct kv_view end)
{
    struct kv_request request = kv_request_make(KV_OP_COUNT, begin);

    request.value = end;
    return request;
}

/* Deletes one batch of the keys in [begin, end). An empty bound is unbounded, but a nil
 * one is refused, so that an unset view does not delete all keys. Each group deletes
 * its first `limit` keys (default 1,000), up to 1 MiB of data. The deletion is not
 * atomic across groups, and after KV_UNKNOWN it may be partly applied. If `more` is
 * set, continue at `next`. Result: number (of deleted keys), more, next.
 *
 * kv_mem(NULL, 0) is empty, not nil. */
KV_INLINE struct kv_request kv_delrange(struct kv_view begin, struct kv_view end)
{
    struct kv_request request = kv_request_make(KV_OP_DELRANGE, begin);

    request.value = end;
    return request;
}

/* Evaluates the comparisons and executes one list of operations, atomically and in
 * isolation, even across groups. A transaction that only compares and reads, and has no
 * idem or w, counts as a read and is never KV_UNKNOWN. Result: succeeded,
 * results, ats, tries, waited_ms; rev and at refer to the first key's group.
 *
 * These additional errors leave all keys unchanged:
 *   KV_ERR_CROSS_SLOT   an add, or a range in a write, has no {tag}
 *   KV_ERR_BAD_REQUEST  an incr found a value that is not a number
 *   KV_ERR_OVERFLOW     the result of an incr does not fit in an int64
 *   KV_ERR_TOO_LARGE    the transaction reads more than 2 MiB */
KV_INLINE struct kv_request kv_transact(const struct kv_txn *txn)
{
    struct kv_request request = kv_request_make(KV_OP_TXN, kv_nil());

    request.txn = txn;
    return request;
}

/* Like kv_transact(), but fails with KV_ERR_CROSS_SLOT if the keys are in several
 * slots. Use it on a hot path that must stay at one consensus round in one group. */
KV_INLINE struct kv_request kv_transact_one_slot(const struct kv_txn *txn)
{
    struct kv_request request = kv_transact(txn);

    request.change = KV_CHANGE_ONE_SLOT;
    return request;
}

/* Acquires a lock, or waits up to request.wait_ms for it. A repeated request from the
 * same owner finds the existing token or queue position, so the library retries until
 * the deadline. Count the lease, ttl_ms, from before the call, and renew it with
 * kv_lock_keepalive() before it expires. Unless `retries` is 0, a grant that arrives
 * ttl_ms or more after its request is requested again, which renews it or finds it
 * lost.
 *
 * After KV_UNKNOWN the owner may hold the lock or a queue position. Repeat the request
 * with the same owner, release by owner, or let the lease expire. A queue position is
 * kept for ttl_ms. Result: held, token, oldest, ttl_ms; if not held, place (the queue
 * position, or 0 if not queued). */
KV_INLINE struct kv_request kv_lock(struct kv_view name, struct kv_view owner)
{
    struct kv_request request = kv_request_make(KV_OP_LOCK, name);

    request.owner = owner;
    return request;
}

/* A lock that the caller holds. */
struct kv_held {
    struct kv_view name;
    uint64_t token;
};

/* Declares up to 16 locks that the caller keeps while a kv_lock() waits, for deadlock
 * detection. If the waits form a cycle, the server aborts one of them: held is false,
 * place is 0, and `told` explains the deadlock. That caller should then release its
 * locks. The request borrows `held`. */
KV_INLINE struct kv_request kv_under(struct kv_request lock, const struct kv_held *held,
                                     size_t count)
{
    lock.expected = kv_mem(held, count * sizeof *held);
    lock.delta = (int64_t)count;
    return lock;
}

/* Adds up to 16 more fences to a request that has `fence_lock`, for nested locks. It
 * fails with KV_ERR_FENCED if a newer holder of any of the locks was seen. The
 * request borrows `held`. */
KV_INLINE struct kv_request kv_outer_fences(struct kv_request request,
                                            const struct kv_held *held, size_t count)
{
    request.owner = kv_mem(held, count * sizeof *held);
    request.change |= KV_CHANGE_OUTER_FENCES;
    return request;
}

/* Renews a lock's lease. KV_ERR_FENCED means the lock is lost. Result: ttl_ms. */
KV_INLINE struct kv_request kv_lock_keepalive(struct kv_view name, uint64_t token)
{
    struct kv_request request = kv_request_make(KV_OP_LOCK_KEEPALIVE, name);

    request.lock_token = token;
    return request;
}

/* Releases a lock. Result: released. */
KV_INLINE struct kv_request kv_lock_release(struct kv_view name, uint64_t token)
{
    struct kv_request request = kv_request_make(KV_OP_LOCK_RELEASE, name);

    request.lock_token = token;
    return request;
}

/* Releases the lock for the holder with this token, then raises the lock's fence in
 * every group, so that no group accepts the token any more. Other holders are not
 * affected. For a semaphore, only its own group is certain to refuse the token. Safe to
 * repeat. Result: released (false if the token was not held, or
 * an earlier attempt released it). */
KV_INLINE struct kv_request kv_lock_revoke(struct kv_view name, uint64_t token)
{
    struct kv_request request = kv_request_make(KV_OP_LOCK_REVOKE, name);

    request.lock_token = token;
    return request;
}

/* Lists the held locks, semaphores and elections whose names are in [begin, end), with
 * bounds and `limit` as in kv_range(). Names for which the user lacks the lock
 * permission are omitted. kv_lock_info() gives the holders.
 * Result: items (key is the name), more, next. */
KV_INLINE struct kv_request kv_lock_list(struct kv_view begin, struct kv_view end)
{
    struct kv_request request = kv_request_make(KV_OP_LOCK_LIST, begin);

    request.value = end;
    return request;
}

/* Describes a lock. Result: permits, waiting, token (the last one issued, or 0 if the
 * lock is free), and one item per holder: key is the owner, value is the value that the
 * holder published, rev is its token, and ttl_ms is its remaining lease. */
KV_INLINE struct kv_request kv_lock_info(struct kv_view name)
{
    return kv_request_make(KV_OP_LOCK_INFO, name);
}

/* Long-polls a lock: like kv_lock_info(), but completes as soon as result.token differs
 * from `after`, or else after wait_ms (1 to 45,000). To keep following the lock, repeat
 * the call with the returned token. */
KV_INLINE struct kv_request kv_lock_next(struct kv_view name, uint64_t after,
                                         uint32_t wait_ms)
{
    struct kv_request request = kv_lock_info(name);

    request.lock_token = after;
    request.wait_ms = wait_ms;
    /* The client gives up on a node that is silent for a third of the deadline. */
    request.deadline_ms = 3 * wait_ms + 3000;
    return request;
}

/* Sets a group's write quorum W, the number of replicas that must store a write before
 * it is acknowledged. W ranges from a majority to all replicas; 0 means a majority. The
 * call completes when both the old and the new quorum have stored the change. If W is
 * all replicas, one node that is down blocks the group's writes. An invalid W gives
 * KV_ERR_BAD_QUORUM. Result: w. */
KV_INLINE struct kv_request kv_set_w(uint32_t group, uint32_t w)
{
    struct kv_request request = kv_request_make(KV_OP_SET_W, kv_nil());

    request.group = group;
    request.w = w;
    return request;
}

/* Raises the cluster's feature level to the highest that all nodes support. `without`
 * is a node that is down and should not be consulted, or 0 to consult all. The feature
 * level is never lowered. Result: level, epoch. */
KV_INLINE struct kv_request kv_upgrade(uint32_t without)
{
    struct kv_request request = kv_request_make(KV_OP_UPGRADE, kv_nil());

    request.node = without;
    return request;
}

/* Admits the empty data directory that `node` was started with, in place of its lost
 * one. The data is copied in the background after the call completes. Safe to repeat.
 * Result: replicas (the number to rebuild), level, epoch. */
KV_INLINE struct kv_request kv_replace(uint32_t node)
{
    struct kv_request request = kv_request_make(KV_OP_REPLACE, kv_nil());

    request.node = node;
    return request;
}

/* Like kv_replace(), for a node that will run on another machine. `secret` and
 * `address` are as in kv_node_add(). */
KV_INLINE struct kv_request kv_replace_with(uint32_t node, uint64_t secret,
                                            struct kv_view address)
{
    struct kv_request request = kv_request_make(KV_OP_REPLACE_WITH, kv_nil());

    request.node = node;
    request.lock_token = secret;
    request.value = address;
    return request;
}

/* Allows a new node to join. `node` is an unused id, or 0 for an id that no node ever
 * had. `secret` is a number from 1 to 2^32 - 1 that is hard to guess. `address` is the
 * "host:port" at which clients will reach the node. Then start kvd there with `--join
 * NODE.SECRET@...`, with the secret in hex (kvctl node add prints the command). Safe to
 * repeat with the same secret. Result: level, epoch, value (a sentence about the
 * replication factor). */
KV_INLINE struct kv_request kv_node_add(uint32_t node, uint64_t secret,
                                        struct kv_view address)
{
    struct kv_request request = kv_request_make(KV_OP_NODE_ADD, kv_nil());

    request.node = node;
    request.lock_token = secret;
    request.value = address;
    return request;
}

/* Removes a node. After the call completes, its replicas are rebuilt on other nodes;
 * then it leaves the cluster and its process exits. request.value may list more nodes
 * to remove with it, as in "3,4". Safe to repeat while the node is a member. Result:
 * replicas (the number to rebuild), level, epoch. */
KV_INLINE struct kv_request kv_node_remove(uint32_t node)
{
    struct kv_request request = kv_request_make(KV_OP_NODE_REMOVE, kv_nil());

    request.node = node;
    return request;
}

/* Keeps leaders off a node until kv_node_undrain(). The node still votes and
 * replicates, and leads a group if no other voter can. Its groups change their leaders
 * after the call completes; see kv_status(). Safe to repeat.
 * Result: level, epoch, told, value (a warning, or nil). */
KV_INLINE struct kv_request kv_node_drain(uint32_t node)
{
    struct kv_request request = kv_request_make(KV_OP_NODE_DRAIN, kv_nil());

    request.node = node;
    return request;
}

/* Undoes kv_node_drain(). Safe to repeat. Result: level, epoch, told. */
KV_INLINE struct kv_request kv_node_undrain(uint32_t node)
{
    struct kv_request request = kv_request_make(KV_OP_NODE_UNDRAIN, kv_nil());

    request.node = node;
    return request;
}

/* Sets the replication factor of every group. Replicas are added or removed in the
 * background. If W was set with kv_set_w(), request.w must give the new W. Result:
 * replicas (the number to build), level, epoch. */
KV_INLINE struct kv_request kv_set_replicas(uint32_t count)
{
    struct kv_request request = kv_request_make(KV_OP_SET_REPLICAS, kv_nil());

    request.delta = count;
    return request;
}

/* Sets how long a node may be unreachable before its replicas are rebuilt on other
 * nodes: at least 1,000 ms, or 0 for never. Result: level, epoch. */
KV_INLINE struct kv_request kv_set_heal(uint32_t ms)
{
    struct kv_request request = kv_request_make(KV_OP_SET_HEAL, kv_nil());

    request.delta = ms;
    return request;
}

/* Starts a resharding job that adds and removes Raft groups until the cluster has
 * exactly the groups `ids`, written as in "1-8,10". `last` is the highest id that any
 * group has had, according to the map from which `ids` was computed (see struct
 * kv_sharding); new groups take the ids after it. Slots move in the background. Safe to
 * repeat with the same arguments. Result: level, epoch, bytes
 * (an estimate), told, value (a warning, or nil). */
KV_INLINE struct kv_request kv_set_groups(struct kv_view ids, uint32_t last)
{
    struct kv_request request = kv_request_make(KV_OP_SET_GROUPS, kv_nil());

    request.value = ids;
    request.delta = last;
    return request;
}

/* Cancels the resharding job. Slots that have moved are moved back in the background.
 * Result: level, epoch, told. */
KV_INLINE struct kv_request kv_cancel_groups(void)
{
    return kv_request_make(KV_OP_CANCEL_GROUPS, kv_nil());
}

/* Lists the replica moves that the answering node knows of. Result: moves,
 * kv_result_job(). */
KV_INLINE struct kv_request kv_moves(void)
{
    return kv_request_make(KV_OP_MOVES, kv_nil());
}

/* Cancels a group's replica move. The group keeps its current voters, and any of them
 * that were being removed stay in the cluster. Result: level, epoch. */
KV_INLINE struct kv_request kv_move_cancel(uint32_t group)
{
    struct kv_request request = kv_request_make(KV_OP_MOVE_CANCEL, kv_nil());

    request.group = group;
    return request;
}

/* Writes a user's record, encoded as in docs/protocol.md; a nil `row` deletes the user.
 * With if_rev, applies only if the record has that revision (0: if the user does not
 * exist). Result: swapped, rev. */
KV_INLINE struct kv_request kv_user_set(struct kv_view name, struct kv_view row)
{
    struct kv_request request = kv_request_make(KV_OP_USER_SET, name);

    request.value = row;
    return request;
}

/* Reads a user, or all users if `name` is empty, from the answering node's user table.
 * Result: value (the table, see docs/protocol.md), rev (its revision). */
KV_INLINE struct kv_request kv_user_list(struct kv_view name)
{
    return kv_request_make(KV_OP_USER_LIST, name);
}

/* Reads the authentication and TLS status of the answering node. Result: door. */
KV_INLINE struct kv_request kv_auth_status(void)
{
    return kv_request_make(KV_OP_DOOR, kv_nil());
}

/* Collects the diagnostics of all nodes. The answering node waits up to 300 ms for the
 * others; with no_forward it reports only its own. Result: value (the report, as
 * MessagePack; see docs/protocol.md). */
KV_INLINE struct kv_request kv_diagnostics(void)
{
    return kv_request_make(KV_OP_FACTS, kv_nil());
}

/* Reads the cluster's status as the answering node sees it. Result: cluster, with each
 * group's leader, term and log indexes; number (the feature level that a backup or
 * rescue tool must support, or 0). */
KV_INLINE struct kv_request kv_status(void)
{
    return kv_request_make(KV_OP_STATUS, kv_nil());
}

/* Reads the cluster map. Result: cluster, with nodes, replicas and slot owners; rev
 * (the layout, 0 until slots have moved); more (a resharding job is in progress);
 * kv_result_sharding(). */
KV_INLINE struct kv_request kv_map(void)
{
    return kv_request_make(KV_OP_MAP, kv_nil());
}

/* ---- results ---- */

/* The group and revision at which a result was valid. */
struct kv_at {
    uint32_t group;
    uint32_t node; /* The node that answered. */
    uint64_t rev;
    uint64_t term;
    enum kv_level level;
    /* For session and stale reads, the result includes every write acknowledged at
     * least this long ago. Otherwise 0. */
    uint64_t age_ms;
};

struct kv_item {
    struct kv_view key;
    struct kv_view value;
    uint64_t rev;
    uint32_t ttl_ms;      /* Remaining TTL, if with_ttl was set; 0 means none. */
    uint32_t ttl_ms_high; /* With KV_CHANGE_LONG_TTL, the upper 32 bits of the TTL. */
};

KV_INLINE uint64_t kv_item_ttl_ms(const struct kv_item *item)
{
    return (uint64_t)item->ttl_ms_high << 32 | item->ttl_ms;
}

/* The result of one operation of a transaction. The fields mean the same as in struct
 * kv_result. */
struct kv_txn_result {
    bool found;
    bool deleted;
    bool more;
    struct kv_view value;
    int64_t number;
    uint64_t rev;
    const struct kv_item *items;
    size_t items_count;
    struct kv_view next;
};

struct kv_node {
    uint32_t id;
    const char *host;
    uint16_t client_port;
    uint16_t peer_port;
    uint16_t http_port; /* 0 if the node has no HTTP port. */
    bool is_drained;    /* See kv_node_drain(). */
    const char *zone;   /* "" if the node has no zone. */
};

/* A Raft group. Here and in struct kv_cluster, "status" and "map" mark the fields that
 * only kv_status() or only kv_map() fills in. */
struct kv_group {
    uint32_t id;     /* Group 0 is `meta`, which owns no keys. */
    uint32_t leader; /* The leader's node id, or 0 if unknown. */
    uint32_t w;      /* The write quorum; 0 means a majority. */
    uint64_t term;   /* status: the current term. */
    uint64_t commit; /* status: the commit index. */
    /* status: the answering node's applied index, or 0 if that node has no replica. */
    uint64_t applied;
    uint32_t slots_count;  /* map: the number of slots that the group owns. */
    const uint32_t *nodes; /* Node ids of the replicas (map) or voters (status). */
    size_t nodes_count;
};

/* The cluster. `nodes` and `groups` are sorted by id, and their ids may have gaps. */
struct kv_cluster {
    uint64_t id;                 /* 0 until the cluster has bootstrapped. */
    uint64_t epoch;              /* The map's version; every change raises it. */
    uint32_t node;               /* The node that answered. */
    const struct kv_node *nodes; /* May be empty for status. */
    size_t nodes_count;
    const struct kv_group *groups;
    size_t groups_count;
    /* map: the owning group of each of the KV_SLOTS_COUNT slots, or 65535 for none. */
    const uint16_t *slots;
    uint32_t level; /* status: the cluster's feature level. */
    /* status: the highest feature level that all nodes support, or 0 if unknown. */
    uint32_t level_max;
    uint32_t differing; /* status: the number of groups whose replicas have diverged. */
    /* status: the number of groups on the answering node, including `meta`, whose
     * voters do not match the map yet. */
    uint32_t moving;
    /* status: nodes that were added but have not joined yet. */
    const uint32_t *joining;
    size_t joining_count;
    const uint32_t *leaving; /* status: nodes that are being removed. */
    size_t leaving_count;
    /* status: unreachable nodes whose replicas were rebuilt on other nodes. */
    const uint32_t *away;
    size_t away_count;
    /* status: nodes that are non-voting replicas of every group. */
    const uint32_t *readers;
    size_t readers_count;
    /* status: nodes from which the answering node receives nothing. */
    const uint32_t *silent;
    const uint32_t *silent_s; /* status: for how many seconds each has been silent. */
    size_t silent_count;
    uint32_t heal_ms; /* status: the setting of kv_set_heal(). */
    /* The answering node reaches no quorum of `meta`, so its map may be outdated. */
    bool is_cut_off;
};

/* A replica move: a change of one group's voters that is in progress. */
struct kv_move {
    uint32_t group;
    uint32_t from[7]; /* Nodes that lose their vote, not counting lost disks. */
    uint32_t to[7];   /* Nodes that become voters. */
    uint32_t from_count;
    uint32_t to_count;
    uint32_t age_ms;      /* Time since the group's leader started the move. */
    uint32_t still_ms;    /* Time since the move last made progress. */
    uint64_t bytes;       /* Size of the group's keys and values. */
    uint64_t copied;      /* Bytes that the slowest new replica has received. */
    struct kv_view state; /* "waiting", "copying", "voting" or "stuck". */
    struct kv_view why;   /* If stuck, the cause and the remedy. */
};

/* A node's authentication mode. */
enum kv_door_state {
    KV_DOOR_OPEN,   /* Authentication is off: kvd runs without --tls. */
    KV_DOOR_MOVING, /* It is optional: kvd runs with --tls and --insecure. */
    KV_DOOR_LOCKED, /* It is required: kvd runs with --tls alone. */
};

/* A certificate authority (CA) that a node trusts. */
struct kv_authority {
    uint8_t hash[32];  /* The SHA-256 of the CA's public key. */
    uint64_t until_ms; /* When the CA's certificate expires, in Unix ms. */
    /* The node's peer and client connections that this CA verified. */
    uint32_t connections;
    bool signs_node; /* This CA issued the node's own certificate. */
};

/* The result of kv_auth_status(). */
struct kv_door_info {
    enum kv_door_state state;
    uint64_t users_rev; /* The revision of the node's user table. */
    uint64_t until_ms;  /* When the node's certificate expires, in Unix ms. */
    const struct kv_authority *authorities;
    size_t authorities_count;
    /* For KV_DOOR_MOVING, a comma-separated sample of the addresses of unauthenticated
     * clients. Otherwise "". */
    const char *strangers;
    /* How long before its certificate, and its CA's certificate, expires the node
     * starts to warn. */
    uint64_t warn_ms, authority_warn_ms;
    bool is_intermediate_first; /* until_ms is the expiry of an intermediate CA. */
};

/* A set of voters whose write quorums a quorum read had to overlap: w + r > n. */
struct kv_quorum {
    uint32_t n, w, r;
    uint32_t replied_count; /* At least r. */
    uint32_t replied[16];   /* The nodes whose replies counted, ascending. */
};

/* Where a request spent its time on the node that executed it, in microseconds
 * (docs/troubleshooting.md). */
struct kv_trace {
    uint32_t node;
    uint32_t asked;     /* The node to which this client sent the request. */
    uint32_t queue_us;  /* Waiting in a queue, or for a leader. */
    uint32_t disk_us;   /* Waiting for the executing node's disk. */
    uint32_t peers_us;  /* Waiting for other nodes. */
    uint32_t apply_us;  /* Waiting until the log was applied. */
    uint32_t answer_us; /* Building the response. */
    /* For a get at KV_LEVEL_QUORUM: the group's voters, and during a change of the
     * voters or of W also the former ones. */
    const struct kv_quorum *quorums;
    size_t quorums_count;
};

enum {
    KV_SLOTS_COUNT = 16384
};

/* The result of any request. Fields that do not apply to the request are 0. */
struct kv_result {
    enum kv_op op;
    int error;                      /* 0 or a KV_ERR_* code. */
    enum kv_result_outcome outcome; /* Whether a write was applied. */
    /* After an error, one line with the operation, object, cause and next step.
     * Otherwise "". */
    const char *text;
    bool found;           /* The key exists (get, getset, or a cas that failed). */
    bool deleted;         /* A del removed a key. */
    bool swapped;         /* The condition of a cas or of if_rev was met. */
    bool more;            /* A range or delrange has more keys, from `next` on. */
    bool leased;          /* A get found a leased key; ttl_ms is that of its lease. */
    struct kv_view value; /* The value for get, getset and cas; nil if not found. */
    /* The new value (incr) or key count (count, delrange). For kv_lock() with a
     * `place`, the attempt to repeat while waiting (docs/locks.md), or 0. */
    int64_t number;
    uint64_t rev; /* The revision; it grows with every write of the key. */
    /* For a write with `w`, how many replicas are known to store it. Check this field:
     * it may be less than `w`. */
    uint32_t replicas;
    uint32_t w;    /* For kv_set_w(), the write quorum now in effect. */
    bool held;     /* The lock was acquired. */
    bool released; /* The lock was released. */
    /* A lock's fencing token, which increases with each holder, or a fill token. */
    uint64_t token;
    uint64_t oldest; /* For a semaphore, the oldest token that is held. */
    /* For lock and keepalive, the lease. For get, the remaining TTL; 0 means none, or
     * unknown at KV_LEVEL_QUORUM. */
    uint32_t ttl_ms;
    uint32_t place;   /* The position in a lock's queue; 1 is next. */
    uint32_t waiting; /* For kv_lock_info(), the number of waiters. */
    uint32_t permits; /* For kv_lock_info(), the permits; 0 if the lock is free. */
    const struct kv_item *items; /* A range's keys, ascending, or a lock's holders. */
    size_t items_count;
    struct kv_view next; /* If `more` is set, the key to continue at. */
    bool succeeded;      /* All comparisons of the transaction were true. */
    const struct kv_txn_result *results; /* One per operation that was executed. */
    size_t results_count;
    struct kv_at at;         /* A copy of ats[0]. */
    const struct kv_at *ats; /* One entry per group that answered. */
    size_t ats_count;        /* 0 after an error. */
    /* For kv_status() and kv_map(); otherwise NULL. */
    const struct kv_cluster *cluster;
    /* An earlier attempt applied the write, and this is its stored result. If the
     * values that it read are missing, the call fails with KV_ERR_UNKNOWN instead. */
    bool repeated;
    uint32_t sendings;           /* How many times the request was sent; may be 0. */
    const char *endpoint;        /* The "host:port" contacted last, or "". */
    uint32_t level;              /* After a cluster change, the feature level. */
    uint64_t epoch;              /* After a cluster change, the map's epoch. */
    uint64_t bytes;              /* The amount of data that the change copies. */
    struct kv_view told;         /* Describes a cluster change or a deadlock. */
    const struct kv_move *moves; /* For kv_moves(). */
    size_t moves_count;
    const struct kv_door_info *door; /* For kv_auth_status(); otherwise NULL. */
    const struct kv_trace *trace;    /* NULL unless request.trace was set. */
    uint32_t tries;     /* The server's attempts at a cross-group transaction, or 0. */
    uint32_t waited_ms; /* The time until the last of those attempts began. */
    uint32_t runs;      /* For kv_atomic(), how many times the body ran. */
    uint32_t ttl_ms_high; /* With KV_CHANGE_LONG_TTL, the upper 32 bits of the TTL. */
};

KV_INLINE uint64_t kv_result_ttl_ms(const struct kv_result *result)
{
    return (uint64_t)result->ttl_ms_high << 32 | result->ttl_ms;
}

enum kv_group_state {
    KV_GROUP_ACTIVE,
    KV_GROUP_JOINING, /* The resharding job added the group. */
    KV_GROUP_LEAVING, /* The resharding job moves its slots away and then removes it. */
};

/* What the cluster map records about resharding. */
struct kv_sharding {
    uint64_t layout;     /* Grows whenever slots change their group. */
    uint32_t last_group; /* The highest id that a group ever had; ids are not reused. */
    uint32_t moves_left; /* The moves that the job still needs, */
    uint32_t slots_left; /* and the slots in them. */
    bool has_job;
    bool is_canceled;     /* The job restores the former groups. */
    uint8_t states[1024]; /* An enum kv_group_state for each group id in the map. */
    /* The owner of each slot at the end of the job, or without a job its owner now. */
    uint16_t targets[KV_SLOTS_COUNT];
};

/* For kv_map(). Returns NULL if the cluster has never resharded; its groups are then 1
 * to N. The struct is part of the result. */
KV_INLINE const struct kv_sharding *kv_result_sharding(const struct kv_result *r)
{
    return r->op == KV_OP_MAP ? (const struct kv_sharding *)r->value.data : NULL;
}

/* The progress of a resharding job. Sizes are estimates. */
struct kv_job {
    uint32_t moves_left; /* Includes the current move until its handoff. */
    uint32_t slots_left;
    uint64_t bytes_left;
    uint32_t from, to; /* The groups of the current move, or 0 between moves. */
    uint64_t bytes;    /* The size of the current move. */
    uint64_t copied;   /* The bytes of it that were copied. */
    uint32_t age_ms;   /* Time since the current move started. */
    uint32_t still_ms; /* Time since it last made progress. */
    bool is_canceled;  /* The job restores the former groups. */
    /* "waiting", "copying", "switching", "purging", "aborting", "retiring" or
     * "stuck". */
    char state[31];
    char why[512]; /* If stuck, the cause and the remedy. */
};

/* For kv_moves(). Returns NULL if there is no job. The struct is part of the result. */
KV_INLINE const struct kv_job *kv_result_job(const struct kv_result *r)
{
    return r->op == KV_OP_MOVES ? (const struct kv_job *)r->value.data : NULL;
}

/* ---- clients ---- */

struct kv_client;
struct uv_loop_s; /* libuv's uv_loop_t. */

enum kv_routing {
    KV_ROUTE_LEADER = 0, /* Fetch the map, and send to the leader of the key's group. */
    KV_ROUTE_ENDPOINTS = 1 /* Send only to the given endpoints, which forward. */
};

enum kv_sessions {
    /* Writes are numbered, and retried until their outcome is known. This lowers the
     * peak throughput of small puts. */
    KV_SESSIONS_ON = 0,
    /* A write whose outcome is unknown is not retried unless it has an idempotency key.
     * Setting options.retries to 0 also turns sessions off. */
    KV_SESSIONS_OFF = 1
};

enum kv_log_level {
    KV_LOG_DEBUG,
    KV_LOG_INFO,
    KV_LOG_WARN,
};

enum {
    KV_RETRIES_UNLIMITED = -1
};

/* How the delay before a retry is randomized. The backoff T starts at 20 ms and doubles
 * up to 500 ms. */
enum kv_jitter {
    KV_JITTER_FULL,         /* Between 1 ms and T. This is the default. */
    KV_JITTER_EQUAL,        /* Between T / 2 and T. */
    KV_JITTER_DECORRELATED, /* Between 10 ms and 3 times the last delay, up to 500. */
    KV_JITTER_NONE,         /* Exactly T; clients that fail together retry together. */
};

#define KV_HEDGE_AUTO UINT32_MAX

struct kv_options {
    size_t size;           /* Set by kv_options_init(). */
    const char *endpoints; /* A list of nodes, or a URL; see kv_new(). */
    /* Your loop, for kv_start(). NULL creates a private loop, for kv_wait(). */
    struct uv_loop_s *loop;
    uint32_t deadline_ms; /* Time limit of each call; the default is 5000. */
    uint32_t connect_ms;  /* Limits each step of connecting; the default is 1000. */
    /* The maximum number of attempts after the first, including those that reach no
     * node. The default, KV_RETRIES_UNLIMITED, retries until the deadline. With 0, a
     * call reports the outcome of its only attempt. A refusal by a node that is cut
     * off from the quorum does not count. */
    int32_t retries;
    /* A call that cannot be sent fails after this many failed connection attempts per
     * endpoint, unless an endpoint's last connection was accepted and then reset. The
     * default, 0, keeps trying until the deadline. */
    uint32_t connect_rounds;
    enum kv_routing routing;
    uint64_t seed; /* Seeds the retry jitter; with 0 the library chooses. */
    /* Receives log lines, without a newline. NULL disables logging. */
    void (*log)(void *ctx, enum kv_log_level level, const char *line);
    void *log_ctx;
    enum kv_sessions sessions;
    /* Another client on your loop to share I/O with, or NULL. Such clients batch their
     * reads and writes (with io_uring on Linux) and share buffers and the cluster map,
     * which saves time and memory in a program with many clients. Their TLS connections
     * start a few at a time, and `connect_ms` counts from each start. They also share
     * connections; see kv_separate_connections(). The clients may be freed in any
     * order. */
    struct kv_client *beside;
    /* Defaults for gets and ranges that have KV_LEVEL_DEFAULT; see struct kv_request. A
     * read that does not support the level is linearizable: a range at KV_LEVEL_QUORUM,
     * and any read with a fence. */
    enum kv_level level;
    uint32_t max_age_ms;
    uint32_t r;
    /* The user name and its secret or password. They override those in the URL, and
     * require TLS. NULL or "" means not set. */
    const char *user;
    const char *secret;
    /* A directory of certificates. Its ca.crt lists the trusted CAs and overrides the
     * URL's `ca`. Its tls.crt and tls.key are a client certificate, which logs in
     * without a secret. Either may be absent. With tls_dir, "host:port" endpoints use
     * TLS. */
    const char *tls_dir;
    enum kv_jitter jitter;
    /* Hedged reads: a get or range that has no response after this time is also sent to
     * a second node, and the first response wins. At most one read in twenty is hedged.
     * The default, 0, disables hedging. KV_HEDGE_AUTO uses the 95th percentile of
     * recent reads. */
    uint32_t hedge_ms;
};

/* kv_options_init(&options) sets the defaults. It is a macro that passes the struct's
 * size. The function of the same name exists for programs that were compiled when the
 * struct ended before `user`. */
KV_API void kv_options_init_sized(struct kv_options *options, size_t size);
KV_API void kv_options_init(struct kv_options *options);
#define kv_options_init(options) \
    kv_options_init_sized((options), sizeof(struct kv_options))

/* Creates a client, which the caller must release with kv_close() or kv_free(). The
 * client connects when it has a request to send. An open connection keeps your loop
 * alive until the client is released. options->endpoints has one of these forms:
 *
 *   host:port,[v6]:port    kvd://host:port,host:port                    without TLS
 *   kvds://[user[:secret]@]host:port,host:port[/?ca=FILE or HASH]       with TLS
 *
 * The user, secret and FILE are percent-encoded. HASH is the SHA-256 of the CA's public
 * key, as 64 hex digits. Without `ca` or tls_dir, the system's CAs are trusted. Every
 * node's certificate must match the host that the client connects to, including hosts
 * from the cluster map. A secret is only ever sent over TLS. A call fails with
 * KV_ERR_DENIED once most endpoints, or the only reachable node, have rejected the
 * login.
 *
 * Returns 0, KV_ERR_NO_MEMORY, KV_ERR_IO or KV_ERR_INVALID. The last means that an
 * option is out of range, that kv_options_init() was not called, or that the endpoints
 * or certificates are invalid, in which case options->log receives the reason. */
KV_API int kv_new(const struct kv_options *options, struct kv_client **out_client);

/* Calls kv_new() with the default options and a private loop, for blocking calls. */
KV_API int kv_open(const char *endpoints, struct kv_client **out_client);

/* A client only ever uses the cluster that answered it first. If its endpoints later
 * belong to another cluster, as after a restore, calls fail with KV_ERR_CONNECT and
 * watches keep retrying. After this function has been called, both fail with
 * KV_ERR_OTHER_CLUSTER instead when no node of the first cluster can be reached.
 * Retrying does not help: locks, revisions and watch positions are invalid in the other
 * cluster, so discard them and create a new client. */
KV_API void kv_report_other_cluster(struct kv_client *client);

/* For a network of unknown speed. When `connect_ms` has passed, calls try the next
 * node, but the attempt continues for up to `limit_ms`, and the first connection
 * that opens is used. This ends once a connection has opened in time, unless a node is
 * cut off, and does not apply to shared connections. With the default `connect_ms`, the
 * limit starts as a third of `deadline_ms`. */
KV_API void kv_keep_slow_connections(struct kv_client *client, uint32_t limit_ms);

/* By default, a client shares its connections with the client in options.beside, and
 * with all that share with that one, so that their requests leave in one write. Both
 * must have the same certificates, user, secret, `routing` and `connect_ms`, and
 * `retries` other than 0. Each keeps its own session, deadlines, retries and
 * statistics. A client switches to its own connection to a node for a watch, a call
 * with wait_ms, a request or response above 16 KiB, or if the shared one is full.
 *
 * After this function has been called, `client` opens only connections of its own, and
 * clients that are later created beside it share none with it. Connections that are
 * already open stay as they are, so call it before the first request. */
KV_API void kv_separate_connections(struct kv_client *client);

/* Receives the result of a call. The result and everything it points to are valid until
 * the callback returns; kv_result_copy() makes a lasting copy. The callback may start
 * calls and may close or free the client, but it must not run the loop. */
typedef void (*kv_callback)(struct kv_client *client, const struct kv_result *result,
                            void *ctx);

/* Starts a call on your loop. Calls that start before the loop next polls are sent
 * together. Your program must ignore SIGPIPE, as with any libuv program that writes to
 * sockets; kv_wait() handles SIGPIPE itself.
 *
 * If kv_start() returns 0, the loop invokes `callback` exactly once, and never before
 * kv_start() has returned. That holds even if the connection breaks, the deadline
 * passes, or the client is closed or freed.
 *
 * Otherwise nothing was sent, `callback` is not invoked, and kv_last_error() describes
 * the error: KV_ERR_INVALID (which includes a client with a private loop),
 * KV_ERR_TOO_LARGE, KV_ERR_BUSY (too many calls in flight), KV_ERR_CLOSED (after
 * kv_close()) or KV_ERR_NO_MEMORY. */
KV_API int kv_start(struct kv_client *client, struct kv_request request,
                    kv_callback callback, void *ctx);

/* Executes a request and blocks until it completes. The client must have a private
 * loop; otherwise the result is KV_ERR_INVALID. Never returns NULL, even on errors. The
 * caller owns the result, which may outlive the client, and must free it with
 * kv_result_free(). */
KV_API const struct kv_result *kv_wait(struct kv_client *client,
                                       struct kv_request request);

/* Copies a result, so that it outlives its callback. Free the copy with
 * kv_result_free(). Never returns NULL: without memory, the copy is a KV_ERR_NO_MEMORY
 * result. */
KV_API const struct kv_result *kv_result_copy(const struct kv_result *result);

/* Frees a result that a function of this library returned. Accepts NULL. */
KV_API void kv_result_free(const struct kv_result *result);

/* Closes a client gracefully. It rejects new calls, waits until those in flight
 * complete or reach their deadlines, closes the connections, frees the client, and then
 * calls `on_closed` (which may be NULL) once. With a private loop, all of this happens
 * before kv_close() returns, so do not call kv_free() afterwards. On your own loop, a
 * second kv_close() before `on_closed` has no effect. */
KV_API void kv_close(struct kv_client *client, void (*on_closed)(void *ctx), void *ctx);

/* Frees a client immediately. Accepts NULL. Each call in flight first gets its
 * callback, with KV_ERR_CLOSED and its outcome. The client's libuv handles close
 * asynchronously, so run your loop once more before uv_loop_close(). If kv_close() was
 * called earlier, its `on_closed` runs at that point. */
KV_API void kv_free(struct kv_client *client);

/* ---- optimistic transactions ---- */

/* The read set and the buffered writes of one run of a transaction body. */
struct kv_draft;

/* The body of a kv_atomic() transaction. It returns 0 to commit its writes, or any
 * other value to abort without writing.
 *
 * The body may run several times. It should have no side effects except on `draft`, and
 * must reinitialize any output in `ctx` on each run. Each key is read on first use and
 * validated only after the body returns. Until then THE BODY MAY SEE AN INCONSISTENT
 * STATE: a sum may be wrong, or a key that another key refers to may be missing. The
 * body must not crash, hang or report such a state. It may simply abort, because an
 * aborted run whose reads were inconsistent is also repeated. */
typedef int (*kv_atomic_body)(struct kv_draft *draft, void *ctx);

/* Runs `body` and commits its writes with one kv_transact(), provided that every key it
 * read still has the same revision or is still missing. On a conflict, waits and runs
 * the body again. options.deadline_ms limits all runs together. The reads of the last
 * run form a consistent snapshot from within this call, even if the body aborted or
 * wrote nothing. The client must have a private loop. Calls that the body makes
 * directly on the client are not part of the transaction.
 *
 * A run may read 128 keys and write 128 keys. The commit is limited to 1.5 MiB, and all
 * values that the run gets and puts to 64 MiB. Ranges are not supported. A key that is
 * put keeps its TTL or lease.
 *
 * Returns a result as kv_wait() does, with `runs` set:
 *   error 0, succeeded     The writes were committed exactly once; see `ats`.
 *   error 0, !succeeded    The body aborted; `number` is its return value.
 *   KV_NOT_DONE            Nothing was written. Conflicts that last until the deadline
 *                          give KV_ERR_TIMEOUT; for a hot counter, use an incr in
 *                          kv_transact(), which never conflicts.
 *   KV_UNKNOWN             Either all or none of the last run's writes were applied.
 *                          The commit was retried like any write; the body is not
 *                          run again. */
KV_API const struct kv_result *kv_atomic(struct kv_client *client, kv_atomic_body body,
                                         void *ctx);

/* The next four functions return 0 or a KV_ERR_* code. After an error, all four keep
 * returning it, the run commits nothing whatever the body returns, and kv_atomic()
 * fails with that error.
 *
 * kv_atomic_get() returns the value that this run wrote or already read, or else reads
 * the key linearizably. *out_value is nil if the key is missing or on error. The value
 * is NUL-terminated and valid until the body returns. */
KV_API int kv_atomic_get(struct kv_draft *draft, struct kv_view key,
                         struct kv_view *out_value);

/* Reads several keys with one request, so that kv_atomic_get() needs none for them.
 * They count as read. If their values exceed 2 MiB together, it does nothing and
 * returns 0. */
KV_API int kv_atomic_fetch(struct kv_draft *draft, const struct kv_view *keys,
                           size_t keys_count);

/* Buffer a write until the commit; the arguments are copied. A key that is written
 * without having been read is not checked for conflicts. */
KV_API int kv_atomic_put(struct kv_draft *draft, struct kv_view key,
                         struct kv_view value);
KV_API int kv_atomic_del(struct kv_draft *draft, struct kv_view key);

/* ---- session tokens ---- */

/* Returns the session token, which encodes the revisions that this client has seen (11
 * to 13 bytes for one group). Pass it to kv_token_add() of another client. The view is
 * valid until the client's next call or callback, and empty if the client has seen
 * nothing yet. */
KV_API struct kv_view kv_token(struct kv_client *client);

/* Merges another client's session token, so that this client's KV_LEVEL_SESSION reads
 * see at least what that client has seen. Returns 0, or KV_ERR_INVALID if the token is
 * malformed, was modified or comes from another cluster. */
KV_API int kv_token_add(struct kv_client *client, struct kv_view token);

/* ---- tracing ---- */

/* Sets the W3C traceparent, "00-(32 hex digits)-(16 hex digits)-01", that later calls
 * with request.trace carry. A node logs its trace id with a slow request. The string is
 * copied, and NULL clears it. Returns 0, or KV_ERR_INVALID if the string is malformed,
 * which also clears it. */
KV_API int kv_trace_parent(struct kv_client *client, const char *traceparent);

/* ---- watches ---- */

struct kv_watch;

enum kv_event_type {
    KV_EVENT_PUT = 0,
    KV_EVENT_DEL,
    KV_EVENT_EXPIRE,   /* The key's TTL expired, or its lease ended. */
    KV_EVENT_DELRANGE, /* The key was deleted as part of a range. */
};

struct kv_event {
    enum kv_event_type type;
    struct kv_view key;
    struct kv_view value; /* The new value of a put; otherwise nil. */
    struct kv_view prev;  /* With options.prev, the previous value if any; else nil. */
    uint64_t rev;         /* Only a very large revision spans several batches. */
};

/* What a watch delivers to its callback. Everything in it is valid until the callback
 * returns. A batch without events is a mark, or means that the watch has started or
 * resumed, or that only its position has advanced. */
struct kv_watch_batch {
    /* If not 0, the watch has failed, and it is freed when the callback returns. */
    int error;
    /* With an error, a one-line description. Otherwise "", or the reason why the watch
     * is stalled; it then keeps retrying unless you stop it. */
    const char *text;
    const struct kv_event *events;
    size_t events_count;
    /* The position up to which all events have been delivered. A watch that starts from
     * a copy of it continues without gaps or duplicates. */
    struct kv_view pos;
    /* With options.ttl, the remaining TTL of each event's key, or 0 for none. Otherwise
     * NULL. */
    const uint64_t *ttl_ms;
    /* Only for kv_watch_start_consistent(): the events up to and including this batch,
     * applied to the state at the starting position, give a state that existed. */
    bool marked;
};

enum kv_watch_what {
    KV_WATCH_KEY = 0,
    KV_WATCH_PREFIX, /* All keys that begin with `key`, which may be empty. */
    KV_WATCH_RANGE,  /* The keys in [key, end); an empty `end` is unlimited. */
};

enum kv_watch_only {
    KV_WATCH_ALL = 0,
    KV_WATCH_PUTS,
    KV_WATCH_DELETES, /* Includes expired keys and range deletions. */
};

typedef void (*kv_watch_callback)(struct kv_client *client, struct kv_watch *watch,
                                  const struct kv_watch_batch *batch, void *ctx);

struct kv_watch_options {
    size_t size; /* Set by kv_watch_options_init(). */
    enum kv_watch_what what;
    struct kv_view key, end;
    struct kv_view pos; /* The position to resume from; nil or empty means now. */
    bool prev;          /* Events include the previous value. */
    bool ttl;           /* Batches include ttl_ms. */
    bool long_ttl;      /* ttl_ms is not capped at UINT32_MAX. */
    bool leased;        /* Implies ttl, with KV_TTL_LEASED. */
    enum kv_watch_only only;
    kv_watch_callback callback;
    void *ctx;
};

/* Sets the defaults. */
KV_API void kv_watch_options_init(struct kv_watch_options *options);

/* Starts a watch on your loop; the options are copied. Each change is delivered exactly
 * once, after it is committed, in the revision order of its group. There is no order
 * between groups. If no node has a replica of every watched group, the library opens
 * one watch for each group that exists at the start.
 *
 * When a connection breaks, the watch resumes automatically on any node. It runs until
 * kv_watch_stop(), or until its callback receives one of these errors:
 *   KV_ERR_COMPACTED   Every node has reported that it discarded the changes after the
 *                      position. Read the keys again and watch from there.
 *   KV_ERR_DENIED      The permission or login was revoked. A new watch from the last
 *                      position misses nothing.
 *   KV_ERR_CLOSED      The client was closed.
 *   KV_ERR_BAD_REQUEST, KV_ERR_NO_MEMORY, KV_ERR_OTHER_CLUSTER
 *
 * Returns 0, KV_ERR_INVALID (invalid options, or a client with a private loop),
 * KV_ERR_TOO_LARGE, KV_ERR_CLOSED or KV_ERR_NO_MEMORY. */
KV_API int kv_watch_start(struct kv_client *client,
                          const struct kv_watch_options *options,
                          struct kv_watch **out_watch);

/* Like kv_watch_start(), but the watch also delivers marks: batches with `marked`,
 * which may have no events. At a mark, no transaction has been delivered in part. A
 * mark follows every change, also across reconnections and resharding, unless a watched
 * group has no quorum. Events keep arriving between marks. After a reconnection, the
 * events of a range deletion that was delivered in part can repeat.
 *
 * With `mark_now`, the first mark comes even if nothing changes, and includes every
 * write that was acknowledged before this call. Set it if options.pos is neither a mark
 * nor a snapshot's token. To read a range exactly at any size, take kv_token() after
 * its first page, with no other call in flight, and read the other pages. Then apply
 * the events from that position up to the first mark.
 *
 * `mark_ms` is the minimum time between marks, or 0. A mark can come earlier after a
 * reconnection. */
KV_API int kv_watch_start_consistent(struct kv_client *client,
                                     const struct kv_watch_options *options,
                                     bool mark_now, uint32_t mark_ms,
                                     struct kv_watch **out_watch);

/* Lets the node omit a change if the same batch has a later change of that key, so that
 * a watch on a narrow link keeps up with frequently written keys. The state after each
 * batch and at each mark stays the same. It has no effect with options.prev. Call it
 * right after starting the watch. */
KV_API void kv_watch_coalesce(struct kv_watch *watch);

/* Stops and frees a watch without another callback. Do not call it for a watch that has
 * delivered an error. */
KV_API void kv_watch_stop(struct kv_watch *watch);

/* ---- renewing many leases ---- */

#define KV_RENEW_MAX 256 /* Leases in one kv_lock_renew(). */

struct kv_lease {
    struct kv_view name; /* Of the lock. */
    uint64_t token;
    /* Set by kv_lock_renew(): 0 if the lease was renewed, or the error that
     * kv_lock_keepalive() would give. KV_ERR_FENCED means that the lock is lost. */
    int error;
};

typedef void (*kv_renewed)(struct kv_client *client, struct kv_lease *leases,
                           size_t count, void *ctx);

/* Renews 1 to KV_RENEW_MAX leases on your loop, with the guarantees of one
 * kv_lock_keepalive() each, but with one request for up to 17 leases of a group. That
 * needs KV_ROUTE_LEADER; otherwise each lease takes a request.
 * Count each lease from before the call.
 *
 * The callback runs once, when every lease has its result, and within the client's
 * deadline_ms. `leases` and their names are borrowed until then. The return value is as
 * in kv_start(). One invalid name, or a token of 0, fails the call and renews none. */
KV_API int kv_lock_renew(struct kv_client *client, struct kv_lease *leases,
                         size_t count, kv_renewed callback, void *ctx);

/* ---- cache fill ---- */

struct kv_filling;

/* Computes the value of `key` and calls kv_fill_done() exactly once, either before
 * returning or, on your own loop, later. `key` is valid until kv_fill_done(). `ctx` is
 * valid only until the call that supplied it has completed. */
typedef void (*kv_compute)(struct kv_client *client, struct kv_filling *filling,
                           struct kv_view key, void *ctx);

struct kv_fill_options {
    size_t size; /* Set by kv_fill_options_init(). */
    struct kv_view key;
    uint32_t ttl_ms; /* How long a value is fresh; 0 means until it is deleted. */
    /* How long a stale value is served while it is refreshed; the default is 0. */
    uint32_t stale_ms;
    /* How long to wait for another client's computation; the default is 30000. */
    uint32_t wait_ms;
    /* How long until another client takes over from one that died while computing; the
     * default is 10000. */
    uint32_t fill_ms;
    /* The expected duration of a computation, used until one has been measured; the
     * default is 0. */
    uint32_t compute_ms;
    enum kv_level level; /* The consistency level of cache hits. */
    /* A value is refreshed about beta * compute_ms before it becomes stale. The default
     * is 1; 0 disables early refresh. */
    double beta;
    kv_compute compute;
    kv_callback callback; /* Used by kv_fill() only. */
    void *ctx;            /* Passed to `compute` and `callback`. */
};

/* kv_fill_options_init(&options) sets the defaults. */
KV_API void kv_fill_options_init_sized(struct kv_fill_options *options, size_t size);
#define kv_fill_options_init(options) \
    kv_fill_options_init_sized((options), sizeof(struct kv_fill_options))

/* Reads a cached value on your loop. On a miss, only one of the clients that want the
 * key computes it, and the others wait (docs/recipes.md). Concurrent calls of one
 * client for the same key are merged and use the oldest call's options. A value that is
 * due for a refresh is returned immediately and refreshed in the background.
 *
 * The return value and the callback are as in kv_start(). Closing the client completes
 * calls that are waiting for `compute`. KV_ERR_TIMEOUT means that wait_ms has passed.
 * Result: found (false if the computation failed), value, ttl_ms (the value is stale if
 * this is at most stale_ms), swapped (this client computed and stored the value). */
KV_API int kv_fill(struct kv_client *client, const struct kv_fill_options *options);

/* The blocking form of kv_fill(), for a client with a private loop. Returns a result as
 * kv_wait() does. `compute` may use the client. It must call kv_fill_done() before it
 * returns, and its value is stored only if that happens within fill_ms. The caller that
 * is chosen to refresh a value does so before returning, and gets the old value if the
 * refresh fails. */
KV_API const struct kv_result *kv_fill_wait(struct kv_client *client,
                                            const struct kv_fill_options *options);

/* Completes a computation; this is allowed even after the client was freed. The value
 * is copied. A value above 1 MiB is returned to the callers but not stored. kv_nil()
 * reports a failure, and the next client that requests the key computes it. */
KV_API void kv_fill_done(struct kv_filling *filling, struct kv_view value);

/* ---- introspection ---- */

/* Returns the client's last error as one line, or "" if there was none. The string is
 * valid until the client's next call or callback. */
KV_API const char *kv_last_error(const struct kv_client *client);

/* Returns the number of calls in flight. */
KV_API size_t kv_calls_count(const struct kv_client *client);

enum kv_endpoint_state {
    KV_ENDPOINT_UNTRIED, /* No read or write has been sent to the node yet. */
    KV_ENDPOINT_SERVING,
    KV_ENDPOINT_FAILING, /* The node could not serve the last call. */
    KV_ENDPOINT_AVOIDED, /* Its circuit breaker is open: other nodes are preferred. */
    KV_ENDPOINT_PROBED,  /* The breaker is half-open: one probe is in flight. */
    KV_ENDPOINT_DOWN,    /* The last attempt to connect and log in failed. */
};

/* A node's health as this client has observed it. */
struct kv_endpoint {
    const char *name; /* "host:port". */
    const char *why;  /* Why the node is not serving, or "". */
    enum kv_endpoint_state state;
    uint32_t node;     /* The node's id, or 0 if not known yet. */
    uint64_t since_ms; /* How long the node has been in this state. */
    uint64_t calls;    /* Reads and writes sent, except those with wait_ms. */
    uint64_t failures; /* Those with NO_LEADER, TIMEOUT, UNKNOWN or no response. */
    uint32_t p50_us, p99_us; /* Latency of recent successes, up to 25% too high. */
};

/* Describes the given endpoints, in their order, and then the other nodes of the
 * cluster map. Fills in up to `room` entries and returns the total number of nodes. The
 * strings are valid until the client's loop runs again. */
KV_API size_t kv_endpoints(const struct kv_client *client, struct kv_endpoint *out,
                           size_t room);

/* Returns the longest round trip among the open connections, or 0 if there is none.
 * Each is measured while connecting, and lowered by any faster response. */
KV_API uint32_t kv_round_trip_ms(const struct kv_client *client);

/* Returns the epoch of the cluster map used for routing, or 0 if there is none yet. */
KV_API uint64_t kv_map_epoch(const struct kv_client *client);

/* Returns the user name, such as "shop" or "root", that the most recently connected
 * node authenticated the client as. It is "" if the client is unauthenticated or has
 * not reached a node yet. The string lives as long as the client. */
KV_API const char *kv_user(const struct kv_client *client);

/* Returns the PEM certificate of the CA that verified a connected node, or "" if there
 * is none. Use it to save the certificate after connecting with `ca=HASH`. The string
 * is valid until this function is called again. */
KV_API const char *kv_authority_pem(struct kv_client *client);

/* Returns the slot of a key, from 0 to KV_SLOTS_COUNT - 1. */
KV_API uint32_t kv_slot(struct kv_view key);

/* Returns the version of the library that is linked at run time, such as "0.9.0". */
KV_API const char *kv_version(void);

#ifdef __cplusplus
}
#endif

#endif
