/* jepsen/wire/wire_internal.h - the interface between wire.c and the protocols. */
#ifndef KV_JEPSEN_WIRE_WIRE_INTERNAL_H
#define KV_JEPSEN_WIRE_WIRE_INTERNAL_H

#include "jepsen/wire/wire.h"
#include "rpc/msg.h"

#define WIRE_REFUSAL_TEXT "kvjepsen refuses this request"

/* Each function gets the `state_bytes` of its connection, which start zeroed. */
struct wire_protocol {
    size_t state_bytes;
    bool is_ordered; /* Responses come in the order of their requests. */
    /* Scans the bytes of the next message, of which it has seen the first `seen`.
     * Returns 0 and the message's length, KV_EAGAIN, or another error. */
    int (*scan)(void *state, const struct wire *w, enum wire_side side,
                struct kv_bytes bytes, size_t seen, size_t *out_len);
    /* These two fill in the message that was just scanned, from m->bytes. */
    void (*request_read)(void *state, struct wire_message *m);
    void (*response_read)(void *state, struct wire *w, struct wire_message *m);
    void (*refuse)(const struct wire_request *request, struct buf *out);
    void (*close)(void *state); /* May be NULL. */
};

extern const struct wire_protocol wire_rpc, wire_http, wire_resp;

/* Returns the oldest request without a response, or NULL. */
const struct wire_request *wire_oldest(const struct wire *w);

/* Moves the oldest unanswered request with this msgid, which is 0 in an ordered
 * protocol, to m->request. Returns false if there is none. */
bool wire_answer(struct wire *w, uint32_t msgid, struct wire_message *m);

/* These add a span. The first one also sets the request's key. */
void wire_key_add(struct wire_request *request, struct kv_bytes key, bool is_prefix);
void wire_range_add(struct wire_request *request, struct kv_bytes begin,
                    struct kv_bytes end);

void wire_owner_set(struct wire_request *request, struct kv_bytes owner);

/* ---- rpc.c, for HTTP, which has the same methods and results ---- */

/* Adds an operation of a transaction's `then` or `else`. Only a range has an `end`. */
void wire_op_add(struct wire_request *request, bool is_then, enum rpc_txn_verb verb,
                 struct kv_bytes key, struct kv_bytes end);

/* Sets the kind and the name. Call it after wire_op_add(). */
void wire_method_set(struct wire_request *request, enum rpc_method method, bool waits);

/* Returns the `call` of a write with these options. */
uint64_t wire_call(struct kv_bytes idem, uint64_t session, uint64_t seq);

/* Fills in a response from a result in MessagePack. */
void wire_result_read(struct rpc_decoder *d, struct kv_bytes result,
                      struct wire_message *m);

/* Does this boolean member of a result say that the request had no effect? */
bool wire_denies_effect(struct kv_bytes name, bool value,
                        const struct wire_request *request);

#endif
