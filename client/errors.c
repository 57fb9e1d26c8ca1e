/* client/errors.c - what libkv says about errors: codes, words, one-line texts. */
#include "client/client.h"
#include "common/util/encoding.h"
#include "rpc/error_detail.h"

#include <stdio.h>

/* The public numbers are those of the house; the public header needs none of ours. */
#define SAME(ours, theirs) _Static_assert((int)(ours) == (int)(theirs), #theirs)

SAME(KV_OUTCOME_DONE, KV_DONE);
SAME(KV_OUTCOME_NOT_DONE, KV_NOT_DONE);
SAME(KV_OUTCOME_UNKNOWN, KV_UNKNOWN);
#define SAME_WIRE(name, number, word, outcome, text) SAME(name, KV_ERR_##word);
KV_ERR_WIRE_MAP(SAME_WIRE)
#undef SAME_WIRE
SAME(KV_ENOMEM, KV_ERR_NO_MEMORY);
SAME(KV_EINVAL, KV_ERR_INVALID);
SAME(KV_EPROTO, KV_ERR_PROTOCOL);
SAME(KV_EIO, KV_ERR_IO);
SAME(KV_ECONNECT, KV_ERR_CONNECT);
SAME(KV_ECLOSED, KV_ERR_CLOSED);
SAME(RPC_LINEARIZABLE + 1, KV_LEVEL_LINEARIZABLE);
SAME(RPC_QUORUM + 1, KV_LEVEL_QUORUM);
SAME(RPC_SESSION + 1, KV_LEVEL_SESSION);
SAME(RPC_STALE + 1, KV_LEVEL_STALE);
SAME(RPC_AUTH_OFF, KV_DOOR_OPEN);
SAME(RPC_AUTH_OPTIONAL, KV_DOOR_MOVING);
SAME(RPC_AUTH_REQUIRED, KV_DOOR_LOCKED);
SAME(MAP_GROUP_ACTIVE, KV_GROUP_ACTIVE);
SAME(MAP_GROUP_JOINING, KV_GROUP_JOINING);
SAME(MAP_GROUP_LEAVING, KV_GROUP_LEAVING);
SAME(KV_SLOTS, KV_SLOTS_COUNT);

enum {
    KEY_SHOWN_MAX = 40, /* Bytes of a key that a text quotes. */
};

const char *kv_strerror(int error)
{
    switch (error) {
    case KV_OK:
        return "success";
    case KV_ECLOSED:
        return "the connection broke or the client was closed";
    case KV_EIO:
        return "a system call failed";
    case KV_EBUSY:
        return "too many requests are in flight on the server or in this client";
    case KV_ERR_OTHER_CLUSTER:
        return "the endpoints now belong to a different cluster";
    default:
        return kv_err_text(error);
    }
}

const char *kv_errname(int error)
{
    switch (error) {
    case KV_OK:
        return "OK";
    case KV_ENOMEM:
        return "NO_MEMORY";
    case KV_EINVAL:
        return "INVALID";
    case KV_EPROTO:
        return "PROTOCOL";
    case KV_EIO:
        return "IO";
    case KV_ECONNECT:
        return "CONNECT";
    case KV_ECLOSED:
        return "CLOSED";
    case KV_ERR_OTHER_CLUSTER:
        return "OTHER_CLUSTER";
    default:
        return kv_err_word(error)[0] != '\0' ? kv_err_word(error) : "ERROR";
    }
}

/* Quotes a key so that any bytes stay on one line; `out` has room for 4 bytes each. */
static void key_quote(struct kv_bytes key, char *out)
{
    size_t i;

    *out++ = '"';
    for (i = 0; i < key.len && i < KEY_SHOWN_MAX; i++) {
        uint8_t c = key.data[i];

        if (c >= 0x20 && c < 0x7f && c != '"' && c != '\\') {
            *out++ = (char)c;
            continue;
        }
        *out++ = '\\';
        *out++ = 'x';
        out = encoding_hex(kv_bytes(&c, 1), out);
    }
    if (i < key.len) {
        memcpy(out, "...", 3);
        out += 3;
    }
    *out++ = '"';
    *out = '\0';
}

/* What to do next, by what is known. */
static const char *next_step(enum kv_op op, int error, enum kv_outcome outcome)
{
    if (outcome == KV_OUTCOME_UNKNOWN && op == KV_OP_LOCK) {
        return "; the lock may have been acquired, and then expires with its lease";
    }
    if (outcome == KV_OUTCOME_UNKNOWN && op >= KV_OP_UPGRADE && op != KV_OP_ADD &&
        op != KV_OP_TOUCH) {
        return "; it may or may not have been applied: it is safe to try again";
    }
    if (outcome == KV_OUTCOME_UNKNOWN) {
        return "; it may or may not have been applied: read before you write again";
    }
    switch (error) {
    case KV_ECONNECT:
        return "; check that the cluster is running and the endpoints are correct";
    case KV_ENOLEADER:
    case KV_EBUSY:
    case KV_ETIMEOUT:
    case KV_ECLOSED:
        return "; it was not applied: try again";
    default:
        return "";
    }
}

/* The remedy comes last, so that a command in it can be copied. */
void kv_call_text(const struct kv_call *call, int error, enum kv_outcome outcome,
                  char *text)
{
    enum rpc_method method = call->request.method;
    const char *cause = call->last_cause;
    char key[4 * KEY_SHOWN_MAX + 8] = "";
    const char *rest, *step = next_step(call->op, error, outcome);
    size_t condition_len;

    /* A transaction's `key` only routes it. The node names the key that has failed. */
    if (call->request.key.len > 0 && method != RPC_KV_TXN) {
        key[0] = ' ';
        key_quote(call->request.key, key + 1);
    }
    if (cause[0] == '\0') {
        cause = kv_strerror(error);
    }
    condition_len = rpc_error_condition_len(kv_bytes_str(cause));
    rest = cause + condition_len;
    if (outcome == KV_OUTCOME_UNKNOWN && call->last_error != KV_EUNKNOWN) {
        rest = ""; /* It would describe a refused attempt, and not the earlier ones. */
    } else if (rpc_error_has_remedy(kv_bytes_str(cause)) ||
               (rpc_method_reads_keys(method) && error != KV_ECONNECT)) {
        step = "";
    }
    (void)snprintf(text, CLIENT_TEXT_MAX, "%s%s: %s: %.*s%s%s%s%s%s",
                   rpc_method_name(method), key, kv_errname(error), (int)condition_len,
                   cause, call->last != NULL ? " (" : "",
                   call->last != NULL ? call->last->name : "",
                   call->last != NULL ? ")" : "", rest, step);
}

const char *kv_version(void)
{
    return KV_VERSION_STRING;
}
