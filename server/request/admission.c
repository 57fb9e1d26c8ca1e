/* server/request/admission.c - admits requests; formats and counts BUSY errors. */
#include "server/request/admission.h"

#include <stdarg.h>
#include <stdio.h>

#include "common/base/err.h"
#include "server/node.h"
#include "server/request/reply.h"

static void refusal_format(struct node *n, enum priority priority, uint32_t wait_ms,
                           const char *cause, struct rpc_error *out)
{
    request_pool_refusals(n->requests)[priority]++;
    rpc_error_overload_format(wait_ms, cause, out);
}

void admission_error(struct node *n, enum priority priority, uint64_t length,
                     const char *cause, struct rpc_error *out)
{
    refusal_format(n, priority, priority_wait_ms(priority, length), cause, out);
}

void admission_pool_error(struct node *n, enum priority priority, struct rpc_error *out)
{
    const char *cause = "the node's memory for requests is used up; try again later";

    if (priority == PRIORITY_BULK) {
        cause = "the node is under load and rejects large ranges, counts and range "
                "deletes; try again later";
    }
    admission_error(n, priority, request_pool_bytes(n->requests) / 1024, cause, out);
}

KV_PRINTF(3, 0)
static void refusal_reply(struct request *req, uint32_t wait_ms, const char *format,
                          va_list args)
{
    char cause[KV_ERROR_TEXT_MAX + 1];
    struct rpc_error error;

    (void)vsnprintf(cause, sizeof cause, format, args);
    refusal_format(req->node, req->priority, wait_ms, cause, &error);
    reply_error(req, KV_EBUSY, "%s", error.text);
}

void admission_reply(struct request *req, uint64_t length, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    refusal_reply(req, priority_wait_ms(req->priority, length), format, args);
    va_end(args);
}

void admission_reply_late(struct request *req, uint64_t waiting_ms, const char *format,
                          ...)
{
    /* The client returns well before the waiting work is done. */
    uint64_t wait_ms = KV_MAX(waiting_ms / 4, (uint64_t)PRIORITY_WAIT_MS_MIN);
    va_list args;

    va_start(args, format);
    refusal_reply(req, (uint32_t)KV_MIN(wait_ms, (uint64_t)PRIORITY_WAIT_MS_MAX),
                  format, args);
    va_end(args);
}

/* A refused PREPARE or DECIDE aborts its transaction. A refused part of a range delete
 * would leave that half done. */
bool admission_may_be_late(const struct request *req)
{
    if (req->priority == PRIORITY_URGENT) {
        return false;
    }
    return !req->is_part || rpc_method_kind(req->rpc.method) == RPC_KIND_PART;
}

/* The txn.end of an aborted attempt outlives its transaction, so these can pile up at a
 * slow group. They must leave room for keepalives. A refused end is repeated, or its
 * part asks for the outcome. */
static bool is_surplus_end(const struct node *n, enum priority priority,
                           struct kv_bytes message)
{
    return priority == PRIORITY_URGENT && !request_pool_has_half_reserve(n->requests) &&
           rpc_head_method(message) == RPC_TXN_END;
}

struct request *admission_admit(struct node *n, struct kv_bytes message,
                                struct rpc_error *out_error)
{
    enum priority priority = priority_of_message(message);
    struct request *req = NULL;

    if (is_surplus_end(n, priority, message) ||
        request_new_in(n->requests, priority, message, &req) != 0) {
        admission_pool_error(n, priority, out_error);
        return NULL;
    }
    req->priority = priority;
    return req;
}

enum request_verdict admission_admit_bulk(struct node *n, struct request *req)
{
    struct rpc_error error;

    if (req->priority == PRIORITY_BULK || !priority_is_bulk(&req->rpc, req->is_part)) {
        return REQUEST_PASSED;
    }
    req->priority = PRIORITY_BULK;
    if (request_fits_priority(req)) {
        return REQUEST_PASSED;
    }
    admission_pool_error(n, PRIORITY_BULK, &error);
    reply_error(req, KV_EBUSY, "%s", error.text);
    return REQUEST_TAKEN;
}
