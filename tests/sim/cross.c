/* tests/sim/cross.c - a cross-group bank, and transactions on the shared keys.
 *
 * A missing account counts as 0, so the sum is 0 from the start. Both branches of a
 * transfer move money. Transfers also carry compares, failing increments, TTLs of a few
 * milliseconds, fences and the option w. */
#include "tests/sim/cross.h"

#include <inttypes.h>
#include <stdio.h>

#include "common/base/arena.h"
#include "rpc/resp.h"
#include "server/txn/coordinator.h"
#include "tests/sim/disks.h"
#include "tests/sim/tries.h"
#include "tests/sim/vanish.h"

enum {
    CROSS_BEAT_US = 8000, /* Duration of a burst of requests. */
    CROSS_SINGLE_ONE_IN = 6,
    CROSS_KEYS_MIN = 6,
    CROSS_OPS_PER_S_MAX = 100,
    CROSS_OPS_MAX = CROSS_LEGS_MAX + 3 + CROSS_ACCOUNTS,
    CROSS_COMPARES_MAX = 2,
    CROSS_SHARED_MAX = 3,
    CROSS_BRIEF_MS = 60,
    CROSS_LEASE_MS = 1500,
    CROSS_HEAT = 32,
};

enum cross_action {
    CROSS_TRANSFER,
    CROSS_SUM,
    CROSS_SHARED,
    CROSS_SINGLE, /* A write that changes no amount. */
    CROSS_TOKEN,
};

struct crosser {
    enum cross_action action;
    uint64_t token;       /* Fencing token, or 0. */
    uint64_t inner_token; /* Of a second lock, which makes `token` an outer fence. */
    bool wants_inner;
    uint8_t under[RPC_UNDER_BYTES_MAX];
    /* The transaction in flight. */
    struct rpc_txn txn;
    struct rpc_txn_compare compares[CROSS_COMPARES_MAX];
    struct rpc_txn_op ops[2][CROSS_OPS_MAX];
    bool fails[2];  /* The branch has an incr that overflows. */
    bool reads_all; /* Each branch ends by reading all accounts. */
    bool is_fenced;
    uint32_t w;
    uint64_t shown[SIM_GROUPS_MAX]; /* crossers.shown when the request was sent. */
    struct linear_op shared[CROSS_SHARED_MAX];
    char names[CROSS_SHARED_MAX][ASK_NAME_BYTES];
    char values[CROSS_SHARED_MAX][ASK_NAME_BYTES];
};

static uint32_t draw(struct sim_client *c, uint32_t below)
{
    return (uint32_t)prng_below(&c->prng, below);
}

/* ---- per-seed state ---- */

void cross_swarm(struct sim *s, const struct sim_swarm *fixed)
{
    struct sim_swarm *w = &s->swarm;

    if ((w->kinds & 1u << KINDS_cross) == 0) {
        return;
    }
    /* Many unknown outcomes on one key slow the linearizability check to minutes. */
    w->keys = fixed->keys != 0 ? w->keys : KV_MAX(w->keys, (uint32_t)CROSS_KEYS_MIN);
    if (fixed->ops_per_s == 0) {
        w->ops_per_s = KV_MIN(w->ops_per_s, (uint32_t)CROSS_OPS_PER_S_MAX);
    }
    /* `single` allows only crashes, but principals revoke nodes and backups pause
     * writes. */
    if (faults_draw_between(s, 1, CROSS_SINGLE_ONE_IN) != 1 ||
        (w->kinds & (1u << KINDS_principals | 1u << KINDS_backup)) != 0) {
        w->f.ambush_ms = faults_coin(s) ? faults_draw_between(s, 300, 2000) : 0;
        return;
    }
    w->f = (struct sim_strengths){.crash_ms = w->f.crash_ms, .single_ms = 3000};
    w->nodes = fixed->nodes != 0 ? w->nodes : KV_MAX(w->nodes, 3u);
    w->replicas = fixed->replicas != 0 ? w->replicas : KV_MIN(w->nodes, 3u);
    w->replicas -= w->replicas % 2 == 0;
    w->delay_us_min = 50 + w->delay_us_min / 10;
    w->delay_us_mean = 100 + w->delay_us_mean / 20;
    w->disk_us_mean = 50 + w->disk_us_mean / 5;
}

void cross_open(struct sim *s)
{
    struct crossers *x;

    if ((s->swarm.kinds & 1u << KINDS_cross) == 0) {
        return;
    }
    x = s->crossers = kv_mem_zalloc(sizeof *x);
    KV_ASSERT(x != NULL);
    x->beat_us = 1000 * faults_draw_between(s, 60, 400);
    x->lists = lists_new();
    steps_init(&x->steps);
    for (uint32_t i = 0; i < CROSS_ACCOUNTS; i++) {
        snprintf(x->accounts[i], sizeof x->accounts[i], "x-account-%u", i);
    }
}

void cross_close(struct sim *s)
{
    if (s->crossers != NULL) {
        lists_free(s->crossers->lists);
        steps_close(&s->crossers->steps);
        kv_mem_free(s->crossers);
    }
}

int64_t cross_amount(struct sim *s, struct kv_bytes value)
{
    int64_t amount = 0;

    if (value.len > 0 && !resp_parse_int(value, &amount)) {
        judge_fail(&s->judge, JUDGE_SERIAL, "an account holds no number");
    }
    return amount;
}

void cross_sum_check(struct sim *s, int64_t sum, const char *when)
{
    s->counts.cross_sums++;
    if (sum != 0) {
        judge_fail(&s->judge, JUDGE_SERIAL,
                   "the accounts over all groups sum to %" PRId64 " %s, not to 0", sum,
                   when);
    }
}

void cross_judge(struct sim *s, const struct peace *p)
{
    char why[sizeof s->judge.why];
    struct kv_bytes value;
    bool has_all = true;
    int64_t sum = 0;

    if (s->crossers == NULL) {
        return;
    }
    if (!lists_are_serial(s->crossers->lists, why, sizeof why)) {
        judge_fail(&s->judge, JUDGE_SERIAL, "lists: %s", why);
    }
    for (uint32_t i = 0; i < CROSS_ACCOUNTS && has_all; i++) {
        has_all = kinds_peek(s, p, kv_bytes_str(s->crossers->accounts[i]), &value);
        sum += has_all ? cross_amount(s, value) : 0;
    }
    if (has_all && tries_can_all_end(s, p)) {
        cross_sum_check(s, sum, "after the faults");
    }
}

/* ---- shared by the cross-group clients ---- */

bool cross_is_beat(struct sim *s, struct sim_client *c)
{
    uint64_t since_us = s->now_us % s->crossers->beat_us;

    if (c->is_extra) {
        return true;
    }
    c->wake_us = s->now_us - since_us + s->crossers->beat_us + draw(c, CROSS_BEAT_US);
    return since_us < CROSS_BEAT_US;
}

void cross_continue(struct sim *s, struct sim_client *c, bool has_more)
{
    c->wake_us = s->now_us;
    if (!has_more) {
        (void)cross_is_beat(s, c);
    }
}

bool cross_reads_are_atomic(const struct sim *s, const struct sim_client *c)
{
    const struct node *n = s->nodes[c->node].node;

    return n != NULL && n->map_known;
}

void cross_short_page_check(struct sim *s, const struct sim_client *c)
{
    /* A group ends its page after it has skipped many hidden rows. */
    if (s->shards == NULL) {
        judge_fail(&s->judge, JUDGE_ATOMIC,
                   "node %u: a range of client %u that fits into one page has more",
                   c->node, c->number);
    }
}

static struct kv_bytes account_draw(struct sim *s, struct sim_client *c)
{
    return kv_bytes_str(s->crossers->accounts[draw(c, CROSS_ACCOUNTS)]);
}

/* The clients are too few to make a key hot, so half of the seeds report conflicts to
 * the nodes in the bit set `nodes`. No estimate may change a result. */
static void account_heat(struct sim *s, struct kv_bytes key, uint64_t nodes)
{
    for (uint32_t id = 1; s->crossers->beat_us / 1000 % 2 == 1 && id <= s->swarm.nodes;
         id++) {
        struct node *n = (nodes >> id & 1) != 0 ? s->nodes[id].node : NULL;

        for (uint32_t i = 0; n != NULL && n->crosses != NULL && i < CROSS_HEAT; i++) {
            coordinator_conflict_count(n, &(struct claim){.begin = key});
        }
    }
}

uint32_t cross_transfer(struct sim *s, struct sim_client *c,
                        struct rpc_txn_op out[CROSS_LEGS_MAX])
{
    uint32_t count = ask_chance(c, 3) ? 2 + draw(c, CROSS_LEGS_MAX - 1) : 2;
    int64_t sum = 0;

    for (uint32_t i = 0; i < count; i++) {
        int64_t delta = i + 1 < count ? 1 + (int64_t)draw(c, 1000) : -sum;

        out[i] = (struct rpc_txn_op){.verb = RPC_TXN_INCR, .delta = delta};
        out[i].key = account_draw(s, c);
        sum += delta;
    }
    account_heat(s, out[count - 1].key,
                 (uint64_t)out[0].delta | (uint64_t)out[0].delta << 1);
    return count;
}

void cross_send(struct sim *s, struct sim_client *c, struct rpc_request *q,
                const struct rpc_txn *txn, struct buf *b)
{
    struct buf packed;

    if (ask_chance(c, 3)) {
        q->options.deadline_ms = 5 + draw(c, ask_chance(c, 2) ? 100 : 1500);
        q->options.has |= RPC_OPT_BIT(RPC_OPT_deadline_ms);
    }
    buf_init(&packed, 8192);
    rpc_txn_encode(&packed, txn);
    KV_ASSERT(packed.error == 0);
    q->txn_packed = buf_bytes(&packed);
    ask_send(s, c, q, b);
    buf_close(&packed);
}

enum linear_outcome cross_outcome(struct sim *s, struct sim_client *c,
                                  const struct rpc_reply *r)
{
    if (r->error == 0) {
        if (c->is_snapshot && (r->more || r->token.len == 0)) {
            judge_fail(&s->judge, JUDGE_ATOMIC,
                       "node %u: a snapshot has more, or no token", c->node);
        }
        s->counts.cross_many_groups += r->ats.count > 3;
        s->counts.cross_tried_again += r->tries > 1;
        return LINEAR_OK;
    }
    if (r->error == KV_EBADREQUEST || r->error == KV_ECROSSSLOT ||
        r->error == KV_ETOOLARGE || r->error == KV_EOVERFLOW) {
        sim_fail(s, "node %u refuses client %u: %.*s", c->node, c->number,
                 (int)r->error_text.len, (const char *)r->error_text.data);
    }
    return ask_outcome(r->error);
}

/* ---- the bank ---- */

static struct kv_bytes brief_draw(struct sim_client *c)
{
    static const char *const names[] = {"x-brief-a", "x-brief-b", "x-brief-c"};

    return kv_bytes_str(names[draw(c, KV_ARRAY_COUNT(names))]);
}

static void compares_fill(struct sim *s, struct sim_client *c, struct crosser *k)
{
    k->txn.compares_count = draw(c, CROSS_COMPARES_MAX + 1);
    for (uint32_t i = 0; i < k->txn.compares_count; i++) {
        struct rpc_txn_compare *m = &k->compares[i];

        *m = (struct rpc_txn_compare){.what = RPC_TXN_VALUE, .test = RPC_TXN_GE};
        m->key = account_draw(s, c);
        m->value = kv_bytes_str("0"); /* Bytewise: the balance is not negative. */
        if (ask_chance(c, 2)) {
            m->what = ask_chance(c, 2) ? RPC_TXN_EXISTS : RPC_TXN_LEASE;
            m->test = RPC_TXN_EQ;
            m->key = brief_draw(c);
        } else if (i % 2 == 1) {
            *m = (struct rpc_txn_compare){
                .what = RPC_TXN_NUMBER, .test = RPC_TXN_GE, .key = m->key};
        }
    }
}

static void list_fill(struct sim *s, struct sim_client *c, struct crosser *k,
                      uint32_t list)
{
    struct rpc_txn_op *op = k->ops[list];

    k->fails[list] = k->action == CROSS_TRANSFER && ask_chance(c, 12);
    if (k->action == CROSS_TRANSFER && (list == 0 || ask_chance(c, 2))) {
        op += cross_transfer(s, c, op);
        if (ask_chance(c, 2)) {
            *op++ = (struct rpc_txn_op){.verb = RPC_TXN_PUT,
                                        .key = brief_draw(c),
                                        .value = kv_bytes_str("v"),
                                        .ttl_ms = 1 + draw(c, CROSS_BRIEF_MS)};
            op[-1].ttl_ms += ask_chance(c, 2) ? s->crossers->beat_us / 1000 - 30 : 0;
        }
    }
    for (uint32_t i = 0; i < 2 && k->fails[list]; i++) {
        *op++ = (struct rpc_txn_op){
            .verb = RPC_TXN_INCR, .key = kv_bytes_str("x-most"), .delta = INT64_MAX};
    }
    for (uint32_t i = 0; i < CROSS_ACCOUNTS && k->reads_all; i++) {
        *op++ = (struct rpc_txn_op){.verb = RPC_TXN_GET,
                                    .key = kv_bytes_str(s->crossers->accounts[i])};
    }
    k->txn.ops_count[list] = (uint32_t)(op - k->ops[list]);
}

/* Only `token` is judged, as the request's only fence or as its outer one. */
static void fences_fill(struct sim_client *c, struct crosser *k, struct rpc_options *o)
{
    const struct rpc_under own = {kv_bytes_str("x-lock"), k->token};

    o->fence_lock = own.lock;
    o->fence_token = own.token;
    o->has |= RPC_OPT(fence);
    if (k->inner_token != 0 && ask_chance(c, 2)) {
        o->fence_lock = kv_bytes_str("x-inner");
        o->fence_token = k->inner_token;
        o->under =
            kv_bytes(k->under, (size_t)(rpc_under_put(k->under, &own) - k->under));
        o->has |= RPC_OPT(under);
    }
}

static void bank_fill(struct sim *s, struct sim_client *c, struct crosser *k,
                      struct rpc_options *o)
{
    k->reads_all = k->action == CROSS_SUM || ask_chance(c, 10);
    compares_fill(s, c, k);
    list_fill(s, c, k, 0);
    list_fill(s, c, k, 1);
    if (k->token != 0 && ask_chance(c, 3)) {
        k->is_fenced = true;
        memcpy(k->shown, s->crossers->shown, sizeof k->shown);
        fences_fill(c, k, o);
    }
    if (ask_chance(c, 10)) {
        k->w = o->w = 1 + draw(c, s->swarm.replicas);
        o->has |= RPC_OPT_BIT(RPC_OPT_w);
    }
}

/* Invariant 20: no group accepts a token after a newer token. */
static void fence_take(struct sim *s, const struct crosser *k,
                       const struct rpc_reply *r)
{
    for (uint32_t i = 0; i < r->ats.count; i++) {
        struct rpc_at at;

        rpc_reply_at_get(r, i, &at);
        if (k->token < k->shown[at.group]) {
            judge_fail(&s->judge, JUDGE_LOCK,
                       "group %u carried out a transaction with token %" PRIu64
                       " after one with %" PRIu64,
                       at.group, k->token, k->shown[at.group]);
        }
        s->crossers->shown[at.group] = KV_MAX(s->crossers->shown[at.group], k->token);
    }
}

static void bank_take(struct sim *s, const struct crosser *k, const struct rpc_reply *r)
{
    uint32_t count = r->results.count;
    int64_t sum = 0;

    s->counts.cross_transfers += k->action == CROSS_TRANSFER;
    s->counts.cross_elses += !r->succeeded;
    s->counts.cross_with_w += k->w > 0;
    if (k->fails[!r->succeeded]) {
        judge_fail(&s->judge, JUDGE_SERIAL,
                   "a transaction was applied although an incr overflowed");
    }
    if (k->w > 0 && r->replicas == 0) {
        sim_fail(s, "a transaction with w does not say how many replicas hold it");
    }
    if (k->is_fenced) {
        fence_take(s, k, r);
    }
    if (!k->reads_all) {
        return;
    }
    for (uint32_t i = count - CROSS_ACCOUNTS; i < count; i++) {
        struct rpc_reply_op op;

        rpc_reply_result_get(r, i, &op);
        sum += cross_amount(s, op.value);
    }
    cross_sum_check(s, sum, "in a transaction");
}

/* ---- shared keys: each operation enters its key's history ---- */

static void shared_fill(struct sim *s, struct sim_client *c, struct crosser *k)
{
    uint32_t first = draw(c, s->swarm.keys);

    k->txn.ops_count[0] = KV_MIN(s->swarm.keys, 2 + draw(c, CROSS_SHARED_MAX - 1));
    for (uint32_t i = 0; i < k->txn.ops_count[0]; i++) {
        struct linear_op *op = &k->shared[i];
        struct rpc_txn_op *to = &k->ops[0][i];
        uint32_t dice = draw(c, 10);

        *op = c->op;
        op->key = (first + i) % s->swarm.keys;
        *to = (struct rpc_txn_op){.key = ask_key_name(op->key, k->names[i])};
        if (dice < 5) {
            op->kind = dice == 0 ? LINEAR_DELETE : LINEAR_READ;
            to->verb = dice == 0 ? RPC_TXN_DEL : RPC_TXN_GET;
        } else if (ask_is_counter(op->key)) {
            op->kind = LINEAR_ADD;
            op->expected = dice;
            to->verb = RPC_TXN_INCR;
            to->delta = dice;
        } else {
            op->kind = LINEAR_WRITE;
            op->value = ++s->next_value;
            to->verb = RPC_TXN_PUT;
            to->value = ask_value_bytes(op->key, op->value, k->values[i]);
            to->ttl_ms = dice == 9 ? 1 + draw(c, 1000) : 0;
        }
    }
}

static void shared_take(struct sim *s, struct sim_client *c, const struct rpc_reply *r,
                        enum linear_outcome outcome)
{
    const struct crosser *k = c->own;

    for (uint32_t i = 0; i < k->txn.ops_count[0]; i++) {
        struct linear_op *op = &c->op;
        struct rpc_reply_op result = {0};

        *op = k->shared[i];
        op->outcome = outcome;
        op->return_us = s->now_us;
        if (outcome == LINEAR_OK) {
            rpc_reply_result_get(r, i, &result);
        }
        op->rev = result.rev;
        op->condition = result.deleted;
        op->value = op->kind == LINEAR_ADD ? linear_counter(result.number)
                    : result.found         ? ask_value_of(op->key, result.value)
                                           : op->value;
        ask_history(s, op);
        c->ttl_ms = k->ops[0][i].ttl_ms;
        vanish_after(s, c);
    }
    s->counts.cross_shared += outcome == LINEAR_OK;
}

/* ---- requests ---- */

static void ask_single(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct rpc_request q;

    ask_begin(s, c, &q, ask_chance(c, 2) ? RPC_KV_INCR : RPC_KV_DELRANGE, LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS;
    q.key = account_draw(s, c);
    q.begin = kv_bytes_str("x-brief-");
    q.end = kv_bytes_str("x-brief.");
    ask_send(s, c, &q, b);
}

static void ask_token(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct crosser *k = c->own;
    char owner[ASK_NAME_BYTES];
    struct rpc_request q;

    k->wants_inner = k->token != 0 && ask_chance(c, 2);
    ask_begin(s, c, &q, RPC_LOCK_ACQUIRE, LINEAR_ADD);
    snprintf(owner, sizeof owner, "x%u-%u", c->number, c->msgid);
    c->op.key = ASK_OTHER_KEYS;
    q.key = kv_bytes_str(k->wants_inner ? "x-inner" : "x-lock");
    q.permits = 1;
    q.options.owner = kv_bytes_str(owner);
    q.options.ttl_ms = CROSS_LEASE_MS;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_owner) | RPC_OPT_BIT(RPC_OPT_ttl_ms) |
                     RPC_OPT_BIT(RPC_OPT_wait_ms);
    ask_send(s, c, &q, b);
}

static bool cross_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct crosser *k = c->own;
    struct rpc_request q;
    uint32_t dice;

    if (!cross_is_beat(s, c)) {
        return false;
    }
    dice = draw(c, 100);
    *k = (struct crosser){
        .token = k->token,
        .inner_token = k->inner_token,
        .txn = {.compares = k->compares, .ops = {k->ops[0], k->ops[1]}},
        .action = dice < 50   ? CROSS_TRANSFER
                  : dice < 72 ? CROSS_SUM
                  : dice < 84 ? CROSS_SHARED
                  : dice < 93 ? CROSS_SINGLE
                              : CROSS_TOKEN};
    if (k->action == CROSS_SINGLE || k->action == CROSS_TOKEN) {
        (k->action == CROSS_SINGLE ? ask_single : ask_token)(s, c, b);
        return true;
    }
    ask_begin(s, c, &q, RPC_KV_TXN, LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS;
    if (k->action == CROSS_SHARED) {
        shared_fill(s, c, k);
    } else {
        bank_fill(s, c, k, &q.options);
    }
    cross_send(s, c, &q, &k->txn, b);
    return true;
}

/* ---- replies ---- */

/* Returns whether the error is expected. Other clients may fill the shared counters,
 * and a group may have shrunk below w replicas. */
static bool was_asked_for(const struct crosser *k, int error)
{
    return (error == KV_EOVERFLOW &&
            (k->fails[0] || k->fails[1] || k->action == CROSS_SHARED)) ||
           (error == KV_EFENCED && k->is_fenced) ||
           (error == KV_EBADREQUEST && k->w > 1);
}

static void cross_take(struct sim *s, struct sim_client *c, const struct rpc_reply *r)
{
    struct crosser *k = c->own;
    enum linear_outcome outcome =
        was_asked_for(k, r->error) ? LINEAR_FAIL : cross_outcome(s, c, r);

    s->counts.cross_overflows += r->error == KV_EOVERFLOW;
    s->counts.cross_fenced += r->error == KV_EFENCED;
    if (outcome == LINEAR_OK && c->method == RPC_KV_TXN &&
        r->results.count != k->txn.ops_count[!r->succeeded]) {
        sim_fail(s, "node %u: %u results of %u operations", c->node, r->results.count,
                 k->txn.ops_count[!r->succeeded]);
    } else if (k->action == CROSS_SHARED) {
        shared_take(s, c, r, outcome);
    } else if (outcome == LINEAR_OK && c->method == RPC_KV_TXN) {
        bank_take(s, k, r);
    } else if (r->acquired && k->wants_inner) {
        k->inner_token = r->lock_token;
    } else if (r->acquired || (r->error == KV_EFENCED && ask_chance(c, 2))) {
        k->token = r->lock_token;
        k->inner_token = r->acquired ? k->inner_token : 0;
    }
    ask_finish(s, c, outcome, r->error);
}

static void cross_silence(struct sim *s, struct sim_client *c)
{
    const struct crosser *k = c->own;

    if (k->action == CROSS_SHARED) {
        shared_take(s, c, NULL, LINEAR_UNKNOWN);
    }
    ask_finish(s, c, LINEAR_UNKNOWN, 0);
}

static void crosser_open(struct sim *s, struct sim_client *c)
{
    (void)s;
    c->own = kv_mem_zalloc(sizeof(struct crosser));
    KV_ASSERT(c->own != NULL);
}

const struct client_kind kind_cross = {.open = crosser_open,
                                       .choose = cross_choose,
                                       .answer = cross_take,
                                       .silence = cross_silence};
