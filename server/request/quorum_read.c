/* server/request/quorum_read.c - asks, hedges, asks again, and parks the asks of
 * others. */
#include "server/request/quorum_read.h"

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "common/util/idmap.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "server/request/eval_quorum.h"
#include "server/request/quorum_rule.h"
#include "server/request/reply.h"
#include "server/warm.h"
#include "server/request/admission.h"

/* A replica of the group, and what it said last. */
struct quorum_target {
    raft_id replica;
    uint32_t node;
    bool is_asked;  /* Since the last answer. */
    bool was_asked; /* Ever. */
    bool has_answered;
    struct quorum_answer answer;
    uint64_t rev, term, ttl_ms;
    bool found;
    uint8_t *value; /* [owned] */
    size_t value_len, value_cap;
};

/* How the answers were counted, for the option trace and for errors. */
struct quorum_report {
    uint32_t count;
    struct rpc_quorum quorums[QUORUM_TALLIES_MAX];
};

struct quorum {
    uint64_t id;
    struct request *req;
    raft_index goal;  /* 0: enough answers did not come yet, or P <= X. */
    bool is_hedged;   /* All were asked. */
    bool is_parked;   /* Our own replica reads the row from its disk. */
    bool is_deferred; /* The same, but without room to park: it waits for next_ms. */
    uint64_t next_ms; /* When to ask others, or again. */
    /* Option trace: the answers that set `goal`, in the request's arena; or NULL. */
    struct quorum_report *goal_report;
    uint32_t targets_count;
    struct quorum_target targets[KV_REPLICAS_MAX];
    struct quorum *prev, *next;
};

/* An ask that waits for its goal, or until the key's row is in memory. */
struct quorum_parked {
    uint32_t node;
    uint64_t nonce;
    uint64_t until_ms;          /* Then it is answered without the goal. */
    struct warm_wait warm;      /* For a row that is not in the page cache. */
    struct peer_quorum_ask ask; /* key: `bytes`. */
    uint8_t bytes[KV_KEY_BYTES_MAX];
    struct quorum_parked *next;
};

struct quorums {
    struct idmap by_id;
    struct quorum *first;
    uint64_t id;      /* Of the last one. */
    uint32_t waiting; /* Of them with a goal. */
    struct quorum_parked *parked;
    uint32_t parked_count;
    uint64_t next_ms;  /* Nothing is due before; UINT64_MAX: nothing at all. */
    uint64_t layout;   /* Of the map by which all reads are routed. */
    size_t held_bytes; /* Room for the values of answers. */
};

/* ---- life ---- */

int quorums_new(struct quorums **out)
{
    struct quorums *qs = kv_mem_zalloc(sizeof *qs);

    if (qs == NULL) {
        return KV_ENOMEM;
    }
    if (idmap_init(&qs->by_id, QUORUMS_MAX) != 0) {
        kv_mem_free(qs);
        return KV_ENOMEM;
    }
    qs->next_ms = UINT64_MAX;
    *out = qs;
    return 0;
}

/* Takes it out and frees it; its request goes back to the caller. */
static struct request *quorum_end(struct quorums *qs, struct quorum *q)
{
    struct request *req = q->req;

    KV_ASSERT(idmap_remove(&qs->by_id, q->id) == q);
    if (q->prev != NULL) {
        q->prev->next = q->next;
    } else {
        qs->first = q->next;
    }
    if (q->next != NULL) {
        q->next->prev = q->prev;
    }
    qs->waiting -= q->goal != 0 ? 1 : 0;
    for (uint32_t i = 0; i < q->targets_count; i++) {
        qs->held_bytes -= q->targets[i].value_cap;
        kv_mem_free(q->targets[i].value);
    }
    kv_mem_free(q);
    return req;
}

void quorums_free(struct quorums *qs)
{
    if (qs == NULL) {
        return;
    }
    while (qs->first != NULL) {
        reply_error(quorum_end(qs, qs->first), KV_ENOLEADER, "the node has stopped");
    }
    while (qs->parked != NULL) {
        struct quorum_parked *p = qs->parked;

        qs->parked = p->next;
        kv_mem_free(p);
    }
    idmap_close(&qs->by_id);
    kv_mem_free(qs);
}

static void due(struct quorums *qs, uint64_t at_ms)
{
    qs->next_ms = KV_MIN(qs->next_ms, at_ms);
}

/* ---- answers ---- */

static struct quorum_target *target_of(struct quorum *q, raft_id replica)
{
    for (uint32_t i = 0; i < q->targets_count; i++) {
        if (q->targets[i].replica == replica) {
            return &q->targets[i];
        }
    }
    return NULL;
}

/* Notes an answer; one without a state, or without memory for it, is none. */
static void answer_take(struct quorums *qs, struct quorum *q,
                        const struct peer_quorum_answer *a)
{
    struct quorum_target *t = target_of(q, a->replica);
    bool is_redis = request_is_redis_batch(q->req);

    if (t == NULL) {
        return;
    }
    t->is_asked = false;
    t->has_answered = false;
    if (!a->ok || (is_redis && a->redis_pending == 0) ||
        map_group_is_unsettled(&q->req->node->map, a->group)) {
        return;
    }
    if (a->value.len > t->value_cap) {
        uint8_t *value = kv_mem_realloc(t->value, a->value.len);

        if (value == NULL) {
            return;
        }
        qs->held_bytes += a->value.len - t->value_cap;
        t->value = value;
        t->value_cap = a->value.len;
    }
    if (a->value.len > 0) {
        memcpy(t->value, a->value.data, a->value.len);
    }
    t->value_len = a->value.len;
    t->found = a->found;
    t->rev = a->rev;
    t->term = a->term;
    t->ttl_ms = a->ttl_ms;
    t->has_answered = true;
    t->answer = (struct quorum_answer){
        .replica = a->replica,
        .applied = a->applied,
        .pending = is_redis ? a->redis_pending : a->pending,
        .config_index = a->config_index,
        .before_index = a->before_index,
        .config = a->config,
        .before = a->before,
        .is_committed = a->is_committed,
        .key_rev = a->key_rev,
    };
}

/* ---- reports ---- */

static void replied_insert(struct rpc_quorum *to, uint32_t node)
{
    uint32_t at = to->replied_count++;

    for (; at > 0 && to->replied[at - 1] > node; at--) {
        to->replied[at] = to->replied[at - 1];
    }
    to->replied[at] = node;
}

static void report_fill(const struct quorum *q, struct quorum_report *out)
{
    struct quorum_answer answers[KV_REPLICAS_MAX];
    struct quorum_tally tallies[QUORUM_TALLIES_MAX];
    uint32_t nodes[KV_REPLICAS_MAX] = {0};
    struct quorum_question ask = {.answers = answers, .r = q->req->rpc.options.r};

    for (uint32_t i = 0; i < q->targets_count; i++) {
        if (q->targets[i].has_answered) {
            nodes[ask.count] = q->targets[i].node;
            answers[ask.count++] = q->targets[i].answer;
        }
    }
    out->count = quorum_tallies(&ask, tallies);
    for (uint32_t i = 0; i < out->count; i++) {
        const struct quorum_tally *t = &tallies[i];

        out->quorums[i] = (struct rpc_quorum){.n = t->n, .w = t->w, .r = t->r};
        for (uint32_t a = 0; a < ask.count; a++) {
            if ((t->counted >> a & 1) != 0) {
                replied_insert(&out->quorums[i], nodes[a]);
            }
        }
    }
}

/* Keeps the count that set the goal, because later answers replace those answers. */
static void goal_report_keep(struct quorum *q)
{
    q->goal_report = arena_alloc(&q->req->arena, sizeof *q->goal_report);
    if (q->goal_report != NULL) {
        report_fill(q, q->goal_report);
    }
}

/* Appends " (N=5 W=3 R=3 replied=1,2)" for the first quorum that lacks replies, or
 * else for the first one. Appends nothing if no replica has named a configuration. */
static void report_print(const struct quorum *q, struct buf *b)
{
    struct quorum_report report;
    const struct rpc_quorum *shown = &report.quorums[0];

    report_fill(q, &report);
    if (report.count == 0) {
        return;
    }
    for (uint32_t i = report.count; i-- > 0;) {
        if (report.quorums[i].replied_count < report.quorums[i].r) {
            shown = &report.quorums[i];
        }
    }
    buf_printf(b, " (%sN=%u W=%u R=%u replied=",
               shown == &report.quorums[0] ? "" : "former configuration: ", shown->n,
               shown->w, shown->r);
    for (uint32_t i = 0; i < shown->replied_count; i++) {
        buf_printf(b, "%s%u", i == 0 ? "" : ",", shown->replied[i]);
    }
    buf_printf(b, "%s)", shown->replied_count == 0 ? "none" : "");
}

/* Completes a read that has the option trace. Not inlined, so that other reads do not
 * pay for its stack frame. */
__attribute__((noinline)) static void reply_traced(struct node *n, struct quorum *q,
                                                   const struct quorum_target *t,
                                                   struct reply_result *r)
{
    struct quorum_report report = {0};
    struct request *req;
    struct buf b;

    /* An answer that has reached the goal stands because of the answers that set it. */
    if (q->goal == 0 || t->answer.applied < q->goal) {
        report_fill(q, &report);
    } else if (q->goal_report != NULL) {
        report = *q->goal_report;
    }
    req = quorum_end(n->quorums, q);
    if (report.count == 0 || !reply_token(req, &r->at, 1, &r->at.token)) {
        reply_error(req, KV_EBUSY, "no memory for the reply; try again");
        return;
    }
    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    rpc_reply_result(&b, req->rpc.msgid, req->rpc.method, &r->wire);
    rpc_trace_quorums_add(&b, 0, report.quorums, report.count);
    (void)reply_encoded(req, &b);
    buf_close(&b);
}

/* ---- the reply ---- */

static void reply_from(struct node *n, struct quorum *q, const struct quorum_target *t)
{
    struct request *req = q->req;
    uint64_t ttl_ms = t->ttl_ms;
    struct reply_result r = {
        .at = {.group = req->group,
               .node = t->node,
               .rev = t->rev,
               .term = t->term,
               .level = RPC_QUORUM},
        .found = t->found,
        .has_value = t->found,
        .rev = t->answer.key_rev,
    };

    if (arena_copy(&req->arena, kv_bytes(t->value, t->value_len), &r.value) != 0) {
        reply_error(quorum_end(n->quorums, q), KV_EBUSY,
                    "no memory for the value; try again");
    } else if (request_is_redis_batch(req)) {
        eval_quorum_take(n, quorum_end(n->quorums, q), &r, ttl_ms);
    } else if (req->rpc.options.trace) {
        reply_traced(n, q, t, &r);
    } else {
        reply_result(quorum_end(n->quorums, q), &r);
    }
}

/* ---- asks that wait ---- */

/* Keeps an ask until it can be answered. False: there is no room. */
static bool park(struct node *n, uint32_t node, uint64_t nonce,
                 const struct peer_quorum_ask *ask, struct warm_wait warm)
{
    struct quorums *qs = n->quorums;
    struct quorum_parked *p = qs->parked_count < step_size(QUORUM_PARKED_MAX)
                                  ? kv_mem_zalloc(sizeof *p)
                                  : NULL;

    if (p == NULL) {
        return false;
    }
    p->node = node;
    p->nonce = nonce;
    p->until_ms = n->now_ms + QUORUM_AGAIN_MS;
    p->warm = warm;
    p->ask = *ask;
    memcpy(p->bytes, ask->key.data, ask->key.len);
    p->ask.key = kv_bytes(p->bytes, ask->key.len);
    p->next = qs->parked;
    qs->parked = p;
    qs->parked_count++;
    due(qs, p->until_ms);
    return true;
}

/* ---- asking ---- */

static void own_ask(struct node *n, struct quorum *q, struct group *g,
                    const struct peer_quorum_ask *ask)
{
    struct peer_quorum_ask parked = *ask;
    struct peer_quorum_answer own;
    struct arena arena;
    struct warm_wait warm = {0};

    if (q->is_parked) {
        return;
    }
    arena_init(&arena, 4096, 0);
    if (group_quorum_answer(g, ask->key, &warm, &arena, &own)) {
        answer_take(n->quorums, q, &own);
        q->is_deferred = false;
    } else {
        parked.goal = 0;
        q->is_parked = park(n, n->config.id, 0, &parked, warm);
        q->is_deferred = !q->is_parked;
    }
    arena_close(&arena);
}

static void target_ask(struct node *n, struct quorum *q, struct quorum_target *t)
{
    struct peer_quorum_ask ask = {
        .id = q->id, .group = q->req->group, .key = q->req->rpc.key, .goal = q->goal};
    struct group *g = node_group(n, ask.group);

    t->is_asked = true;
    t->was_asked = true;
    if (t->node != n->config.id) {
        peers_quorum_ask(n, t->node, &ask);
    } else if (g != NULL) {
        own_ask(n, q, g, &ask);
    }
}

/* Asks up to `count` that were not asked yet, in their order. */
static void ask_some(struct node *n, struct quorum *q, uint32_t count)
{
    for (uint32_t i = 0; i < q->targets_count && count > 0; i++) {
        if (!q->targets[i].was_asked) {
            target_ask(n, q, &q->targets[i]);
            count--;
        }
    }
}

static void ask_all(struct node *n, struct quorum *q)
{
    q->is_hedged = true;
    for (uint32_t i = 0; i < q->targets_count; i++) {
        target_ask(n, q, &q->targets[i]);
    }
}

static bool is_quiet(const struct quorum *q)
{
    for (uint32_t i = 0; i < q->targets_count; i++) {
        if (q->targets[i].is_asked) {
            return false;
        }
    }
    return true;
}

/* ---- deciding ---- */

static struct quorum_decision decide(struct quorum *q,
                                     struct quorum_target **out_target)
{
    struct quorum_answer answers[KV_REPLICAS_MAX];
    struct quorum_target *from[KV_REPLICAS_MAX];
    struct quorum_question ask = {
        .answers = answers, .r = q->req->rpc.options.r, .goal = q->goal};
    struct quorum_decision d;

    for (uint32_t i = 0; i < q->targets_count; i++) {
        if (q->targets[i].has_answered) {
            from[ask.count] = &q->targets[i];
            answers[ask.count++] = q->targets[i].answer;
        }
    }
    d = quorum_decide(&ask);
    *out_target = d.verdict == QUORUM_ANSWER ? from[d.answer] : NULL;
    return d;
}

/* Looks at what has been said; q may be gone afterwards. */
static void look(struct node *n, struct quorum *q)
{
    struct quorum_target *t;
    struct quorum_decision d = decide(q, &t);

    if (d.verdict == QUORUM_WAIT && q->goal == 0) {
        q->goal = d.goal; /* For good: else a key that is always written starves us. */
        n->quorums->waiting++;
        if (q->req->rpc.options.trace) {
            goal_report_keep(q);
        }
        q->next_ms = n->now_ms + QUORUM_AGAIN_MS;
        ask_all(n, q);
        d = decide(q, &t);
    }
    switch (d.verdict) {
    case QUORUM_ANSWER:
        reply_from(n, q, t);
        return;
    case QUORUM_REFUSE: {
        uint32_t r = q->req->rpc.options.r;
        group_id group = q->req->group;

        reply_error(
            quorum_end(n->quorums, q), KV_EBADQUORUM,
            "group %u: r is %u; it must be %u to %u so that the read and write quorums "
            "overlap",
            group, r, d.r_least, d.r_most);
        return;
    }
    case QUORUM_MORE:
        /* All that were asked have answered, and it was not enough: another one. */
        if (!q->is_hedged && is_quiet(q)) {
            ask_some(n, q, 1);
            q->is_hedged = is_quiet(q);
            look(n, q); /* At most once per replica. */
        }
        return;
    case QUORUM_WAIT:
        return;
    }
}

/* ---- a request ---- */

/* The pass of targets_fill() that takes a node's replica. */
static uint32_t pass_of(struct node *n, uint32_t node)
{
    if (node == n->config.id) {
        return 0;
    }
    return peers_is_responsive(n, node) && !peers_is_slow(n, node) ? 1 : 2;
}

/* Replicas to ask, best first: our own, then those that are up, one after the other. */
static void targets_fill(struct node *n, struct quorum *q, const struct map_group *mg)
{
    const struct map_replica *replicas[KV_REPLICAS_MAX];
    uint32_t passes[KV_REPLICAS_MAX];
    uint32_t count = mg->replicas_count;

    for (uint32_t i = 0; i < count; i++) {
        replicas[i] = &mg->replicas[(i + q->id) % count];
        passes[i] = pass_of(n, replicas[i]->node);
    }
    for (uint32_t pass = 0; pass < 3; pass++) {
        for (uint32_t i = 0; i < count; i++) {
            if (passes[i] == pass) {
                q->targets[q->targets_count++] = (struct quorum_target){
                    .replica = replicas[i]->replica, .node = replicas[i]->node};
            }
        }
    }
}

/* How many to ask at first, as far as this node knows; the answers decide. */
static uint32_t first_r(const struct node *n, const struct request *req,
                        const struct map_group *mg)
{
    const struct group *g = node_group(n, req->group);
    uint32_t w = quorum_w_of(mg->replicas_count, mg->w);
    uint32_t r = mg->replicas_count >= w ? mg->replicas_count - w + 1 : 1;

    if (g != NULL && group_config(g)->voters_count > 0) {
        r = quorum_r_least(group_config(g));
    }
    return KV_MAX(r, req->rpc.options.r);
}

void quorum_submit(struct node *n, struct request *req)
{
    struct quorums *qs = n->quorums;
    const struct map_group *mg;
    struct quorum *q = NULL;

    req->group = n->map_known ? n->map.slots[req->slot] : RING_NO_GROUP;
    mg = n->map_known ? map_group_find(&n->map, (uint16_t)req->group) : NULL;
    if (mg == NULL) {
        reply_error(req, KV_ENOLEADER, "the cluster has no map yet; waiting: %.*s",
                    serving_brief_bytes(n), serving_text(n));
        return;
    }
    if (qs->held_bytes < QUORUM_HELD_BYTES_MAX && reply_has_room(req) &&
        qs->by_id.count < QUORUMS_MAX) {
        q = kv_mem_zalloc(sizeof *q);
    }
    if (q == NULL) {
        admission_reply(req, request_pool_count(n->requests),
                        "too many quorum reads are in flight; try again");
        return;
    }
    request_move(req, REQ_WAITING);
    q->id = ++qs->id;
    q->req = req;
    q->next = qs->first;
    if (q->next != NULL) {
        q->next->prev = q;
    }
    qs->first = q;
    KV_ASSERT(idmap_add(&qs->by_id, q->id, q) == 0);
    targets_fill(n, q, mg);
    q->next_ms = n->now_ms + QUORUM_HEDGE_MS;
    due(qs, KV_MIN(q->next_ms, req->deadline_ms));
    ask_some(n, q, first_r(n, req, mg));
    look(n, q);
}

void quorum_answered(struct node *n, const struct peer_quorum_answer *answer)
{
    struct quorum *q = idmap_find(&n->quorums->by_id, answer->id);

    if (q != NULL && q->req->group == answer->group) {
        q->is_parked = q->is_parked && node_of_replica(n, answer->group,
                                                       answer->replica) != n->config.id;
        answer_take(n->quorums, q, answer);
        look(n, q);
    }
}

/* ---- answering ---- */

/* Returns false, and does nothing else, if `warm` must wait for the disk. */
static bool ask_answer(struct node *n, uint32_t node, uint64_t nonce,
                       const struct peer_quorum_ask *ask, struct warm_wait *warm)
{
    struct group *g = node_group(n, ask->group);
    struct peer_quorum_answer a = {.group = ask->group,
                                   .replica = node_own_replica(n, ask->group)};
    struct arena arena;

    if (a.replica == 0 ||
        (node != n->config.id &&
         !peers_forward_has_room(n, &(struct request_asker){.node = node}))) {
        return true; /* It would be lost. */
    }
    arena_init(&arena, 4096, 0);
    if (g != NULL && !group_quorum_answer(g, ask->key, warm, &arena, &a)) {
        arena_close(&arena);
        return false;
    }
    a.id = ask->id;
    if (node == n->config.id) {
        quorum_answered(n, &a);
    } else {
        peers_quorum_answer(n, node, nonce, &a);
    }
    arena_close(&arena);
    return true;
}

static bool has_applied(const struct node *n, group_id group, raft_index goal)
{
    struct group *g = node_group(n, group);

    return g == NULL || group_state_meta(g)->applied.pos.index >= goal;
}

void quorum_asked(struct node *n, uint32_t node, uint64_t nonce,
                  const struct peer_quorum_ask *ask)
{
    struct warm_wait warm = {0};

    if (!(has_applied(n, ask->group, ask->goal) &&
          ask_answer(n, node, nonce, ask, &warm)) &&
        !park(n, node, nonce, ask, warm)) {
        (void)ask_answer(n, node, nonce, ask, &warm);
    }
}

static void parked_answer(struct node *n)
{
    struct quorum_parked **link = &n->quorums->parked;

    while (*link != NULL) {
        struct quorum_parked *p = *link;

        if (p->until_ms > n->now_ms && !has_applied(n, p->ask.group, p->ask.goal)) {
            due(n->quorums, p->until_ms);
            link = &p->next;
            continue;
        }
        *link = p->next; /* Answering may park another one. */
        n->quorums->parked_count--;
        if (ask_answer(n, p->node, p->nonce, &p->ask, &p->warm)) {
            kv_mem_free(p);
        } else { /* The fetcher's job brings the next turn. */
            *link = p;
            link = &p->next;
            n->quorums->parked_count++;
        }
    }
}

/* ---- turns and time ---- */

/* Restarts the reads whose slot has another owner. They join the list at its head. */
static void moved_restart(struct node *n)
{
    struct quorum *q = n->quorums->first;

    n->quorums->layout = n->map.layout;
    while (q != NULL) {
        struct quorum *next = q->next;

        if (n->map.slots[q->req->slot] != q->req->group) {
            quorum_submit(n, quorum_end(n->quorums, q));
        }
        q = next;
    }
}

void quorum_flush(struct node *n)
{
    struct quorums *qs = n->quorums;
    struct quorum *q;

    if (qs->layout != n->map.layout) {
        moved_restart(n);
    }
    q = qs->waiting > 0 ? qs->first : NULL;
    while (q != NULL) {
        struct quorum *next = q->next;
        struct quorum_target *own = target_of(q, node_own_replica(n, q->req->group));

        if (q->goal != 0 && !q->is_deferred && own != NULL &&
            node_group(n, q->req->group) != NULL &&
            has_applied(n, q->req->group, q->goal)) {
            target_ask(n, q, own);
            look(n, q);
        }
        q = next;
    }
    if (qs->parked != NULL) {
        parked_answer(n);
    }
}

static void answer_late(struct node *n, struct quorum *q)
{
    uint32_t have = 0;
    uint32_t all = q->targets_count;
    bool waits = q->goal != 0;
    struct request *req;
    struct buf report;

    for (uint32_t i = 0; i < all; i++) {
        have += q->targets[i].has_answered;
    }
    buf_init(&report, KV_ERROR_TEXT_MAX);
    report_print(q, &report);
    buf_append(&report, "", 1);
    const char *counts = report.error == 0 ? (const char *)report.data : "";

    req = quorum_end(n->quorums, q);
    if (waits) {
        reply_error(
            req, KV_ETIMEOUT,
            "group %u: a write of the key was still pending at the deadline; %u of %u "
            "replicas replied%s; check that the group has a leader: kvctl status",
            req->group, have, all, counts);
    } else {
        reply_error(
            req, KV_ETIMEOUT,
            "group %u: only %u of %u replicas replied before the deadline%s; check "
            "that its nodes are up and reachable: kvctl status",
            req->group, have, all, counts);
    }
    buf_close(&report);
}

void quorum_tick(struct node *n)
{
    struct quorums *qs = n->quorums;
    struct quorum *q = qs->first;

    if (n->now_ms < qs->next_ms) {
        return;
    }
    qs->next_ms = UINT64_MAX;
    while (q != NULL) {
        struct quorum *next = q->next;

        if (n->now_ms >= q->req->deadline_ms) {
            answer_late(n, q);
        } else if (n->now_ms >= q->next_ms) {
            q->next_ms = n->now_ms + QUORUM_AGAIN_MS;
            due(qs, KV_MIN(q->next_ms, q->req->deadline_ms));
            ask_all(n, q);
            look(n, q);
        } else {
            due(qs, KV_MIN(q->next_ms, q->req->deadline_ms));
        }
        q = next;
    }
    if (qs->parked != NULL) {
        parked_answer(n);
    }
    if (qs->next_ms != UINT64_MAX) {
        qs->next_ms = KV_MAX(qs->next_ms, n->now_ms + QUORUM_LOOK_MS);
    }
}

uint64_t quorum_deadline_ms(const struct node *n)
{
    return n->quorums->next_ms;
}

/* ---- accounts ---- */

void quorums_check(const struct quorums *qs, bool is_quiet)
{
    uint32_t count = 0, waiting = 0, parked = 0;
    size_t held = 0;

    for (const struct quorum *q = qs->first; q != NULL; q = q->next) {
        count++;
        waiting += q->goal != 0;
        KV_ASSERT(qs->next_ms <=
                  KV_MIN(q->next_ms, q->req->deadline_ms) + QUORUM_LOOK_MS);
        for (uint32_t i = 0; i < q->targets_count; i++) {
            held += q->targets[i].value_cap;
        }
    }
    for (const struct quorum_parked *p = qs->parked; p != NULL; p = p->next) {
        parked++;
        KV_ASSERT(p->warm.rounds != 0 || qs->next_ms <= p->until_ms + QUORUM_LOOK_MS);
    }
    KV_ASSERT(count == qs->by_id.count);
    KV_ASSERT(waiting == qs->waiting);
    KV_ASSERT(held == qs->held_bytes);
    KV_ASSERT(parked == qs->parked_count);
    KV_ASSERT_IMPLIES(is_quiet, count == 0);
}
