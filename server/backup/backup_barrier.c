/* server/backup/backup_barrier.c - the rounds of cluster.moment. */
#include "server/backup/backup_barrier.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/token.h"
#include "server/apply/fields.h"
#include "server/cluster/bootstrap.h"
#include "server/request/fanout.h"
#include "server/request/reply.h"

struct barrier_group {
    struct fanout_part base;
    uint64_t ticket; /* Identifies the group's hold; 0 if none is known. */
};

/* Allocated in the request's arena. */
struct barrier {
    struct fanout fanout; /* Its deadline applies to the current round. */
    enum moment_round round;
    group_id failed; /* The first group that did not confirm; 0 if none. */
    uint8_t body[MOMENT_ASK_BYTES];
    uint64_t revs[KV_GROUPS_MAX]; /* By group id. */
    uint8_t token[KV_TOKEN_BYTES_MAX];
};

static bool group_prepare(void *state, void *part, struct rpc_request *q)
{
    struct barrier *m = state;
    const struct barrier_group *g = part;

    rpc_request_init(q, RPC_MOMENT_HOLD, 0);
    (void)fields_put_u64(fields_put_u8(m->body, m->round), g->ticket);
    q->value = kv_bytes(m->body, sizeof m->body);
    return m->round != MOMENT_END || g->ticket != 0;
}

static bool group_gather(void *state, void *part, const struct rpc_reply *reply)
{
    struct barrier *m = state;
    struct barrier_group *g = part;
    bool is_confirmed = reply->error == 0 && reply->found;
    bool has_moved = reply->at.version != g->base.version;

    if ((!is_confirmed || has_moved) && m->failed == 0) {
        m->failed = g->base.group;
    }
    if (!is_confirmed) {
        return false;
    }
    if (m->round == MOMENT_HOLD) {
        g->ticket = reply->rev;
    } else if (m->round == MOMENT_READ) {
        m->revs[g->base.group] = reply->at.rev;
    }
    return false;
}

static void answer(struct node *n, struct barrier *m)
{
    struct reply_result r = {.at = {.group = m->failed, .node = n->config.id},
                             .found = m->failed == 0};

    if (r.found) {
        r.value = kv_bytes(m->token, token_pack(token_fold(bootstrap_cluster(n)),
                                                m->revs, KV_GROUPS_MAX, m->token));
    }
    reply_result(m->fanout.req, &r);
}

static void round_finish(void *state)
{
    struct barrier *m = state;
    struct fanout *f = &m->fanout;
    struct node *n = f->node;

    /* After LOOK, an error only sets `failed`: the holds must still be released. */
    if (m->round == MOMENT_LOOK && f->error.code != 0) {
        reply_error(f->req, f->error.code, "%s", f->error.text);
        return;
    }
    if (m->round == MOMENT_END || (m->round == MOMENT_LOOK && m->failed != 0)) {
        answer(n, m);
        return;
    }
    if (m->round == MOMENT_LOOK) {
        f->deadline_ms = KV_MIN(f->deadline_ms, n->now_ms + f->req->rpc.count);
        m->round = MOMENT_HOLD;
    } else if (m->round == MOMENT_HOLD && m->failed == 0) {
        m->round = MOMENT_READ;
    } else {
        m->round = MOMENT_END;
    }
    fanout_round(f);
}

static const struct fanout_ops barrier_ops = {
    .state_bytes = sizeof(struct barrier),
    .part_bytes = sizeof(struct barrier_group),
    .prepare = group_prepare,
    .gather = group_gather,
    .finish = round_finish,
};

/* Returns false if it has completed `req` with an error. */
static bool validate_or_reply(const struct node *n, struct request *req)
{
    if (req->rpc.count == 0 || req->rpc.count > KV_MOMENT_HOLD_MS_MAX) {
        reply_error(req, KV_EBADREQUEST,
                    "cluster.moment: the write pause must be 1 to %d ms",
                    KV_MOMENT_HOLD_MS_MAX);
    } else if (req->rpc.options.layout < n->map.layout) {
        reply_error(
            req, KV_ECOMPACTED,
            "cluster.moment: slots have moved between groups since layout %llu; "
            "start the backup again",
            (unsigned long long)req->rpc.options.layout);
    } else if (req->rpc.options.layout > n->map.layout) {
        reply_error(req, KV_EBUSY,
                    "cluster.moment: node %u does not know layout %llu yet; try again",
                    n->config.id, (unsigned long long)req->rpc.options.layout);
    } else {
        return true;
    }
    return false;
}

void backup_barrier_submit(struct node *n, struct request *req)
{
    struct barrier *m;

    if (fanout_admit(n, req) == REQUEST_TAKEN) {
        return;
    }
    if (!validate_or_reply(n, req)) {
        return;
    }
    m = fanout_new(&barrier_ops, req, &req->arena);
    if (m == NULL) {
        reply_error(req, KV_EBUSY, "no memory for the backup barrier; try again");
        return;
    }
    m->round = MOMENT_LOOK;
    fanout_round(&m->fanout);
}
