/* tests/sim/load.c - the calls of load.h, from their first attempt to their end. */
#include "tests/sim/load.h"

#include "client/breaker.h"
#include "client/budget.h"
#include "client/failover.h"
#include "client/jitter.h"
#include "common/base/arena.h"
#include "server/apply/command.h"
#include "server/feature/group_time.h"
#include "tests/sim/ask.h"
#include "tests/sim/partition.h"

enum {
    CLIENTS = 8,
    KEYS = 60, /* Of each kind. A multiple of the number of groups. */
    TXN_KEYS =
        64, /* In the slot of each of those, so that few transactions conflict. */
    STEP_MS = 2,
    SMALL_PER_S = 10,
    SMALL_BYTES = 8,
    SESSION_FIRST = 0x6c6f6164,
    FAST_RETRIES = 3, /* As in client/retry.c, */
    SLOW_MS = 50,     /* and in client/health.c. */
};

/* A call's index in `calls`, plus 1, is its sequence number and its msgid. */
struct call {
    enum load_kind kind;
    uint32_t client, key;
    uint32_t stride; /* From the key of one put of a transaction to the next. */
    uint64_t begun_ms, ended_ms; /* The latter is 0 while the call is open. */
    uint64_t stamp_ms;
    uint64_t wake_ms;
    uint32_t node;                       /* Of its current attempt; 0: it backs off. */
    uint32_t left;                       /* Bits by id: the nodes that it has left. */
    uint64_t sent_ms[SIM_NODES_MAX + 1]; /* Of each attempt without a reply, or 0. */
    uint32_t failures, moves;
    int error; /* The latest; 0 only after a success. */
    bool was_refused;
    raft_term appended_term; /* Of its latest entry. */
};

struct connection {
    uint64_t id; /* 0: closed. */
    uint64_t life;
    struct kv_breaker breaker;
    uint64_t slow_sent_ms, slow_answered_ms; /* Of the latest slow success. */
};

struct client {
    struct connection conns[SIM_NODES_MAX + 1];
    struct kv_budget budget;
};

struct holder {
    uint64_t token;      /* 0: it is not held. */
    uint64_t renewed_ms; /* When the latest successful call began. */
    bool is_asking, is_lost;
};

struct load {
    struct load_shape shape;
    struct prng prng;
    struct client clients[CLIENTS];
    struct call *calls;
    uint32_t calls_count, calls_cap;
    uint32_t first_open;
    uint64_t large_due_us, small_due_us;
    char names[LOAD_LOCK + 1][KEYS][ASK_NAME_BYTES];
    int64_t ahead_ms[SIM_GROUPS_MAX];    /* Each group's time, less the world's. */
    struct holder locks[SIM_GROUPS_MAX]; /* By the key of their calls. */
    struct load_mishaps mishaps;
    struct rpc_decoder decoder;
};

static uint64_t now_ms(const struct sim *s)
{
    return s->now_us / 1000;
}

static uint32_t group_of(const struct sim *s, uint32_t key)
{
    return 1 + key % s->last_group;
}

static uint64_t deadline_ms(const struct call *c)
{
    return c->begun_ms + LOAD_DEADLINE_MS;
}

static uint32_t attempts_count(const struct sim *s)
{
    return kv_failover_attempts(LOAD_DEADLINE_MS, s->swarm.nodes, false);
}

static uint32_t share_ms(const struct sim *s)
{
    return kv_failover_share_ms(LOAD_DEADLINE_MS, attempts_count(s), 0);
}

static struct connection *connection_of(const struct sim *s, const struct call *c,
                                        uint32_t node)
{
    return &s->load->clients[c->client].conns[node];
}

/* ---- attempts ---- */

static const uint8_t value[KV_VALUE_BYTES_MAX];

static bool is_txn(const struct sim *s, const struct call *c)
{
    return c->kind == LOAD_LARGE && s->load->shape.puts_count > 1;
}

static void txn_pack(const struct sim *s, const struct call *c, struct buf *out)
{
    const struct load *l = s->load;
    char keys[LOAD_PUTS_MAX][ASK_NAME_BYTES + 16];
    struct rpc_txn_op puts[LOAD_PUTS_MAX];

    for (uint32_t i = 0; i < l->shape.puts_count; i++) {
        bool is_large = i - l->shape.first_large < l->shape.large_count;

        snprintf(keys[i], sizeof keys[i], "{%s}%u",
                 l->names[LOAD_LARGE][(c->key + i * c->stride) % KEYS],
                 (uint32_t)(c - l->calls) % TXN_KEYS);
        puts[i] = (struct rpc_txn_op){
            .verb = RPC_TXN_PUT,
            .key = kv_bytes_str(keys[i]),
            .value = kv_bytes(value, is_large ? s->swarm.value_bytes : SMALL_BYTES)};
    }
    rpc_txn_encode(
        out, &(struct rpc_txn){.ops = {puts}, .ops_count = {l->shape.puts_count}});
    KV_ASSERT(out->error == 0);
}

static void request_fill(const struct sim *s, const struct call *c,
                         struct rpc_request *q)
{
    const struct load *l = s->load;
    uint32_t seq = (uint32_t)(c - l->calls) + 1;
    struct rpc_options *o = &q->options;

    if (c->kind != LOAD_LOCK) {
        rpc_request_init(q, is_txn(s, c) ? RPC_KV_TXN : RPC_KV_PUT, seq);
        q->value = kv_bytes(value, c->kind == LOAD_SMALL   ? SMALL_BYTES
                                   : c->kind == LOAD_LARGE ? s->swarm.value_bytes
                                                           : sizeof value);
        o->session = SESSION_FIRST + c->client;
        o->seq = seq;
        o->ack = l->first_open + 1;
        o->stamp = c->stamp_ms;
        o->has |= RPC_OPT(session) | RPC_OPT(seq) | RPC_OPT(ack) | RPC_OPT(stamp);
    } else if (l->locks[c->key].token != 0) {
        rpc_request_init(q, RPC_LOCK_KEEPALIVE, seq);
        q->token = l->locks[c->key].token;
    } else {
        rpc_request_init(q, RPC_LOCK_ACQUIRE, seq);
        q->permits = 1;
        o->owner = kv_bytes_str("load");
        o->ttl_ms = KV_LOCK_TTL_MS_DEFAULT;
        o->has |= RPC_OPT(owner) | RPC_OPT(ttl_ms);
    }
    q->key = kv_bytes_str(l->names[c->kind][c->key]);
}

/* Events of one instant keep their order, so a new connection opens before its data. */
static void event_push(struct sim *s, enum sim_event_kind kind, uint32_t node,
                       const struct connection *conn, struct kv_bytes bytes)
{
    struct sim_event ev = {.at_us = s->now_us + s->swarm.delay_us_min,
                           .kind = kind,
                           .node = node,
                           .life = conn->life,
                           .id = conn->id,
                           .len = (uint32_t)bytes.len};

    if (bytes.len > 0) {
        ev.data = kv_mem_zalloc(bytes.len);
        KV_ASSERT(ev.data != NULL);
        memcpy(ev.data, bytes.data, bytes.len);
    }
    heap_push(s, ev);
}

static void attempt_send(struct sim *s, struct call *c, uint32_t node)
{
    struct connection *conn = connection_of(s, c, node);
    uint64_t left_ms = deadline_ms(c) - now_ms(s);
    struct rpc_request q;
    struct buf packed, b;

    if (conn->id == 0) {
        conn->id = ++s->next_id;
        conn->life = s->nodes[node].life;
        event_push(s, EV_CONN_OPEN, node, conn, kv_bytes(NULL, 0));
    }
    request_fill(s, c, &q);
    buf_init(&packed, KV_REQUEST_BYTES_MAX);
    if (is_txn(s, c)) {
        txn_pack(s, c, &packed);
        q.txn_packed = buf_bytes(&packed);
    }
    q.options.deadline_ms =
        (uint32_t)(left_ms - kv_failover_slack_ms(LOAD_DEADLINE_MS, left_ms, 0));
    q.options.fail_fast = true;
    q.options.has |= RPC_OPT(deadline_ms) | RPC_OPT(fail_fast);
    buf_init(&b, KV_REQUEST_BYTES_MAX);
    rpc_request_encode(&b, &q);
    KV_ASSERT(b.error == 0);
    event_push(s, EV_CONN_DATA, node, conn, buf_bytes(&b));
    buf_close(&packed);
    buf_close(&b);
    c->node = node;
    c->sent_ms[node] = now_ms(s);
    c->wake_ms = now_ms(s) + share_ms(s);
}

static bool may_ask(const struct sim *s, const struct call *c, uint32_t node)
{
    return world_is_up(s, node) && c->sent_ms[node] == 0 && (c->left >> node & 1) == 0;
}

/* Returns the leader, or a node whose breaker is better, or 0 if no node is left. */
static uint32_t node_pick(struct sim *s, const struct call *c)
{
    uint32_t best = operator_leader(s, group_of(s, c->key));

    if (best != 0 && !may_ask(s, c, best)) {
        best = 0;
    }
    if (best != 0 && kv_breaker_probe(&connection_of(s, c, best)->breaker, now_ms(s))) {
        return best;
    }
    for (uint32_t i = 0; i < s->swarm.nodes; i++) {
        uint32_t node = 1 + (c->client + i) % s->swarm.nodes;

        if (may_ask(s, c, node) &&
            (best == 0 || kv_breaker_is_better(&connection_of(s, c, node)->breaker,
                                               &connection_of(s, c, best)->breaker))) {
            best = node;
        }
    }
    return best;
}

static void attempt_begin(struct sim *s, struct call *c)
{
    uint64_t slack_ms = kv_failover_slack_ms(LOAD_DEADLINE_MS, LOAD_DEADLINE_MS, 0);
    uint32_t node = node_pick(s, c);

    if (now_ms(s) + 2 * slack_ms >= deadline_ms(c)) {
        c->wake_ms = deadline_ms(c); /* The reply might come too late. */
    } else if (node == 0) {
        c->left = 0;
        c->wake_ms = now_ms(s) + JITTER_FIRST_MS;
    } else {
        attempt_send(s, c, node);
    }
}

/* The share of the current attempt is over. It stays open beside the next one. */
static void attempt_judge(struct sim *s, struct call *c)
{
    struct connection *conn = connection_of(s, c, c->node);
    struct kv_failover_attempt a = {.now = now_ms(s),
                                    .sent_at = c->sent_ms[c->node],
                                    .deadline_at = deadline_ms(c),
                                    .share_ms = share_ms(s)};

    if (c->moves + 1 >= attempts_count(s)) {
        c->wake_ms = deadline_ms(c);
        return;
    }
    a.ahead_at = conn->slow_sent_ms <= a.sent_at ? conn->slow_answered_ms : 0;
    c->wake_ms = kv_failover_stay_until(&a);
    if (c->wake_ms <= a.now) {
        kv_breaker_failure(&conn->breaker, a.now);
        c->left |= 1u << c->node;
        c->node = 0;
        c->moves++;
        c->failures++;
    }
}

/* Follows kv_retry_pause_ms(), which needs a whole client. */
static uint64_t pause_ms(struct sim *s, const struct call *c, struct kv_bytes detail)
{
    struct load *l = s->load;
    struct kv_budget *budget = &l->clients[c->client].budget;
    uint64_t left_ms = deadline_ms(c) - KV_MIN(now_ms(s), deadline_ms(c));
    uint32_t own_ms = kv_jitter_ms(KV_JITTER_FULL, c->failures, 0, &l->prng);
    char text[KV_ERROR_TEXT_MAX + 1];
    uint32_t asked_ms;

    if (c->error != KV_EBUSY) {
        return c->error != KV_ENOLEADER && c->failures <= FAST_RETRIES ? 0 : own_ms;
    }
    snprintf(text, sizeof text, "%.*s", (int)detail.len, (const char *)detail.data);
    asked_ms = kv_jitter_asked_ms(text);
    if (c->kind != LOAD_LOCK) {
        kv_budget_retry(budget);
        asked_ms = KV_MAX(asked_ms, kv_budget_is_low(budget) ? JITTER_MAX_MS : 0u);
    }
    if (asked_ms == 0) {
        return own_ms;
    }
    asked_ms = kv_jitter_around_ms(KV_JITTER_FULL, asked_ms, &l->prng);
    return asked_ms < left_ms ? asked_ms : KV_MAX(own_ms, left_ms / 2);
}

static void attempt_failed(struct sim *s, struct call *c, uint32_t node, int error,
                           struct kv_bytes detail)
{
    bool may_retry = error == KV_EBUSY || error == KV_ENOLEADER ||
                     error == KV_ENOTLEADER || error == KV_EUNKNOWN ||
                     error == KV_ECLOSED;

    c->sent_ms[node] = 0;
    c->error = error;
    c->was_refused = c->was_refused || error == KV_EBUSY;
    if (error == KV_EBUSY && node == operator_leader(s, group_of(s, c->key))) {
        kv_breaker_success(&connection_of(s, c, node)->breaker);
    } else if (error != KV_EBUSY) {
        kv_breaker_failure(&connection_of(s, c, node)->breaker, now_ms(s));
        c->left |= 1u << node;
    }
    if (node == c->node) {
        c->node = 0;
        c->failures++;
        c->wake_ms = may_retry ? now_ms(s) + pause_ms(s, c, detail) : deadline_ms(c);
    }
}

/* ---- calls ---- */

static void call_begin(struct sim *s, enum load_kind kind, uint32_t key)
{
    struct load *l = s->load;
    uint32_t group = group_of(s, key), leader = operator_leader(s, group);

    if (l->calls_count == l->calls_cap) {
        l->calls_cap = 2 * l->calls_cap + 1024;
        l->calls = kv_mem_realloc(l->calls, l->calls_cap * sizeof *l->calls);
        KV_ASSERT(l->calls != NULL);
    }
    if (leader != 0) {
        uint64_t time_ms = group_time_ms(node_group(s->nodes[leader].node, group));

        l->ahead_ms[group] = (int64_t)(time_ms - now_ms(s));
    }
    l->calls[l->calls_count] =
        (struct call){.kind = kind,
                      .client = (uint32_t)prng_below(&l->prng, CLIENTS),
                      .key = key,
                      .stride = 1 + l->calls_count % 2,
                      .begun_ms = now_ms(s),
                      .stamp_ms = now_ms(s) + (uint64_t)l->ahead_ms[group],
                      .error = KV_ETIMEOUT};
    l->calls_count++;
}

static void call_end(struct sim *s, struct call *c)
{
    c->ended_ms = now_ms(s);
    if (c->kind == LOAD_LOCK) {
        s->load->locks[c->key].is_asking = false;
    }
}

static void call_succeeded(struct sim *s, struct call *c, uint32_t node,
                           const struct rpc_reply *r)
{
    struct connection *conn = connection_of(s, c, node);

    kv_breaker_success(&conn->breaker);
    kv_budget_success(&s->load->clients[c->client].budget);
    if (now_ms(s) >= c->sent_ms[node] + SLOW_MS) {
        conn->slow_sent_ms = c->sent_ms[node];
        conn->slow_answered_ms = now_ms(s);
    }
    if (c->kind == LOAD_LOCK) {
        struct holder *lock = &s->load->locks[c->key];

        lock->token = lock->token == 0 ? r->lock_token : lock->token;
        lock->renewed_ms = c->begun_ms;
    }
    c->error = 0;
    call_end(s, c);
}

static void calls_step(struct sim *s)
{
    struct load *l = s->load;

    while (l->first_open < l->calls_count && l->calls[l->first_open].ended_ms != 0) {
        l->first_open++;
    }
    for (uint32_t i = l->first_open; i < l->calls_count; i++) {
        struct call *c = &l->calls[i];

        if (c->ended_ms == 0 && now_ms(s) >= deadline_ms(c)) {
            call_end(s, c);
        } else if (c->ended_ms == 0 && now_ms(s) >= c->wake_ms) {
            (c->node == 0 ? attempt_begin : attempt_judge)(s, c);
        }
    }
    sim_run_for(s, STEP_MS);
}

void load_call(struct sim *s, enum load_kind kind)
{
    call_begin(s, kind, (uint32_t)prng_below(&s->load->prng, KEYS));
}

static void puts_step(struct sim *s, enum load_kind kind, uint32_t per_s,
                      uint64_t *io_due_us)
{
    if (per_s == 0) {
        *io_due_us = s->now_us;
    }
    while (*io_due_us < s->now_us) {
        *io_due_us += prng_below(&s->load->prng, 2000000 / per_s + 1);
        load_call(s, kind);
    }
}

/* As libkv does, a holder renews its lock after a third of the TTL, and gives the lock
 * up after a whole TTL without success. */
static void locks_step(struct sim *s)
{
    for (uint32_t key = 0; key < s->last_group; key++) {
        struct holder *lock = &s->load->locks[key];
        uint64_t age_ms = now_ms(s) - lock->renewed_ms;

        if (!lock->is_lost && lock->token != 0 && age_ms >= KV_LOCK_TTL_MS_DEFAULT) {
            s->load->mishaps.locks_lost++;
            lock->is_lost = true;
        }
        if (!lock->is_lost && !lock->is_asking &&
            (lock->token == 0 || age_ms >= KV_LOCK_TTL_MS_DEFAULT / 3)) {
            lock->is_asking = true;
            call_begin(s, LOAD_LOCK, key);
        }
    }
}

/* ---- events ---- */

static void connection_break(struct sim *s, uint32_t client, uint32_t node)
{
    struct load *l = s->load;

    l->clients[client].conns[node].id = 0;
    for (uint32_t i = l->first_open; i < l->calls_count; i++) {
        struct call *c = &l->calls[i];

        if (c->client == client && c->ended_ms == 0 && c->sent_ms[node] != 0) {
            attempt_failed(s, c, node, KV_ECLOSED, kv_bytes_str(""));
        }
    }
}

/* Returns false if the connection is not one of these clients'. */
static bool connection_find(const struct sim *s, uint64_t conn, uint32_t *out_client,
                            uint32_t *out_node)
{
    for (uint32_t client = 0; s->load != NULL && client < CLIENTS; client++) {
        for (uint32_t node = 1; node <= s->swarm.nodes; node++) {
            if (s->load->clients[client].conns[node].id == conn) {
                *out_client = client;
                *out_node = node;
                return true;
            }
        }
    }
    return false;
}

static void crashes_notice(struct sim *s)
{
    for (uint32_t client = 0; client < CLIENTS; client++) {
        for (uint32_t node = 1; node <= s->swarm.nodes; node++) {
            const struct connection *conn = &s->load->clients[client].conns[node];

            if (conn->id != 0 && conn->life != s->nodes[node].life) {
                connection_break(s, client, node);
            }
        }
    }
}

void load_closed(struct sim *s, uint64_t conn)
{
    uint32_t client, node;

    if (connection_find(s, conn, &client, &node)) {
        connection_break(s, client, node);
    }
}

static void reply_take(struct sim *s, uint32_t node, struct kv_bytes message)
{
    struct load *l = s->load;
    struct rpc_request q;
    struct kv_bytes tail;
    struct rpc_reply r;
    uint32_t msgid = 0;
    struct call *c;

    if (rpc_response_split(message, &msgid, &tail) != 0 || msgid == 0 ||
        msgid > l->calls_count || l->calls[msgid - 1].sent_ms[node] == 0) {
        sim_fail(s, "node %u answered request %u, which is not open", node, msgid);
        return;
    }
    c = &l->calls[msgid - 1];
    if (c->ended_ms != 0) {
        return;
    }
    request_fill(s, c, &q);
    if (rpc_reply_decode(&l->decoder, message, q.method, &r) != 0) {
        sim_fail(s, "node %u sent an invalid reply", node);
    } else if (r.error != 0) {
        attempt_failed(s, c, node, r.error, r.error_detail);
    } else {
        call_succeeded(s, c, node, &r);
    }
}

void load_hear(struct sim *s, uint64_t conn, struct kv_bytes messages)
{
    uint32_t client, node;

    if (!connection_find(s, conn, &client, &node)) {
        return;
    }
    while (messages.len > 0) {
        struct scan scan;
        size_t used;
        int rc;

        scan_init(&scan, &scan_limits_response);
        rc = scan_feed(&scan, messages.data, messages.len, &used);
        KV_ASSERT(rc == 0);
        reply_take(s, node, kv_bytes(messages.data, used));
        messages = kv_bytes(messages.data + used, messages.len - used);
    }
}

void load_appended(struct sim *s, const struct raft_update *u)
{
    for (uint32_t i = 0; s->load != NULL && i < u->entries_count; i++) {
        const struct raft_entry *e = &u->entries[i];
        struct command command;
        struct call *c;

        if (e->type != RAFT_ENTRY_COMMAND ||
            command_decode(e->payload, &command) != 0 ||
            command.session.session - SESSION_FIRST >= CLIENTS) {
            continue;
        }
        c = &s->load->calls[command.session.seq - 1];
        /* A copy of a small put or of a transaction gets an entry too, if it comes
         * after the first attempt has ended. */
        s->load->mishaps.appended_again +=
            c->appended_term == e->pos.term && c->kind != LOAD_SMALL && !is_txn(s, c);
        c->appended_term = e->pos.term;
    }
}

/* ---- the scenario's view ---- */

void load_open(struct sim *s, struct load_shape shape)
{
    static const char *const prefixes[LOAD_LOCK + 1] = {"big", "tiny", "huge", "held"};
    struct load *l = s->load = kv_mem_zalloc(sizeof *l);
    int rc;

    KV_ASSERT(l != NULL && s->last_group <= KEYS);
    rc = rpc_decoder_init(&l->decoder);
    KV_ASSERT(rc == 0);
    l->shape = shape;
    prng_init(&l->prng, s->seed ^ SESSION_FIRST);
    l->large_due_us = l->small_due_us = s->now_us;
    for (uint32_t kind = 0; kind <= LOAD_LOCK; kind++) {
        for (uint32_t key = 0; key < KEYS; key++) {
            partition_name_in(s, group_of(s, key), prefixes[kind], key,
                              l->names[kind][key]);
        }
    }
}

void load_free(struct sim *s)
{
    if (s->load != NULL) {
        rpc_decoder_close(&s->load->decoder);
        kv_mem_free(s->load->calls);
        kv_mem_free(s->load);
    }
}

void load_run(struct sim *s, uint32_t per_s, uint32_t ms)
{
    for (uint32_t at = 0; at < ms && !sim_failed(s); at += STEP_MS) {
        crashes_notice(s);
        puts_step(s, LOAD_LARGE, per_s, &s->load->large_due_us);
        puts_step(s, LOAD_SMALL, SMALL_PER_S, &s->load->small_due_us);
        locks_step(s);
        calls_step(s);
    }
}

void load_stop(struct sim *s)
{
    struct load *l = s->load;

    while (!sim_failed(s) && l->first_open < l->calls_count) {
        calls_step(s);
    }
    for (uint32_t client = 0; client < CLIENTS; client++) {
        for (uint32_t node = 1; node <= s->swarm.nodes; node++) {
            struct connection *conn = &l->clients[client].conns[node];

            if (conn->id != 0) {
                event_push(s, EV_CONN_CLOSED, node, conn, kv_bytes(NULL, 0));
                conn->id = 0;
            }
        }
    }
}

struct load_tally load_tally(const struct sim *s, enum load_kind kind, uint64_t from_us,
                             uint64_t to_us)
{
    uint64_t from_ms = from_us / 1000, to_ms = to_us / 1000;
    struct load_tally t = {0};

    for (uint32_t i = 0; i < s->load->calls_count; i++) {
        const struct call *c = &s->load->calls[i];

        if (c->kind != kind) {
            continue;
        }
        t.completed += c->error == 0 && c->ended_ms >= from_ms && c->ended_ms < to_ms;
        if (c->begun_ms >= from_ms && c->begun_ms < to_ms) {
            t.begun++;
            t.succeeded += c->error == 0;
            t.refused += c->was_refused;
            t.error = c->error != 0 ? c->error : t.error;
        }
    }
    return t;
}

struct load_mishaps load_mishaps(const struct sim *s)
{
    return s->load->mishaps;
}
