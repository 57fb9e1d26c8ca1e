/* tests/sim/flood.c - clients that overload a node.
 *
 * A wave is a pipeline of puts, gets and counts on keys that only these clients use.
 * Each request must get exactly one reply. The simulator has too few clients to exhaust
 * the urgent priority class. */
#include "tests/sim/flood.h"

#include <stdio.h>

#include "common/base/arena.h"
#include "server/request/priority.h"
#include "tests/sim/ask.h"
#include "tests/sim/kinds.h"

enum {
    FLOOD_WAVE_MIN = 16,
    FLOOD_WAVE_MAX = 64, /* The bits of `open`. */
    FLOOD_KEYS = 16,
    FLOOD_REQUESTS_MAX = 12, /* Node limits, unless the seed draws its own. */
    FLOOD_QUEUED_MAX = 2,
    FLOOD_RING_MAX = 2,
    FLOOD_WAITING_MAX = 2,
};

struct flooder {
    uint32_t first; /* The msgid of the wave's first request. */
    uint64_t open;  /* A bit per unanswered request. */
};

void flood_swarm(struct sim_swarm *w)
{
    struct sim_strengths *f = &w->f;

    if ((w->kinds & 1u << KINDS_flood) == 0) {
        return;
    }
    f->limit_requests = f->limit_requests != 0 ? f->limit_requests : FLOOD_REQUESTS_MAX;
    f->limit_queued = f->limit_queued != 0 ? f->limit_queued : FLOOD_QUEUED_MAX;
    f->limit_ring = f->limit_ring != 0 ? f->limit_ring : FLOOD_RING_MAX;
    f->limit_waiting = f->limit_waiting != 0 ? f->limit_waiting : FLOOD_WAITING_MAX;
}

static bool is_refused_after_pause(const struct sim *s, const struct rpc_reply *r)
{
    struct kv_bytes text;

    return s->counts.age_pauses != 0 &&
           rpc_error_read(r->error_text, &text) == KV_EBUSY &&
           kv_bytes_equal(text, kv_bytes_str(PAUSE_REFUSAL_TEXT));
}

void flood_judge(struct sim *s, const struct sim_client *c, const struct rpc_reply *r)
{
    if (!priority_is_of_lease(c->method)) {
        return;
    }
    s->counts.flood_leases += (s->swarm.kinds >> KINDS_flood & 1) != 0 && r->error == 0;
    /* A failed allocation, a wrong clock and a long pause also cause BUSY. */
    if (r->error == KV_EBUSY && s->swarm.f.memory_every_ms == 0 &&
        !is_refused_after_pause(s, r) &&
        ask_detail(r).cause != RPC_CAUSE_ATTEMPT_AHEAD) {
        judge_fail(&s->judge, JUDGE_FLOOD, "node %u answers %s with %.*s", c->node,
                   rpc_method_name(c->method), (int)r->error_text.len,
                   (const char *)r->error_text.data);
    }
}

static bool flooder_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    uint32_t count = (uint32_t)prng_between(&c->prng, FLOOD_WAVE_MIN, FLOOD_WAVE_MAX);
    struct flooder *f = c->own;
    char key[ASK_NAME_BYTES];
    struct rpc_request q;

    ask_begin(s, c, &q, RPC_KV_PUT, LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS;
    f->first = c->msgid;
    f->open = UINT64_MAX >> (FLOOD_WAVE_MAX - count);
    c->msgid += count - 1;
    for (uint32_t i = 0; i < count; i++) {
        uint64_t dice = prng_below(&c->prng, 10);

        rpc_request_init(&q,
                         dice < 6   ? RPC_KV_PUT
                         : dice < 9 ? RPC_KV_GET
                                    : RPC_KV_COUNT,
                         f->first + i);
        snprintf(key, sizeof key, "wave-%u",
                 (unsigned)prng_below(&c->prng, FLOOD_KEYS));
        q.key = q.value = q.begin = kv_bytes_str(key);
        q.end = kv_bytes_str("wave.");
        rpc_request_encode(b, &q);
    }
    s->counts.flood_waves++;
    ask_tell(s, c);
    return true;
}

static void flooder_answer(struct sim *s, struct sim_client *c, struct kv_bytes message)
{
    struct flooder *f = c->own;
    struct kv_bytes tail, text;
    uint32_t msgid = 0;

    if (rpc_response_split(message, &msgid, &tail) != 0 ||
        msgid - f->first >= FLOOD_WAVE_MAX ||
        (f->open >> (msgid - f->first) & 1) == 0) {
        sim_fail(s, "node %u answered request %u, which is not open", c->node, msgid);
        return;
    }
    f->open &= ~((uint64_t)1 << (msgid - f->first));
    s->counts.flood_refused += rpc_tail_error(tail, &text) == KV_EBUSY;
}

static bool flooder_hear(struct sim *s, struct sim_client *c, struct kv_bytes *io)
{
    const struct flooder *f = c->own;
    struct scan scan;
    size_t used;

    while (io->len > 0) {
        scan_init(&scan, &scan_limits_response);
        if (scan_feed(&scan, io->data, io->len, &used) != 0) {
            return false;
        }
        flooder_answer(s, c, kv_bytes(io->data, used));
        *io = kv_bytes(io->data + used, io->len - used);
    }
    if (f->open == 0) {
        ask_finish(s, c, LINEAR_OK, 0);
    }
    return f->open == 0;
}

static void flooder_open(struct sim *s, struct sim_client *c)
{
    (void)s;
    c->own = kv_mem_zalloc(sizeof(struct flooder));
    KV_ASSERT(c->own != NULL);
}

const struct client_kind kind_flood = {
    .open = flooder_open, .choose = flooder_choose, .hear = flooder_hear};
