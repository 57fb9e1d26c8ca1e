/* server/cluster/generation.c - holds a restored node until it has a generation. */
#include "server/cluster/generation.h"

#include <inttypes.h>
#include <stdio.h>

#include "common/base/err.h"
#include "rpc/admin/health.h"
#include "rpc/feature_level.h"
#include "server/cluster/cluster_map.h"
#include "server/cluster/generation_rule.h"
#include "server/cluster/generation_store.h"
#include "server/cluster/rescue.h"
#include "server/cluster/revision_jump.h"
#include "server/cluster/rollback_detect.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"

enum {
    GENERATION_POLL_MS = 100,
    GENERATION_WAIT_MS = 5000,    /* generation_view.has_waited; the first log line. */
    GENERATION_REPORT_MS = 10000, /* How long a report outlives its link. */
    GENERATION_LOG_MS = 10000,
    GENERATION_RETRY_MS = 1000, /* After a full disk. */
};

struct generations {
    struct generation_report own;
    struct map *map; /* The one that `own` describes while the node is held, or NULL. */
    struct generation_heard {
        struct generation_report *report;
        uint64_t until_ms;
    } heard[KV_NODES_MAX];
    uint32_t heard_count;
    uint64_t poll_ms, log_ms;
    struct generation_report *next; /* The note that is being stored, or NULL. */
    bool is_writing;
    struct buf note;
    struct disk_job job;
};

/* ---- lifecycle ---- */

static bool has_other_voters(const struct generation_report *own)
{
    return own->members_count != 1 || own->members[0].node != own->node;
}

/* A rescue, which has no starts, raises the epoch by itself. */
static uint64_t epoch_min_of(const struct generation *g)
{
    return g->starts_count > 0 ? g->epoch + RESCUE_STEP : 0;
}

int generation_new(struct node *n, struct generations **out)
{
    struct generations *s = kv_mem_zalloc(sizeof *s);
    bool is_suspected = rollback_detect_is_suspected(n);
    struct generation_report *own;
    int rc = 0;

    if (s == NULL) {
        return KV_ENOMEM;
    }
    own = &s->own;
    buf_init(&s->note, STORE_NOTE_BYTES_MAX);
    if (n->config.level_max >= LEVEL_PROGRESS) {
        rc = generation_store_load(n->store, own);
        n->is_held = n->identity.cluster != 0 && (own->ticket != 0 || is_suspected);
    }
    own->node = n->config.id;
    own->incarnation = n->identity.incarnation;
    own->nonce = n->boot_nonce;
    if (rc == 0 && n->is_held) {
        s->map = kv_mem_zalloc(sizeof *s->map);
        rc = s->map == NULL
                 ? KV_ENOMEM
                 : generation_store_read(n->store, &n->identity, own, s->map);
    }
    if (rc != 0) {
        generation_free(s);
        return rc;
    }
    if (n->is_held) {
        /* One undeclared copy must not end the cluster that has grown from it. */
        n->is_held = own->ticket != 0 || has_other_voters(own);
        own->is_trusted = !is_suspected;
    }
    if (!n->is_held || own->ticket == 0) {
        own->state = n->is_held ? GENERATION_COPIED : GENERATION_RUNNING;
    }
    s->log_ms = n->now_ms + GENERATION_WAIT_MS;
    n->epoch_min = epoch_min_of(&own->generation);
    *out = s;
    return 0;
}

static void heard_remove(struct generations *s, uint32_t at)
{
    kv_mem_free(s->heard[at].report);
    s->heard[at] = s->heard[--s->heard_count];
}

void generation_free(struct generations *s)
{
    if (s == NULL) {
        return;
    }
    while (s->heard_count > 0) {
        heard_remove(s, 0);
    }
    buf_close(&s->note);
    kv_mem_free(s->next);
    kv_mem_free(s->map);
    kv_mem_free(s);
}

bool generation_is_in_use(const struct node *n)
{
    return n->is_held || n->generations->own.generation.id != 0;
}

struct raft_floor generation_floor(const struct node *n, group_id group)
{
    const struct generation *g = &n->generations->own.generation;

    if (n->is_held) {
        return (struct raft_floor){.last = {UINT64_MAX, UINT64_MAX}};
    }
    if (group >= g->starts_count) {
        return (struct raft_floor){0};
    }
    return (struct raft_floor){g->starts[group].last,
                               g->starts[group].is_learner != 0 &&
                                   g->starts[group].node == n->config.id};
}

uint32_t generation_awaited_node(const struct node *n, group_id group)
{
    const struct generation *g = &n->generations->own.generation;
    struct raft_status status;

    if (n->is_held || group >= g->starts_count || node_group(n, group) == NULL) {
        return 0;
    }
    group_raft_status(node_group(n, group), &status);
    /* An empty replica that was created after the restore only waits for a leader. */
    if (status.last.index == 0 && revision_jump_own(n) == ROLLBACK_NONE) {
        return 0;
    }
    return raft_pos_is_newer(g->starts[group].last, status.last)
               ? (uint32_t)g->starts[group].node
               : 0;
}

/* ---- entering a generation ---- */

/* Returns true if the generation has compared the logs of this very process. */
static bool has_compared(const struct node *n, const struct generation *g)
{
    for (uint32_t i = 0; i < g->founders_count; i++) {
        if (g->founders[i].node == n->config.id &&
            g->founders[i].nonce == n->boot_nonce) {
            return g->starts_count > 0;
        }
    }
    return false;
}

/* Uses s->next, which is durable. */
static void next_use(struct node *n)
{
    struct generations *s = n->generations;
    struct generation *g = &s->own.generation;
    bool is_new = g->id != s->next->generation.id;
    bool is_founder = has_compared(n, &s->next->generation);

    *g = s->next->generation;
    n->epoch_min = epoch_min_of(g);
    s->own.state = s->next->state;
    s->own.ticket = s->next->ticket;
    kv_mem_free(s->next);
    s->next = NULL;
    buf_close(&s->note);
    n->is_held = generation_report_is_held(&s->own);
    s->log_ms = n->now_ms + GENERATION_WAIT_MS;
    peers_cut_all(n);
    if (is_new) {
        rollback_detect_generation_entered(n, is_founder);
    }
    if (n->is_held) {
        return;
    }
    while (s->heard_count > 0) {
        heard_remove(s, 0);
    }
    kv_mem_free(s->map);
    s->map = NULL;
    if (n->phase != NODE_FORMING) {
        (void)snprintf(n->waiting_for, sizeof n->waiting_for, "%s",
                       n->map_known ? "" : CLUSTER_MAP_WAITING);
    }
    node_log(n, LOG_INFO, "node=%u generation=%016" PRIx64 " text=\"%s\"", n->config.id,
             g->id,
             is_founder ? "the cluster continues from the newest copy of each group"
                        : "this node continues the history of the other nodes");
    for (group_id id = 0; id < n->groups_end; id++) {
        if (n->groups[id] != NULL) {
            node_group_touch(n, id);
            group_on_floor(n->groups[id], is_founder);
        }
    }
}

static void note_done(struct node *n, struct disk_job *job)
{
    struct generations *s = n->generations;

    s->is_writing = false;
    if (job->result == KV_ENOSPACE) {
        s->poll_ms = n->now_ms + GENERATION_RETRY_MS;
        (void)snprintf(
            n->waiting_for, sizeof n->waiting_for,
            "the disk is too full to store the cluster's generation; free or "
            "add space");
    } else if (job->result != 0) {
        node_halt(n, job->result, "cannot store node metadata: %s",
                  kv_err_text(job->result));
    } else {
        next_use(n);
    }
}

static void note_write(struct node *n)
{
    struct generations *s = n->generations;

    buf_reset(&s->note);
    peer_generation_encode(&s->note, s->next);
    if (s->note.error != 0) {
        buf_close(&s->note);
        return;
    }
    s->is_writing = true;
    s->job = (struct disk_job){.kind = DISK_NOTE, .store = n->store};
    s->job.u.note.name = GENERATION_NOTE;
    s->job.u.note.value = buf_bytes(&s->note);
    s->job.u.note.done = note_done;
    disk_submit(n->disk, &s->job);
}

/* Begins GENERATION_FOUND, _ENTER or _ADVANCE. Only the first needs `view`. Without
 * memory it does nothing, and the decision is made again. */
static void next_begin(struct node *n, struct generation_decision d,
                       const struct generation_view *view)
{
    struct generations *s = n->generations;
    const struct generation_report *own = &s->own;

    s->next = kv_mem_zalloc(sizeof *s->next);
    if (s->next == NULL) {
        return;
    }
    if (d.step == GENERATION_FOUND) {
        generation_found(view, n->env->ops->random(n->env) | 1, &s->next->generation);
    } else {
        s->next->generation = d.report->generation.id == own->generation.id
                                  ? own->generation
                                  : d.report->generation;
    }
    if (d.step == GENERATION_ADVANCE) {
        s->next->state = own->state;
        s->next->ticket = own->ticket;
    }
    if (s->next->generation.id == own->generation.id && own->ticket == 0) {
        next_use(n); /* The note would not change. */
        return;
    }
    n->is_held = true;
    peers_cut_all(n);
    note_write(n);
}

/* ---- decisions ---- */

static void abandon(struct node *n, const struct generation_report *by)
{
    char command[64] = "add";

    if (by->known_incarnation != 0) { /* Its map may lag behind its log. */
        (void)snprintf(command, sizeof command,
                       "replace %u (if not a member: kvctl node add)", n->config.id);
    }
    node_halt(
        n, KV_ELOST,
        "the data directory of node %u is from an abandoned history: node %" PRIu64
        " was restored or rescued without it. If that was intended, move this "
        "directory away and admit an empty one with: kvctl node %s",
        n->config.id, by->node, command);
}

static void waiting_describe(struct node *n, struct generation_decision d)
{
    uint64_t state = n->generations->own.state;
    size_t size = sizeof n->waiting_for;
    char *text = n->waiting_for;

    if (state == GENERATION_RESCUED && d.step != GENERATION_MISMATCH) {
        (void)snprintf(text, size,
                       "the rescue waits for node %u; apply the plan there with kvd "
                       "--rescue, and start it",
                       d.node);
    } else if (d.step == GENERATION_MISSING) {
        (void)snprintf(text, size,
                       "this %s waits for node %u; start all nodes. To continue "
                       "without a lost node and the writes that only it has, stop "
                       "each waiting node, run kvd --trusted on it, and start it",
                       state == GENERATION_COPIED ? "node suspects a rollback and"
                                                  : "restored node",
                       d.node);
    } else if (d.step == GENERATION_UNMARKED) {
        (void)snprintf(
            text, size,
            "this node was restored, but node %u was not; to restore the "
            "cluster, stop node %u, restore its volume, run kvd --restored on "
            "it, and start it. Otherwise start the remaining nodes",
            d.node, d.node);
    } else if (d.step == GENERATION_MISMATCH) {
        (void)snprintf(
            text, size,
            "the cluster was changed or restored between the copies of nodes "
            "%u and %u; stop all nodes, restore copies of one moment, and run "
            "kvd --restored on each. Without such copies, see: kvctl rescue "
            "plan",
            n->config.id, d.node);
    } else {
        (void)snprintf(
            text, size,
            "node %u has yet to start the restored cluster; see what it waits "
            "for with: kvctl check",
            d.node);
    }
    if (n->now_ms >= n->generations->log_ms) {
        n->generations->log_ms = n->now_ms + GENERATION_LOG_MS;
        node_log(n, LOG_WARN, "node=%u waiting=\"%s\"", n->config.id, text);
    }
}

static void decide(struct node *n)
{
    struct generations *s = n->generations;
    struct generation_view view = {
        .own = &s->own, .has_waited = n->now_ms >= n->start_ms + GENERATION_WAIT_MS};
    struct generation_decision d;

    for (; view.count < s->heard_count; view.count++) {
        view.others[view.count] = s->heard[view.count].report;
    }
    d = generation_decide(&view);
    if (d.step == GENERATION_ABANDON) {
        abandon(n, d.report);
    } else if (d.step >= GENERATION_MISSING) {
        waiting_describe(n, d);
    } else if (d.step != GENERATION_STAY) {
        next_begin(n, d, &view);
    }
}

/* ---- reports ---- */

/* Updates the report of a running node. Returns false without memory. */
static bool own_refresh(struct node *n)
{
    struct generation_report *own = &n->generations->own;

    if (!n->map_known) { /* Its groups are not open. */
        struct map *map = kv_mem_zalloc(sizeof *map);
        bool is_read =
            map != NULL && generation_store_read(n->store, &n->identity, own, map) == 0;

        kv_mem_free(map);
        return is_read;
    }
    generation_store_describe(&n->map, &n->identity, own);
    own->logs_count = n->groups_end;
    for (group_id id = 0; id < n->groups_end; id++) {
        struct raft_status status = {0};

        if (n->groups[id] != NULL) {
            group_raft_status(n->groups[id], &status);
        }
        own->logs[id] =
            (struct generation_log){.last = status.last, .commit = status.commit};
    }
    return true;
}

void generation_encode(struct node *n, uint32_t to, struct buf *out)
{
    struct generation_report *own = &n->generations->own;
    bool is_held = generation_report_is_held(own);
    const struct map *map = is_held ? n->generations->map : &n->map;
    const struct map_node *known = map_node_find(map, to);

    if (!is_held) {
        generation_store_describe(map, &n->identity, own);
        own->logs_count = 0;
    }
    own->known_incarnation = rescue_incarnation(map, &n->identity, to);
    own->known_replica = known != NULL ? known->meta : 0;
    peer_generation_encode(out, own);
}

/* Returns true if this data directory got all its data in the sender's generation: it
 * is being admitted, or was admitted while it ran a release without generations. */
static bool is_admitted(const struct node *n, const struct generation_report *by)
{
    const struct generation *g = &by->generation;
    uint64_t own_id = n->generations->own.generation.id;

    return g->id != 0 && g->id != own_id &&
           by->known_incarnation == n->identity.incarnation &&
           (n->identity.cluster == 0 ||
            (own_id == 0 && g->next != 0 && by->known_replica >= g->next));
}

bool generation_take(struct node *n, struct generation_report *report, bool is_dialed)
{
    struct generations *s = n->generations;
    bool may_link = n->identity.cluster == 0 || generation_may_link(&s->own, report);

    for (uint32_t i = s->heard_count; i-- > 0;) {
        if (s->heard[i].report->node == report->node &&
            s->heard[i].report->incarnation == report->incarnation &&
            (n->is_held || is_dialed || may_link)) {
            heard_remove(s, i);
        }
    }
    if (s->next == NULL && is_admitted(n, report)) {
        next_begin(
            n,
            (struct generation_decision){.step = GENERATION_ADVANCE, .report = report},
            NULL);
    } else if (s->next == NULL && s->heard_count < KV_NODES_MAX &&
               (n->is_held || (is_dialed && !may_link && own_refresh(n))) &&
               generation_has_say(&s->own, report)) {
        s->heard[s->heard_count++] =
            (struct generation_heard){report, n->now_ms + GENERATION_REPORT_MS};
        report = NULL;
        decide(n);
    }
    kv_mem_free(report);
    return may_link && s->next == NULL;
}

/* Logs the first group that has no leader and lacks its newest copy. Only the health
 * check can tell whether another replica has received that copy. */
static void awaited_log(struct node *n)
{
    char advice[HEALTH_ADVICE_BYTES];

    for (group_id id = 0; id < n->groups_end; id++) {
        uint32_t node = generation_awaited_node(n, id);

        if (node != 0 && group_leader_node(n->groups[id]) == 0) {
            node_log(
                n, LOG_WARN,
                "node=%u group=%u newest_copy=%u text=\"the group has no leader, "
                "and this replica lacks its newest restored copy\" next=\"if kvctl "
                "check reports newest-copy: %s\"",
                n->config.id, id, node, health_newest_copy_advice(node, advice));
            return;
        }
    }
}

void generation_tick(struct node *n)
{
    struct generations *s = n->generations;

    /* This needs no deadline, because a group without a leader has its own timer. */
    if (!n->is_held && s->own.generation.starts_count > 0 && n->now_ms >= s->log_ms) {
        s->log_ms = n->now_ms + GENERATION_LOG_MS;
        awaited_log(n);
    }
    if (n->now_ms < generation_deadline_ms(n)) {
        return;
    }
    s->poll_ms = n->now_ms + GENERATION_POLL_MS;
    for (uint32_t i = s->heard_count; i-- > 0;) {
        if (n->is_held && peers_is_up(n, (uint32_t)s->heard[i].report->node)) {
            s->heard[i].until_ms = n->now_ms + GENERATION_REPORT_MS;
        } else if (n->now_ms >= s->heard[i].until_ms) {
            heard_remove(s, i);
        }
    }
    if (s->next != NULL && !s->is_writing) {
        note_write(n);
    } else if (s->next == NULL && n->is_held && n->phase == NODE_RUNNING) {
        decide(n);
    }
}

uint64_t generation_deadline_ms(const struct node *n)
{
    const struct generations *s = n->generations;

    return n->is_held || s->heard_count > 0 ? s->poll_ms : UINT64_MAX;
}
