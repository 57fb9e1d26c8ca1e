/* server/cluster/leader_cache.c - keeps the newest word on each group's leader; tells
 * it. */
#include "server/cluster/leader_cache.h"

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/base/step_size.h"
#include "rpc/leaders.h"
#include "common/util/idmap.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/request/conn.h"
#include "server/request/router.h"

/* A connection that wants to hear. */
struct listener {
    uint64_t conn;
    uint64_t heard; /* It has been told all up to this number. */
};

/* What is known of a group's leader. */
struct known {
    uint32_t node;  /* 0: nobody leads, or it is in doubt. */
    raft_term term; /* Of the last leader. */
    /* What clients are told. Numbers grow with each change of any group; 0: never. */
    uint64_t told_number;
    raft_term told_term;
    uint32_t told_node;
};

struct leaders {
    struct idmap listeners; /* By connection. */
    uint64_t number;        /* Of the last change. */
    uint32_t cursor;        /* Where the walk over `listeners` goes on. */
    bool is_walking;        /* Some may not have heard all. */
    uint32_t groups_end;    /* All groups that changed are below it. */
    struct known groups[KV_GROUPS_MAX];
};

int leader_cache_new(struct node *n, uint32_t connections_max, struct leaders **out)
{
    struct leaders *ns = kv_mem_zalloc(sizeof *ns);

    (void)n;
    if (ns == NULL || idmap_init(&ns->listeners, connections_max) != 0) {
        kv_mem_free(ns);
        return KV_ENOMEM;
    }
    *out = ns;
    return 0;
}

void leader_cache_free(struct leaders *ns)
{
    struct listener *l;
    uint32_t cursor = 0;

    if (ns == NULL) {
        return;
    }
    while ((l = idmap_next(&ns->listeners, &cursor)) != NULL) {
        kv_mem_free(l);
    }
    idmap_close(&ns->listeners);
    kv_mem_free(ns);
}

static void walk_begin(struct leaders *ns)
{
    ns->is_walking = true;
    ns->cursor = 0;
}

/* ---- who leads ---- */

uint32_t leader_cache_find(const struct node *n, group_id group)
{
    const struct group *g = node_group(n, group);
    uint32_t leader = g == NULL ? 0 : group_leader_node(g);

    if (leader != 0) {
        return leader;
    }
    leader = group < KV_GROUPS_MAX ? n->leaders->groups[group].node : 0;
    /* What others said of this node is not news to it. */
    return leader == n->config.id ? 0 : leader;
}

/* Clients are to hear of a group's leader. */
static void tell_all(struct leaders *ns, group_id group)
{
    struct known *k = &ns->groups[group];

    k->told_number = ++ns->number;
    k->told_term = k->term;
    k->told_node = k->node;
    ns->groups_end = KV_MAX(ns->groups_end, (uint32_t)group + 1);
    walk_begin(ns);
}

/* Takes over what a replica or another node says of the leader. */
static void learn(struct node *n, group_id group, uint32_t leader, raft_term term)
{
    struct known *k = &n->leaders->groups[group];
    bool is_new;

    if (term < k->term || (term == k->term && leader == 0)) {
        return;
    }
    if (leader != 0) {
        /* Only a leader's term is sure to stay: a candidate that dies forgets its own,
         * and may come back to lead an older one. */
        k->term = term;
    }
    is_new = k->node != leader;
    k->node = leader;
    if (is_new) {
        router_new_leader(n, group, leader);
    }
    if (leader != 0 && (is_new || k->told_node != leader)) {
        tell_all(n->leaders, group);
    }
}

void leader_cache_seen(struct node *n, group_id group, uint32_t leader, raft_term term)
{
    if (leader != 0) {
        learn(n, group, leader, term);
    } else {
        /* What was said before is no news: only what comes from now on. */
        n->leaders->groups[group].node = 0;
    }
}

void leader_cache_heard(struct node *n, uint32_t from, group_id group, uint32_t leader,
                        raft_term term)
{
    uint32_t known = n->leaders->groups[group].node;

    /* Of its own leadership a node is sure; of others' it only repeats. */
    if (leader == from || known == from || known == 0) {
        learn(n, group, leader, term);
    }
}

void leader_cache_missed(struct node *n, group_id group, uint32_t node, uint32_t other)
{
    struct known *k = &n->leaders->groups[group];

    if (other != 0 && other != node) {
        k->node = other;
    } else if (k->node == node) {
        k->node = 0;
    }
}

/* ---- clients ---- */

void leader_cache_subscribe(struct node *n, uint64_t conn)
{
    struct leaders *ns = n->leaders;
    struct listener *l = idmap_find(&ns->listeners, conn);

    if (l != NULL) {
        return;
    }
    l = kv_mem_zalloc(sizeof *l);
    if (l == NULL) {
        return;
    }
    l->conn = conn;
    if (idmap_add(&ns->listeners, conn, l) != 0) {
        kv_mem_free(l);
        return;
    }
    walk_begin(ns);
}

bool leader_cache_is_subscribed(const struct node *n, uint64_t conn)
{
    return idmap_find(&n->leaders->listeners, conn) != NULL;
}

void leader_cache_conn_closed(struct node *n, uint64_t conn)
{
    kv_mem_free(idmap_remove(&n->leaders->listeners, conn));
}

/* Appends what the listener has not heard. */
static void tell(const struct leaders *ns, struct listener *l, struct buf *b)
{
    size_t mark = buf_mark(b);
    uint32_t count = 0;

    for (uint32_t i = 0; i < ns->groups_end; i++) {
        count += ns->groups[i].told_number > l->heard;
    }
    if (count == 0) {
        return;
    }
    rpc_leaders_begin(b, count);
    for (uint32_t i = 0; i < ns->groups_end; i++) {
        const struct rpc_leader leader = {.group = i,
                                          .node = ns->groups[i].told_node,
                                          .term = ns->groups[i].told_term};

        if (ns->groups[i].told_number > l->heard) {
            rpc_leaders_add(b, &leader);
        }
    }
    if (b->error != 0) {
        b->error = 0; /* No room beside what waits there: it hears the next time. */
        buf_rewind(b, mark);
        return;
    }
    l->heard = ns->number;
}

void leader_cache_flush(struct node *n)
{
    struct leaders *ns = n->leaders;
    struct listener *l = NULL;

    for (uint32_t told = 0; ns->is_walking && told < step_size(LEADERS_TURN_CONNS);) {
        struct buf *b;

        l = idmap_next(&ns->listeners, &ns->cursor);
        if (l == NULL) {
            ns->is_walking = false;
            return;
        }
        if (l->heard == ns->number) {
            continue;
        }
        b = conn_notify_begin(n, l->conn);
        if (b != NULL) {
            tell(ns, l, b);
            told++;
        }
    }
}

/* Now, while some have still to be told; else UINT64_MAX. */
uint64_t leader_cache_deadline_ms(const struct node *n)
{
    return n->leaders->is_walking ? n->now_ms : UINT64_MAX;
}
