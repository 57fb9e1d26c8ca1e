/* server/request/reply.c - encodes the answer where the request came from, and frees
 * it. */
#include "server/request/reply.h"

#include <stdarg.h>
#include <stdio.h>

#include "common/base/err.h"
#include "common/util/buf.h"
#include "rpc/error_detail.h"
#include "rpc/feature_level.h"
#include "rpc/result.h"
#include "rpc/token.h"
#include "server/cluster/change.h"
#include "server/request/conn.h"
#include "server/cluster/bootstrap.h"
#include "server/peer/peers.h"
#include "server/audit/audit.h"
#include "server/request/eval_request.h"
#include "server/stages.h"
#include "storage/failpoint.h"

enum {
    CONDITION_BYTES_MAX = 110, /* Of a quoted error, so that the remedy fits too. */
};

/* ---- encoding ---- */

/* One answer: an error, or a result. */
struct answer {
    const struct rpc_error *error; /* NULL: `result`. */
    const struct reply_result *result;
};

void reply_items(const struct reply_result *r, bool shows_leased, struct rpc_item *out)
{
    for (uint32_t i = 0; i < r->rows_count; i++) {
        out[i] = (struct rpc_item){r->rows[i].key, r->rows[i].value, r->rows[i].rev, 0,
                                   false};
        if (r->ttls != NULL) {
            out[i].ttl_ms = r->ttls[i].ttl_ms;
            out[i].leased = r->ttls[i].leased && shows_leased;
        }
    }
}

/* One group's part of a range. */
static void encode_page(struct buf *b, struct request *req,
                        const struct reply_result *r)
{
    struct rpc_result page = r->wire;
    uint32_t count = r->rows_count;
    struct rpc_item *items = arena_alloc(&req->arena, (count + 1) * sizeof *items);

    if (items == NULL) {
        b->error = KV_ENOMEM;
        return;
    }
    reply_items(r, req->rpc.options.leased, items);
    page.ats = &r->at;
    page.ats_count = 1;
    page.items = items;
    page.items_count = count;
    rpc_reply_result(b, req->rpc.msgid, req->rpc.method, &page);
}

/* The key of a kv.add follows from its revision, which a receipt keeps. */
static void encode_add(struct buf *b, const struct request *req,
                       const struct reply_result *r)
{
    struct rpc_result added = r->wire;
    uint8_t room[KV_KEY_BYTES_MAX];

    added.value = rpc_txn_numbered(req->rpc.key, r->rev, 0, room);
    rpc_reply_result(b, req->rpc.msgid, req->rpc.method, &added);
}

static void encode_txn(struct buf *b, const struct request *req,
                       const struct reply_result *r)
{
    const struct rpc_request *q = &req->rpc;
    struct rpc_txn_more more = {0};
    uint8_t room[PART_VOTE_BYTES];

    if (result_shape_of(q->method) == &result_vote) {
        struct vote vote = r->vote;

        if (req->node->map.level < LEVEL_FENCED_READS) {
            vote.sums[0].failed_incr = vote.sums[1].failed_incr = 0;
        }
        more.vote = vote_encode(&vote, room);
    }
    rpc_reply_txn_more(b, q->msgid, &r->at, r->succeeded, r->rev, r->results,
                       r->results_count, r->txn_more != NULL ? r->txn_more : &more);
}

static void encode_run(struct buf *b, const struct request *req,
                       const struct reply_result *r)
{
    const struct rpc_request *q = &req->rpc;

    if (result_shape_of(q->method) == &result_run) {
        rpc_reply_result(b, q->msgid, q->method,
                         &(struct rpc_result){.at = r->at,
                                              .value = req->run.answers,
                                              .number = req->run.count});
    } else {
        rpc_reply_bloom(b, q->msgid, &r->at, q->method, req->run.answers);
    }
}

/* Only results with members that the handler leaves to be computed need a branch. */
static void encode_result(struct buf *b, struct request *req,
                          const struct reply_result *r)
{
    const struct rpc_request *q = &req->rpc;
    enum rpc_kind kind = rpc_method_kind(q->method);
    const struct result_shape *shape = result_shape_of(q->method);

    if (kind == RPC_KIND_RANGE && r->ats_count > 0) {
        rpc_reply_result(b, q->msgid, q->method, &r->wire);
    } else if (kind == RPC_KIND_RANGE) {
        encode_page(b, req, r);
    } else if (kind == RPC_KIND_RUN) {
        encode_run(b, req, r);
    } else if (kind == RPC_KIND_PART || kind == RPC_KIND_KEYS) {
        encode_txn(b, req, r);
    } else if (kind == RPC_KIND_GROUP && rpc_method_changes_map(q->method)) {
        rpc_reply_change(b, q->msgid, &r->at, &req->change->told);
    } else if (shape == &result_add) {
        encode_add(b, req, r);
    } else if (shape == &result_getset) {
        rpc_reply_getset(b, q->msgid, &r->at,
                         r->has_value ? &(struct rpc_item){.value = r->value} : NULL,
                         r->rev);
    } else {
        rpc_reply_result(b, q->msgid, q->method, &r->wire);
    }
}

/* The error that replaces an answer with this code when there is no room for it. A
 * write that was refused is not unknown. */
static int without_room(const struct request *req, int code)
{
    bool refused = code != 0 && kv_err_outcome(code) == KV_OUTCOME_NOT_DONE;

    return req->is_write && !refused ? KV_EUNKNOWN : KV_EBUSY;
}

/* Takes an answer that did not fit back, from `mark` on, and says so. */
static void encode_without_room(struct buf *b, size_t mark, const struct request *req,
                                int code)
{
    struct rpc_error error;

    buf_rewind(b, mark);
    rpc_error_set(&error, without_room(req, code),
                  "no memory for the reply; read the key to see its current value");
    rpc_reply_error(b, req->rpc.msgid, &error);
    if (b->error != 0) {
        buf_rewind(b, mark); /* The client runs into its deadline. */
    }
}

/* Option trace, for the response that begins at `mark`. */
static void encode_trace(struct buf *b, size_t mark, struct request *req)
{
    struct rpc_trace trace;

    if (req->rpc.options.trace) {
        stages_trace(req, &trace);
        rpc_trace_add(b, mark, &trace);
    }
}

/* Appends the whole response. When it does not fit into the buffer, an error takes its
 * place: a write that was done must not look as if it was not. */
static void encode_answer(struct buf *b, struct request *req, const struct answer *a)
{
    size_t mark = buf_mark(b);

    if (a->error != NULL) {
        rpc_reply_error(b, req->rpc.msgid, a->error);
    } else {
        encode_result(b, req, a->result);
        encode_trace(b, mark, req);
    }
    if (b->error != 0) {
        encode_without_room(b, mark, req, a->error != NULL ? a->error->code : 0);
    }
}

/* ---- sending ---- */

/* True if the error would claim that nothing was done, although an earlier attempt of
 * this request may have been applied. */
static bool hides_earlier_attempt(const struct request *req, int code)
{
    return req->may_be_held && code != 0 && code != KV_EUNKNOWN;
}

static void tell(const struct request *req, const struct rpc_reply *reply)
{
    if (req->note != NULL) {
        audit_answered(req, reply);
    }
    req->on_done(req->node, req->owner, reply);
}

/* The Redis front end gets its replies without encoding. */
static void send_to_frontend(const struct request *req, const struct answer *a)
{
    struct rpc_reply reply = {.value = req->run.answers, .count = req->run.count};

    if (a->error != NULL) {
        reply.error = a->error->code;
        reply.error_detail = kv_bytes(a->error->text, a->error->len);
    } else {
        reply.replicas = a->result->at.replicas;
        reply.at = a->result->at;
    }
    tell(req, &reply);
}

static void tell_owner(const struct request *req, struct kv_bytes tail)
{
    struct rpc_reply reply;

    if (rpc_reply_decode_tail(&req->node->decoder, tail, req->rpc.method, &reply) !=
        0) {
        reply = (struct rpc_reply){.error = without_room(req, 0),
                                   .error_detail =
                                       kv_bytes_str("no memory for a group's reply")};
    }
    tell(req, &reply);
}

static void send_tail(struct request *req, struct kv_bytes tail)
{
    if (req->origin == REQ_FROM_PEER) {
        peers_forward_reply(req->node, &req->asker, tail, req->is_write);
    } else {
        tell_owner(req, tail);
    }
}

/* Answers a request that wants only the tail. */
static void send_as_tail(struct request *req, const struct answer *a)
{
    struct kv_bytes tail;
    uint32_t msgid;
    struct buf b;

    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    encode_answer(&b, req, a);
    if (rpc_response_split(buf_bytes(&b), &msgid, &tail) == 0) {
        send_tail(req, tail);
    } else {
        /* Not even an error fitted: error BUSY or UNKNOWN, result nil. */
        static const uint8_t busy[] = {0xa4, 'B', 'U', 'S', 'Y', 0xc0};
        static const uint8_t unknown[] = {0xa7, 'U', 'N', 'K', 'N',
                                          'O',  'W', 'N', 0xc0};

        send_tail(req, without_room(req, a->error != NULL ? a->error->code : 0) ==
                               KV_EUNKNOWN
                           ? kv_bytes(unknown, sizeof unknown)
                           : kv_bytes(busy, sizeof busy));
    }
    buf_close(&b);
}

static void tell_audit(const struct request *req, int code,
                       const struct reply_result *r)
{
    audit_answered(req, r == NULL ? &(struct rpc_reply){.error = code}
                                  : &(struct rpc_reply){.at = r->at,
                                                        .rev = r->rev,
                                                        .swapped = r->swapped,
                                                        .succeeded = r->succeeded});
}

/* Replaces the large reply to a read, from `mark` on, with BUSY while the node's
 * clients have too much left to read. Returns the code that the client gets. */
static int output_admit(const struct request *req, struct buf *b, size_t mark, int code)
{
    struct rpc_error error;

    if (b->len - mark <= CONN_OUTPUT_SMALL_BYTES) {
        return code;
    }
    if (req->is_write || req->priority == PRIORITY_URGENT ||
        b->len - mark <= conn_output_room(req->node)) {
        conn_output_add(req->node, b->len - mark);
        return code;
    }
    buf_rewind(b, mark);
    (void)rpc_error_set(&error, KV_EBUSY, CONN_OUTPUT_FULL_TEXT);
    rpc_reply_error(b, req->rpc.msgid, &error);
    return KV_EBUSY;
}

static void send_answer(struct request *req, int code, const struct answer *a)
{
    struct buf *b;

    KV_ASSERT(req->magic == REQUEST_MAGIC);
    (void)KV_FAILPOINT(reply);
    request_move(req, REQ_REPLIED); /* Asserts that it happens once. */
    if (req->origin == REQ_FROM_REDIS) {
        (void)node_clock_us(req->node); /* For the front end's statistics. */
        send_to_frontend(req, a);
    } else if (req->origin != REQ_FROM_CONN) {
        send_as_tail(req, a);
    } else {
        if (req->note != NULL) {
            tell_audit(req, code, a->result);
        }
        b = conn_reply_begin(req->node, req);
        if (b != NULL && req->rpc.type == RPC_REQUEST) {
            size_t mark = buf_mark(b);

            encode_answer(b, req, a);
            code = output_admit(req, b, mark, code);
        }
        conn_reply_end(req->node, req, code);
    }
    stages_end(req, code);
    (void)KV_FAILPOINT(replied);
    request_free(req);
}

bool reply_has_room(const struct request *req)
{
    switch (req->origin) {
    case REQ_FROM_CONN:
        return conn_reply_has_room(req->node, req);
    case REQ_FROM_PEER:
        return peers_forward_has_room(req->node, &req->asker);
    default:
        return true;
    }
}

/* Every error of this node's own is sent from here. */
static void send_error(struct request *req, const struct rpc_error *error)
{
    struct rpc_error unknown;

    if (req->restamps_left > 0 &&
        req->node->hooks->resubmit(
            req, error->code, kv_bytes(error->text, error->len)) == REQUEST_TAKEN) {
        return;
    }
    if (hides_earlier_attempt(req, error->code)) {
        size_t condition_len = rpc_error_condition_len(kv_bytes_str(error->text));

        rpc_error_set(
            &unknown, KV_EUNKNOWN,
            "the last attempt failed (%s %.*s), but an earlier one may have %s",
            kv_err_word(error->code),
            (int)KV_MIN(condition_len, (size_t)CONDITION_BYTES_MAX), error->text,
            result_shape_of(req->rpc.method) == &result_acquire
                ? "acquired the lock; retry as the same owner, or release the lock"
                : "been applied; read the key to find out");
        error = &unknown;
    }
    send_answer(req, error->code, &(struct answer){.error = error});
}

/* ---- the three ends of a request ---- */

void reply_error(struct request *req, int code, const char *format, ...)
{
    char text[KV_ERROR_TEXT_MAX + 1];
    struct rpc_error error;
    va_list args;

    KV_ASSERT(code != 0);
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    rpc_error_set(&error, code, "%s", text);
    send_error(req, &error);
}

/* As token_add() for each of `ats`, in time that is linear in the groups. Not inlined,
 * because its arrays would enlarge the stack frame of every reply. */
__attribute__((noinline)) static bool token_add_all(struct request *req,
                                                    const struct rpc_at *ats,
                                                    uint32_t count,
                                                    struct kv_bytes *io_token)
{
    uint64_t revs[KV_GROUPS_MAX] = {0};
    uint8_t token[KV_TOKEN_BYTES_MAX];
    uint32_t end = token_raise(*io_token, revs);
    size_t len;

    for (uint32_t i = 0; i < count; i++) {
        KV_ASSERT(ats[i].group < KV_GROUPS_MAX);
        revs[ats[i].group] = KV_MAX(revs[ats[i].group], ats[i].rev);
        end = KV_MAX(end, ats[i].group + 1);
    }
    len = token_pack(token_fold(bootstrap_cluster(req->node)), revs, end, token);
    return arena_copy(&req->arena, kv_bytes(token, len), io_token) == 0;
}

bool reply_token(struct request *req, const struct rpc_at *ats, uint32_t count,
                 struct kv_bytes *out)
{
    const struct rpc_options *o = &req->rpc.options;

    *out = o->token;
    if ((o->has & RPC_OPT_BIT(RPC_OPT_token)) == 0 && o->level != RPC_SESSION) {
        return true;
    }
    return count == 1 ? token_add(&req->arena, bootstrap_cluster(req->node), ats->group,
                                  ats->rev, out)
                      : token_add_all(req, ats, count, out);
}

void reply_result(struct request *req, const struct reply_result *result)
{
    const struct rpc_txn_more *more = result->txn_more;
    struct reply_result full = *result;
    struct answer answer = {.result = &full};
    struct rpc_error error;

    full.at.audit = req->run.audit;
    if (req->run.count > 0 && eval_request_failed(req, &error)) {
        send_error(req, &error);
        return;
    }
    if (!reply_token(req, more != NULL ? more->ats : &result->at,
                     more != NULL ? more->ats_count : 1, &full.at.token)) {
        reply_error(
            req, req->is_write ? KV_EUNKNOWN : KV_EBUSY,
            req->is_write
                ? "the write was applied, but there is no memory for the reply; read "
                  "the key"
                : "no memory for the token; try again");
        return;
    }
    send_answer(req, 0, &answer);
}

void reply_page(struct request *req, const struct rpc_result *page)
{
    struct reply_result full = {.wire = *page};

    KV_ASSERT(page->ats_count > 0);
    full.at = page->ats[0];
    if (reply_token(req, page->ats, page->ats_count, &full.at.token)) {
        send_answer(req, 0, &(struct answer){.result = &full});
    } else {
        reply_error(req, KV_EBUSY, "no memory for the token; try again");
    }
}

void reply_deferred(struct request *req, const struct rpc_at *at)
{
    KV_ASSERT(req->may_defer && req->origin == REQ_FROM_INTERNAL);
    request_move(req, REQ_REPLIED);
    tell(req, &(struct rpc_reply){.at = *at});
    request_free(req);
}

bool reply_tail(struct request *req, struct kv_bytes tail)
{
    struct kv_bytes text;
    int given = rpc_tail_error(tail, &text), code = given;
    bool is_intact = true;
    struct buf *b;
    size_t mark;

    KV_ASSERT(req->magic == REQUEST_MAGIC);
    if (hides_earlier_attempt(req, code)) {
        reply_error(req, code, "%.*s", (int)text.len, (const char *)text.data);
        return false;
    }
    request_move(req, REQ_REPLIED);
    if (req->origin != REQ_FROM_CONN) {
        send_tail(req, tail);
    } else {
        if (req->note != NULL) {
            audit_answered_tail(req, tail);
        }
        b = conn_reply_begin(req->node, req);
        if (b != NULL && req->rpc.type == RPC_REQUEST) {
            mark = buf_mark(b);
            rpc_response_join(b, req->rpc.msgid, tail);
            if (req->stages.passed_to == 0) { /* Otherwise that node has added it. */
                encode_trace(b, mark, req);
            }
            if (b->error != 0) {
                encode_without_room(b, mark, req, code);
                is_intact = false;
            }
            code = output_admit(req, b, mark, code);
            is_intact = is_intact && code == given;
        }
        conn_reply_end(req->node, req, code);
    }
    stages_end(req, code);
    request_free(req);
    return is_intact;
}

bool reply_encoded(struct request *req, struct buf *b)
{
    struct kv_bytes tail;
    uint32_t msgid;

    if (b->error != 0 || rpc_response_split(buf_bytes(b), &msgid, &tail) != 0) {
        reply_error(req, KV_EBUSY, "no memory for the reply");
        return false;
    }
    return reply_tail(req, tail);
}
