/* server/redis/redis_cluster.c - the topology shown to Redis Cluster and Sentinel
 * clients.
 *
 * Any node serves any key, so the topology only spreads the clients: each reachable
 * node appears as a master without replicas that owns one range of slots. The ring's
 * real ranges would number thousands. For Sentinel, each node names itself as the
 * master.
 *
 * Some Sentinel clients, such as JedisSentinelPool, change nodes only on a
 * +switch-master message. Any node may be some client's master, so each node announces
 * each failure of a peer to its own subscribers, once. The new master in the message is
 * the announcing node: that agrees with its reply to SENTINEL, and it is the only node
 * that it knows to reach a majority. */
#include "server/redis/redis_internal.h"

#include <stdio.h>

#include "rpc/slot.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/nodes.h"
#include "server/peer/peers.h"

enum {
    /* A node that is silent this long is omitted; the others share its slots. */
    TOPOLOGY_SILENT_MS = 1500,
    SENTINEL_POLL_MS = 250,
    SENTINEL_CONFIRM_MS = 500,
};

/* The peers that clients may use as their master: all that were reachable and have not
 * been announced since. They are copies, because a removed node leaves the map. */
struct redis_sentinel {
    uint32_t count;
    struct sentinel_peer {
        struct map_node node;
        uint64_t seen_ms; /* When it was last reachable, or a majority was not. */
    } peers[KV_NODES_MAX];
};

struct topology {
    const struct map_node *nodes[KV_NODES_MAX];
    uint32_t count;
    bool is_up; /* A majority is reachable; otherwise clients must use another node. */
};

void redis_node_name(const struct node *n, uint32_t node, char out[41])
{
    (void)snprintf(out, 41, "%08x%032llx", node,
                   (unsigned long long)bootstrap_cluster_for_clients(n));
}

const struct map_node *redis_own_address(const struct node *n, struct map_node *space)
{
    const struct map_node *m = map_node_find(&n->map, n->config.id);
    const struct node_address *own = node_address_find(n, n->config.id);

    *space = (struct map_node){.id = n->config.id};
    if (own != NULL) {
        memcpy(space->host, own->host, sizeof space->host);
        space->client_port = own->client_port;
    }
    return m != NULL ? m : space;
}

/* Returns the nodes that have been silent for less than `silent_ms`. */
static struct topology topology_within(const struct node *n, uint64_t silent_ms)
{
    struct topology f = {0};
    uint32_t all = 0, reachable = 0;

    for (uint32_t i = 0; n->map_known && i < n->map.nodes_count; i++) {
        const struct map_node *m = &n->map.nodes[i];
        bool counts =
            !m->is_reader && (m->state == MAP_HERE || m->state == MAP_LEAVING);
        bool is_reachable =
            m->state != MAP_JOINING && peers_silent_ms(n, m->id) < silent_ms;

        if (counts) {
            all++;
        }
        if (counts && is_reachable) {
            reachable++;
        }
        if (is_reachable) {
            f.nodes[f.count++] = m;
        }
    }
    f.is_up = 2 * reachable > all;
    return f;
}

static struct topology topology_of(const struct node *n)
{
    return topology_within(n, TOPOLOGY_SILENT_MS);
}

static uint32_t first_slot(const struct topology *f, uint32_t i)
{
    return i * KV_SLOTS / f->count;
}

/* Writes alternating keys and values as a map. */
static void map_of(struct resp_out out, const char *const *texts, size_t count)
{
    resp_list(out, RESP_MAP, count / 2);
    for (size_t i = 0; i < count; i++) {
        resp_str(out, texts[i]);
    }
}

/* ---- CLUSTER ---- */

static void shard_write(struct resp_out out, const struct map_node *m, const char *name)
{
    const char *texts[] = {"id",    name,   "ip",     m->host,  "endpoint",
                           m->host, "role", "master", "health", "online"};

    resp_str(out, "nodes");
    resp_list(out, RESP_ARRAY, 1);
    resp_list(out, RESP_MAP, KV_ARRAY_COUNT(texts) / 2 + 2);
    for (size_t i = 0; i < KV_ARRAY_COUNT(texts); i++) {
        resp_str(out, texts[i]);
    }
    resp_str(out, "port");
    resp_int(out, m->client_port);
    resp_str(out, "replication-offset");
    resp_int(out, 0);
}

/* SLOTS, SHARDS */
static void cluster_ranges(struct redis_call *c, const struct topology *f,
                           bool as_shards)
{
    char name[41];

    resp_list(c->out, RESP_ARRAY, f->count);
    for (uint32_t i = 0; i < f->count; i++) {
        redis_node_name(c->n, f->nodes[i]->id, name);
        if (as_shards) {
            resp_list(c->out, RESP_MAP, 2);
            resp_str(c->out, "slots");
        }
        resp_list(c->out, RESP_ARRAY, as_shards ? 2 : 3);
        resp_int(c->out, first_slot(f, i));
        resp_int(c->out, first_slot(f, i + 1) - 1);
        if (as_shards) {
            shard_write(c->out, f->nodes[i], name);
        } else {
            resp_list(c->out, RESP_ARRAY, 3);
            resp_str(c->out, f->nodes[i]->host);
            resp_int(c->out, f->nodes[i]->client_port);
            resp_str(c->out, name);
        }
    }
}

static void cluster_nodes(struct redis_call *c, const struct topology *f)
{
    char name[41];

    for (uint32_t i = 0; i < f->count; i++) {
        const struct map_node *m = f->nodes[i];

        redis_node_name(c->n, m->id, name);
        buf_printf(c->out.buf, "%s %s:%u@%u %smaster - 0 0 %u connected %u-%u\n", name,
                   m->host, m->client_port, m->peer_port,
                   m->id == c->n->config.id ? "myself," : "", m->id, first_slot(f, i),
                   first_slot(f, i + 1) - 1);
    }
    redis_reply_text(c);
}

static void cluster_info(struct redis_call *c, const struct topology *f)
{
    int slots_ok = f->is_up ? KV_SLOTS : 0;

    buf_printf(
        c->out.buf,
        "cluster_state:%s\r\ncluster_slots_assigned:%d\r\ncluster_slots_ok:%d\r\n"
        "cluster_slots_pfail:0\r\ncluster_slots_fail:%d\r\ncluster_known_nodes:%u\r\n"
        "cluster_size:%u\r\ncluster_current_epoch:%llu\r\ncluster_my_epoch:%u\r\n",
        f->is_up ? "ok" : "fail", KV_SLOTS, slots_ok, KV_SLOTS - slots_ok, f->count,
        f->count, (unsigned long long)c->n->map.epoch, c->n->config.id);
    redis_reply_text(c);
}

void redis_cmd_cluster(struct redis_call *c)
{
    static const char *const changes[] = {"meet",     "addslots",  "addslotsrange",
                                          "delslots", "setslot",   "failover",
                                          "forget",   "replicate", "reset"};
    struct topology f = topology_of(c->n);
    bool shows = redis_sub_is(c, "slots", 2) || redis_sub_is(c, "shards", 2) ||
                 redis_sub_is(c, "nodes", 2);
    char name[41];

    for (size_t i = 0; i < KV_ARRAY_COUNT(changes); i++) {
        if (resp_is(c->a.v[1], changes[i])) {
            redis_cmd_replicate(c);
            return;
        }
    }
    if (strcmp(c->s->library, "SE.Redis") == 0) {
        /* StackExchange.Redis rejects SELECT if the server is a cluster. */
        resp_error(c->out, "ERR This instance has cluster support disabled");
    } else if (shows && !f.is_up) {
        /* The error word is doubled, because one client strips it before matching. */
        resp_error(
            c->out,
            "CLUSTERDOWN CLUSTERDOWN this node cannot reach a majority of the nodes; "
            "connect to another node");
    } else if (redis_sub_is(c, "nodes", 2)) {
        cluster_nodes(c, &f);
    } else if (shows) {
        cluster_ranges(c, &f, resp_is(c->a.v[1], "shards"));
    } else if (redis_sub_is(c, "info", 2)) {
        cluster_info(c, &f);
    } else if (redis_sub_is(c, "myid", 2)) {
        redis_node_name(c->n, c->n->config.id, name);
        resp_str(c->out, name);
    } else if (redis_sub_is(c, "keyslot", 3)) {
        resp_int(c->out, slot_of(c->a.v[2]));
    } else {
        redis_refuse_subcommand(c);
    }
}

/* ---- SENTINEL ---- */

static void sentinel_remember(struct redis_sentinel *s, const struct map_node *m,
                              uint64_t now_ms)
{
    uint32_t i = 0;

    while (i < s->count && s->peers[i].node.id != m->id) {
        i++;
    }
    if (i < KV_NODES_MAX) {
        s->peers[i] = (struct sentinel_peer){*m, now_ms};
        s->count = KV_MAX(s->count, i + 1);
    }
}

static void sentinel_announce(struct redis *frontend, const struct map_node *failed)
{
    struct map_node space;
    const struct map_node *own = redis_own_address(frontend->node, &space);
    char text[2 * KV_HOST_BYTES_MAX + 32];

    (void)snprintf(text, sizeof text, "mymaster %s %u %s %u", failed->host,
                   failed->client_port, own->host, own->client_port);
    (void)redis_deliver_here(frontend, kv_bytes_str(REDIS_SWITCH_CHANNEL),
                             kv_bytes_str(text));
}

/* To an isolated node its peers fall silent one after the other, and after the
 * partition they return one after the other. A peer therefore counts as failed only if
 * a majority was heard at least SENTINEL_CONFIRM_MS after it became unreachable. */
void redis_sentinel_tick(struct redis *frontend)
{
    const struct node *n = frontend->node;
    struct topology f = topology_of(n);
    bool was_paused = n->now_ms - frontend->sentinel_next_ms > SENTINEL_POLL_MS;
    struct redis_sentinel *s;

    if (!redis_deliver_here(frontend, kv_bytes_str(REDIS_SWITCH_CHANNEL),
                            kv_bytes(NULL, 0))) {
        /* Nobody is subscribed any more. The next subscription restarts the timer. */
        frontend->sentinel_next_ms = UINT64_MAX;
        kv_mem_free(frontend->sentinel);
        frontend->sentinel = NULL;
        return;
    }
    frontend->sentinel_next_ms = n->now_ms + SENTINEL_POLL_MS;
    if (frontend->sentinel == NULL) {
        frontend->sentinel = kv_mem_zalloc(sizeof *s);
    }
    s = frontend->sentinel;
    if (s == NULL) {
        return;
    }
    for (uint32_t i = 0; i < f.count; i++) {
        if (f.nodes[i]->id != n->config.id) {
            sentinel_remember(s, f.nodes[i], n->now_ms);
        }
    }
    for (uint32_t i = s->count; i > 0; i--) {
        struct sentinel_peer *p = &s->peers[i - 1];
        uint64_t confirm_ms = p->seen_ms + SENTINEL_POLL_MS + SENTINEL_CONFIRM_MS;

        if (!f.is_up || was_paused || n->phase != NODE_RUNNING) {
            /* The silence may be this node's own fault, so it does not count. */
            p->seen_ms = n->now_ms;
        } else if (n->now_ms > confirm_ms &&
                   topology_within(n, n->now_ms - confirm_ms).is_up) {
            sentinel_announce(frontend, &p->node);
            *p = s->peers[--s->count];
        }
    }
}

static void sentinel_describe(struct redis_call *c, const struct map_node *m,
                              const char *name, const char *flags, uint32_t others)
{
    char port[RESP_NUMBER_BYTES], count[RESP_NUMBER_BYTES], id[41];
    const char *texts[] = {"name",
                           name,
                           "ip",
                           m->host,
                           "port",
                           port,
                           "runid",
                           id,
                           "flags",
                           flags,
                           "num-slaves",
                           "0",
                           "num-other-sentinels",
                           count,
                           "quorum",
                           "1"};

    (void)snprintf(port, sizeof port, "%u", m->client_port);
    (void)snprintf(count, sizeof count, "%u", others);
    redis_node_name(c->n, m->id, id);
    map_of(c->out, texts, KV_ARRAY_COUNT(texts));
}

void redis_cmd_sentinel(struct redis_call *c)
{
    struct topology f = topology_of(c->n);
    struct map_node space;
    const struct map_node *own = redis_own_address(c->n, &space);
    uint32_t others = f.count - KV_MIN(f.count, 1u);
    char port[RESP_NUMBER_BYTES];
    size_t count = 0;

    if (redis_sub_is(c, "get-master-addr-by-name", 3) && !f.is_up) {
        resp_nil_array(c->out);
    } else if (redis_sub_is(c, "get-master-addr-by-name", 3)) {
        resp_list(c->out, RESP_ARRAY, 2);
        resp_str(c->out, own->host);
        resp_bulk(c->out, resp_print_int(own->client_port, port));
    } else if (redis_sub_is(c, "masters", 2) || redis_sub_is(c, "master", 3)) {
        if (c->a.count == 2) {
            resp_list(c->out, RESP_ARRAY, 1);
        }
        sentinel_describe(c, own, "mymaster", f.is_up ? "master" : "master,s_down",
                          others);
    } else if (redis_sub_is(c, "sentinels", 3)) {
        for (uint32_t i = 0; i < f.count; i++) {
            if (f.nodes[i] != own) {
                sentinel_describe(c, f.nodes[i], f.nodes[i]->host, "sentinel", others);
                count++;
            }
        }
        resp_list_before(c->out, 0, RESP_ARRAY, count);
    } else if (redis_sub_is(c, "replicas", 3) || redis_sub_is(c, "slaves", 3)) {
        resp_list(c->out, RESP_ARRAY, 0);
    } else {
        redis_refuse_subcommand(c);
    }
}
