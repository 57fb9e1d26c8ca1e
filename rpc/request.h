/* rpc/request.h - a client's request: struct, decoder for servers, encoder for clients.
 *
 * One struct serves all methods; each uses the fields that its parameters fill. All
 * bytes are views into the message. Include rpc/msg.h, which includes this.
 *
 * Threads:  a decoder has one owner at a time.
 * Source:   docs/protocol.md.
 */
#ifndef KV_RPC_REQUEST_H
#define KV_RPC_REQUEST_H

#include "rpc/msg.h"
#include "rpc/txn.h"

struct rpc_request {
    enum rpc_type type; /* RPC_REQUEST or RPC_NOTIFICATION. */
    uint32_t msgid;     /* 0 in a notification. */
    enum rpc_method method;
    struct kv_bytes
        key; /* get put del cas incr getset: 1..KV_KEY_BYTES_MAX bytes; locks:
                            * the name, 1..KV_LOCK_NAME_BYTES_MAX bytes. */
    struct kv_bytes
        value;            /* put getset: 0..KV_VALUE_BYTES_MAX bytes; acquire of a lock:
                            * option value, 0..KV_LOCK_VALUE_BYTES_MAX bytes; add:
                            * HOST:PORT. */
    bool has_expected;    /* cas: false: the key must not exist. */
    bool has_replacement; /* cas: false: the key is deleted. */
    struct kv_bytes expected;
    struct kv_bytes replacement;
    struct kv_bytes
        begin; /* range, delrange, watch; included; empty: from the first key. */
    struct kv_bytes end; /* The same, excluded; empty: to the last key. */
    bool is_range;       /* watch: begin and end, not `key`. */
    uint64_t watch;      /* unwatch */
    int64_t delta;       /* incr. */
    uint32_t group;      /* set_w, cancel */
    uint32_t w;          /* set_w: 0 is the majority; set_replicas: 0 is none said. */
    uint32_t count;      /* set_replicas: how many; set_heal: ms. */
    /* add, replace, remove; upgrade: it need not be asked; 0: all are. */
    uint32_t node;
    struct rpc_txn_items txn[RPC_TXN_LISTS_COUNT]; /* txn, decoded. */
    struct kv_bytes txn_packed; /* txn, to be encoded: rpc_txn_encode()'s bytes. */
    uint64_t session;           /* session.keepalive, session.close; >= 1. */
    uint32_t permits;           /* acquire of a lock: 1; of a semaphore: 1..most. */
    /* keepalive and release of a lock; 0: by owner; add: the secret of the node. */
    uint64_t token;
    /* user.set, user.list: `key` is the name, `replacement` the row. */
    uint32_t one_in;              /* bf.reserve: one false positive in so many. */
    uint32_t capacity;            /* bf.reserve */
    const struct kv_bytes *items; /* bf.madd, bf.mexists; decoded: in the decoder. */
    uint32_t items_count;
    struct rpc_options options;
};

/* Prepares a request with default options, for a client to fill in. */
void rpc_request_init(struct rpc_request *q, enum rpc_method method, uint32_t msgid);

/* Reads one whole message that scan_feed() has let through with scan_limits_request.
 *
 * message    [in, borrowed while *out is used]
 * out        [out] also after an error: type, msgid and method as far as they are
 *            known (method RPC_UNKNOWN otherwise).
 * out_error  [out] on error: what, which parameter, why.
 * Returns 0; KV_EBADREQUEST, KV_ETOOLARGE (answer with *out_error when out->type is
 * RPC_REQUEST, pass it over when it is a notification; a method that this version
 * does not serve is KV_EBADREQUEST as well); KV_EPROTO (not a request at all: close
 * the connection); KV_ENOMEM (answer BUSY when out->type is RPC_REQUEST and
 * out->msgid is set). */
KV_MUST_CHECK int rpc_request_decode(struct rpc_decoder *d, struct kv_bytes message,
                                     struct rpc_request *out,
                                     struct rpc_error *out_error);
/* The same with another limit than KV_TXN_OPS_MAX for the lists of a kv.txn. Only for a
 * message that the node has made itself. */
KV_MUST_CHECK int rpc_request_decode_long(struct rpc_decoder *d,
                                          struct kv_bytes message, uint32_t txn_ops_max,
                                          struct rpc_request *out,
                                          struct rpc_error *out_error);

/* Writes what was understood, or was refused for it, in the form that all versions
 * read: whole floats as ints, options that are an empty array as a map. The message
 * keeps its length. False: there is nothing to mend. */
bool rpc_request_normalize(const struct rpc_request *q, uint8_t *message, size_t len);

/* Returns the feature level that a decoded request needs: the highest `since`
 * (rpc/tables.h) of its method, its options and the items of its transaction, or 0.
 * Unless it returns 0, *out_feature is a static text that ends in "needs" or "need" and
 * begins an error message, as in "fill tokens need" or "kv.touch needs". */
uint32_t rpc_request_level(const struct rpc_request *q, const char **out_feature);

/* Appends the request. Options go along if their bit in `has` is set; a method uses
 * only its own fields. The buffer's error tells whether it fitted. q->method must not
 * be RPC_UNKNOWN. */
void rpc_request_encode(struct buf *b, const struct rpc_request *q);

#endif
