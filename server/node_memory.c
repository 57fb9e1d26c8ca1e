/* server/node_memory.c - lists what the parts of a node hold. */
#include "server/node_memory.h"

#include "server/feature/group_retry.h"
#include "server/group/group_internal.h"
#include "server/history/history_disk.h"
#include "server/http/http_internal.h"
#include "server/lock/lock_memory.h"
#include "server/peer/peers_parts.h"
#include "server/redis/redis_internal.h"
#include "server/request/conn_internal.h"
#include "server/request/router.h"
#include "server/watch/watch.h"
#include "server/watch/watch_parts.h"
#include "storage/state_memory.h"

static void group_add(const struct group *g, struct memory_usage *u)
{
    memory_add(u, MEMORY_GROUPS, g);
    memory_add(u, MEMORY_GROUPS, g->raft_memory);
    memory_add(u, MEMORY_GROUPS, g->ring);
    memory_add(u, MEMORY_GROUPS, g->pending.hashes);
    memory_add_arena(u, MEMORY_GROUPS, &g->records_arena);
    memory_add_arena(u, MEMORY_GROUPS, &g->ahead_arena);
    memory_add_arena(u, MEMORY_GROUPS, &g->batch);
    memory_add_arena(u, MEMORY_GROUPS, &g->apply.scratch);
    state_memory_add(g->st, u);
    log_tail_memory_add(&g->tail, u);
    history_memory_add(&g->history, u);
    lock_memory_add(g, u);
    group_retry_memory_add(g, u);
}

static void conns_add(const struct conns *cs, struct memory_usage *u)
{
    const struct conn *c;
    uint32_t cursor = 0;

    memory_add(u, MEMORY_CONNECTIONS, cs->table.cells);
    memory_add_buf(u, MEMORY_CONNECTIONS, &cs->response);
    for (uint32_t i = 0; i < cs->spare_count; i++) {
        memory_add_buf(u, MEMORY_CONNECTIONS, &cs->spare[i]);
    }
    while ((c = idmap_next(&cs->table, &cursor)) != NULL) {
        memory_add(u, MEMORY_CONNECTIONS, c);
        if (c->session != c) { /* MessagePack-RPC has no session of its own. */
            memory_add(u, MEMORY_CONNECTIONS, c->session);
        }
        memory_add_buf(u, MEMORY_CONNECTIONS, &c->in);
        memory_add_buf(u, MEMORY_CONNECTIONS, &c->rest);
        memory_add_buf(u, MEMORY_CONNECTIONS, &c->out);
    }
}

/* A Redis connection has buffers of its own, for commands and for their replies. */
static void redis_add(const struct redis *r, struct memory_usage *u)
{
    memory_add_arena(u, MEMORY_CONNECTIONS, &r->scratch);
    for (uint32_t i = 0; i < r->inputs_count; i++) {
        memory_add_buf(u, MEMORY_CONNECTIONS, &r->inputs[i]);
    }
    for (const struct redis_session *s = redis_session_first(r); s != NULL;
         s = redis_session_next(s)) {
        memory_add_buf(u, MEMORY_CONNECTIONS, &s->in);
        memory_add_buf(u, MEMORY_CONNECTIONS, &s->multi);
        memory_add_buf(u, MEMORY_CONNECTIONS, &s->fetched);
        memory_add_buf(u, MEMORY_CONNECTIONS, &s->joined);
        for (const struct redis_part *p = s->head; p != NULL; p = p->next) {
            memory_add(u, MEMORY_REQUESTS, p);
            memory_add_buf(u, MEMORY_REQUESTS, &p->body);
            memory_add_buf(u, MEMORY_REQUESTS, &p->replies);
        }
    }
}

static void http_add(const struct http *h, struct memory_usage *u)
{
    memory_add_buf(u, MEMORY_CONNECTIONS, &h->message);
    memory_add_buf(u, MEMORY_CONNECTIONS, &h->spare);
    memory_add_buf(u, MEMORY_CONNECTIONS, &h->body);
    for (const struct http_session *s = http_session_first(h); s != NULL;
         s = http_session_next(s)) {
        memory_add_buf(u, MEMORY_CONNECTIONS, &s->held);
    }
}

static void peers_add(const struct peers *ps, struct memory_usage *u)
{
    const struct link *l;
    uint32_t cursor = 0;

    memory_add(u, MEMORY_PEERS, ps);
    memory_add_arena(u, MEMORY_PEERS, &ps->arena);
    memory_add_arena(u, MEMORY_PEERS, &ps->arena_out);
    for (const struct peer *p = ps->peers; p < ps->peers + STORE_NODES_MAX; p++) {
        memory_add_buf(u, MEMORY_PEERS, &p->out.msgs);
        memory_add_buf(u, MEMORY_PEERS, &p->out.frames);
        memory_add_buf(u, MEMORY_PEERS, &p->control_out.msgs);
        memory_add_buf(u, MEMORY_PEERS, &p->control_out.frames);
    }
    while ((l = idmap_next(&ps->links, &cursor)) != NULL) {
        memory_add(u, MEMORY_PEERS, l);
        memory_add_buf(u, MEMORY_PEERS, &l->in);
    }
}

static void watches_add(const struct watches *ws, struct memory_usage *u)
{
    memory_add(u, MEMORY_WATCHES, ws);
    memory_add(u, MEMORY_WATCHES, ws->table.cells);
    memory_add(u, MEMORY_WATCHES, ws->by_conn.cells);
    memory_add(u, MEMORY_WATCHES, ws->polls.cells);
    memory_add(u, MEMORY_WATCHES, ws->asks.cells);
    memory_add(u, MEMORY_WATCHES, ws->tickets.cells);
    memory_add(u, MEMORY_WATCHES, ws->index.buckets);
    memory_add_bytes(u, MEMORY_WATCHES,
                     ws->stats.bytes + ws->feeds_bytes + ws->tickets_bytes);
}

void node_memory_add(struct node *n, struct memory_usage *u)
{
    for (uint32_t id = 0; id < n->groups_end; id++) {
        if (n->groups[id] != NULL) {
            group_add(n->groups[id], u);
        }
    }
    for (const struct conns *cs = n->conns; cs != NULL; cs = cs->next) {
        conns_add(cs, u);
    }
    if (n->redis != NULL) {
        redis_add(n->redis, u);
    }
    if (n->http != NULL) {
        http_add(n->http, u);
    }
    peers_add(n->peers, u);
    watches_add(n->watches, u);
    history_disk_memory_add(n->history_disk, u);
    request_pool_memory_add(n->requests, u);
    router_memory_add(n->router, u);
    if (n->store->ops->memory_add != NULL) {
        n->store->ops->memory_add(n->store, u);
    }
}
