/* server/request/count.c - asks every group for its steps, adds up, answers once. */
#include "server/request/count.h"

#include "common/base/err.h"
#include "server/node_parts.h"
#include "server/request/subrequest.h"
#include "server/request/reply.h"
#include "server/request/admission.h"

/* One group's way through the range. */
struct count_part {
    struct count *count;
    group_id group;
    struct rpc_at where; /* Of its last step. */
    bool is_asked;       /* A step is under way. */
    bool is_done;        /* The range ends here. */
    size_t next_len;
    uint8_t next[KV_BOUND_BYTES_MAX]; /* Where the next step begins. */
};

/* A count under way; lives in the request's arena, until its last step ended. */
struct count {
    struct node *node;
    struct request *parent;
    uint32_t asked; /* Steps under way. */
    bool is_asking; /* Steps are being sent: what ends meanwhile is looked at after. */
    struct count_part *parts;
    uint32_t parts_count;
    uint64_t keys;
    int code; /* Of the first step that failed. */
    char text[KV_ERROR_TEXT_MAX + 1];
};

enum {
    /* Options that each step has as well. */
    COUNT_PART_OPTIONS = RPC_OPT_BIT(RPC_OPT_level) | RPC_OPT_BIT(RPC_OPT_max_age_ms) |
                         RPC_OPT_BIT(RPC_OPT_token) | RPC_OPT_BIT(RPC_OPT_fence),
};

static void answer(struct count *c)
{
    struct request *parent = c->parent;
    struct rpc_count_result result = {.keys = c->keys, .ats_count = c->parts_count};
    struct rpc_at *ats = arena_zalloc(&parent->arena, c->parts_count * sizeof *ats);
    struct buf b;

    if (c->code != 0) {
        reply_error(parent, c->code, "%s", c->text);
        return;
    }
    for (uint32_t i = 0; ats != NULL && i < c->parts_count; i++) {
        ats[i] = c->parts[i].where;
    }
    if (ats == NULL || !reply_token(parent, ats, c->parts_count, &result.token)) {
        reply_error(parent, KV_EBUSY, "no memory for the answer; try again");
        return;
    }
    result.ats = ats;
    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    rpc_reply_count(&b, 0, &result);
    reply_encoded(parent, &b);
    buf_close(&b);
}

static void part_done(struct node *n, void *owner, const struct rpc_reply *reply);

/* Asks groups that are neither asked nor done; answers when there is none. A loop, not
 * a recursion: a group may answer while it is being asked. */
static void count_step(struct count *c)
{
    const struct rpc_request *whole = &c->parent->rpc;
    struct rpc_request q;

    if (c->is_asking) {
        return;
    }
    rpc_request_init(&q, RPC_KV_COUNT, 0);
    q.end = whole->end;
    q.options = whole->options;
    q.options.has &= COUNT_PART_OPTIONS;
    c->is_asking = true;
    for (uint32_t i = 0; i < c->parts_count && c->code == 0; i++) {
        struct count_part *p = &c->parts[i];

        while (c->code == 0 && !p->is_asked && !p->is_done) {
            q.begin = p->next_len > 0 ? kv_bytes(p->next, p->next_len) : whole->begin;
            p->is_asked = true;
            c->asked++;
            subrequest_group(c->node, p->group, &q, c->parent->deadline_ms, part_done,
                             p);
        }
    }
    c->is_asking = false;
    if (c->asked == 0) {
        answer(c); /* c is gone. */
    }
}

static void part_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct count_part *p = owner;
    struct count *c = p->count;

    (void)n;
    KV_ASSERT(p->is_asked && c->asked > 0);
    p->is_asked = false;
    c->asked--;
    if (reply->error != 0 && c->code == 0) {
        size_t len = KV_MIN(reply->error_detail.len, sizeof c->text - 1);

        c->code = reply->error;
        memcpy(c->text, len > 0 ? reply->error_detail.data : (const uint8_t *)"", len);
    } else if (reply->error == 0) {
        c->keys += reply->count;
        p->where = reply->at;
        p->is_done = !reply->more;
        p->next_len = KV_MIN(reply->next.len, sizeof p->next);
        memcpy(p->next, p->next_len > 0 ? reply->next.data : p->next, p->next_len);
    }
    count_step(c);
}

static struct count *count_make(struct node *n, struct request *req)
{
    struct count *c = arena_zalloc(&req->arena, sizeof *c);
    uint32_t groups = n->map.groups_count;

    if (c == NULL) {
        return NULL;
    }
    c->parts = arena_zalloc(&req->arena, groups * sizeof *c->parts);
    if (c->parts == NULL) {
        return NULL;
    }
    c->node = n;
    c->parent = req;
    for (uint32_t i = 0; i < groups; i++) {
        if (n->map.groups[i].id != MAP_GROUP_META) {
            struct count_part *p = &c->parts[c->parts_count++];

            p->count = c;
            p->group = n->map.groups[i].id;
        }
    }
    return c;
}

void count_submit(struct node *n, struct request *req)
{
    struct count *c;

    if (admission_refuses_bulk(n, req)) {
        return;
    }
    if (!n->map_known) {
        reply_error(req, KV_ENOLEADER, "the cluster has no map yet; waiting: %s",
                    n->waiting_for);
        return;
    }
    c = count_make(n, req);
    if (c == NULL) {
        reply_error(req, KV_EBUSY, "no memory for the parts of the range; try again");
        return;
    }
    request_move(req, REQ_WAITING);
    count_step(c);
}
