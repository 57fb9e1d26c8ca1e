/* server/group/group_reply.c - completes a write with the result of its entry. The
 * features' results are in the reply table of write_path.c. */
#include "common/base/duration.h"
#include "rpc/result.h"
#include "server/group/write_path.h"

/* ---- errors ---- */

static void too_large_reply(struct request *req)
{
    /* Of the meta group's commands, only that of a user has a size limit. */
    if (rpc_method_kind(req->rpc.method) == RPC_KIND_GROUP) {
        reply_error(
            req, KV_ETOOLARGE,
            "a cluster is limited to %d users and %d bytes of user data; nothing "
            "was changed. Share permissions through a role: kvctl user allow "
            "NAME like:ROLE",
            USERS_MAX, USERS_BYTES_MAX);
        return;
    }
    reply_error(req, KV_ETOOLARGE,
                "the lease has reached its limit of %d keys; nothing was changed; use "
                "another lock for more keys",
                KV_LEASE_KEYS_MAX);
}

static void incr_error_reply(struct request *req, const struct apply_result *r)
{
    enum rpc_txn_list list = r->succeeded ? RPC_TXN_THEN : RPC_TXN_ELSE;
    struct txn_sum sum = r->vote.sums[list - RPC_TXN_THEN];
    struct rpc_error error;

    if (req->txn.len == 0) {
        reply_error(req, r->code, "%s 64-bit integer; nothing was changed",
                    r->code == KV_EOVERFLOW ? "the result would overflow a"
                                            : "the key's value is not a decimal");
        return;
    }
    sum.code = r->code; /* The result of a retry has no sums. */
    txn_incr_error(req->txn, list, &sum, &error);
    reply_error(req, error.code, "%s", error.text);
}

/* The write's session or idempotency key has refused it (apply_receipt_begin()). */
static void receipt_refusal_reply(struct group *g, struct request *req,
                                  const struct apply_result *r)
{
    const struct rpc_options *o = &req->rpc.options;

    switch (r->code) {
    case KV_EEXIST:
        reply_error(req, KV_EBADREQUEST,
                    "%s was used for a different request; nothing was changed",
                    o->session != 0 ? "this sequence number of the session"
                                    : "this idempotency key");
        return;
    case KV_ESESSION:
        g->stats.not_done++;
        reply_detail(req, (struct rpc_error_detail){RPC_CAUSE_STAMP_OLD, r->time_ms},
                     0);
        return;
    case KV_EAGAIN:
        reply_detail(req, (struct rpc_error_detail){RPC_CAUSE_STAMP_AHEAD, r->time_ms},
                     (o->stamp - r->time_ms) / MS_PER_S);
        return;
    default:
        KV_ASSERT(r->code == KV_EBUSY);
        reply_error(req, KV_EBUSY,
                    "the session has %u unacknowledged results in this slot; "
                    "acknowledge some with option ack",
                    g->apply.results_max);
        return;
    }
}

static void error_reply(struct group *g, struct request *req,
                        const struct apply_result *r)
{
    switch (r->code) {
    case KV_ETOOLARGE:
        too_large_reply(req);
        return;
    case KV_EBADREQUEST:
    case KV_EOVERFLOW:
        incr_error_reply(req, r);
        return;
    case KV_EEXIST:
    case KV_ESESSION:
    case KV_EAGAIN:
    case KV_EBUSY:
        receipt_refusal_reply(g, req, r);
        return;
    case KV_ENOTFOUND: /* A slot has moved, or a key was locked or has changed. */
        g->stats.not_done++;
        group_reroute_later(g, req);
        return;
    default:
        reply_error(
            req, KV_EBUSY,
            "out of memory for the current value; nothing was changed, try again");
        return;
    }
}

/* True for a retry whose receipt lacks the values that its first attempt has read. */
static bool lacks_values(const struct request *req, const struct apply_result *r)
{
    if (r->is_repeated && req->rpc.method == RPC_KV_TXN) {
        return r->results_count <
               req->txn.data[r->succeeded ? RPC_TXN_THEN : RPC_TXN_ELSE];
    }
    return r->lacks_values;
}

enum request_verdict group_reply_error(struct group *g, struct request *req,
                                       const struct apply_result *r,
                                       struct reply_result *io_reply)
{
    (void)io_reply;
    if (r->code != 0) {
        error_reply(g, req, r);
    } else if (r->results_lost) {
        reply_error(req, KV_EUNKNOWN,
                    "the write was applied, but there is no memory for its results; "
                    "read the keys");
    } else if (lacks_values(req, r)) {
        reply_detail(req, (struct rpc_error_detail){RPC_CAUSE_NO_VALUES, r->rev}, 0);
    } else {
        return REQUEST_PASSED;
    }
    return REQUEST_TAKEN;
}

/* ---- success ---- */

static struct reply_result reply_of(const struct group *g, const struct apply_result *r)
{
    return (struct reply_result){
        .at = group_at(g, r->entry_rev),
        .deleted = r->deleted,
        .swapped = r->swapped,
        .number = r->number,
        .more = r->more,
        .next = r->next,
        .value = r->value,
        .has_value = r->has_value,
        .rev = r->rev,
        .succeeded = r->succeeded,
        .results = r->results,
        .results_count = r->results_count,
        .vote = r->vote,
    };
}

void group_reply(struct group *g, struct request *req, const struct apply_result *r)
{
    struct reply_result reply = reply_of(g, r);

    reply.at.repeated = r->is_repeated;
    reply.at.version = req->is_part ? r->version : 0;
    /* The result of a cas has a field `swapped` of its own. */
    reply.at.has_swapped = (req->rpc.options.has & RPC_OPT_BIT(RPC_OPT_if_rev)) != 0 &&
                           result_shape_of(req->rpc.method) != &result_cas;
    reply.at.swapped = r->swapped;
    if (write_path_reply(g, req, r, &reply) == REQUEST_PASSED) {
        reply_result(req, &reply);
    }
}
