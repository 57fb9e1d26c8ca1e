/* server/txn/coordinator_read.c - the phases of a cross-group transaction that only
 * reads. atomic_read.h explains why its result is one point in time. */
#include "server/peer/peers.h"
#include "server/request/admission.h"
#include "server/request/reply.h"
#include "server/txn/coordinator_internal.h"

enum request_verdict coordinator_read_submit(struct node *n, struct request *req)
{
    if (!req->rpc.options.forward) {
        return REQUEST_PASSED;
    }
    if (peers_node_is_impaired(n, n->config.id)) {
        return REQUEST_PASSED; /* The leaders would grant it no claims. */
    }
    if (!reply_has_room(req)) {
        admission_reply(req, 0, "too many replies are unread; read them and try again");
        return REQUEST_TAKEN;
    }
    request_move(req, REQ_WAITING);
    coordinator_submit(n, req);
    return REQUEST_TAKEN;
}

static bool has_compares(const struct cross *x)
{
    return x->req->txn.data[RPC_TXN_COMPARES] > 0;
}

static struct atomic_part *part_of_share(const struct share *s)
{
    return &s->cross->read.parts[s - s->cross->shares];
}

/* ---- base revisions ---- */

static void bases_ready(void *owner)
{
    struct cross *x = owner;
    const struct atomic_read *r = &x->read;

    for (struct share *s = x->shares; s < x->shares + x->shares_count; s++) {
        s->error = 0;
        s->vote.word = part_of_share(s)->is_moved ? VOTE_MOVED : VOTE_DONE;
        s->holds = part_of_share(s)->holds;
    }
    if (r->error.code != 0) {
        share_error_note(&x->shares[r->failed], r->error.code,
                         kv_bytes(r->error.text, r->error.len));
    }
    cross_phase_end(x);
}

void cross_read_begin(struct cross *x, bool follows_error)
{
    x->tries++;
    cross_results_clear(x);
    cross_phase_begin(x, CROSS_BASES);
    atomic_read_begin(&x->read, follows_error ? ATOMIC_AFTER_ERROR : 0, bases_ready, x);
}

/* ---- the read ---- */

/* `bytes_max` limits the results, unless it is 0. */
static void read_send(struct share *s, uint32_t bytes_max)
{
    struct cross *x = s->cross;
    struct part p = atomic_part_message(part_of_share(s));

    p.list = x->succeeded ? RPC_TXN_THEN : RPC_TXN_ELSE;
    p.flags = x->reads_both ? PART_WHOLE : 0;
    p.sums[0].bytes = bytes_max;
    share_send(s, RPC_TXN_READ, &p, RPC_TAKES_FENCES, x->req->deadline_ms);
}

static bool all_compares_hold(const struct cross *x)
{
    for (uint32_t i = 0; i < x->shares_count; i++) {
        if (!x->shares[i].holds) {
            return false;
        }
    }
    return true;
}

/* Each group may have results up to the limit of the whole transaction. To bound the
 * bytes in flight, a group with more than its share first returns only their size. */
void cross_read_on_bases(struct cross *x)
{
    x->reads_both = has_compares(x) && !x->read.has_first_round;
    x->succeeded = !x->read.has_first_round || all_compares_hold(x);
    cross_phase_begin(x, CROSS_READ);
    for (uint32_t i = 0; i < x->shares_count; i++) {
        read_send(&x->shares[i], 2 * TXN_RESULT_BYTES_MAX / x->shares_count);
    }
    cross_phase_end(x);
}

void cross_read_take(struct share *s, const struct rpc_reply *reply)
{
    struct cross *x = s->cross;

    atomic_reads_observe(x->node, s->member.group, reply->at.rev);
    if (s->vote.word == VOTE_DONE || s->vote.word == VOTE_CHANGED) {
        part_of_share(s)->is_claimed = false;
    }
    if (x->reads_both) {
        if (s->vote.word == VOTE_DONE) {
            cross_branches_take(s, reply);
        }
        return;
    }
    txn_sum_add(&x->sum, &s->vote.sums[0]);
    /* Results over the limit are dropped. */
    if (s->vote.word == VOTE_DONE && x->sum.code == 0) {
        cross_results_take(s, reply);
    }
}

/* Keeps the results and the sizes of the branch that all compares together select. */
static void branch_select(struct cross *x)
{
    x->reads_both = false;
    x->succeeded = all_compares_hold(x);
    if (!x->succeeded) {
        memcpy(x->results, x->else_results,
               x->req->txn.data[RPC_TXN_ELSE] * sizeof *x->results);
    }
    for (struct share *s = x->shares; s < x->shares + x->shares_count; s++) {
        s->vote.sums[0] = s->vote.sums[x->succeeded ? 0 : 1];
        txn_sum_add(&x->sum, &s->vote.sums[0]);
    }
}

/* Reads again in the groups that returned only a size. */
static void large_reads_send(struct cross *x)
{
    cross_phase_begin(x, CROSS_READ);
    for (struct share *s = x->shares; s < x->shares + x->shares_count; s++) {
        if (s->vote.word == VOTE_LARGE) {
            x->sum.bytes -= s->vote.sums[0].bytes;
            x->sum.items -= s->vote.sums[0].items;
            read_send(s, 0);
        }
    }
    cross_phase_end(x);
}

/* Without compares, the other groups' replies cannot make the results smaller. */
bool cross_read_is_too_large(const struct cross *x)
{
    return x->phase == CROSS_READ && x->sum.code != 0 && !has_compares(x);
}

void cross_read_on_results(struct cross *x)
{
    if (share_find_vote(x, VOTE_CHANGED) != NULL && !cross_read_is_too_large(x)) {
        atomic_read_release(&x->read);
        cross_attempt_begin(x);
        return;
    }
    if (x->reads_both) {
        branch_select(x);
    }
    if (x->sum.code == 0 && share_find_vote(x, VOTE_LARGE) != NULL) {
        large_reads_send(x);
        return;
    }
    atomic_read_release(&x->read);
    x->rev = x->shares[0].at.rev;
    if (x->sum.code != 0) {
        coordinator_refuse_too_large(cross_request_take(x));
    } else {
        cross_answer(x);
    }
    cross_free(x);
}
