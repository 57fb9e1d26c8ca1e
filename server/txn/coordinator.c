/* server/txn/coordinator.c - the phases of a cross-group transaction.
 *
 * Each phase sends subrequests to some groups. Replies are only recorded; after the
 * last one, coordinator_flush() starts the next phase. */
#include <stdio.h>

#include "common/base/err.h"
#include "common/base/hash.h"
#include "rpc/feature_level.h"
#include "server/apply/txn_rule.h"
#include "server/disk.h"
#include "server/group/group.h"
#include "server/node.h"
#include "server/request/router.h"
#include "server/request/subrequest.h"
#include "server/txn/coordinator_internal.h"
#include "server/request/reply.h"
#include "server/txn/group_txn.h"

enum {
    CROSS_HEAT_MIN = 4, /* A single conflict may count twice, because of its retry. */
};

/* The client's options that the entry with the receipt inherits. */
static const uint64_t cross_once_options =
    RPC_OPT_BIT(RPC_OPT_session) | RPC_OPT_BIT(RPC_OPT_seq) | RPC_OPT_BIT(RPC_OPT_ack) |
    RPC_OPT_BIT(RPC_OPT_idem) | RPC_OPT_BIT(RPC_OPT_idem_ttl_ms) |
    RPC_OPT_BIT(RPC_OPT_stamp) | RPC_OPT_BIT(RPC_OPT_fence) |
    RPC_OPT_BIT(RPC_OPT_under);

uint32_t coordinator_lock_wait_ms(const struct node *n)
{
    return node_timeout_ms(n, COORDINATOR_LOCK_WAIT_MS, 4);
}

uint64_t coordinator_age(const struct node *n, uint32_t waited_ms)
{
    uint64_t random_bits = n->env->ops->random(n->env) >> (64 - COORDINATOR_AGE_SHIFT);
    uint64_t wall_ms = n->env->ops->wall_ms(n->env);

    return (wall_ms - KV_MIN(wall_ms, (uint64_t)waited_ms)) << COORDINATOR_AGE_SHIFT |
           random_bits;
}

/* Returns the local replica of a share's group, marked for flushing, or NULL. */
static struct group *group_of(const struct share *s)
{
    struct group *g = node_group(s->cross->node, s->member.group);

    if (g != NULL) {
        node_group_touch(s->cross->node, s->member.group);
    }
    return g;
}

/* Fills in the input of the rules of txn_rule.h. */
static void attempt_describe(const struct cross *x, struct txn_attempt *out)
{
    out->is_parallel = x->is_parallel;
    out->count = x->shares_count;
    for (uint32_t i = 0; i < x->shares_count; i++) {
        const struct share *s = &x->shares[i];

        out->shares[i] =
            (struct txn_share){.has_work = txn_rule_has_work(&s->member, x->list),
                               .has_ended = s->has_ended,
                               .error = s->error};
    }
}

/* The deciding groups finish an attempt that its coordinator gives up. */
static void deciders_take_over(struct cross *x)
{
    uint16_t deciders[PART_MEMBERS_MAX];
    struct txn_attempt attempt;
    uint32_t count;

    attempt_describe(x, &attempt);
    count = txn_rule_deciders(&attempt, deciders);
    for (uint32_t i = 0; i < count; i++) {
        struct group *g = group_of(&x->shares[deciders[i]]);

        if (g != NULL) {
            group_txn_in_doubt(g);
        }
    }
}

/* ---- contended keys ---- */

/* Returns the heat from which another group should decide, or 0 if none may. Delegation
 * locks the first group's keys, so it needs a much hotter key than those. */
static uint32_t heat_limit(const struct cross *x)
{
    struct hot_key own;

    if (!x->may_delegate) {
        return 0;
    }
    own = coordinator_hot_key(x->node, &x->shares[0].claims);
    return 2 * own.heat + CROSS_HEAT_MIN;
}

/* Returns the hottest share that reaches heat_limit(), or NULL. */
static struct share *share_find_hot(struct cross *x)
{
    uint32_t limit = heat_limit(x);
    struct share *hottest = NULL;

    for (uint32_t i = 1; limit > 0 && i < x->shares_count; i++) {
        uint32_t heat = coordinator_hot_key(x->node, &x->shares[i].claims).heat;

        if (heat >= limit) {
            hottest = &x->shares[i];
            limit = heat + 1;
        }
    }
    return hottest;
}

/* True if one group has a much hotter key than all others. Its log can commit many such
 * transactions in one round, as long as that group votes last. */
static bool has_one_hot_share(struct cross *x)
{
    uint32_t highest = 0, second = 0;

    for (uint32_t i = 0; i < x->shares_count; i++) {
        uint32_t heat = coordinator_hot_key(x->node, &x->shares[i].claims).heat;

        second = KV_MAX(second, KV_MIN(heat, highest));
        highest = KV_MAX(highest, heat);
    }
    return highest >= 2 * second + CROSS_HEAT_MIN;
}

/* ---- subrequests ---- */

void share_error_note(struct share *s, int code, struct kv_bytes text)
{
    struct cross *x = s->cross;

    s->error = code;
    if (x->failed == NULL || (subrequest_error_is_transient(x->failed->error) &&
                              !subrequest_error_is_transient(code))) {
        x->failed = s;
        (void)snprintf(x->text, sizeof x->text, "%.*s", (int)text.len,
                       text.len > 0 ? (const char *)text.data : "");
    }
}

/* Aborts a prepared part without waiting. If the message is lost, the participant
 * requests the part's outcome. */
static void share_drop(struct share *s)
{
    struct node *n = s->cross->node;
    struct part p = {.id = s->cross->id, .rev = s->member.rev};

    if (s->is_sent) {
        s->is_sent = false;
        subrequest_part(n, s->member.group, RPC_TXN_END, &p, NULL,
                        n->now_ms + coordinator_lock_wait_ms(n), NULL, NULL);
    }
}

/* The groups without operations in the branch keep their locks until the decision. */
static void shares_drop_idle(struct cross *x)
{
    for (struct share *s = x->shares; s < x->shares + x->shares_count; s++) {
        if (!txn_rule_has_work(&s->member, x->list)) {
            s->has_ended = true;
            share_drop(s);
        }
    }
}

static void end_take(struct share *s, const struct rpc_reply *reply)
{
    struct cross *x = s->cross;

    s->has_ended = true;
    s->at = reply->at;
    if (share_is_first(s)) {
        x->rev = reply->rev;
        x->is_lost = x->is_lost || s->vote.word != VOTE_DONE;
    }
    if (x->req != NULL) {
        cross_results_take(s, reply);
    }
}

static void answer_take(struct share *s, const struct rpc_reply *reply)
{
    struct cross *x = s->cross;

    if (x->phase == CROSS_END) {
        end_take(s, reply);
        return;
    }
    if (x->phase == CROSS_DECIDE && x->is_parallel) {
        /* A deciding END that was refused is sent again, or the attempt is aborted. */
        if (s->vote.word == VOTE_DONE) {
            end_take(s, reply);
            shares_drop_idle(x);
        }
        return;
    }
    if (x->phase == CROSS_COLLECT) {
        s->holds = reply->succeeded;
        cross_records_take(x, reply);
        return;
    }
    if (x->phase == CROSS_COUNT) {
        x->replicas = KV_MIN(x->replicas, reply->replicas);
        return;
    }
    if (x->phase == CROSS_DELEGATE) {
        cross_outcome_take(s, reply);
        return;
    }
    /* The group has not prepared, so there is nothing to abort. Its reply names the
     * contended key: `rev` is the hash, and the first sum is the heat. */
    if (s->vote.word == VOTE_HOT) {
        s->is_sent = false;
        heat_merge(cross_heat(x->node),
                   (struct hot_key){reply->rev, s->vote.sums[0].bytes});
        return;
    }
    s->at = reply->at;
    s->holds = reply->succeeded;
    if (x->phase == CROSS_PREPARE) {
        s->has_vote = s->vote.word == VOTE_DONE || s->vote.word == VOTE_FENCED;
        s->is_sent = s->vote.word != VOTE_LOCKED && s->vote.word != VOTE_MOVED;
        s->member.rev = reply->rev;
    } else if (x->phase == CROSS_DECIDE) {
        x->succeeded = reply->succeeded;
        x->is_repeated = reply->repeated;
        x->rev = reply->rev;
        if (!x->is_repeated && s->vote.word == VOTE_DONE) {
            cross_results_take(s, reply);
        }
    } else if (x->phase == CROSS_READ) {
        cross_read_take(s, reply);
    }
}

static void pending_release(struct cross *x)
{
    KV_ASSERT(x->pending > 0);
    if (--x->pending == 0) {
        cross_make_ready(x);
    }
}

static bool is_overload(const struct cross *x, const struct rpc_reply *reply)
{
    return (x->phase == CROSS_PREPARE || x->phase == CROSS_DECIDE) &&
           reply->error == KV_EBUSY &&
           rpc_error_detail_parse(reply->error, reply->error_detail).cause ==
               RPC_CAUSE_OVERLOAD;
}

/* A part that was refused for its short timeout is sent again with the client's. */
static void overload_take(struct node *n, struct share *s,
                          const struct rpc_reply *reply)
{
    struct cross *x = s->cross;

    if (x->phase == CROSS_PREPARE && x->is_hurried) {
        x->is_patient = true;
        share_error_note(s, KV_ETIMEOUT, reply->error_detail);
    } else {
        txn_window_late(cross_window(n), n->now_ms);
        share_error_note(s, KV_EBUSY, reply->error_detail);
    }
}

static void share_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct share *s = owner;

    if (is_overload(s->cross, reply)) {
        overload_take(n, s, reply);
    } else if (reply->error != 0) {
        share_error_note(s, reply->error, reply->error_detail);
    } else if (!vote_decode(reply->value, &s->vote)) {
        share_error_note(s, KV_EUNKNOWN,
                         kv_bytes_str("a group's reply cannot be decoded"));
    } else if (s->cross->phase < CROSS_DECIDE && share_is_outdated(s, reply)) {
        s->vote.word = VOTE_MOVED; /* A prepared part stays to be aborted. */
    } else {
        if (s->cross->phase <= CROSS_END && share_is_outdated(s, reply)) {
            s->cross->is_lost = true;
        }
        answer_take(s, reply);
    }
    pending_release(s->cross);
}

void share_send(struct share *s, enum rpc_method method, const struct part *p,
                uint64_t options, uint64_t deadline_ms)
{
    struct cross *x = s->cross;
    struct rpc_options inherited;

    s->error = 0;
    s->vote = (struct vote){0};
    if (options != 0) {
        inherited = x->req->rpc.options;
        inherited.has &= options;
    }
    x->pending++;
    subrequest_part(x->node, s->member.group, method, p,
                    options != 0 ? &inherited : NULL, deadline_ms, share_done, s);
}

void cross_phase_begin(struct cross *x, enum cross_phase phase)
{
    x->phase = phase;
    x->failed = NULL;
    x->pending++;
}

void cross_phase_end(struct cross *x)
{
    pending_release(x);
}

static void shares_drop(struct cross *x)
{
    for (uint32_t i = 0; i < x->shares_count; i++) {
        share_drop(&x->shares[i]);
    }
}

/* ---- completion ---- */

/* Completes the request as not applied, and frees `x`. */
static void refuse(struct cross *x)
{
    const struct share *s = x->failed;
    struct request *req = cross_request_take(x);

    if (s == NULL && x->first != NULL && x->first->vote.word == VOTE_MOVED) {
        reply_error(req, KV_ETIMEOUT,
                    "group %u: the deadline passed while a slot of the transaction was "
                    "moving between groups; nothing was changed; see kvctl moves",
                    x->first->member.group);
    } else if (s == NULL) {
        reply_error(
            req, KV_ETIMEOUT,
            "group %u: the deadline passed while other transactions held the keys; "
            "nothing was changed; try again",
            req->group);
    } else if (kv_err_outcome(s->error) == KV_OUTCOME_UNKNOWN) {
        reply_error(
            req, KV_ETIMEOUT,
            "group %u did not reply for its keys before the deadline; nothing was "
            "changed; see kvctl status",
            s->member.group);
    } else {
        reply_error(req,
                    subrequest_error_is_transient(s->error) ? KV_ETIMEOUT : s->error,
                    "%s", x->text);
    }
    cross_free(x);
}

/* ---- phases ---- */

static void attempt_timeout_double(struct cross *x)
{
    uint32_t ms =
        KV_MIN(2 * x->attempt_timeout_ms, coordinator_attempt_ms_max(x->node));

    x->attempt_timeout_ms = KV_MAX(x->attempt_timeout_ms, ms);
}

static uint64_t attempt_deadline_ms(const struct cross *x)
{
    return KV_MIN(x->req->deadline_ms, x->node->now_ms + x->attempt_timeout_ms);
}

/* Waits until the first group's keys are free, without holding any locks. */
static void wait_send(struct cross *x)
{
    cross_phase_begin(x, CROSS_WAIT);
    share_send(x->shares, RPC_TXN_READ, &(struct part){.txn = x->shares[0].txn}, 0,
               x->req->deadline_ms);
    cross_phase_end(x);
}

/* Sends txn.prepare to `alone` or, if that is NULL, to all that have not voted. */
static void prepares_send(struct cross *x, const struct share *alone)
{
    uint64_t deadline_ms = x->req->deadline_ms;
    uint32_t heat = x->is_parallel ? 0 : heat_limit(x);
    uint8_t room[CROSS_OTHERS_BYTES_MAX];

    /* A short timeout frees the other parts' keys if a group does not reply. Under
     * overload, it would only repeat parts that wait in a queue. */
    if (alone == NULL && !x->is_patient &&
        !txn_window_is_on(cross_window(x->node), x->node->now_ms)) {
        deadline_ms = attempt_deadline_ms(x);
    }
    x->is_hurried = deadline_ms < x->req->deadline_ms;
    cross_phase_begin(x, CROSS_PREPARE);
    for (uint32_t i = cross_participants_begin(x); i < x->shares_count; i++) {
        struct share *s = &x->shares[i];
        struct part p = {.id = x->id,
                         .age = x->age,
                         .rev = heat,
                         .flags = PART_PRESERVES | (s == alone ? PART_ALONE : 0),
                         .label = x->label,
                         .txn = s->txn};
        uint64_t options = RPC_OPT_BIT(RPC_OPT_fence) | RPC_OPT_BIT(RPC_OPT_under);

        if (x->is_parallel) {
            p.members = share_others(s, room);
        }
        if (share_is_first(s)) {
            p.flags |= PART_FIRST;
            p.hash = kv_hash64(x->req->txn.data, x->req->txn.len);
            options = cross_once_options;
        } else {
            options |= cross_guard_set(x, &p);
        }
        if (alone == NULL ? !s->has_vote : s == alone) {
            s->is_sent = true;
            share_send(s, RPC_TXN_PREPARE, &p, options, deadline_ms);
        }
    }
    cross_phase_end(x);
}

/* Lets the group of `s` coordinate. A transaction is delegated at most once. */
static void delegation_send(struct cross *x, struct share *s)
{
    struct part p = {.age = x->age, .flags = PART_WHOLE, .txn = x->req->txn};

    x->may_delegate = false;
    cross_phase_begin(x, CROSS_DELEGATE);
    share_send(s, RPC_TXN_DECIDE, &p, cross_once_options | RPC_OPT_BIT(RPC_OPT_w),
               x->req->deadline_ms);
    cross_phase_end(x);
}

/* Routes the request again, and frees `x`. A delegate returns it to the first group. */
static void resubmit(struct cross *x)
{
    struct request *req = cross_request_take(x);

    if (req->is_part) {
        reply_error(req, KV_EBUSY, "group %u cannot decide the transaction",
                    req->group);
    } else {
        coordinator_classify(x->node, req);
        router_submit(x->node, req);
    }
    cross_free(x);
}

/* Gives the attempt its id, and sends its first PREPAREs. */
static void attempt_start(struct cross *x, const struct group *g,
                          const struct share *alone)
{
    x->id.term = group_term(g);
    x->id.number = cross_number_next(x->node);
    cross_results_clear(x);
    for (uint32_t i = 0; i < x->shares_count; i++) {
        x->shares[i].has_vote = false;
        x->shares[i].has_ended = false;
        x->shares[i].error = 0;
        x->shares[i].vote.word = VOTE_DONE;
        x->shares[i].member.rev = 0;
    }
    x->tries++;
    /* A PREPARE that is sent alone may wait for any lock (txn_rule_waits()). */
    prepares_send(x, alone);
}

/* `first` is the share at which the last attempt has failed, or NULL. */
static void serial_attempt_begin(struct cross *x, const struct group *g,
                                 struct share *first)
{
    struct share *hot = first;

    if (first == x->shares) {
        wait_send(x);
        return;
    }
    if (first == NULL || first->vote.word != VOTE_HOT) {
        hot = share_find_hot(x);
    }
    if (hot != NULL && x->may_delegate) {
        delegation_send(x, hot);
        return;
    }
    attempt_start(x, g, x->shares_count == 2 ? &x->shares[1] : first);
}

void cross_attempt_begin(struct cross *x)
{
    struct node *n = x->node;
    struct share *first = x->first;
    struct group *g;

    if (n->now_ms >= x->req->deadline_ms) {
        refuse(x);
        return;
    }
    if (cross_is_outdated(x)) {
        resubmit(x);
        return;
    }
    x->first = NULL;
    x->waited_ms = (uint32_t)(n->now_ms - x->begin_ms);
    if (!x->req->is_write) {
        cross_read_begin(x, x->failed != NULL || first != NULL);
        return;
    }
    /* Leadership has moved, or this delegate is not a participant. */
    g = group_of(x->shares);
    if (g == NULL || !group_is_leader(g) || (x->req->is_part && x->place == 0)) {
        resubmit(x);
        return;
    }
    x->is_parallel = cross_parallel_choose(x);
    if (x->is_parallel && has_one_hot_share(x)) {
        x->is_parallel = false;
    }
    if (x->started_ms == 0) {
        if (x->is_parallel && x->has_overlap && cross_follow(x)) {
            return;
        }
        x->started_ms = n->now_ms;
    }
    if (x->is_parallel) {
        attempt_start(x, g, first);
    } else {
        serial_attempt_begin(x, g, first);
    }
}

/* Aborts an attempt that failed at `s`. The next attempt begins with that share. */
static void attempt_abort(struct cross *x, struct share *s)
{
    shares_drop(x);
    atomic_read_release(&x->read);
    if (x->failed != NULL && !subrequest_error_is_transient(x->failed->error)) {
        refuse(x);
        return;
    }
    x->first = s;
    x->phase = CROSS_BEGIN;
    if (s != NULL && s->error == 0 &&
        (s->vote.word == VOTE_LOCKED || s->vote.word == VOTE_HOT)) {
        cross_make_ready(x);
    } else {
        cross_make_pause(x);
    }
}

struct share *share_find_vote(struct cross *x, enum vote_word word)
{
    for (uint32_t i = 0; i < x->shares_count; i++) {
        if (x->shares[i].vote.word == word) {
            return &x->shares[i];
        }
    }
    return NULL;
}

/* Runs even if a compare failed or a size limit is exceeded. Without a receipt, a
 * delayed duplicate could succeed after the client has been sent a failure. */
static void decision_send(struct cross *x)
{
    uint8_t members[PART_MEMBERS_MAX * PART_MEMBER_BYTES], *end = members;
    struct kv_bytes whole = x->req->txn;
    struct part p = {.id = x->id,
                     .hash = kv_hash64(whole.data, whole.len),
                     .age = x->age,
                     .flags = PART_PRESERVES,
                     .label = x->label,
                     .txn = x->shares[0].txn};
    uint64_t options;

    if (x->node->map.last_group != 0) {
        p.rev = part_hash_as_wide(whole);
    }
    for (uint32_t i = 1; i < x->shares_count; i++) {
        const struct share *s = &x->shares[i];

        if (s->vote.word == VOTE_FENCED) {
            p.flags |= PART_FENCED;
        } else if (!s->holds) {
            p.flags |= PART_FAILS;
        }
        txn_sum_add(&p.sums[0], &s->vote.sums[0]);
        txn_sum_add(&p.sums[1], &s->vote.sums[1]);
        end = part_member_put(end, &s->member);
    }
    p.members = kv_bytes(members, (size_t)(end - members));
    cross_phase_begin(x, CROSS_DECIDE);
    /* In a delegate, the first group's PREPARE has reserved the receipt. */
    if (x->req->is_write && x->place == 0) {
        options = cross_once_options;
    } else {
        options = cross_guard_set(x, &p);
    }
    share_send(x->shares, RPC_TXN_DECIDE, &p, options, x->req->deadline_ms);
    cross_phase_end(x);
}

/* Only a DECIDE can find the receipt of a retry, or store that of a failure. */
static void serial_order_begin(struct cross *x)
{
    x->may_be_parallel = false;
    x->failed = NULL;
    shares_drop(x);
    x->phase = CROSS_BEGIN;
    cross_make_ready(x);
}

static void on_votes(struct cross *x)
{
    struct share *refused = x->failed;
    bool are_all = true;

    if (refused != NULL) {
        attempt_timeout_double(x);
    }
    if (x->is_parallel && refused != NULL && refused->error == KV_ETIMEOUT) {
        struct node *n = x->node;

        txn_window_timeout(cross_window(n), n->now_ms,
                           n->timing.trip_ms + disk_latency_ms(n->disk));
    }
    if (x->is_parallel && x->shares[0].error == KV_EBADREQUEST) { /* Has a receipt. */
        serial_order_begin(x);
        return;
    }
    for (uint32_t i = cross_participants_begin(x); i < x->shares_count; i++) {
        struct share *s = &x->shares[i];

        are_all = are_all && s->has_vote;
        if (refused == NULL && !s->has_vote && s->vote.word != VOTE_DONE) {
            refused = s;
        }
    }
    if (refused != NULL) {
        attempt_abort(x, refused);
    } else if (!are_all) {
        prepares_send(x, NULL);
    } else if (!x->is_parallel) {
        decision_send(x);
    } else if (cross_parallel_branch_choose(x)) {
        cross_parallel_decide(x);
    } else {
        serial_order_begin(x);
    }
}

/* Implements the option w with a no-op txn.end in each group: replicas that store an
 * entry also store all earlier ones. It runs last, to delay no lock or decision. */
static void replica_counts_send(struct cross *x)
{
    x->replicas = UINT32_MAX;
    cross_phase_begin(x, CROSS_COUNT);
    for (uint32_t i = 0; i < x->shares_count; i++) {
        share_send(&x->shares[i], RPC_TXN_END, &(struct part){.id = x->id},
                   RPC_OPT_BIT(RPC_OPT_w), x->req->deadline_ms);
    }
    cross_phase_end(x);
}

static void on_replicas(struct cross *x)
{
    if (x->failed != NULL) {
        x->replicas = 1; /* A group's count is unknown. */
    }
    cross_answer(x);
    cross_free(x);
}

static void on_results(struct cross *x)
{
    if (x->req->rpc.options.w > 0) {
        replica_counts_send(x);
        return;
    }
    cross_answer(x);
    cross_free(x);
}

static void collection_send(struct cross *x)
{
    arena_reset(&x->kept);
    x->records = arena_zalloc(&x->kept, sizeof *x->records);
    if (x->records == NULL) {
        on_results(x);
        return;
    }
    cross_phase_begin(x, CROSS_COLLECT);
    for (struct share *s = x->shares; s < x->shares + x->shares_count; s++) {
        s->holds = false;
        share_send(s, RPC_TXN_READ, &(struct part){.label = x->label, .txn = s->txn}, 0,
                   x->collect_deadline_ms);
    }
    cross_phase_end(x);
}

/* A part that only reads does not delay the votes of a retry, so the original's END may
 * still be outstanding. The round is repeated until every group's reply is final. */
static void on_records(struct cross *x)
{
    bool is_complete;

    if (x->records == NULL) { /* The pause has ended. */
        collection_send(x);
        return;
    }
    x->are_records_final = true;
    for (uint32_t i = 0; i < x->shares_count; i++) {
        x->are_records_final = x->are_records_final && x->shares[i].holds;
    }
    is_complete = cross_records_merge(x);
    if (is_complete || x->are_records_final ||
        x->node->now_ms >= x->collect_deadline_ms ||
        (cross_is_outdated(x) && !x->is_repeated)) {
        on_results(x);
    } else if (cross_is_outdated(x)) {
        resubmit(x); /* A duplicate has changed nothing, so it may still be refused. */
    } else {
        x->records = NULL;
        cross_make_pause(x);
    }
}

static void on_ends(struct cross *x, const struct txn_attempt *attempt)
{
    uint16_t deciders[PART_MEMBERS_MAX];
    uint32_t count = 0;

    if (txn_rule_leaves_decisions(attempt)) {
        count = txn_rule_deciders(attempt, deciders);
    }
    for (uint32_t i = 0; i < count; i++) {
        struct group *g = group_of(&x->shares[deciders[i]]);

        if (g != NULL) {
            group_txn_decision_applied(g, &x->id);
        }
    }
    if (x->req == NULL) {
        cross_free(x);
    } else if ((x->is_repeated || x->is_lost) && x->label.len > 0 && x->place == 0 &&
               x->node->now_ms < x->req->deadline_ms) {
        /* The other half of the time is for reporting the outcome without results. */
        x->collect_deadline_ms = (x->node->now_ms + x->req->deadline_ms + 1) / 2;
        collection_send(x);
    } else {
        on_results(x);
    }
}

/* A group gives up slots only while it has no prepared part, so a retired participant
 * has applied its END. The reply with its results is lost. */
static void shares_end_retired(struct cross *x)
{
    const struct node *n = x->node;

    for (uint32_t i = 0; n->map.last_group != 0 && i < x->shares_count; i++) {
        struct share *s = &x->shares[i];

        if (!s->has_ended && map_group_is_retired(&n->map, s->member.group)) {
            s->has_ended = x->is_lost = true;
        }
    }
}

/* Without a client, the timeout of txn.end depends on the rounds so far. */
static uint64_t end_deadline_ms(const struct cross *x)
{
    const struct node *n = x->node;

    if (x->req != NULL) {
        return x->req->deadline_ms;
    }
    return n->now_ms + node_timeout_ms(n, coordinator_recovery_ms(x->end_rounds), 2);
}

/* Sends txn.end to the participants that have not acknowledged it. */
static void ends_send(struct cross *x)
{
    struct node *n = x->node;
    struct group *g = node_group(n, x->shares[0].member.group);
    struct txn_attempt attempt;
    uint32_t unended;

    shares_end_retired(x);
    attempt_describe(x, &attempt);
    unended = txn_rule_first_unended(&attempt);
    if (unended == x->shares_count) {
        on_ends(x, &attempt);
        return;
    }
    if (x->failed != NULL) { /* A decision is final, so the round is repeated. */
        x->failed = NULL;
        cross_make_pause(x);
        return;
    }
    if (x->req != NULL && n->now_ms >= x->req->deadline_ms) {
        struct request *req = cross_request_take(x);

        reply_error(
            req, req->is_write ? KV_EUNKNOWN : KV_ETIMEOUT,
            "the transaction is decided, but group %u has not applied its part yet and "
            "will do so later; see kvctl status",
            x->shares[unended].member.group);
    }
    if (x->req == NULL && (g == NULL || group_leader_node(g) != n->config.id)) {
        deciders_take_over(x); /* A new leader finds the decision in its state. */
        cross_free(x);
        return;
    }
    cross_phase_begin(x, CROSS_END);
    for (uint32_t i = 0; i < x->shares_count; i++) {
        struct share *s = &x->shares[i];
        struct part p = {.id = x->id, .rev = s->member.rev, .list = x->list};

        if (!s->has_ended) {
            share_send(s, RPC_TXN_END, &p, 0, end_deadline_ms(x));
        }
    }
    if (x->req == NULL) {
        x->end_rounds++;
    }
    cross_phase_end(x);
    cross_followers_resume(x);
}

/* A decision may be in a log, so its group resolves the attempt and sends txn.end. */
static void decision_unknown(struct cross *x)
{
    deciders_take_over(x);
    if (!x->req->is_write) {
        refuse(x);
        return;
    }
    reply_error(cross_request_take(x), KV_EUNKNOWN, "%s", x->text);
    cross_free(x);
}

static void on_decided(struct cross *x)
{
    shares_drop_idle(x);
    x->phase = CROSS_END;
    ends_send(x);
}

/* A DECIDE lacks the keys of other groups. If it has failed because of an incr there,
 * its error names only the branch, and that group's vote has the key. */
static void failed_incr_name(struct cross *x)
{
    const struct txn_sum unnamed = {.code = x->shares[0].error};
    struct rpc_error error;

    for (enum rpc_txn_list list = RPC_TXN_THEN; list <= RPC_TXN_ELSE; list++) {
        txn_incr_error(x->shares[0].txn, list, &unnamed, &error);
        for (uint32_t i = 1; i < x->shares_count; i++) {
            const struct txn_sum *sum = &x->shares[i].vote.sums[list - RPC_TXN_THEN];

            if (sum->code == unnamed.code && strcmp(x->text, error.text) == 0) {
                txn_incr_error(x->shares[i].txn, list, sum, &error);
                (void)snprintf(x->text, sizeof x->text, "%s", error.text);
                return;
            }
        }
    }
}

static void on_decision(struct cross *x)
{
    struct share *own = x->shares;

    if (kv_err_outcome(own->error) == KV_OUTCOME_UNKNOWN) {
        decision_unknown(x);
        return;
    }
    if (own->error == KV_EBADREQUEST || own->error == KV_EOVERFLOW) {
        failed_incr_name(x);
    }
    if (own->error != 0 || own->vote.word != VOTE_DONE) {
        attempt_abort(x, own);
        return;
    }
    x->list = x->is_repeated ? RPC_TXN_COMPARES
              : x->succeeded ? RPC_TXN_THEN
                             : RPC_TXN_ELSE;
    for (struct share *s = x->shares; s < x->shares + x->shares_count; s++) {
        s->has_ended = s == own;
    }
    on_decided(x);
}

static void on_parallel_decision(struct cross *x)
{
    struct txn_attempt attempt;

    attempt_describe(x, &attempt);
    switch (txn_rule_outcome(&attempt)) {
    case TXN_COMMITTED:
        on_decided(x);
        return;
    case TXN_IN_DOUBT:
        decision_unknown(x);
        return;
    case TXN_ABORTED:
        attempt_abort(x, x->shares);
        return;
    }
}

/* Relays the delegate's outcome. If the delegate has certainly changed nothing, this
 * group coordinates, and thus records any error in the receipt. */
static void on_delegation(struct cross *x)
{
    if (x->failed == NULL) {
        cross_answer(x);
        cross_free(x);
    } else if (kv_err_outcome(x->failed->error) == KV_OUTCOME_UNKNOWN) {
        reply_error(cross_request_take(x), KV_EUNKNOWN, "%s", x->text);
        cross_free(x);
    } else if (subrequest_error_is_transient(x->failed->error)) {
        refuse(x);
    } else {
        x->failed = NULL;
        cross_attempt_begin(x);
    }
}

void cross_step(struct cross *x)
{
    if (x->phase >= CROSS_BASES && x->phase <= CROSS_WAIT &&
        (x->failed != NULL || share_find_vote(x, VOTE_MOVED) != NULL) &&
        !cross_read_is_too_large(x)) {
        attempt_abort(x, share_find_vote(x, VOTE_MOVED));
        return;
    }
    switch (x->phase) {
    case CROSS_BEGIN:
    case CROSS_WAIT:
        cross_attempt_begin(x);
        return;
    case CROSS_BASES:
        cross_read_on_bases(x);
        return;
    case CROSS_READ:
        cross_read_on_results(x);
        return;
    case CROSS_PREPARE:
        on_votes(x);
        return;
    case CROSS_DECIDE:
        if (x->is_parallel) {
            on_parallel_decision(x);
        } else {
            on_decision(x);
        }
        return;
    case CROSS_END:
        ends_send(x);
        return;
    case CROSS_COLLECT:
        on_records(x);
        return;
    case CROSS_COUNT:
        on_replicas(x);
        return;
    case CROSS_DELEGATE:
        on_delegation(x);
        return;
    }
}
