/* server/cluster/bootstrap.c - stores incarnations and derives the cluster id from
 * them. */
#include "server/cluster/bootstrap.h"

#include <stdio.h>

#include "common/base/err.h"
#include "common/base/hash.h"
#include "rpc/feature_level.h"
#include "server/cluster/cluster_map.h"
#include "server/recovery/rollback_detect.h"
#include "server/recovery/standalone.h"
#include "server/peer/peers.h"
#include "server/node_parts.h"

enum {
    BOOTSTRAP_STORE_MS = 500,     /* Retry delay when the disk is full. */
    BOOTSTRAP_LOG_MS = 10 * 1000, /* Between "waiting" log lines. */
    BOOTSTRAP_NOTE_BYTES = 13,    /* u8 version, u32 replica, u64 epoch. */
    BOOTSTRAP_NOTE_VERSION = 1,
    BOOTSTRAP_MISSING_BYTES = 150, /* Leaves room for the remedy. */
};

static const char note_name[] = "replica";
/* Exists if node.advertises_listen is true; its value is one byte, 1. */
static const char listen_note_name[] = "listen";

static const char standalone_remedy[] =
    ". For a separate cluster, stop kvd and run: kvd --data-dir DIR --standalone";

struct bootstrap {
    uint64_t cluster;             /* The stored id; before that, initial_id. */
    uint64_t initial_id;          /* bootstrap_initial_id() of this configuration. */
    uint64_t reported_id;         /* Id reported by a bootstrapped node, or 0. */
    struct store_identity wanted; /* To be stored; node.identity is durable. */
    bool wanted_dirty;
    bool job_running;
    struct disk_job job;
    raft_id replica;   /* Replica id in `meta`; 0 for an initial node. */
    uint64_t epoch;    /* Of the map that admitted this node. */
    bool replaces;     /* A blank node that waits to be admitted. */
    bool is_taken;     /* The cluster exists already; never bootstrap another. */
    bool is_awaited;   /* See bootstrap_is_awaited(). */
    bool joining;      /* `joins` is stored once the note is durable. */
    bool is_restoring; /* A lost note is being written again. */
    struct store_identity joins;
    uint8_t note[BOOTSTRAP_NOTE_BYTES];
    struct disk_job note_job;
    struct disk_job listen_job;
    uint32_t refused_by; /* See bootstrap_refused(); 0: none. */
    uint64_t removed;    /* Bit i: a map of the cluster lacks config.nodes[i]. */
    uint64_t log_ms;     /* Time of the next "waiting" log line. */
    uint64_t store_ms;   /* Earliest retry after a full disk. */
};

/* ---- lifecycle ---- */

/* A node with a cluster id but without the note is an initial node. */
static int note_load(const struct node *n, struct bootstrap *f)
{
    uint8_t note[BOOTSTRAP_NOTE_BYTES];
    size_t bytes;
    int rc;

    if (n->identity.cluster == 0) {
        return 0;
    }
    rc = n->store->ops->note_load(n->store, note_name, note, sizeof note, &bytes);
    if (rc != 0) {
        return rc == KV_ENOTFOUND ? 0 : rc;
    }
    if (bytes != sizeof note || note[0] != BOOTSTRAP_NOTE_VERSION) {
        return KV_EFORMAT;
    }
    f->replica = kv_get_u32le(note + 1);
    f->epoch = kv_get_u64le(note + 5);
    return 0;
}

int bootstrap_new(const struct node *n, struct bootstrap **out)
{
    struct bootstrap *f = kv_mem_zalloc(sizeof(*f));
    int rc;

    if (f == NULL) {
        return KV_ENOMEM;
    }
    rc = note_load(n, f);
    if (rc != 0) {
        kv_mem_free(f);
        return rc;
    }
    f->wanted = n->identity;
    /* A bootstrap that has begun, and that the others may have finished, continues. */
    f->is_taken = n->config.never_bootstraps && n->config.join == 0 &&
                  n->identity.cluster == 0 && n->identity.peers_count == 0;
    f->initial_id = bootstrap_initial_id(&n->config);
    f->cluster = n->identity.cluster != 0 ? n->identity.cluster : f->initial_id;
    *out = f;
    return 0;
}

void bootstrap_free(struct bootstrap *f)
{
    kv_mem_free(f);
}

static const struct store_peer *peer_in(const struct store_identity *id, uint32_t node)
{
    uint32_t i;

    for (i = 0; i < id->peers_count && i < STORE_NODES_MAX; i++) {
        if (id->peers[i].node == node) {
            return &id->peers[i];
        }
    }
    return NULL;
}

uint64_t bootstrap_cluster(const struct node *n)
{
    return n->bootstrap->cluster;
}

uint64_t bootstrap_initial_id(const struct node_config *c)
{
    char text[KV_HOST_BYTES_MAX + 32];
    uint64_t hash = 0;
    uint32_t i;
    int len;

    len = snprintf(text, sizeof(text), "kvd-cluster-1 groups=%u replicas=%u", c->groups,
                   c->replicas);
    hash = kv_hash64_seed(text, (size_t)len, hash);
    for (i = 0; i < c->nodes_count; i++) {
        const struct node_address *a = &c->nodes[i];

        len = snprintf(text, sizeof(text), "%u=%s:%u:%u", a->id, a->host,
                       a->client_port, a->peer_port);
        hash = kv_hash64_seed(text, (size_t)len, hash);
    }
    return hash | 1; /* 0 means "no cluster id yet". */
}

int bootstrap_clone(struct store *s, const char *name, uint64_t ticket,
                    uint64_t *out_id)
{
    static const char salt[] = "kvd-clone-1";
    struct store_identity id;
    int rc = s->ops->identity_load(s, &id);

    if (rc != 0 || id.cluster == 0) {
        return rc != 0 ? rc : KV_ENOTFOUND;
    }
    id.cluster =
        kv_hash64_seed(name, strlen(name), kv_hash64(salt, sizeof salt - 1)) | 1;
    rc = rollback_detect_declare(s, ticket);
    rc = rc != 0 ? rc : standalone_confirm(s);
    rc = rc != 0 ? rc : s->ops->identity_save(s, &id);
    if (rc == 0) {
        *out_id = id.cluster;
    }
    return rc;
}

uint64_t bootstrap_cluster_for_clients(const struct node *n)
{
    return serving_forbids(n, SERVING_CLIENTS) ? 0 : n->identity.cluster;
}

bool bootstrap_is_ours(const struct node *n, uint64_t cluster)
{
    const struct bootstrap *f = n->bootstrap;

    /* A node that is still bootstrapping sends the initial id. */
    return cluster == f->cluster || cluster == f->initial_id ||
           (f->reported_id != 0 && cluster == f->reported_id);
}

/* Hashes all incarnations, so that every bootstrap produces a different id. */
static uint64_t cluster_id_derive(const struct node *n, const struct store_identity *id)
{
    uint64_t hash = n->bootstrap->initial_id;

    for (uint32_t i = 0; i < n->config.nodes_count; i++) {
        uint32_t node = n->config.nodes[i].id;
        const struct store_peer *p = peer_in(id, node);
        uint64_t pair[2] = {node, p != NULL ? p->incarnation : id->incarnation};

        hash = kv_hash64_seed(pair, sizeof pair, hash);
    }
    return hash | 1;
}

/* ---- membership ---- */

bool bootstrap_cluster_reported(struct node *n, uint32_t node, uint64_t incarnation,
                                uint64_t cluster)
{
    const struct store_peer *p = peer_in(&n->identity, node);

    if (p == NULL || p->incarnation != incarnation) {
        return false;
    }
    n->bootstrap->reported_id = cluster;
    return true;
}

/* Once nodes can be replaced, the map overrides the incarnations stored at
 * bootstrap. */
static enum bootstrap_verdict map_met(const struct node *n, uint32_t node,
                                      uint64_t incarnation)
{
    const struct map_node *m = map_node_find(&n->map, node);

    if (m == NULL) {
        return BOOTSTRAP_FOREIGN;
    }
    return m->incarnation == incarnation ? BOOTSTRAP_KNOWN : BOOTSTRAP_REPLACED;
}

enum bootstrap_verdict bootstrap_met(struct node *n, uint32_t node,
                                     uint64_t incarnation)
{
    struct bootstrap *f = n->bootstrap;
    const struct store_peer *p = peer_in(&n->identity, node);

    if (n->map_known) {
        return map_met(n, node, incarnation);
    }
    if (p != NULL) {
        return p->incarnation == incarnation ? BOOTSTRAP_KNOWN : BOOTSTRAP_REPLACED;
    }
    p = peer_in(&f->wanted, node);
    if (p != NULL && p->incarnation != incarnation && f->joining) {
        return BOOTSTRAP_FOREIGN; /* REPLACED would halt another blank node. */
    }
    if (p != NULL) {
        return p->incarnation == incarnation ? BOOTSTRAP_STORING : BOOTSTRAP_REPLACED;
    }
    /* After bootstrap all initial nodes are stored, so an unknown node is not one of
     * them. */
    if (node_address_find(n, node) == NULL || node == n->config.id ||
        n->identity.cluster != 0 || f->wanted.peers_count >= STORE_NODES_MAX) {
        return BOOTSTRAP_FOREIGN;
    }
    if (f->is_taken && !f->joining) {
        /* Never stored, which also keeps the other nodes from bootstrapping. */
        return BOOTSTRAP_STORING;
    }
    f->wanted.peers[f->wanted.peers_count++] =
        (struct store_peer){.node = node, .incarnation = incarnation};
    f->wanted_dirty = true;
    return BOOTSTRAP_STORING;
}

bool bootstrap_was_met(const struct node *n, uint32_t node, uint64_t incarnation)
{
    const struct store_peer *p = peer_in(&n->identity, node);

    /* A node admitted later copied its list from a map, which may include blank
     * nodes. */
    return p != NULL && n->bootstrap->replica == 0 && p->incarnation == incarnation;
}

/* ---- admission of a blank node ---- */

raft_id bootstrap_replica(const struct node *n)
{
    return n->bootstrap->replica;
}

bool bootstrap_is_blank(const struct node *n)
{
    return n->phase == NODE_FORMING && n->bootstrap->replaces && !n->bootstrap->joining;
}

bool bootstrap_is_awaited(const struct node *n)
{
    return n->bootstrap->is_awaited;
}

uint64_t bootstrap_epoch(const struct node *n)
{
    return n->bootstrap->epoch;
}

void bootstrap_replaces(struct node *n)
{
    struct bootstrap *f = n->bootstrap;

    if (!f->replaces) {
        f->replaces = true;
        f->log_ms = n->now_ms;
    }
}

void bootstrap_refused(struct node *n, uint32_t by)
{
    struct bootstrap *f = n->bootstrap;

    if (f->refused_by == 0) {
        f->refused_by = by;
        f->log_ms = n->now_ms;
    }
}

static void note_done(struct node *n, struct disk_job *job)
{
    struct bootstrap *f = n->bootstrap;

    f->joining = job->result == 0;
    if (job->result == 0) {
        f->wanted = f->joins;
        f->wanted_dirty = true;
    } else if (job->result != KV_ENOSPACE) { /* Else the map is sent again. */
        node_halt(n, job->result, "cannot store node metadata: %s",
                  kv_err_text(job->result));
    }
}

static void note_write(struct node *n, raft_id replica, uint64_t epoch,
                       void (*done)(struct node *n, struct disk_job *job))
{
    struct bootstrap *f = n->bootstrap;

    f->note[0] = BOOTSTRAP_NOTE_VERSION;
    kv_put_u32le(f->note + 1, replica);
    kv_put_u64le(f->note + 5, epoch);
    f->note_job =
        disk_note_job(n->store, note_name, kv_bytes(f->note, sizeof f->note), done);
    disk_submit(n->disk, &f->note_job);
}

static void note_restored(struct node *n, struct disk_job *job)
{
    struct bootstrap *f = n->bootstrap;

    f->is_restoring = false;
    if (job->result == 0) {
        f->replica = kv_get_u32le(f->note + 1);
        f->epoch = kv_get_u64le(f->note + 5);
    } else if (job->result != KV_ENOSPACE) {
        node_halt(n, job->result, "cannot store node metadata: %s",
                  kv_err_text(job->result));
    }
}

bool bootstrap_replica_ensure(struct node *n)
{
    raft_id replica = node_own_replica(n, NODE_META_GROUP);
    struct bootstrap *f = n->bootstrap;

    if (f->replica != 0 || replica == n->config.id) {
        return true;
    }
    if (!f->is_restoring) {
        f->is_restoring = true;
        note_write(n, replica, n->map.epoch, note_restored);
    }
    return false;
}

/* The other nodes have completed the bootstrap with this data directory, and may since
 * have removed a node that it still waits for. */
static void removed_record(struct node *n, const struct map *map)
{
    for (uint32_t i = 0; i < n->config.nodes_count; i++) {
        if (map_node_find(map, n->config.nodes[i].id) == NULL) {
            n->bootstrap->removed |= (uint64_t)1 << i;
        }
    }
}

bool bootstrap_join(struct node *n, const struct map *map)
{
    const struct map_node *self = map_node_find(map, n->config.id);
    struct bootstrap *f = n->bootstrap;

    if (n->phase == NODE_FORMING && self != NULL && n->config.join != 0) {
        nodes_adopt(n, map); /* So that it connects to the leader of `meta`. */
        f->is_awaited = f->is_awaited || (self->state == MAP_JOINING &&
                                          self->incarnation == n->config.join);
    }
    if (n->phase == NODE_FORMING && n->config.join != 0 &&
        (self == NULL || self->incarnation != n->identity.incarnation)) {
        bootstrap_replaces(n);
    }
    if (n->phase == NODE_FORMING && self != NULL && self->state != MAP_JOINING &&
        self->incarnation != n->identity.incarnation) {
        f->is_taken = true; /* Even if the configured nodes would agree. */
        bootstrap_replaces(n);
    }
    if (self != NULL && self->incarnation == n->identity.incarnation &&
        map->cluster == f->reported_id) {
        removed_record(n, map);
    }
    if (n->phase != NODE_FORMING || self == NULL ||
        self->incarnation != n->identity.incarnation || self->meta == self->id) {
        return false; /* As an initial node it would have forgotten its votes. */
    }
    if (f->joining || f->wanted.cluster != 0) {
        return false; /* Already being stored; keep the link. */
    }
    f->joining = true;
    f->replica = self->meta;
    f->epoch = map->epoch;
    f->joins = n->identity;
    f->joins.node = n->config.id;
    f->joins.cluster = map->cluster;
    f->joins.peers_count = 0;
    for (uint32_t i = 0; i < map->nodes_count; i++) {
        if (map->nodes[i].id != n->config.id) {
            f->joins.peers[f->joins.peers_count++] =
                (struct store_peer){map->nodes[i].id, map->nodes[i].incarnation};
        }
    }
    /* Store the note first: with only the cluster id, a restart would open `meta` under
     * the replica id of the lost data directory. */
    note_write(n, f->replica, f->epoch, note_done);
    return true;
}

/* ---- waiting for the other nodes ---- */

/* Describes why this node bootstraps no cluster. Returns false if it does. */
static bool joining_describe(struct node *n)
{
    const struct bootstrap *f = n->bootstrap;

    if (f->replaces && (n->config.join == 0 || f->is_taken)) {
        serving_reason_describe(
            n, SERVING_BOOTSTRAP,
            "this data directory is empty, but the cluster knows node %u with a "
            "different one; mount its disk or, if it is lost, run: kvctl node replace "
            "%u%s",
            n->config.id, n->config.id,
            standalone_would_bootstrap(&n->config) ? standalone_remedy : "");
    } else if (f->replaces) {
        serving_reason_describe(
            n, SERVING_BOOTSTRAP,
            "the cluster has not admitted node %u yet; if this persists, --join "
            "names a node that was removed or has already joined; on a member, run: "
            "kvctl node add %u",
            n->config.id, n->config.id);
    } else if (n->config.join != 0) {
        serving_reason_describe(
            n, SERVING_BOOTSTRAP,
            "to join the cluster: no node in --join has responded; check that they are "
            "running and that --join lists their peer ports");
    } else if (f->refused_by != 0) {
        serving_reason_describe(
            n, SERVING_BOOTSTRAP,
            "node %u belongs to a cluster without this node; check "
            "--initial-cluster, --groups and --replicas, or join that cluster: on "
            "node %u, run: kvctl node add %u",
            f->refused_by, f->refused_by, n->config.id);
    } else if (f->is_taken) {
        serving_reason_describe(
            n, SERVING_BOOTSTRAP,
            "this data directory is empty, but --initial-cluster-state is existing; "
            "mount the disk or start the other nodes; to bootstrap, set it to new");
    } else {
        return false;
    }
    return true;
}

/* Describes the wait by the missing nodes and the first known cause. */
static void waiting_describe(struct node *n)
{
    char missing[BOOTSTRAP_MISSING_BYTES] = "";
    const char *trouble = "";

    if (joining_describe(n)) {
        return;
    }
    for (uint32_t i = 0; i < n->config.nodes_count; i++) {
        const struct node_address *a = &n->config.nodes[i];
        size_t used = strlen(missing), left = sizeof missing - used;

        if (a->id == n->config.id ||
            (peer_in(&n->identity, a->id) != NULL && peers_is_confirmed(n, a->id))) {
            continue;
        }
        trouble = trouble[0] != '\0' ? trouble : peers_trouble(n, a->id);
        if (snprintf(missing + used, left, " node %u (%s:%u)", a->id, a->host,
                     a->peer_port) >= (int)left) {
            memcpy(missing + sizeof missing - sizeof "...", "...", sizeof "...");
        }
    }
    if (standalone_is_listening(n)) {
        trouble = "checking that no cluster expects this node";
    } else if (missing[0] == '\0') {
        trouble = "storing the member list";
    } else if (trouble[0] == '\0') {
        trouble =
            "start them with the same --initial-cluster, and open their peer ports. "
            "If one will never start, list only the others; to rebuild lost data, "
            "see: kvctl help restore";
    }
    serving_reason_describe(n, SERVING_BOOTSTRAP, "to bootstrap the cluster:%s%s %s",
                            missing, missing[0] == '\0' ? "" : ";", trouble);
}

static bool all_nodes_confirmed(const struct node *n)
{
    uint32_t i;

    if (n->config.join != 0) {
        return false; /* A node with --join never bootstraps. */
    }
    for (i = 0; i < n->config.nodes_count; i++) {
        uint32_t id = n->config.nodes[i].id;

        if (id != n->config.id && (n->bootstrap->removed >> i & 1) == 0 &&
            (peer_in(&n->identity, id) == NULL || !peers_is_confirmed(n, id))) {
            return false;
        }
    }
    return true;
}

static void listen_note_done(struct node *n, struct disk_job *job)
{
    /* Else retried after a restart. */
    if (job->result != 0 && job->result != KV_ENOSPACE) {
        node_halt(n, job->result, "cannot store node metadata: %s",
                  kv_err_text(job->result));
    }
}

/* Records that the map has the host on which this added node listens. */
static void listen_note_write(struct node *n)
{
    struct disk_job *job = &n->bootstrap->listen_job;
    const char *mapped = n->routes[node_position(n, n->config.id)].mapped.host;

    for (uint32_t i = 0; i < n->config.nodes_count; i++) {
        if (n->config.nodes[i].id == n->config.id &&
            strcmp(n->config.nodes[i].host, mapped) == 0) {
            n->advertises_listen = true;
            *job = disk_note_job(n->store, listen_note_name, kv_bytes_str("\1"),
                                 listen_note_done);
            disk_submit(n->disk, job);
        }
    }
}

void bootstrap_flush(struct node *n)
{
    struct bootstrap *f = n->bootstrap;
    bool is_claimed = standalone_flush(n);

    if (n->phase == NODE_RUNNING && n->config.join != 0 && !n->advertises_listen) {
        listen_note_write(n);
    }
    if (n->phase != NODE_FORMING) {
        return;
    }
    if (is_claimed) {
        f->is_taken = true;
        bootstrap_replaces(n);
    }
    if (f->wanted.node == 0) {
        f->wanted.node = n->config.id;
        f->wanted_dirty = true;
    }
    if (f->wanted.cluster == 0 && !f->joining && all_nodes_confirmed(n) &&
        !f->is_taken && !standalone_is_listening(n)) {
        f->wanted.cluster =
            f->reported_id != 0 ? f->reported_id : cluster_id_derive(n, &f->wanted);
        f->wanted_dirty = true;
    }
    if (f->wanted_dirty && !f->job_running && n->now_ms >= f->store_ms) {
        f->wanted_dirty = false;
        f->job_running = true;
        f->job = (struct disk_job){.kind = DISK_IDENTITY, .store = n->store};
        f->job.u.identity = f->wanted;
        disk_submit(n->disk, &f->job);
    }
    waiting_describe(n);
    if (n->now_ms >= f->log_ms) {
        bool first = f->log_ms == 0;

        f->log_ms = n->now_ms + BOOTSTRAP_LOG_MS;
        if (f->replaces || f->is_taken || (!first && !all_nodes_confirmed(n))) {
            node_log(n, LOG_INFO, "node=%u waiting=\"%s\"", n->config.id,
                     serving_reason_text(n, SERVING_BOOTSTRAP));
        }
    }
}

uint64_t bootstrap_deadline_ms(const struct node *n)
{
    const struct bootstrap *f = n->bootstrap;

    if (n->phase != NODE_FORMING) {
        return UINT64_MAX;
    }
    return f->wanted_dirty && !f->job_running ? f->store_ms : f->log_ms;
}

static void run(struct node *n)
{
    int rc;

    n->phase = NODE_RUNNING;
    serving_reason_clear(n, SERVING_BOOTSTRAP);
    n->bootstrap->cluster = n->identity.cluster;
    node_log(n, LOG_INFO, "node=%u cluster=%016llx formed=yes nodes=%u", n->config.id,
             (unsigned long long)n->identity.cluster, n->config.nodes_count);
    rc = cluster_map_start(n);
    if (rc != 0) {
        node_halt(n, rc, "cannot open the meta group: %s", kv_err_text(rc));
    }
}

void bootstrap_on_job(struct node *n, struct disk_job *job)
{
    struct bootstrap *f = n->bootstrap;

    KV_ASSERT(job == &f->job && f->job_running);
    f->job_running = false;
    if (job->result == KV_ENOSPACE) {
        f->wanted_dirty = true;
        f->store_ms = n->now_ms + BOOTSTRAP_STORE_MS;
        return;
    }
    if (job->result != 0) {
        node_halt(n, job->result, "cannot store the node's identity: %s",
                  kv_err_text(job->result));
        return;
    }
    n->identity = job->u.identity;
    if (n->phase == NODE_FORMING && n->identity.cluster != 0) {
        run(n);
        peers_formed(n);
        return;
    }
    peers_identity_stored(n);
}

int bootstrap_start(struct node *n)
{
    uint8_t note;
    size_t bytes;
    int rc;

    if (n->identity.cluster == 0) {
        serving_reason_set(n, SERVING_BOOTSTRAP);
        waiting_describe(n);
        return 0;
    }
    n->advertises_listen = n->config.join != 0 &&
                           n->store->ops->note_load(n->store, listen_note_name, &note,
                                                    sizeof note, &bytes) == 0;
    n->phase = NODE_RUNNING;
    rc = cluster_map_start(n);
    if (rc == 0) {
        (void)standalone_flush(n); /* A stored claim applies to the first request. */
    }
    return rc;
}
