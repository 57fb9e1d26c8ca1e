/* server/request/backup_barrier.c - the rounds of cluster.moment, at the asked node. */
#include "server/request/backup_barrier.h"

#include "common/base/bug.h"
#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/token.h"
#include "server/apply/fields.h"
#include "server/cluster/bootstrap.h"
#include "server/node.h"
#include "server/request/subrequest.h"
#include "server/request/reply.h"

struct moment_group {
    struct moment *moment;
    group_id id;
    uint64_t ticket; /* 0: it is not known to hold. */
};

/* Lives in the request's arena, until the last group has answered. */
struct moment {
    struct request *req;
    enum moment_round round;
    uint32_t asked;
    uint64_t until_ms;      /* The deadline of this round. */
    struct rpc_error error; /* Of the first group that LOOK did not find. */
    group_id failed;        /* The first one that did not say yes; 0: none. */
    uint32_t groups_count;
    struct moment_group groups[KV_GROUPS_MAX];
    uint64_t revs[KV_GROUPS_MAX]; /* By id. */
    uint8_t token[KV_TOKEN_BYTES_MAX];
};

static void answer(struct node *n, struct moment *m)
{
    struct reply_result r = {.at = {.group = m->failed, .node = n->config.id},
                             .found = m->failed == 0};

    if (m->error.code != 0) {
        reply_error(m->req, m->error.code, "%s", m->error.text);
        return;
    }
    if (r.found) {
        r.value = kv_bytes(m->token, token_pack(token_fold(bootstrap_cluster(n)),
                                                m->revs, KV_GROUPS_MAX, m->token));
    }
    reply_result(m->req, &r);
}

static void round_begin(struct node *n, struct moment *m, enum moment_round round);

static void asked_one_less(struct node *n, struct moment *m)
{
    KV_ASSERT(m->asked > 0);
    if (--m->asked > 0) {
        return;
    }
    if (m->round == MOMENT_END || m->error.code != 0) {
        answer(n, m);
    } else if (m->round == MOMENT_LOOK) {
        m->until_ms = KV_MIN(m->until_ms, n->now_ms + m->req->rpc.count);
        round_begin(n, m, MOMENT_HOLD);
    } else if (m->round == MOMENT_HOLD && m->failed == 0 && !KV_BUG(n->config, K173)) {
        round_begin(n, m, MOMENT_READ);
    } else {
        round_begin(n, m, MOMENT_END);
    }
}

static void group_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct moment_group *g = owner;
    struct moment *m = g->moment;

    if (reply->error != 0 && m->round == MOMENT_LOOK && m->error.code == 0) {
        (void)rpc_error_set(&m->error, reply->error, "%.*s",
                            (int)reply->error_detail.len,
                            (const char *)reply->error_detail.data);
    }
    if (reply->error != 0 || !reply->found) {
        m->failed = m->failed != 0 ? m->failed : g->id;
    } else if (m->round == MOMENT_HOLD) {
        g->ticket = reply->rev;
    } else if (m->round == MOMENT_READ || KV_BUG(n->config, K173)) {
        m->revs[g->id] = reply->at.rev;
    }
    asked_one_less(n, m);
}

static void round_begin(struct node *n, struct moment *m, enum moment_round round)
{
    uint8_t body[MOMENT_ASK_BYTES];
    struct rpc_request q;

    rpc_request_init(&q, RPC_MOMENT_HOLD, 0);
    q.value = kv_bytes(body, sizeof body);
    m->round = round;
    m->asked = 1; /* Until all are: a group may answer at once. */
    for (uint32_t i = 0; i < m->groups_count; i++) {
        struct moment_group *g = &m->groups[i];

        if (round != MOMENT_END || g->ticket != 0) {
            (void)fields_put_u64(fields_put_u8(body, round), g->ticket);
            m->asked++;
            subrequest_group(n, g->id, &q, m->until_ms, group_done, g);
        }
    }
    asked_one_less(n, m);
}

/* False: it was answered. */
static bool is_taken(const struct node *n, struct request *req)
{
    if (!n->map_known) {
        reply_error(req, KV_ENOLEADER, "the cluster has no map yet; waiting: %s",
                    n->waiting_for);
    } else if (n->map.level < LEVEL_CROSS) {
        reply_error(req, KV_EBADREQUEST,
                    "cluster.moment needs feature level %d, the cluster has %u; run: "
                    "kvctl cluster upgrade",
                    LEVEL_CROSS, n->map.level);
    } else if (req->rpc.count == 0 || req->rpc.count > KV_MOMENT_HOLD_MS_MAX) {
        reply_error(req, KV_EBADREQUEST, "cluster.moment: writes wait for 1 to %d ms",
                    KV_MOMENT_HOLD_MS_MAX);
    } else {
        return true;
    }
    return false;
}

void backup_barrier_submit(struct node *n, struct request *req)
{
    struct moment *m;

    if (!is_taken(n, req)) {
        return;
    }
    m = arena_zalloc(&req->arena, sizeof *m);
    if (m == NULL) {
        reply_error(req, KV_EBUSY, "no memory for the moment; try again");
        return;
    }
    m->req = req;
    m->until_ms = req->deadline_ms;
    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        if (n->map.groups[i].id != MAP_GROUP_META) {
            m->groups[m->groups_count++] =
                (struct moment_group){.moment = m, .id = n->map.groups[i].id};
        }
    }
    request_move(req, REQ_WAITING);
    round_begin(n, m, MOMENT_LOOK);
}
