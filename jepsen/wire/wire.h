/* jepsen/wire/wire.h - splits a client's connection into requests and responses.
 *
 * It reads MessagePack-RPC, HTTP and RESP, and pairs each response with its request. A
 * connection with TLS or with malformed data becomes *opaque*: from then on its bytes
 * are returned as they arrive. No byte is ever lost, changed or reordered.
 *
 * It performs no I/O. Threads: one per connection. */
#ifndef KV_JEPSEN_WIRE_WIRE_H
#define KV_JEPSEN_WIRE_WIRE_H

#include "common/util/buf.h"
#include "rpc/limits.h"

enum {
    WIRE_METHOD_BYTES = 24,
    WIRE_KEY_BYTES = KV_LOCK_NAME_BYTES_MAX, /* A longer key is truncated. */
    WIRE_SPAN_BYTES = 126,                   /* Likewise. */
    WIRE_SPANS_MAX = 8,                      /* Further keys are ignored. */
    WIRE_TEXT_BYTES = 80,
};

enum wire_side {
    WIRE_CLIENT,
    WIRE_NODE,
};

enum wire_kind {
    WIRE_OTHER, /* What a library sends by itself, such as hello, or unreadable data. */
    WIRE_READ,
    WIRE_WRITE,
    WIRE_WAIT, /* A watch, or a read that waits for a change. */
    WIRE_ACQUIRE,
    WIRE_RENEW,
    WIRE_RELEASE,
};

/* One key, or all keys with a prefix. A range is widened to its common prefix. */
struct wire_span {
    uint8_t bytes[WIRE_SPAN_BYTES];
    uint8_t len;
    bool is_prefix;
    bool is_exact; /* The caller's own. */
};

struct wire_request {
    enum wire_kind kind;
    char method[WIRE_METHOD_BYTES]; /* "kv.put" or "set" */
    uint8_t key[WIRE_KEY_BYTES];    /* The first key, or the name of the lock. */
    uint8_t owner[KV_LOCK_OWNER_BYTES_MAX];
    uint32_t key_len, owner_len;
    struct wire_span spans[WIRE_SPANS_MAX]; /* What it writes, or else what it reads. */
    uint32_t spans_count;
    uint64_t token;       /* Of a renewal or release; 0: none. */
    uint64_t call;        /* The same in all attempts of a write; 0: unidentified. */
    uint32_t deadline_ms; /* For how long the client retries; 0: it does not say. */
    uint32_t ttl_ms;      /* Of an acquire; 0: the default. */
    bool may_be_stale;    /* A read that names the level stale or session. */
    bool is_fenced;       /* It carries a fencing token. */
    bool is_refusable;    /* wire_refuse() may answer it. */
    bool closes;          /* The node would close the connection after its response. */
    uint32_t site;        /* The caller's own; it returns with the response. */
    uint64_t number;      /* Likewise. */
    bool is_chosen;       /* Likewise. */
    /* For the protocols' decoders. */
    uint32_t msgid;
    bool denies_with_nil; /* Redis's nil reply means that it had no effect. */
    bool writes_if_true;  /* A transaction whose `then` has a write. */
    bool writes_if_false; /* A transaction whose `else` has a write. */
    bool is_head;         /* HTTP's HEAD, whose response has no body. */
};

struct wire_message {
    struct kv_bytes bytes; /* Valid until the next wire_add() or wire_next(). */
    /* The request, or the request that this response answers. */
    struct wire_request request;
    /* Only in a response. */
    bool is_ok;      /* It is no error. */
    bool has_effect; /* A write may have changed a key, or an acquire was granted. */
    uint64_t token;  /* Of that grant. */
};

/* "kv.put jobs/7", safe in a terminal and in HTML. */
struct wire_text {
    char text[WIRE_TEXT_BYTES];
};

struct wire_text wire_text(const struct wire_request *request);

/* Does one of the request's spans overlap this one? */
bool wire_touches(const struct wire_request *request, const struct wire_span *span);

struct wire;

/* Returns NULL without memory. */
struct wire *wire_new(void);
void wire_free(struct wire *w);

/* Takes bytes from one side. Empty `bytes` are the end of that side, which releases an
 * incomplete message. Returns 0 or KV_ENOMEM, after which `w` can only be freed. */
KV_MUST_CHECK int wire_add(struct wire *w, enum wire_side side, struct kv_bytes bytes);

/* Returns false if that side has no further complete message. */
bool wire_next(struct wire *w, enum wire_side side, struct wire_message *out_message);

/* Has it stopped reading the connection? */
bool wire_is_opaque(const struct wire *w);

/* Must the responses arrive in the order of their requests? */
bool wire_is_ordered(const struct wire *w);

/* Notes that the node gets the request that wire_next() has just returned. */
void wire_expect(struct wire *w, const struct wire_request *request);

/* Appends the response of a node that knows no leader, which means "not applied". */
void wire_refuse(const struct wire *w, const struct wire_request *request,
                 struct buf *out);

#endif
