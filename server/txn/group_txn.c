/* server/txn/group_txn.c - a group's role in cross-group transactions: it serves the
 * txn.* methods, and its leader recovers what a failed coordinator left unfinished.
 *
 *   a part that stays prepared       txn.ask to its deciding groups; aborted if void
 *   a decision without coordinator   its ENDs are sent (server/txn/coordinator.h)
 *   a decision applied everywhere    deleted, many per TXN_FORGET entry
 *
 * txn.ask is a linearizable read, so a deposed leader never answers it. Such a leader
 * could report an attempt as void that its successor is about to commit. The full rule
 * is txn_rule_is_void(). A retired group is not asked. It had neither slots nor
 * decisions left, so each of its attempts is void or has an END in the participant's
 * log, before any abort that is proposed now. */
#include "server/txn/group_txn.h"

#include "common/base/step_size.h"
#include "server/apply/apply_changes.h"
#include "server/apply/txn_eval.h"
#include "server/apply/txn_record.h"
#include "server/apply/txn_rule.h"
#include "server/feature/group_replica_wait.h"
#include "server/feature/group_time.h"
#include "server/feature/group_witness.h"
#include "server/peer/peers.h"
#include "server/request/subrequest.h"
#include "server/txn/coordinator.h"
#include "server/txn/group_read_claim.h"
#include "server/txn/group_txn_wait.h"
#include "storage/failpoint.h"

enum {
    CROSS_FORGET_MS = 1000,
    CROSS_SCAN_ROWS = 256,
    CROSS_SCRATCH_BYTES = 1024,
};

GROUP_FEATURE_STATE(txn);

/* How long a prepared part waits before it requests the outcome. The request needs no
 * commit, so slow disks do not delay the discovery of a lost coordinator. */
static uint32_t ask_pause_ms(const struct node *n)
{
    return COORDINATOR_LOCK_WAIT_MS + 4 * n->timing.trip_ms;
}

/* ---- replies ---- */

void group_txn_reply(struct group *g, struct request *req, enum vote_word word)
{
    reply_result(req, &(struct reply_result){.at = group_at(g, group_rev(g)),
                                             .vote.word = word});
}

/* ---- moved slots ---- */

/* True if the cluster reshards and the group lacks a slot that req->txn names. */
static bool lacks_slot(const struct group *g, const struct request *req)
{
    struct txn_reader r;
    uint16_t slot;

    if (g->node->map.last_group == 0 || req->txn.len == 0) {
        return false;
    }
    txn_reader_init(&r, req->txn);
    for (enum rpc_txn_list list = 0; list < RPC_TXN_LISTS_COUNT; list++) {
        for (uint32_t i = 0; i < r.counts[list]; i++) {
            (void)txn_next_item(&r, list, &slot);
            if (slot < KV_SLOTS && !apply_owns(&g->apply, slot)) {
                return true;
            }
        }
    }
    return false;
}

/* Disposes of a request that names a slot which the group does not own. */
static void moved_slot_reject(struct group *g, struct request *req)
{
    if (req->is_part && g->node->map.last_group != 0) {
        group_txn_reply(g, req, VOTE_MOVED);
        return;
    }
    if (req->is_wide) {
        coordinator_classify(g->node, req);
    }
    group_reroute(g, req, true);
}

/* Validates a kv.txn, whose slots may have moved since it arrived. */
static enum request_verdict whole_request(struct group *g, struct request *req)
{
    if (g->node->map.last_group == 0 || !req->is_wide) {
        return REQUEST_PASSED;
    }
    coordinator_classify(g->node, req);
    if (!req->is_cross && lacks_slot(g, req)) {
        group_reroute(g, req, true);
        return REQUEST_TAKEN;
    }
    return REQUEST_PASSED;
}

/* ---- txn.ask ---- */

static bool is_settled(const struct group *g)
{
    const struct group_txn *c = g->txn_state;

    return txn_rule_is_settled(&(struct txn_progress){
        .term = g->term,
        .applied_term = state_meta_get(g->st)->applied.pos.term,
        .applied_index = group_applied(g),
        .in_doubt_upto = c->term == g->term ? c->in_doubt_upto : 0});
}

static void serve_ask(struct group *g, struct request *req)
{
    struct part p = part_of(req->rpc.value);
    struct txn_asked asked = {
        .is_confirmed = true,
        .is_settled = is_settled(g),
        .is_open = txn_rule_is_open(&p.id, g->id, g->term,
                                    coordinator_is_open(g->node, &p.id)),
    };
    int rc;

    if (!group_leads(g)) {
        group_reroute(g, req, false);
        return;
    }
    rc = apply_decision_names(&g->apply, &p, &req->arena, &asked.is_named);
    if (rc != 0) {
        group_read_fail(g, req, RPC_CLAIMS_TXN, rc);
    } else if (!txn_rule_is_void(&asked)) {
        group_txn_reply(g, req, VOTE_DONE);
    } else {
        /* A stale page may lack the decision. An entry repeats the lookup, so that a
         * second replica confirms it (group_witness.h). */
        group_submit_served_read(g, req);
    }
}

/* ---- txn.read and read-only kv.txn ---- */

/* Evaluates a whole kv.txn. For txn.read, evaluates only `list`, which may be the
 * compares. */
static int read_evaluate(struct group *g, struct request *req, enum rpc_txn_list list,
                         struct reply_result *reply)
{
    struct arena scratch;
    struct txn_eval e;
    int rc = 0;

    arena_init(&scratch, CROSS_SCRATCH_BYTES, 0);
    txn_eval_init(&e, &g->apply, req->txn, &req->arena);
    e.scratch = &scratch;
    e.time_ms = KV_MAX(group_time_ms(g), state_meta_get(g->st)->applied.time_ms);
    group_read_pass_begin(g);
    if (list == RPC_TXN_COMPARES) {
        rc = txn_eval_compares(&e, &reply->succeeded);
    }
    if (!req->is_part) {
        list = reply->succeeded ? RPC_TXN_THEN : RPC_TXN_ELSE;
    }
    if (rc == 0 && list != RPC_TXN_COMPARES) {
        rc = txn_eval_list(&e, list);
    }
    rc = group_read_pass_end(g, rc);
    g->node->served_bytes += e.sum.bytes;
    arena_close(&scratch);
    reply->vote.sums[0] = e.sum;
    reply->results = e.results;
    reply->results_count = e.sum.code == 0 ? e.results_count : 0;
    if (rc == 0 && e.is_lost) {
        return KV_ENOMEM;
    }
    return rc;
}

/* Evaluates a txn.read with PART_WHOLE. The compares of other groups may still fail, so
 * the results of `else` follow those of `then`. */
static int branches_evaluate(struct group *g, struct request *req,
                             struct reply_result *reply)
{
    struct reply_result branches[2] = {0};
    struct rpc_txn_result *results;
    int rc = read_evaluate(g, req, RPC_TXN_COMPARES, reply);

    if (rc == 0 && reply->succeeded) {
        rc = read_evaluate(g, req, RPC_TXN_THEN, &branches[0]);
    }
    if (rc == 0) {
        rc = read_evaluate(g, req, RPC_TXN_ELSE, &branches[1]);
    }
    if (rc != 0) {
        return rc;
    }
    results = arena_alloc(&req->arena,
                          (branches[0].results_count + branches[1].results_count + 1) *
                              sizeof *results);
    if (results == NULL) {
        return KV_ENOMEM;
    }
    reply->results = results;
    for (uint32_t b = 0; b < KV_ARRAY_COUNT(branches); b++) {
        reply->vote.sums[b] = branches[b].vote.sums[0];
        for (uint32_t i = 0; i < branches[b].results_count; i++) {
            results[reply->results_count++] = branches[b].results[i];
        }
    }
    return 0;
}

/* Returns true if the results exceed the coordinator's limit, or if those of two
 * branches exceed the limits of one reply. */
static bool results_are_large(const struct part *p, const struct reply_result *reply)
{
    struct txn_sum sum = reply->vote.sums[0];

    if ((p->flags & PART_WHOLE) != 0) {
        txn_sum_add(&sum, &reply->vote.sums[1]);
        if (sum.code != 0 || reply->results_count > KV_TXN_OPS_MAX) {
            return true;
        }
    }
    return p->sums[0].bytes != 0 && sum.bytes > p->sums[0].bytes;
}

/* Serves a txn.read with PART_LABEL. */
static void serve_records(struct group *g, struct request *req, const struct part *p,
                          struct reply_result *reply)
{
    struct rpc_txn_result results[KV_TXN_OPS_MAX];
    struct txn_records records = {0};
    struct reply_result found = *reply;
    int rc;

    group_read_pass_begin(g);
    rc = txn_record_collect(&g->apply, p, &req->arena, &records);
    rc = group_read_pass_end(g, rc);
    if (rc != 0) {
        group_read_fail(g, req, RPC_CLAIMS_TXN, rc);
        return;
    }
    found.succeeded = !txn_record_is_pending(&g->apply, p->label);
    found.results = results;
    found.results_count = KV_MIN(records.count, (uint32_t)KV_TXN_OPS_MAX);
    for (uint32_t i = 0; i < found.results_count; i++) {
        results[i] = (struct rpc_txn_result){
            .verb = RPC_TXN_GET, .found = true, .value = records.items[i]};
    }
    reply_result(req, &found);
}

/* Returns true if a first round has been queued or completed. An aborted transaction
 * also sends one, to wait until it can write its keys. */
static bool first_round_waits(struct group *g, struct request *req,
                              const struct part *p)
{
    /* A claim would hold writers back for a round trip to an impaired node. */
    bool is_slow = req->origin == REQ_FROM_PEER &&
                   peers_node_is_impaired(g->node, req->asker.node);
    bool takes_claim = p->id.term != 0 && !is_slow;

    if ((takes_claim || g->apply.read_claims.count > 0) &&
        group_txn_wait_read(g, req) == REQUEST_TAKEN) {
        return true;
    }
    if (!takes_claim) {
        return false;
    }
    return group_read_claim_admit(g, req) == REQUEST_TAKEN;
}

static void serve_read(struct group *g, struct request *req, struct reply_result *reply)
{
    struct part p = req->is_part ? part_of(req->rpc.value) : (struct part){0};
    struct claims claims;
    int rc = claims_of_txn(req->txn, &req->arena, &claims);

    if (rc == 0 && !apply_owns_claims(&g->apply, &claims, req->is_part)) {
        moved_slot_reject(g, req);
        return;
    }
    if (rc == 0 && p.label.len > 0) {
        serve_records(g, req, &p, reply);
        return;
    }
    if (req->is_part && p.list == RPC_TXN_COMPARES && first_round_waits(g, req, &p)) {
        return;
    }
    /* The results are valid only if no key has changed since the attempt began. */
    if (rc == 0 && p.list != RPC_TXN_COMPARES &&
        apply_read_has_changed(&g->apply, &claims, &p)) {
        group_read_claim_release(g, &p.id);
        group_txn_reply(g, req, VOTE_CHANGED);
        return;
    }
    if (rc == 0 && (p.flags & PART_WHOLE) != 0) {
        rc = branches_evaluate(g, req, reply);
    } else if (rc == 0) {
        rc = read_evaluate(g, req, p.list, reply);
    }
    reply->rev = reply->at.rev;
    /* Large results are only measured. The coordinator may then repeat this round, so
     * the claim stays. */
    if (results_are_large(&p, reply)) {
        reply->vote.word = VOTE_LARGE;
        reply->results_count = 0;
    } else if (rc == 0 && p.list != RPC_TXN_COMPARES) {
        group_read_claim_release(g, &p.id);
    }
    if (rc != 0) {
        group_read_fail(g, req, RPC_CLAIMS_TXN, rc);
    } else if (!req->is_part && reply->vote.sums[0].code != 0) {
        coordinator_refuse_too_large(req);
    } else {
        reply_result(req, reply);
    }
}

int group_txn_serve(struct group *g, struct request *req, struct reply_result *reply)
{
    if (req->rpc.method == RPC_TXN_ASK) {
        serve_ask(g, req);
    } else {
        serve_read(g, req, reply);
    }
    return GROUP_READ_TAKEN;
}

/* ---- validation and results ---- */

static bool is_claim_release(const struct request *req, const struct part *p)
{
    return req->rpc.method == RPC_TXN_READ && p->id.term != 0 && p->txn.len == 0;
}

static bool list_writes(struct kv_bytes body, enum rpc_txn_list list)
{
    struct txn_reader r;
    struct rpc_txn_op op;

    for (uint32_t left = txn_reader_at(&r, body, list); left > 0; left--) {
        txn_next_op(&r, &op);
        if (txn_verb_writes(op.verb)) {
            return true;
        }
    }
    return false;
}

static bool part_fits(const struct request *req, const struct part *p)
{
    enum rpc_method method = req->rpc.method;
    bool writes = false;

    if (method == RPC_TXN_READ && p->txn.len > 0 && p->list != RPC_TXN_COMPARES) {
        writes = list_writes(p->txn, p->list) ||
                 ((p->flags & PART_WHOLE) != 0 && list_writes(p->txn, RPC_TXN_ELSE));
    }
    if ((p->flags & PART_WHOLE) != 0 && method != RPC_TXN_DECIDE &&
        (method != RPC_TXN_READ || p->list != RPC_TXN_THEN)) {
        return false;
    }
    if (method == RPC_TXN_END && txn_rule_is_deciding(p) &&
        p->list == RPC_TXN_COMPARES) {
        return false;
    }
    return !writes &&
           (p->txn.len == 0) == (method == RPC_TXN_END || method == RPC_TXN_ASK ||
                                 is_claim_release(req, p));
}

void group_txn_command(const struct group *g, const struct request *req,
                       struct command *io)
{
    (void)g;
    io->kind = req->rpc.method == RPC_TXN_PREPARE  ? COMMAND_TXN_PREPARE
               : req->rpc.method == RPC_TXN_DECIDE ? COMMAND_TXN_DECIDE
                                                   : COMMAND_TXN_END;
    io->part = req->rpc.value;
    io->txn = req->txn;
}

enum request_verdict group_txn_request(struct group *g, struct request *req)
{
    struct part p;

    if (req->rpc.method == RPC_KV_TXN) {
        return whole_request(g, req);
    }
    if (!part_decode(req->rpc.value, &p) || !part_fits(req, &p)) {
        reply_error(req, KV_EBADREQUEST, "%s: invalid transaction message",
                    rpc_method_name(req->rpc.method));
        return REQUEST_TAKEN;
    }
    if (is_claim_release(req, &p)) {
        group_read_claim_release(g, &p.id);
        group_txn_reply(g, req, VOTE_DONE);
        return REQUEST_TAKEN;
    }
    req->txn = p.txn;
    req->slot = p.txn.len > 0 ? txn_first_slot(p.txn) : 0;
    req->is_cross = req->rpc.method == RPC_TXN_DECIDE && (p.flags & PART_WHOLE) != 0;
    if (!req->is_cross && lacks_slot(g, req)) {
        group_txn_reply(g, req, VOTE_MOVED);
        return REQUEST_TAKEN;
    }
    return REQUEST_PASSED;
}

/* Some outcomes of a part are votes, and no errors. */
static enum request_verdict part_applied(struct group *g, struct request *req, int code)
{
    struct part p = part_of(req->rpc.value);

    /* Apply reports a locked key with the same code. That request is rerouted. */
    if (code == KV_ENOTFOUND && lacks_slot(g, req)) {
        group_txn_reply(g, req, VOTE_MOVED);
        return REQUEST_TAKEN;
    }
    if (req->rpc.method == RPC_TXN_DECIDE ||
        (req->rpc.method == RPC_TXN_END && txn_rule_is_deciding(&p))) {
        (void)KV_FAILPOINT(txn_decided);
    } else if (req->rpc.method == RPC_TXN_END) {
        (void)KV_FAILPOINT(txn_ended);
    } else if (code == KV_EFENCED) {
        group_txn_reply(g, req, VOTE_FENCED);
        return REQUEST_TAKEN;
    } else if (code == KV_ENOSPACE) {
        g->stats.busy++;
        reply_error(
            req, KV_EBUSY,
            "group %u: too many cross-group transactions are in progress; nothing was "
            "changed, try again",
            g->id);
        return REQUEST_TAKEN;
    } else if (code == 0) {
        (void)KV_FAILPOINT(txn_voted);
    }
    return REQUEST_PASSED;
}

/* ---- recovery of prepared parts ---- */

void group_txn_applied(struct group *g, struct applied_entry *a)
{
    struct prepared *held;
    struct part p;

    if (a->req == NULL || a->req->rpc.method != RPC_TXN_PREPARE) {
        return;
    }
    p = part_of(a->req->rpc.value);
    held = txn_locks_find(&g->apply.locks, &p.id);
    if (held != NULL) {
        /* Time spent waiting for locks counts, since the attempt may have been aborted
         * meanwhile. */
        held->ask_ms = group_txn_wait_since_ms(g, a->req) + ask_pause_ms(g->node);
    }
}

struct query {
    group_id group, asked;
    struct attempt_id id;
    uint64_t number;
};

/* Ends one of the asks of a part's query. */
static void ask_end(struct group *g, struct prepared *p, group_id asked, bool has_reply,
                    bool is_void)
{
    if (!has_reply) {
        p->has_failed_ask = true;
        p->silent_group = asked;
    }
    p->is_void = p->is_void && is_void;
    if (--p->asks_pending > 0) {
        return;
    }
    p->failed_asks = p->has_failed_ask ? p->failed_asks + 1 : 0;
    p->ask_ms = g->node->now_ms + (p->is_void ? 0 : ask_pause_ms(g->node));
    node_group_touch(g->node, g->id);
    group_wake(g);
}

static void query_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct query *q = owner;
    struct group *g = n->phase == NODE_HALTED ? NULL : node_group(n, q->group);
    struct prepared *p = NULL;
    struct vote vote = {0};
    bool has_reply = false;

    if (reply->error == 0) {
        has_reply = vote_decode(reply->value, &vote);
    }
    if (g != NULL) {
        p = txn_locks_find(&g->apply.locks, &q->id);
    }
    if (has_reply) {
        coordinator_term_observe(n, q->asked, reply->at.term);
    }
    /* A part that was loaded again since has another query, or none. */
    if (p != NULL && p->query_number == q->number) {
        ask_end(g, p, q->asked, has_reply, has_reply && vote.word == VOTE_VOID);
    }
    kv_mem_free(q);
}

static void ask_send(struct group *g, struct prepared *p, group_id asked)
{
    uint8_t member[PART_MEMBER_BYTES] = {0}, bytes[PART_HEAD_BYTES + PART_MEMBER_BYTES];
    struct part ask = {.id = p->part.id, .members = kv_bytes(member, sizeof member)};
    struct query *query;
    struct rpc_request q;

    if (asked >= KV_GROUPS_MAX || map_group_is_retired(&g->node->map, asked)) {
        return;
    }
    p->asks_pending++;
    query = kv_mem_zalloc(sizeof *query);
    if (query == NULL) {
        ask_end(g, p, asked, false, false);
        return;
    }
    *query = (struct query){g->id, asked, p->part.id, p->query_number};
    (void)part_member_put(member,
                          &(struct part_member){(uint16_t)g->id, p->part.rev, 0});
    rpc_request_init(&q, RPC_TXN_ASK, 0);
    q.value = part_encode(&ask, bytes);
    g->stats.txn_asked++;
    subrequest_group(g->node, asked, &q,
                     g->now_ms + coordinator_recovery_ms(p->failed_asks) +
                         2 * (uint64_t)g->node->timing.trip_ms,
                     query_done, query);
}

/* Asks all groups that can decide the part, except its own: an END that decides here
 * either precedes the abort in this log, or finds no part. */
static void query_begin(struct group *g, struct prepared *p)
{
    struct kv_bytes members = p->part.members;
    struct part_member m;

    p->query_number = g->node->env->ops->random(g->node->env) | 1;
    p->is_void = true;
    p->has_failed_ask = false;
    p->asks_pending = 1; /* A reply may come before the next ask is sent. */
    if (members.len == 0) {
        ask_send(g, p, p->part.id.group);
    }
    while (part_member_next(&members, &m)) {
        ask_send(g, p, m.group);
    }
    ask_end(g, p, g->id, true, true);
}

static void parts_recover(struct group *g)
{
    for (struct prepared *p = g->apply.locks.first; p != NULL; p = p->next) {
        struct part end;
        uint8_t bytes[PART_HEAD_BYTES];

        if (p->since_ms == 0) {
            p->since_ms = g->now_ms;
        }
        if (p->asks_pending > 0 || p->ask_ms > g->now_ms) {
            continue;
        }
        p->ask_ms = g->now_ms + ask_pause_ms(g->node);
        if (p->is_void) { /* The abort is proposed again if it is rejected or lost. */
            end = (struct part){.id = p->part.id, .rev = p->part.rev};
            (void)(group_propose(
                       g, &(struct command){.kind = COMMAND_TXN_END,
                                            .part = part_encode(&end, bytes)}) == 0);
        } else if (p->part.members.len == 0 ||
                   !coordinator_is_open(g->node, &p->part.id)) {
            /* While a parallel commit is only slow, its asks would add to the load. */
            query_begin(g, p);
        }
    }
}

/* ---- decisions ---- */

static void term_begin(struct group *g)
{
    struct group_txn *c = g->txn_state;

    if (c->term != g->term) {
        c->term = g->term;
        c->in_doubt_upto = 0;
        c->forget_count = 0;
        c->scan_ms = 0;
        c->scan_upto = 0;
    }
}

/* The scan begins anew, so that it covers the decisions up to now. */
static void scan_request(struct group *g, uint64_t at_ms)
{
    g->txn_state->scan_ms = KV_MIN(g->txn_state->scan_ms, at_ms);
    g->txn_state->scan_upto = 0;
}

void group_txn_in_doubt(struct group *g)
{
    term_begin(g);
    g->txn_state->in_doubt_upto = g->last.index;
    scan_request(g, 0);
    group_wake(g);
}

/* Resumes every stored decision up to `rev` that has no running coordinator. */
static int decisions_scan(struct group *g, uint64_t rev)
{
    static const uint8_t bounds[] = {APPLY_DECISION, APPLY_DECISION + 1};
    uint8_t from[1 + PART_ID_BYTES + 1] = {APPLY_DECISION};
    struct kv_bytes begin = kv_bytes(bounds, 1);
    bool more = true;
    int rc = 0;

    while (rc == 0 && more) {
        struct row *rows = NULL;
        uint32_t count = 0;

        rc = state_range(g->st, ROW_TXN, begin, kv_bytes(bounds + 1, 1),
                         step_size(CROSS_SCAN_ROWS), KV_SCAN_BYTES_MAX,
                         &g->records_arena, &rows, &count, &more);
        for (uint32_t i = 0; rc == 0 && i < count; i++) {
            struct part p;

            if (!part_decode(rows[i].value, &p)) {
                return KV_EFORMAT;
            }
            if (rows[i].rev <= rev) {
                rc = coordinator_resume(g->node, g->id, &p);
            }
            (void)attempt_id_put(from + 1, &p.id);
        }
        begin = kv_bytes(from, sizeof from);
    }
    return rc;
}

static void forget_propose(struct group *g)
{
    struct group_txn *c = g->txn_state;
    struct command forget = {
        .kind = COMMAND_TXN_FORGET,
        .value = kv_bytes(c->forget, (size_t)c->forget_count * PART_ID_BYTES)};

    if (group_propose(g, &forget) != 0) { /* The next scan finds them again. */
        scan_request(g, g->now_ms + CROSS_FORGET_MS);
    }
    c->forget_count = 0;
}

void group_txn_decision_applied(struct group *g, const struct attempt_id *id)
{
    struct group_txn *c = g->txn_state;

    if (!group_leads(g)) {
        return; /* The next leader's scan finds the decision. */
    }
    term_begin(g);
    group_wake(g);
    if (c->forget == NULL) {
        c->forget = kv_mem_zalloc((size_t)PART_FORGET_MAX * PART_ID_BYTES);
    }
    if (c->forget == NULL) {
        scan_request(g, g->now_ms + CROSS_FORGET_MS);
        return;
    }
    if (c->forget_count == 0) {
        c->forget_ms = g->now_ms + CROSS_FORGET_MS;
    }
    (void)attempt_id_put(c->forget + (size_t)c->forget_count++ * PART_ID_BYTES, id);
    if (c->forget_count >= step_size(PART_FORGET_MAX)) {
        forget_propose(g);
    }
}

void group_txn_forget_now(struct group *g)
{
    g->txn_state->forget_ms = g->now_ms;
}

/* ---- flush and timeouts ---- */

static bool has_recovery_work(const struct group *g)
{
    return (g->apply.locks.count > 0 || g->apply.decisions_count > 0) &&
           group_leads(g) && group_can_show(g);
}

/* The witness's report wakes the group. */
static bool scan_awaits_witness(const struct group *g)
{
    raft_index upto = g->txn_state->scan_upto;

    return upto != 0 && !group_witness_has_confirmed(g, upto);
}

/* Scans the decisions, and sets the time of the next scan. */
static void scan_run(struct group *g)
{
    struct group_txn *c = g->txn_state;
    int rc = KV_ECOLD;

    /* A decision may follow from a stale row. Those after this index have coordinators,
     * which start another scan if they give up. */
    if (c->scan_upto == 0) {
        c->scan_upto = group_witness_confirm(g);
    }
    if (scan_awaits_witness(g)) {
        return;
    }
    if (group_cold_begin(g, &c->warm, GROUP_COLD_LOG)) {
        rc = decisions_scan(g, apply_rev(&g->apply, c->scan_upto));
        rc = group_cold_end(g, &c->warm, rc);
    }
    if (rc != KV_ECOLD) {
        c->scan_upto = 0;
    }
    if (rc == 0) {
        c->scan_ms = UINT64_MAX;
    } else if (rc == KV_ECOLD) {
        c->scan_ms = g->now_ms + 1;
    } else {
        c->scan_ms = g->now_ms + CROSS_FORGET_MS;
    }
    if (rc == KV_EDAMAGED) {
        group_state_damaged(g);
    }
}

void group_txn_flush(struct group *g)
{
    struct group_txn *c = g->txn_state;

    if (!has_recovery_work(g)) {
        if (group_leads(g) && is_settled(g) && group_can_show(g) &&
            g->apply.decisions_count == 0) {
            term_begin(g);
            c->scan_ms = UINT64_MAX; /* No decisions were inherited. */
        }
        return;
    }
    term_begin(g);
    parts_recover(g);
    if (c->forget_count > 0 && c->forget_ms <= g->now_ms) {
        forget_propose(g);
    }
    if (c->scan_ms <= g->now_ms && is_settled(g)) {
        scan_run(g);
    }
}

uint64_t group_txn_deadline_ms(const struct group *g)
{
    const struct group_txn *c = g->txn_state;
    uint64_t at = UINT64_MAX;

    if (!has_recovery_work(g)) {
        return at;
    }
    if (c->term != g->term) {
        return 0;
    }
    for (const struct prepared *p = g->apply.locks.first; p != NULL; p = p->next) {
        if (p->asks_pending == 0) {
            at = KV_MIN(at, p->ask_ms);
        }
    }
    if (c->forget_count > 0) {
        at = KV_MIN(at, c->forget_ms);
    }
    if (is_settled(g) && !scan_awaits_witness(g)) {
        at = KV_MIN(at, c->scan_ms);
    }
    return at;
}

void group_txn_close(struct group *g)
{
    kv_mem_free(g->txn_state->forget);
}

enum request_verdict group_txn_admit_cross(struct group *g, struct request *req)
{
    /* A later gate refuses an impossible option w, before any part is prepared. */
    if (!req->is_cross || group_replica_wait_is_impossible(g, req)) {
        return REQUEST_PASSED;
    }
    if (reply_has_room(req)) {
        coordinator_submit(g->node, req);
    } else {
        group_refuse_busy(g, req, GROUP_REPLIES_UNREAD);
    }
    return REQUEST_TAKEN;
}

enum request_verdict group_txn_reply_applied(struct group *g, struct request *req,
                                             const struct apply_result *r,
                                             struct reply_result *io_reply)
{
    enum rpc_kind kind = rpc_method_kind(req->rpc.method);

    (void)io_reply;
    if (req->rpc.method == RPC_TXN_ASK) {
        group_txn_reply(g, req, r->vote.word);
        return REQUEST_TAKEN;
    }
    if (req->is_write && req->is_part && kind == RPC_KIND_PART &&
        part_applied(g, req, r->code) == REQUEST_TAKEN) {
        return REQUEST_TAKEN;
    }
    /* Users and leases have limits too, which are not those of a transaction. */
    if (r->code == KV_ETOOLARGE && kind != RPC_KIND_GROUP &&
        !rpc_method_takes(req->rpc.method, RPC_OPT(lease))) {
        coordinator_refuse_too_large(req);
        return REQUEST_TAKEN;
    }
    return REQUEST_PASSED;
}
