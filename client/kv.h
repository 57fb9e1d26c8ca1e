/* client/kv.h - libkv, the C client of kvd: this header is its reference.
 *
 *     struct kv_client *c = NULL;
 *     int error = kv_open("127.0.0.1:7410,127.0.0.1:7420", &c);
 *     const struct kv_result *r = kv_wait(c, kv_get(kv_str("greeting")));
 *     if (r->error == 0 && r->found) { ... r->value.data, r->value.len ... }
 *     kv_result_free(r);
 *     kv_free(c);
 *
 * A request is a value that kv_get(), kv_put() ... make; kv_wait() carries it out and
 * blocks, kv_start() carries it out on your libuv loop and calls you back. A call has
 * one deadline over everything that happens for it, and ends in one of three
 * outcomes that are never mixed up: done, certainly not done, unknown. What fails is
 * tried again until the deadline unless retries are off, also a write whose outcome is
 * unknown: the client numbers its writes, and the server knows one again that it did
 * (options.sessions). Without sessions such a write is never sent again.
 *
 * Threads:  A kv_client is not thread-safe: use one per thread or lock around it;
 *           different clients may be used from different threads at once.
 * Fork:     a child may go on using a client with a private loop (kv_open()). It gets
 *           its own session and connections, and keeps the session token. The parent's
 *           descriptors stay open, unused, until the child closes them or calls exec.
 *           A client on your own loop belongs to the parent, and so do its calls and
 *           watches: in a child new calls get KV_ERR_INVALID, and results say nothing
 *           about the parent's calls. Free it there and create a new one.
 * Memory:   the library copies what you pass in, before the call returns.
 * Limits:   key 1 to 480 bytes, value up to 1 MiB, 1,024 requests under way per
 *           connection, one connection per node.
 */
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

#define KV_VERSION_MAJOR 0
#define KV_VERSION_MINOR 3
#define KV_VERSION_PATCH 0

/* ---- errors and outcomes ---- */

/* What is known about a write when its call has ended. A failed read is always
 * KV_NOT_DONE: it changed nothing. */
enum kv_result_outcome {
    KV_DONE = 0,     /* Carried out; the result says how. Only with error 0. */
    KV_NOT_DONE = 1, /* Certainly not applied, now or later: may be tried again. */
    KV_UNKNOWN = 2,  /* Applied, or not, or yet to be: look before you try again. */
};

/* kv_result.error, and what functions return. 0 is success. */
enum kv_error {
    /* Answers of the server. */
    KV_ERR_BAD_REQUEST = -19999,
    KV_ERR_TOO_LARGE = -19998,
    KV_ERR_BAD_QUORUM = -19997,
    KV_ERR_CROSS_SLOT = -19996,
    KV_ERR_FENCED = -19995,
    KV_ERR_SESSION_EXPIRED = -19994,
    KV_ERR_NOT_LEADER = -19993,
    KV_ERR_NO_LEADER = -19992,
    KV_ERR_TIMEOUT = -19991, /* The deadline passed before anything was done. */
    KV_ERR_BUSY = -19990,    /* A queue is full, on the server or here. */
    KV_ERR_NO_SPACE = -19989,
    KV_ERR_DAMAGED = -19988,
    KV_ERR_COMPACTED = -19987,
    KV_ERR_OVERFLOW = -19986,
    KV_ERR_DENIED = -19985,
    KV_ERR_UNKNOWN = -19984, /* The outcome of the write is unknown. */
    /* Found out on this side. */
    KV_ERR_NO_MEMORY = -19979,
    KV_ERR_INVALID = -19978,  /* An argument or option is wrong. */
    KV_ERR_PROTOCOL = -19976, /* The server sent what is not its protocol. */
    KV_ERR_IO = -19973,
    KV_ERR_CONNECT = -19970, /* No endpoint can be reached. */
    KV_ERR_CLOSED = -19969,  /* The connection broke, or the client was closed. */
    /* The endpoints lead to another cluster; see kv_report_other_cluster(). */
    KV_ERR_OTHER_CLUSTER = -19950,
};

/* Returns a static one-line text for any code, foreign ones included. */
KV_API const char *kv_strerror(int error);

/* Returns the code's word, "BUSY"; "ERROR" for foreign ones. Static. */
KV_API const char *kv_errname(int error);

/* ---- bytes ---- */

/* Somebody else's bytes. `data` NULL means nil (kv_cas); an empty value is a `data`
 * that is not NULL with `len` 0. */
struct kv_view {
    const void *data;
    size_t len;
};

static inline struct kv_view kv_mem(const void *data, size_t len)
{
    struct kv_view view;

    view.data = data == NULL ? "" : data;
    view.len = len;
    return view;
}

static inline struct kv_view kv_str(const char *text)
{
    return kv_mem(text, strlen(text));
}

static inline struct kv_view kv_nil(void)
{
    struct kv_view view = {NULL, 0};

    return view;
}

/* ---- requests ---- */

enum kv_op {
    KV_OP_GET = 1,
    KV_OP_PUT,
    KV_OP_DEL,
    KV_OP_CAS,
    KV_OP_INCR,
    KV_OP_RANGE,
    KV_OP_STATUS, /* How the groups are, as the answering node sees it. */
    KV_OP_MAP,    /* Nodes, groups, replicas and who owns which slot. */
    KV_OP_TXN,    /* Compares, then one of two lists of operations. */
    KV_OP_LOCK,   /* Takes a lock, a permit of a semaphore, or a campaign. */
    KV_OP_LOCK_KEEPALIVE,
    KV_OP_LOCK_RELEASE,
    KV_OP_LOCK_INFO,
    KV_OP_GETSET,       /* Sets a key, and answers what it held. */
    KV_OP_SET_W,        /* An operator changes the write quorum of a group. */
    KV_OP_DELRANGE,     /* Deletes the first keys of a range. */
    KV_OP_COUNT,        /* How many keys a range has. */
    KV_OP_UPGRADE,      /* An operator raises the cluster's feature level. */
    KV_OP_REPLACE,      /* An empty disk takes the place of a node's lost one. */
    KV_OP_NODE_ADD,     /* Another node may join. */
    KV_OP_NODE_REMOVE,  /* A node gives its replicas to others, and leaves. */
    KV_OP_SET_REPLICAS, /* How many replicas each group has. */
    KV_OP_SET_HEAL,     /* When the replicas of a silent node are made elsewhere. */
    KV_OP_REPLACE_WITH, /* Another machine takes the place of a node. */
    KV_OP_MOVES,        /* Replicas on their way. */
    KV_OP_MOVE_CANCEL,
    KV_OP_USER_SET, /* An administrator makes, changes or deletes a user. */
    KV_OP_USER_LIST,
    KV_OP_DOOR, /* What the answering node says of its certificates and logins. */
    KV_OP_AUDIT_SEALS, /* -> value: the seals of the audit log of request.node */
    KV_OP_FACTS,       /* What each node says of itself. */
    /* What kvctl backup and restore are made of; docs/protocol.md has their bytes. */
    KV_OP_NOTE,  /* value: "backup", "drill" or "restore"; lock_token: when, ms. */
    KV_OP_CLOSE, /* lock_token: an id. From then on only this client gets at keys. */
    KV_OP_OPEN,  /* lock_token: that id. */
    KV_OP_FILTER_DUMP, /* key; value: from which part, and its head. -> value */
    KV_OP_FILTER_LOAD, /* key; value: parts. */
    KV_OP_ADD,         /* Writes a numbered key. */
    KV_OP_WAITS,       /* -> value: who waits for which lock (docs/locks.md) */
    KV_OP_TOUCH,       /* Gives a key another time to live. */
    KV_OP_MOMENT, /* delta: writes wait so many ms at most. -> found, value: a token */
    KV_OP_LOCK_LIST,   /* Lists the names of held locks. */
    KV_OP_LOCK_REVOKE, /* Takes a lock away from its holder. */
};

/* Bits of kv_request.change. */
enum {
    /* replace: nothing will ever run on the old disk again, so that writes with a W of
     * all need not wait for it. If something does, it may answer quorum reads with old
     * values. */
    KV_CHANGE_DISK_IS_GONE = 1,
    KV_CHANGE_READER = 2, /* node_add: it learns all groups, and never votes. */
    KV_CHANGE_FILL = 4,   /* get, put: made by kv_get_fill() and its kin. */
    /* txn: made by kv_transact_one_slot(). */
    KV_CHANGE_ONE_SLOT = 8,
    /* put: set by kv_with_ttl(). get, range: the result has TTLs of 64 bits; read them
     * with kv_result_ttl_ms() and kv_item_ttl_ms(). Without this bit they are capped at
     * UINT32_MAX ms, about 49 days. Needs feature level 11. */
    KV_CHANGE_LONG_TTL = 16,
    KV_CHANGE_OUTER_FENCES = 32, /* Writes: made by kv_outer_fences(). */
};

/* How fresh a read must be. */
enum kv_level {
    KV_LEVEL_DEFAULT = 0,  /* options.level; if that is 0, too: linearizable. */
    KV_LEVEL_LINEARIZABLE, /* Sees every write acknowledged before it began. */
    KV_LEVEL_QUORUM,       /* The same, of one key, without the leader. */
    KV_LEVEL_SESSION,      /* Never older than what this client has seen, from any
                            * replica; see kv_token(). */
    KV_LEVEL_STALE,        /* Whatever the replica has; see max_age_ms. */
};

/* ---- transactions ---- */

enum kv_what {
    KV_WHAT_VALUE = 0, /* Of a key that does not exist: differs from every value. */
    KV_WHAT_REV,       /* Of a key that does not exist: 0. */
    KV_WHAT_EXISTS,
    KV_WHAT_LOCK,  /* Key: a lock's name. EQ: it is held with the token `rev`; NE: it is
                   * not. It must have the slot of the first compare: put it first. */
    KV_WHAT_LEASE, /* Ms that are left of the key's time to live (operand: `rev`);
                    * 0: it has none. */
    KV_WHAT_NUMBER, /* See kv_compare_number(). */
};

enum kv_test {
    KV_TEST_EQ = 0,
    KV_TEST_NE,
    KV_TEST_LT, /* Values: bytewise. Not for KV_WHAT_EXISTS and KV_WHAT_LOCK. */
    KV_TEST_GT,
    KV_TEST_LE,
    KV_TEST_GE,
};

/* Each uses the operand of its `what`. */
struct kv_compare {
    enum kv_what what;
    enum kv_test test;
    struct kv_view key;
    struct kv_view value;
    uint64_t rev;
    bool exists;
};

/* Compares the key's value as a decimal int64, the format of kv_incr(). A missing key
 * counts as 0. If the value is not such a number, every test is false, KV_TEST_NE too.
 * Needs feature level 11. */
static inline struct kv_compare kv_compare_number(struct kv_view key, enum kv_test test,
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

/* KV_OP_GET, PUT, DEL, INCR, RANGE or ADD; fields as in struct kv_request. A range's
 * bounds must begin with the same {tag}. */
struct kv_txn_op {
    enum kv_op op;
    struct kv_view key;
    struct kv_view value;
    int64_t delta;
    uint32_t limit;
    uint32_t ttl_ms;
};

/* The keys may be of any slots and groups. At most 128 of each list. */
struct kv_txn {
    const struct kv_compare *compares;
    const struct kv_txn_op *then;      /* Carried out if all compares are true, */
    const struct kv_txn_op *otherwise; /* else these. */
    size_t compares_count;
    size_t then_count;
    size_t otherwise_count;
};

/* Made by the functions below; then the options may be set. 0 means "default". */
struct kv_request {
    enum kv_op op;
    struct kv_view key;      /* range: where it begins, included. */
    struct kv_view value;    /* put, cas: the new value. range: the end, excluded. */
    struct kv_view expected; /* cas */
    int64_t delta;           /* incr */
    const struct kv_txn
        *txn; /* txn; with all that it points to, until the call began. */

    uint32_t deadline_ms; /* Total for the call; 0: that of the client. */
    enum kv_level level;  /* get, range */
    uint32_t max_age_ms;  /* KV_LEVEL_SESSION, STALE: a replica that may be older
                           * leaves the answer to the leader; 0: any age. */
    uint32_t r;       /* KV_LEVEL_QUORUM: replicas that have to answer; 0: as many as
                           * it takes. KV_ERR_BAD_QUORUM: too few, or too many. */
    uint32_t limit;   /* range: items at most; 0: the server's default. */
    bool with_ttl;    /* range: items say what is left of their time to live. */
    bool trace;       /* Reads and writes of keys: -> trace; see kv_trace_parent(). */
    bool with_hashes; /* user_list: those of the secrets, not zeroes. */
    /* Writes: how many replicas must hold it durably, if more than the group's W; 0: W.
     * If they are fewer at the deadline, the write is done, and `replicas` of the
     * result says how many hold it. set_w: the new W; 0: the majority. */
    uint32_t w;
    uint32_t group; /* set_w */
    /* put del getset: only if the key has this revision; 0: if it does not exist.
     * -> swapped; if it is false, nothing was changed, and rev is the current one. */
    uint64_t if_rev;
    bool has_if_rev;
    bool no_forward; /* The node that is asked must answer by itself. */
    bool dry_run;    /* What changes the cluster: only say what would be done. */
    uint8_t change;  /* KV_CHANGE_... */
    uint32_t node;   /* upgrade, replace, node_add, node_remove */

    struct kv_view owner; /* lock: names who asks; differs for each holder. */
    uint32_t permits;     /* lock: of a semaphore; 0 and 1: a lock. */
    uint32_t ttl_ms;      /* lock: of its lease; 0: 10 seconds. put, getset: the key
                           * ends after that, up to 30 days; 0: it does not. Each write
                           * of the key, also incr and cas, ends an earlier one. */
    uint32_t wait_ms;     /* lock: how long to stand in the queue, within deadline_ms;
                           * 0: not at all. */
    uint64_t lock_token;  /* keepalive, release; 0 in release: by owner. */

    /* get put del cas incr range txn: refused (KV_ERR_FENCED) if a newer holder of the
     * lock was seen. An empty name: no fence. */
    struct kv_view fence_lock;
    uint64_t fence_token;
    uint64_t fence_oldest; /* Of a semaphore: what kv_lock() said; 0: fence_token. */
    /* Writes: a name of your choice, 1 to 255 bytes. For idem_ttl_ms (0: 5 minutes; at
     * most a day) a write of this name is done once at most, even if several clients
     * send it. */
    struct kv_view idem;
    uint32_t idem_ttl_ms;
};

static inline struct kv_request kv_request_make(enum kv_op op, struct kv_view key)
{
    struct kv_request request;

    memset(&request, 0, sizeof request);
    request.op = op;
    request.key = key;
    return request;
}

/* -> found, value, rev */
static inline struct kv_request kv_get(struct kv_view key)
{
    return kv_request_make(KV_OP_GET, key);
}

/* -> rev */
static inline struct kv_request kv_put(struct kv_view key, struct kv_view value)
{
    struct kv_request request = kv_request_make(KV_OP_PUT, key);

    request.value = value;
    return request;
}

/* Gives a kv_put() a TTL of up to INT64_MAX ms; 0 means none. A TTL above 30 days needs
 * feature level 11. */
static inline struct kv_request kv_with_ttl(struct kv_request put, uint64_t ttl_ms)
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

/* What kv_fill() is made of (docs/cache.md). A get; if the key is missing, or ends
 * within early_ms, the first who asks is given a token for fill_ms. Others get the old
 * value, or wait request.wait_ms for the new one. -> found, value, ttl_ms, token */
static inline struct kv_request kv_get_fill(struct kv_view key, uint32_t fill_ms,
                                            uint32_t early_ms)
{
    struct kv_request request = kv_get(key);

    request.change = KV_CHANGE_FILL;
    request.delta = fill_ms;
    request.node = early_ms;
    return request;
}

/* The token stands for another fill_ms; 0 gives it back. -> token; 0: it has ended */
static inline struct kv_request kv_keep_fill(struct kv_view key, uint64_t token,
                                             uint32_t fill_ms)
{
    struct kv_request request = kv_get_fill(key, fill_ms, 0);

    request.lock_token = token;
    return request;
}

/* A put, only while the token stands. -> swapped (not known with `repeated`), rev */
static inline struct kv_request kv_put_fill(struct kv_view key, struct kv_view value,
                                            uint64_t token)
{
    struct kv_request request = kv_put(key, value);

    request.change = KV_CHANGE_FILL;
    request.lock_token = token;
    return request;
}

/* Sets the key. -> rev; found, value: what it held before (kv_nil() with `repeated`:
 * that is not kept) */
static inline struct kv_request kv_getset(struct kv_view key, struct kv_view value)
{
    struct kv_request request = kv_request_make(KV_OP_GETSET, key);

    request.value = value;
    return request;
}

/* The key ends in ttl_ms, up to 30 days; 0: never. Its value and revision stay, and no
 * watch hears of it. -> swapped (false: no such key, or not if_rev), rev of the key */
static inline struct kv_request kv_touch(struct kv_view key, uint32_t ttl_ms)
{
    struct kv_request request = kv_request_make(KV_OP_TOUCH, key);

    request.delta = ttl_ms;
    return request;
}

/* -> deleted, rev */
static inline struct kv_request kv_del(struct kv_view key)
{
    return kv_request_make(KV_OP_DEL, key);
}

/* Sets `value` if the key holds `expected`. kv_nil() as expected: if the key does not
 * exist; kv_nil() as value: deletes it.
 * -> swapped, rev; if not swapped: found and value are the current ones */
static inline struct kv_request kv_cas(struct kv_view key, struct kv_view expected,
                                       struct kv_view value)
{
    struct kv_request request = kv_request_make(KV_OP_CAS, key);

    request.expected = expected;
    request.value = value;
    return request;
}

/* The value is a decimal int64; no key counts as 0. -> number, rev */
static inline struct kv_request kv_incr(struct kv_view key, int64_t delta)
{
    struct kv_request request = kv_request_make(KV_OP_INCR, key);

    request.delta = delta;
    return request;
}

/* Writes a new key: `prefix`, which has a {tag} and up to 462 bytes, and 18 hex digits
 * that grow with each commit. Who reads on behind the last key that he saw misses none.
 * May have ttl_ms. -> value: the key, also with `repeated`; rev */
static inline struct kv_request kv_add(struct kv_view prefix, struct kv_view value)
{
    struct kv_request request = kv_request_make(KV_OP_ADD, prefix);

    request.value = value;
    return request;
}

/* Keys in [begin, end), bytewise order; empty: from the first, to the last. Each group
 * answers for itself, so the keys are not those of one moment. If they must be, get
 * them in kv_transact(), or give them one {tag} and read their range there.
 * -> items, more, next */
static inline struct kv_request kv_range(struct kv_view begin, struct kv_view end)
{
    struct kv_request request = kv_request_make(KV_OP_RANGE, begin);

    request.value = end;
    return request;
}

/* How many keys there are in [begin, end), bounds as in kv_range(); none is sent. A key
 * that is written or deleted meanwhile may be counted or not. -> number */
static inline struct kv_request kv_count(struct kv_view begin, struct kv_view end)
{
    struct kv_request request = kv_request_make(KV_OP_COUNT, begin);

    request.value = end;
    return request;
}

/* One step of a range that is deleted, bounds as in kv_range(): of each group the first
 * `limit` keys in it (0: 1,000), or as many as have 1 MiB. The groups' parts are not
 * one moment. With `more`, go on at `next`. KV_UNKNOWN: some of it may be done.
 * -> number (keys deleted), more, next */
static inline struct kv_request kv_delrange(struct kv_view begin, struct kv_view end)
{
    struct kv_request request = kv_request_make(KV_OP_DELRANGE, begin);

    request.value = end;
    return request;
}

/* Compares and operations, atomic and isolated: nothing else happens in between, and
 * all of a list is carried out, or nothing, in whatever groups the keys are. One that
 * only compares and reads, without idem, w and fence, is a read: never KV_UNKNOWN.
 * -> succeeded, results; rev and at: of the first key's group; ats, tries, waited_ms
 * Errors besides the usual: KV_ERR_CROSS_SLOT (a range or an add without a {tag};
 * several slots below feature level 9); KV_ERR_BAD_REQUEST (incr of a value that is no
 * number), KV_ERR_OVERFLOW, KV_ERR_TOO_LARGE (it reads more than 2 MiB): nothing was
 * changed then. */
static inline struct kv_request kv_transact(const struct kv_txn *txn)
{
    struct kv_request request = kv_request_make(KV_OP_TXN, kv_nil());

    request.txn = txn;
    return request;
}

/* The same, but keys of several slots get KV_ERR_CROSS_SLOT: for a hot path that must
 * stay one round of one group. */
static inline struct kv_request kv_transact_one_slot(const struct kv_txn *txn)
{
    struct kv_request request = kv_transact(txn);

    request.change = KV_CHANGE_ONE_SLOT;
    return request;
}

/* Takes a lock, or waits for it (wait_ms). A second request of the same owner finds the
 * token, or the place in the queue, so this is sent again until the deadline. Held:
 * count ttl_ms from before you called, and keep the lock alive before they are over.
 * KV_UNKNOWN: the lock may be held, or a place in the queue. Ask again as the same
 * owner, release it by owner, or let its lease run out. A `place` is kept for ttl_ms.
 * -> held, token, oldest, ttl_ms; not held: place in the queue (0: none) */
static inline struct kv_request kv_lock(struct kv_view name, struct kv_view owner)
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

/* Adds to a kv_lock(): these, up to 16, stay held until it has this one. If that closes
 * a ring, one wait of the ring ends: not held, place 0, and `told` says why. Release
 * yours then. `held` is read until the call began. */
static inline struct kv_request kv_under(struct kv_request lock,
                                         const struct kv_held *held, size_t count)
{
    lock.expected = kv_mem(held, count * sizeof *held);
    lock.delta = (int64_t)count;
    return lock;
}

/* Adds up to 16 more fences to a write that has `fence_lock`, for nested locks. The
 * write is refused (KV_ERR_FENCED) if a newer holder of any of the locks was seen.
 * `held` is read until the call began. Below feature level 11 these fences are
 * ignored, and only `fence_lock` is checked. */
static inline struct kv_request kv_outer_fences(struct kv_request request,
                                                const struct kv_held *held,
                                                size_t count)
{
    request.owner = kv_mem(held, count * sizeof *held);
    request.change |= KV_CHANGE_OUTER_FENCES;
    return request;
}

/* -> ttl_ms; KV_ERR_FENCED: it is lost */
static inline struct kv_request kv_lock_keepalive(struct kv_view name, uint64_t token)
{
    struct kv_request request = kv_request_make(KV_OP_LOCK_KEEPALIVE, name);

    request.lock_token = token;
    return request;
}

/* -> released */
static inline struct kv_request kv_lock_release(struct kv_view name, uint64_t token)
{
    struct kv_request request = kv_request_make(KV_OP_LOCK_RELEASE, name);

    request.lock_token = token;
    return request;
}

/* Releases the lock for the holder with this token, then raises the lock's fence in
 * every group, so that no group accepts the token any more. Another holder of the lock
 * is not affected. Of a semaphore, only its own group is certain to refuse the token.
 * Safe to repeat. Needs feature level 11.
 * -> released (false: the token was not held, or an earlier attempt released it) */
static inline struct kv_request kv_lock_revoke(struct kv_view name, uint64_t token)
{
    struct kv_request request = kv_request_make(KV_OP_LOCK_REVOKE, name);

    request.lock_token = token;
    return request;
}

/* Lists the held locks, semaphores and elections whose names are in [begin, end), with
 * bounds and `limit` as in kv_range(). Names for which the user lacks the lock
 * permission are omitted. kv_lock_info() gives the holders. Needs feature level 11.
 * -> items (key: name), more, next */
static inline struct kv_request kv_lock_list(struct kv_view begin, struct kv_view end)
{
    struct kv_request request = kv_request_make(KV_OP_LOCK_LIST, begin);

    request.value = end;
    return request;
}

/* -> items (key: owner, value: what it shows, rev: token, ttl_ms: the remaining lease),
 * permits, waiting, token: the last that was given, 0 while nobody holds it */
static inline struct kv_request kv_lock_info(struct kv_view name)
{
    return kv_request_make(KV_OP_LOCK_INFO, name);
}

/* The same, as soon as `token` is another than `after`, or else after wait_ms: 1 to
 * 45,000. Ask again with the token of the result. */
static inline struct kv_request kv_lock_next(struct kv_view name, uint64_t after,
                                             uint32_t wait_ms)
{
    struct kv_request request = kv_lock_info(name);

    request.lock_token = after;
    request.wait_ms = wait_ms;
    request.deadline_ms = 3 * wait_ms + 3000; /* A third of it is no silence yet. */
    return request;
}

/* Changes W, the replicas of a group that must hold a write before it is acknowledged:
 * from the majority to all of them; 0: the majority. Done when both the old and the new
 * W hold the change. With W = all, one node that is down stops the group's writes.
 * -> w. KV_ERR_BAD_QUORUM: a W that cannot be. */
static inline struct kv_request kv_set_w(uint32_t group, uint32_t w)
{
    struct kv_request request = kv_request_make(KV_OP_SET_W, kv_nil());

    request.group = group;
    request.w = w;
    return request;
}

/* Raises the cluster's feature level to the highest that all its nodes speak; `without`
 * is a node that is down and need not be asked, 0: all are. A level is never lowered.
 * -> level, epoch */
static inline struct kv_request kv_upgrade(uint32_t without)
{
    struct kv_request request = kv_request_make(KV_OP_UPGRADE, kv_nil());

    request.node = without;
    return request;
}

/* Lets in the empty disk that node `node` was started with; its data is copied there
 * behind this call. Again: the same.
 * -> replicas that are made anew, level, epoch */
static inline struct kv_request kv_replace(uint32_t node)
{
    struct kv_request request = kv_request_make(KV_OP_REPLACE, kv_nil());

    request.node = node;
    return request;
}

/* The same for a node that is to run elsewhere; `secret` and `address` as in
 * kv_node_add(). */
static inline struct kv_request kv_replace_with(uint32_t node, uint64_t secret,
                                                struct kv_view address)
{
    struct kv_request request = kv_request_make(KV_OP_REPLACE_WITH, kv_nil());

    request.node = node;
    request.lock_token = secret;
    request.value = address;
    return request;
}

/* Lets another node join, under a number that no node has, or with 0 one that none ever
 * had: kvd is started there with `--join NODE.SECRET@...` (kvctl node add prints the
 * line). `secret` is any number from 1 to 2^32 - 1 that is hard to guess, in hex digits
 * there; `address` is where clients will reach the node, "host:port". Again with the
 * same secret: the same. -> level, epoch, value (a sentence on the replication factor;
 * nil from older servers) */
static inline struct kv_request kv_node_add(uint32_t node, uint64_t secret,
                                            struct kv_view address)
{
    struct kv_request request = kv_request_make(KV_OP_NODE_ADD, kv_nil());

    request.node = node;
    request.lock_token = secret;
    request.value = address;
    return request;
}

/* The node's replicas are made anew on others, behind this call; then it leaves the
 * cluster, and its process ends. Again, while it is there: the same. `value` may name
 * more nodes that leave with it: "3,4".
 * -> replicas that are made anew, level, epoch */
static inline struct kv_request kv_node_remove(uint32_t node)
{
    struct kv_request request = kv_request_make(KV_OP_NODE_REMOVE, kv_nil());

    request.node = node;
    return request;
}

/* Each group gets so many replicas, behind this call. Where W was set by hand, `w` has
 * to say what it shall be.
 * -> replicas that are made anew, level, epoch */
static inline struct kv_request kv_set_replicas(uint32_t count)
{
    struct kv_request request = kv_request_make(KV_OP_SET_REPLICAS, kv_nil());

    request.delta = count;
    return request;
}

/* The replicas of a node that is silent for so long, a second at least, are made
 * elsewhere; 0: never. -> level, epoch */
static inline struct kv_request kv_set_heal(uint32_t ms)
{
    struct kv_request request = kv_request_make(KV_OP_SET_HEAL, kv_nil());

    request.delta = ms;
    return request;
}

/* -> moves, as the answering node knows them */
static inline struct kv_request kv_moves(void)
{
    return kv_request_make(KV_OP_MOVES, kv_nil());
}

/* The group keeps the voters that it has; nodes among them that were to leave stay.
 * -> level, epoch */
static inline struct kv_request kv_move_cancel(uint32_t group)
{
    struct kv_request request = kv_request_make(KV_OP_MOVE_CANCEL, kv_nil());

    request.group = group;
    return request;
}

/* Writes a user's row (docs/protocol.md); kv_nil() deletes him. With if_rev only if the
 * row has that revision, 0: if there is none. -> swapped, rev */
static inline struct kv_request kv_user_set(struct kv_view name, struct kv_view row)
{
    struct kv_request request = kv_request_make(KV_OP_USER_SET, name);

    request.value = row;
    return request;
}

/* The users that the answering node judges by; an empty name: all of them.
 * -> value: their table (docs/protocol.md), rev: its revision */
static inline struct kv_request kv_user_list(struct kv_view name)
{
    return kv_request_make(KV_OP_USER_LIST, name);
}

/* The authentication and TLS status of the answering node. -> door */
static inline struct kv_request kv_auth_status(void)
{
    return kv_request_make(KV_OP_DOOR, kv_nil());
}

/* Another name for kv_auth_status(). */
static inline struct kv_request kv_door(void)
{
    return kv_auth_status();
}

/* Diagnostics of all nodes. The answering node waits up to 300 ms for the others; with
 * no_forward it reports only its own.
 * -> value: the report, as MessagePack (docs/protocol.md) */
static inline struct kv_request kv_diagnostics(void)
{
    return kv_request_make(KV_OP_FACTS, kv_nil());
}

/* Another name for kv_diagnostics(). */
static inline struct kv_request kv_facts(void)
{
    return kv_diagnostics();
}

/* -> cluster with groups' leaders, terms and positions */
static inline struct kv_request kv_status(void)
{
    return kv_request_make(KV_OP_STATUS, kv_nil());
}

/* -> cluster with replicas and slots */
static inline struct kv_request kv_map(void)
{
    return kv_request_make(KV_OP_MAP, kv_nil());
}

/* ---- results ---- */

/* Where and when a result was true. */
struct kv_at {
    uint32_t group;
    uint32_t node; /* That answered. */
    uint64_t rev;
    uint64_t term;
    enum kv_level level;
    uint64_t age_ms; /* session, stale: everything older is in it; 0 otherwise. */
};

struct kv_item {
    struct kv_view key;
    struct kv_view value;
    uint64_t rev;
    uint32_t ttl_ms;      /* range with with_ttl: until it ends; 0: it does not. */
    uint32_t ttl_ms_high; /* With KV_CHANGE_LONG_TTL: the upper 32 bits of ttl_ms. */
};

static inline uint64_t kv_item_ttl_ms(const struct kv_item *item)
{
    return (uint64_t)item->ttl_ms_high << 32 | item->ttl_ms;
}

/* What came of one operation of a transaction; fields as in struct kv_result. */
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
    uint16_t http_port; /* 0: none. */
    const char *zone;   /* "" without. */
};

struct kv_group {
    uint32_t id;           /* 0 is `meta`, which owns no keys. */
    uint32_t leader;       /* Node id; 0: not known. */
    uint32_t w;            /* Replicas that must hold a write; 0: the majority. */
    uint64_t term;         /* status */
    uint64_t commit;       /* status */
    uint64_t applied;      /* status: on the answering node; 0: no replica there. */
    uint32_t slots_count;  /* map: slots that the group owns. */
    const uint32_t *nodes; /* Those of its replicas (map) or voters (status). */
    size_t nodes_count;
};

/* Both lists ascend by id. */
struct kv_cluster {
    uint64_t id;                 /* 0 while the cluster is not formed. */
    uint64_t epoch;              /* Of the map; grows with every change. */
    uint32_t node;               /* That answered. */
    const struct kv_node *nodes; /* status: may be empty. */
    size_t nodes_count;
    const struct kv_group *groups;
    size_t groups_count;
    const uint16_t *slots;   /* map: KV_SLOTS_COUNT group ids, 65535: no owner. */
    uint32_t level;          /* status: feature level, */
    uint32_t level_max;      /* and the highest that all nodes speak; 0: not known. */
    uint32_t differing;      /* status: groups whose replicas hold different data. */
    uint32_t moving;         /* status: groups of the answering node, `meta` too, whose
                            * voters do not follow the map yet. */
    const uint32_t *joining; /* status: nodes that were added and have not come yet, */
    size_t joining_count;
    const uint32_t *leaving; /* and those that give their replicas away. */
    size_t leaving_count;
    const uint32_t *away; /* status: nodes whose replicas were made elsewhere, */
    size_t away_count;
    const uint32_t *readers; /* that learn all and never vote, */
    size_t readers_count;
    const uint32_t *silent;   /* and that the answering node does not hear, */
    const uint32_t *silent_s; /* each for so many seconds. */
    size_t silent_count;
    uint32_t heal_ms; /* status: see kv_set_heal(). */
};

/* A group whose voters change. */
struct kv_move {
    uint32_t group;
    uint32_t from[7]; /* Nodes that lose their vote; lost disks are none. */
    uint32_t to[7];   /* Nodes that get one. */
    uint32_t from_count;
    uint32_t to_count;
    uint32_t age_ms;      /* Since the group's leader began it, */
    uint32_t still_ms;    /* and since it last got on. */
    uint64_t bytes;       /* Of the group's keys and values, */
    uint64_t copied;      /* and of those at the slowest new replica. */
    struct kv_view state; /* "waiting", "copying", "voting" or "stuck" */
    struct kv_view why;   /* stuck: the cause and what helps. */
};

enum kv_door_state {
    KV_DOOR_OPEN,   /* kvd runs without --tls. */
    KV_DOOR_MOVING, /* With --tls and --insecure. */
    KV_DOOR_LOCKED,
};

/* A certificate authority that a node believes. */
struct kv_authority {
    uint8_t hash[32];     /* SHA-256 of its public key. */
    uint64_t until_ms;    /* Since 1970. */
    uint32_t connections; /* Of nodes and clients there that it has vouched for. */
    bool signs_node;      /* It vouches for that node. */
};

struct kv_door_info {
    enum kv_door_state state;
    uint64_t users_rev; /* Of the table of users that the node judges by. */
    uint64_t until_ms;  /* When its certificate ends, since 1970. */
    const struct kv_authority *authorities;
    size_t authorities_count;
    const char *strangers; /* KV_DOOR_MOVING: some addresses that come without a login,
                            * with commas; else "". */
    /* How long before the expiry of its certificate, and of its CA's, the node warns.
     * 0 from an older node. */
    uint64_t warn_ms, authority_warn_ms;
    bool is_intermediate_first; /* until_ms is the expiry of an intermediate CA. */
};

/* Where the time of a request went on the node that carried it out
 * (docs/troubleshooting.md). */
struct kv_trace {
    uint32_t node;
    uint32_t asked;     /* The node that got it from this client. */
    uint32_t queue_us;  /* It waited for its turn, or for a leader, */
    uint32_t disk_us;   /* for that node's disk, */
    uint32_t peers_us;  /* for other nodes, */
    uint32_t apply_us;  /* until the log was applied, */
    uint32_t answer_us; /* and until its answer was made. */
};

enum {
    KV_SLOTS_COUNT = 16384
};

/* One struct serves all requests; fields that a request does not fill are 0. */
struct kv_result {
    enum kv_op op;
    int error;                      /* 0 or KV_ERR_*. */
    enum kv_result_outcome outcome; /* See there. */
    const char *text;     /* On error one line: what, which object, cause, next step;
                       * otherwise "". */
    bool found;           /* get; cas not swapped: the key exists. */
    bool deleted;         /* del */
    bool swapped;         /* cas; put, del, getset with if_rev. */
    bool more;            /* range, delrange: there are more items, from `next` on. */
    struct kv_view value; /* get, getset, cas; nil if not found. */
    int64_t number;       /* incr: the new value; delrange: keys deleted; count. */
    uint64_t rev;         /* Compares within a key. */
    uint32_t replicas;    /* A write with w: that hold it, at least; look at it. */
    uint32_t w;           /* set_w: what W is now. */
    bool held;            /* lock */
    bool released;        /* release */
    uint64_t token;       /* lock: only grows for this lock. kv_get_fill(). */
    uint64_t oldest;      /* lock: the oldest token that is held, of a semaphore. */
    uint32_t ttl_ms;      /* lock, keepalive; get: left of its time, 0: no end, or not
                           * known (KV_LEVEL_QUORUM). */
    uint32_t place;       /* lock, not held: 1 is the next. */
    uint32_t waiting;     /* info */
    uint32_t permits;     /* info; 0: nobody holds it. */
    const struct kv_item *items; /* range, ascending keys; info. */
    size_t items_count;
    struct kv_view next;                 /* With `more`: where the next one begins. */
    bool succeeded;                      /* txn: all compares were true. */
    const struct kv_txn_result *results; /* txn: of the list that was carried out. */
    size_t results_count;
    struct kv_at at;                  /* The first of `ats`. */
    const struct kv_at *ats;          /* One per group that answered. */
    size_t ats_count;                 /* 0 on error. */
    const struct kv_cluster *cluster; /* status, map; NULL otherwise. */
    bool
        repeated; /* A write: an earlier sending did it, this is what came of it then. A
                    * txn then has no results, a getset not the value before; a cas that
                    * did not swap has a value only while that is the current one. */
    uint32_t sendings;           /* How often the request went out: 0, 1, ... */
    const char *endpoint;        /* "host:port" asked last; "" for none. */
    uint32_t level;              /* upgrade, replace: the cluster's feature level, */
    uint64_t epoch;              /* the epoch of its map, */
    uint64_t bytes;              /* what is copied for it, */
    struct kv_view told;         /* and all that as a sentence. lock: a deadlock. */
    const struct kv_move *moves; /* moves */
    size_t moves_count;
    const struct kv_door_info *door; /* door; NULL otherwise. */
    const struct kv_trace *trace;    /* With request.trace; NULL otherwise. */
    uint32_t tries;     /* txn over groups: how often the server began it; else 0. */
    uint32_t waited_ms; /* The same: before the last of those began. */
    uint32_t runs;      /* kv_atomic(): how often the body ran. */
    uint32_t
        ttl_ms_high; /* get with KV_CHANGE_LONG_TTL: the upper 32 bits of ttl_ms. */
};

static inline uint64_t kv_result_ttl_ms(const struct kv_result *result)
{
    return (uint64_t)result->ttl_ms_high << 32 | result->ttl_ms;
}

/* ---- a client ---- */

struct kv_client;
struct uv_loop_s; /* uv_loop_t of <uv.h>. */

enum kv_routing {
    KV_ROUTE_LEADER = 0,   /* Learn the map; ask the leader of the key's group. */
    KV_ROUTE_ENDPOINTS = 1 /* Ask only the endpoints given; they forward. */
};

enum kv_sessions {
    KV_SESSIONS_ON = 0, /* Writes are sent again until their outcome is known. Costs
                         * a fifth of the throughput of small puts at full load. */
    KV_SESSIONS_OFF = 1 /* Not if it is unknown. retries 0 does that, too. */
};

enum kv_log_level {
    KV_LOG_DEBUG,
    KV_LOG_INFO,
    KV_LOG_WARN,
};

enum {
    KV_RETRIES_UNLIMITED = -1
};

/* The pause before a retry, where T is 20 ms at first and doubles up to 500. */
enum kv_jitter {
    KV_JITTER_FULL,         /* 1 ms to T. */
    KV_JITTER_EQUAL,        /* T / 2 to T. */
    KV_JITTER_DECORRELATED, /* 10 ms to three times the last pause, 500 at most. */
    KV_JITTER_NONE,         /* T: clients that fail together come back together. */
};

#define KV_HEDGE_AUTO UINT32_MAX

struct kv_options {
    size_t size;             /* Of this struct: kv_options_init() sets it. */
    const char *endpoints;   /* Some nodes, or a URL: see kv_new(). */
    struct uv_loop_s *loop;  /* Yours, for kv_start(); NULL: a private one, for
                             * kv_wait(). */
    uint32_t deadline_ms;    /* Total per call: 5000. */
    uint32_t connect_ms;     /* For one attempt to connect: 1000. */
    int32_t retries;         /* Tries after the first, even if no node was reached:
                              * KV_RETRIES_UNLIMITED (until the deadline); 0: one try,
                              * and its outcome is yours. */
    uint32_t connect_rounds; /* A call that cannot be sent ends when every endpoint has
                              * failed so often; 0: it tries until the deadline. */
    enum kv_routing routing;
    uint64_t seed; /* For jitter; 0: chosen. */
    /* One line of text, without a newline; NULL: silence. */
    void (*log)(void *ctx, enum kv_log_level level, const char *line);
    void *log_ctx;
    enum kv_sessions sessions;
    /* Another client on your loop: both are read and written together (Linux, with
     * io_uring) and share buffers and the map, which saves time and memory if a program
     * has many clients. Their TLS connections start a few at a time, and
     * `connect_ms` counts from then. Either may go first. NULL: by itself. */
    struct kv_client *beside;
    /* Of gets and ranges that have KV_LEVEL_DEFAULT, as in struct kv_request. A read
     * that cannot have it (ranges: quorum; fences: all) is linearizable. */
    enum kv_level level;
    uint32_t max_age_ms;
    uint32_t r;
    /* Who logs in, and his secret or password; they go before those of the URL. NULL or
     * "": not given. Only with TLS. */
    const char *user;
    const char *secret;
    /* A folder: its ca.crt names the authorities, before the URL's `ca`; its tls.crt
     * and tls.key log in by themselves. It may lack either. Makes "host:port" use
     * TLS. */
    const char *tls_dir;
    enum kv_jitter jitter;
    /* A get or range without an answer after so long is also sent to another node, and
     * the first answer counts; one in twenty at most. 0: never; KV_HEDGE_AUTO: when it
     * takes longer than 95 % of the recent ones. */
    uint32_t hedge_ms;
};

/* Sets the defaults: write kv_options_init(&options). The function of that name is for
 * programs whose struct ends before `user`. */
KV_API void kv_options_init_sized(struct kv_options *options, size_t size);
KV_API void kv_options_init(struct kv_options *options);
#define kv_options_init(options) \
    kv_options_init_sized((options), sizeof(struct kv_options))

/* Makes a client; connects to no node until there is something to send. An open
 * connection keeps your loop alive until kv_close() or kv_free().
 *
 *   host:port,[v6]:port    kvd://host:port,host:port                    without TLS
 *   kvds://[user[:secret]@]host:port,host:port[/?ca=FILE or HASH]       with TLS
 *
 * User, secret and FILE are percent-encoded. HASH is 64 hex digits: the SHA-256 of the
 * authority's public key. Without `ca` and tls_dir the system's authorities count. Each
 * node's certificate must be for the host that is dialled, also those of the map. A
 * secret goes out over TLS only. A call ends with KV_ERR_DENIED when two nodes have
 * refused the login, or the only one that can be reached.
 *
 * Returns 0; KV_ERR_INVALID (endpoints or certificates are wrong, and options->log is
 * told how; or options->size is not from kv_options_init()); KV_ERR_NO_MEMORY;
 * KV_ERR_IO. */
KV_API int kv_new(const struct kv_options *options, struct kv_client **out_client);

/* kv_new() with a private loop and defaults, for blocking calls. */
KV_API int kv_open(const char *endpoints, struct kv_client **out_client);

/* A client only ever uses the cluster that answered it first. If its endpoints lead to
 * another cluster later, as after a restore, calls fail with KV_ERR_CONNECT and watches
 * keep trying. After this function, both end with KV_ERR_OTHER_CLUSTER instead, when no
 * node of the first cluster can be reached. Retrying does not help: locks, revisions
 * and watch positions are invalid there, so discard them and make a new client. */
KV_API void kv_report_other_cluster(struct kv_client *client);

/* The result and all that it points to are valid until the callback returns. The
 * callback may start calls, and close or free the client; it must not run the loop. */
typedef void (*kv_callback)(struct kv_client *client, const struct kv_result *result,
                            void *ctx);

/* Starts a call on your loop (KV_ERR_INVALID with a private one). Your program must
 * ignore SIGPIPE, as for everything that libuv writes; kv_wait() sees to that itself.
 *
 * Returns 0: `callback` will be called exactly once, from the loop, never before
 * kv_start() has returned: also when the connection breaks, the deadline passes or the
 * client is closed or freed. Otherwise the call was not begun, is certainly not done,
 * and `callback` will not be called: KV_ERR_INVALID, KV_ERR_TOO_LARGE, KV_ERR_BUSY (too
 * many calls under way), KV_ERR_CLOSED (after kv_close()), KV_ERR_NO_MEMORY;
 * kv_last_error() has the text.
 *
 * Calls are sent as your loop turns: what begins before it polls goes out together. */
KV_API int kv_start(struct kv_client *client, struct kv_request request,
                    kv_callback callback, void *ctx);

/* Carries out a call and waits for its end; only for a client with a private loop
 * (KV_ERR_INVALID otherwise).
 * Returns the result, never NULL, also on errors: give it to kv_result_free(). It is a
 * copy that outlives the client. */
KV_API const struct kv_result *kv_wait(struct kv_client *client,
                                       struct kv_request request);

/* A copy of a result that a callback was given, to be kept; never NULL. */
KV_API const struct kv_result *kv_result_copy(const struct kv_result *result);

/* Frees a result of kv_wait() or kv_result_copy(); NULL is fine. */
KV_API void kv_result_free(const struct kv_result *result);

/* Closes gracefully: refuses new calls, lets those under way end by themselves (their
 * deadlines bound that), then closes the connections, frees the client and calls
 * `on_closed` (may be NULL) once. With a private loop it does all that before it
 * returns: the client is gone then, also for kv_free(). With your loop a second call
 * before `on_closed` does nothing. */
KV_API void kv_close(struct kv_client *client, void (*on_closed)(void *ctx), void *ctx);

/* Frees the client now; NULL is fine. Each call under way is called back first, with
 * KV_ERR_CLOSED and its outcome. The client's handles close as your loop runs on: run
 * it once more before uv_loop_close(). After kv_close(), its callback comes then. */
KV_API void kv_free(struct kv_client *client);

/* ---- reading, deciding and writing at one moment ---- */

/* What one run of a body has read, and wants to write. */
struct kv_draft;

/* Returns 0 to commit what it wrote; anything else gives up, and nothing is written.
 *
 * It may run several times, so it should change nothing but `draft`, and set anew what
 * it leaves in `ctx`. Each key is read when it is first asked for, and checked only
 * when the body has returned. Until then two keys MAY BE OF DIFFERENT MOMENTS: a sum
 * may be off, a key that another names may be gone. The body must not crash, hang or
 * tell anybody because of that. It may just give up: such a run is repeated, too. */
typedef int (*kv_atomic_body)(struct kv_draft *draft, void *ctx);

/* Runs `body`, and commits its writes by one kv_transact(), if each key that it read
 * still has its revision, or is still missing. Else it pauses and runs it again, within
 * options.deadline_ms for all of it. What the last run read was all true at one moment
 * of this call, also if it gave up or wrote nothing. Only for a client with a private
 * loop; calls that the body makes on it are no part of the transaction.
 *
 * A run reads up to 128 keys and writes up to 128, with 1.5 MiB in what is committed,
 * and 64 MiB in all values that it gets and puts. It has no ranges.
 *
 * Returns a result as kv_wait() does, with `runs`:
 *   error 0, succeeded     committed, once; ats say where
 *   error 0, !succeeded    the body gave up; `number` is what it returned
 *   KV_NOT_DONE            nothing was written. KV_ERR_TIMEOUT also if others kept
 *                          changing its keys: kv_incr() in a transaction never collides
 *   KV_UNKNOWN             the last run's writes are all done, or none. The commit was
 *                          sent again as any write is; the body is not run again */
KV_API const struct kv_result *kv_atomic(struct kv_client *client, kv_atomic_body body,
                                         void *ctx);

/* These three return 0 or KV_ERR_*. After an error all of them return it, and the run
 * commits nothing, whatever the body returns: kv_atomic() ends with that error.
 *
 * The value that this run wrote, else the one that it has read before, else the key's,
 * linearizable. kv_nil(): there is none, or an error. It has a NUL behind it, and is
 * valid until the body returns. */
KV_API int kv_atomic_get(struct kv_draft *draft, struct kv_view key,
                         struct kv_view *out_value);

/* Both copy, and send nothing. As with kv_put(), the key's time to live ends. A key
 * that is written and was not read before is not checked. */
KV_API int kv_atomic_put(struct kv_draft *draft, struct kv_view key,
                         struct kv_view value);
KV_API int kv_atomic_del(struct kv_draft *draft, struct kv_view key);

/* ---- session tokens ---- */

/* What this client has seen, in few bytes: 11 to 13 for one group. A client
 * that is given it sees as much in its reads of KV_LEVEL_SESSION. Valid until the
 * client's next call or callback; empty if nothing was seen yet. */
KV_API struct kv_view kv_token(struct kv_client *client);

/* From now on this client's reads of KV_LEVEL_SESSION also see what the token stands
 * for. Returns 0; KV_ERR_INVALID: it is none, was changed, or is another cluster's. */
KV_API int kv_token_add(struct kv_client *client, struct kv_view token);

/* ---- traces ---- */

/* Calls with request.trace that begin from now on carry this W3C traceparent,
 * "00-(32 hex digits)-(16 hex digits)-01"; a node logs its id with a slow request.
 * NULL: none. It is copied. Returns 0; KV_ERR_INVALID: it is none, and none is sent. */
KV_API int kv_trace_parent(struct kv_client *client, const char *traceparent);

/* ---- watches ---- */

struct kv_watch;

enum kv_event_type {
    KV_EVENT_PUT = 0,
    KV_EVENT_DEL,
    KV_EVENT_EXPIRE,   /* Its time to live ended. */
    KV_EVENT_DELRANGE, /* A range was deleted that it lies in. */
};

struct kv_event {
    enum kv_event_type type;
    struct kv_view key;
    struct kv_view value; /* put; nil otherwise. */
    struct kv_view prev;  /* The value before, if it was asked for; nil: none. */
    uint64_t rev;         /* All changes of one revision come in one batch. */
};

/* What a watch tells; all of it is valid until the callback returns. No events: it
 * began (again), or only its position moved. */
struct kv_watch_batch {
    int error;        /* Not 0: the watch is over, and freed behind the callback. */
    const char *text; /* error: one line. Without one "", or a line that says what keeps
                       * it from going on: it waits, and you may stop it. */
    const struct kv_event *events;
    size_t events_count;
    struct kv_view pos;     /* Everything before it was told: keep it, and a watch that
                         * begins with it goes on here without a gap or a repetition. */
    const uint64_t *ttl_ms; /* With options.ttl: what is left of each event's key; 0: it
 * does not end. Else NULL. */
};

enum kv_watch_what {
    KV_WATCH_KEY = 0,
    KV_WATCH_PREFIX, /* All keys that begin with `key`; an empty one: all keys. */
    KV_WATCH_RANGE,  /* key <= k < end; an empty end: to the last. */
};

enum kv_watch_only {
    KV_WATCH_ALL = 0,
    KV_WATCH_PUTS,
    KV_WATCH_DELETES, /* Those of expired keys and of ranges, too. */
};

typedef void (*kv_watch_callback)(struct kv_client *client, struct kv_watch *watch,
                                  const struct kv_watch_batch *batch, void *ctx);

struct kv_watch_options {
    size_t size; /* Of this struct: kv_watch_options_init() sets it. */
    enum kv_watch_what what;
    struct kv_view key, end;
    struct kv_view pos; /* Where to go on; nil or empty: from now. */
    bool prev;          /* Events carry the value before. */
    bool ttl;           /* Batches have ttl_ms. KV_ERR_BAD_REQUEST from older nodes. */
    bool long_ttl; /* ttl_ms is not capped at UINT32_MAX. Needs feature level 11. */
    enum kv_watch_only only;
    kv_watch_callback callback;
    void *ctx;
};

/* Sets the defaults. */
KV_API void kv_watch_options_init(struct kv_watch_options *options);

/* Begins a watch on your loop; what you pass in is copied. Every change is told once,
 * in the order of its group's revisions (keys of different groups: in no promised
 * order), and only when it can never be taken back. If no node has all its groups, it
 * is one watch per group, of those that exist when it begins. It goes on by itself, at
 * any node, when a connection breaks, and ends only with an error: KV_ERR_COMPACTED
 * (each node has said that it no longer keeps what came behind the position: read the
 * keys anew), KV_ERR_DENIED (the right or the login is gone; a watch that begins at its
 * position misses nothing), KV_ERR_BAD_REQUEST, KV_ERR_CLOSED (the client was closed),
 * KV_ERR_NO_MEMORY, KV_ERR_OTHER_CLUSTER.
 * Returns 0; KV_ERR_INVALID (options, or a client with a private loop),
 * KV_ERR_TOO_LARGE, KV_ERR_CLOSED, KV_ERR_NO_MEMORY. */
KV_API int kv_watch_start(struct kv_client *client,
                          const struct kv_watch_options *options,
                          struct kv_watch **out_watch);

/* Ends a watch without a further callback; not to be called once it told an error. */
KV_API void kv_watch_stop(struct kv_watch *watch);

/* ---- values that are computed once ---- */

struct kv_filling;

/* Computes the value of `key`, and calls kv_fill_done() once: at once or, on your loop,
 * later. `key` is valid until then, `ctx` only as long as its call has not ended. */
typedef void (*kv_compute)(struct kv_client *client, struct kv_filling *filling,
                           struct kv_view key, void *ctx);

struct kv_fill_options {
    size_t size; /* Of this struct: kv_fill_options_init() sets it. */
    struct kv_view key;
    uint32_t ttl_ms;     /* How long a value is fresh; 0: until it is deleted. */
    uint32_t stale_ms;   /* So much longer it is told while it is refreshed: 0. */
    uint32_t wait_ms;    /* For somebody else's computation: 30000. */
    uint32_t fill_ms;    /* Who dies computing is replaced after that: 10000. */
    uint32_t compute_ms; /* What a computation takes, until one was measured: 0. */
    enum kv_level level; /* Of reads that find the value. */
    double beta; /* Refresh about beta * compute_ms before it is stale: 1; 0: never. */
    kv_compute compute;
    kv_callback callback; /* kv_fill() */
    void *ctx;            /* Of both. */
};

/* Sets the defaults: write kv_fill_options_init(&options). */
KV_API void kv_fill_options_init_sized(struct kv_fill_options *options, size_t size);
#define kv_fill_options_init(options) \
    kv_fill_options_init_sized((options), sizeof(struct kv_fill_options))

/* Gets a key's value on your loop; if there is none, one of all who ask computes it
 * (docs/cache.md). Calls of a client for one key join, with the options of the oldest.
 * A value that is due is told at once, and refreshed behind the call. Returns and calls
 * back as kv_start() does; closing the client ends calls that wait for `compute`.
 * -> found (false: the computation failed), value, ttl_ms (up to stale_ms: it is
 * stale), swapped (computed here, and stored). KV_ERR_TIMEOUT: wait_ms have passed. */
KV_API int kv_fill(struct kv_client *client, const struct kv_fill_options *options);

/* The same for a client with a private loop; the result as that of kv_wait(). `compute`
 * may use the client, and has fill_ms for its value to be stored. The one caller who is
 * to refresh a value does that before he returns; if it fails he gets the old one. */
KV_API const struct kv_result *kv_fill_wait(struct kv_client *client,
                                            const struct kv_fill_options *options);

/* Ends a computation, also when the client is gone. The value is copied; above 1 MiB it
 * is told but not stored. kv_nil(): it failed, and the next who asks computes. */
KV_API void kv_fill_done(struct kv_filling *filling, struct kv_view value);

/* ---- looking in ---- */

/* The last error of this client as one line, "" when there was none. Valid until its
 * next call or callback. */
KV_API const char *kv_last_error(const struct kv_client *client);

/* Calls that have begun and not ended. */
KV_API size_t kv_calls_count(const struct kv_client *client);

enum kv_endpoint_state {
    KV_ENDPOINT_UNTRIED, /* No call on keys went there yet. */
    KV_ENDPOINT_SERVING,
    KV_ENDPOINT_FAILING, /* It could not serve the last call. */
    KV_ENDPOINT_AVOIDED, /* Nor several: it is asked only if no other node is better. */
    KV_ENDPOINT_PROBED,  /* The same, while one request finds out whether it is back. */
    KV_ENDPOINT_DOWN,    /* The last attempt to connect and log in has failed. */
};

/* A node as this client has found it. */
struct kv_endpoint {
    const char *name; /* "host:port" */
    const char *why;  /* It does not serve; else "". */
    enum kv_endpoint_state state;
    uint32_t node;           /* 0: it has not said. */
    uint64_t since_ms;       /* For so long it has been in that state. */
    uint64_t calls;          /* Sendings on keys, but those that wait on purpose; */
    uint64_t failures;       /* of them: NO_LEADER, TIMEOUT, UNKNOWN or silence. */
    uint32_t p50_us, p99_us; /* Of recent successes, up to a quarter too high. */
};

/* Your endpoints in your order, then other nodes of the map. Fills in up to `room`, and
 * returns how many there are. The texts are valid until its loop runs again. */
KV_API size_t kv_endpoints(const struct kv_client *client, struct kv_endpoint *out,
                           size_t room);

/* The epoch of the map that the client routes by; 0: none yet. */
KV_API uint64_t kv_map_epoch(const struct kv_client *client);

/* As whom the node that was connected to last has logged the client in: "shop", "root";
 * "": as nobody, or no call has reached a node yet. Lives as long as the client. */
KV_API const char *kv_user(const struct kv_client *client);

/* The certificate of the authority that has vouched for a node that is connected, as
 * PEM: to be kept after `ca=HASH`. "": there is none. Valid until it is asked again. */
KV_API const char *kv_authority_pem(struct kv_client *client);

/* The slot of a key, 0..KV_SLOTS_COUNT-1. */
KV_API uint32_t kv_slot(struct kv_view key);

/* "0.3.0", of the library that is linked at run time. */
KV_API const char *kv_version(void);

#ifdef __cplusplus
}
#endif

#endif
