/* server/recovery/generation.c - holds a restored node until it has a generation. */
#include "server/recovery/generation.h"

#include <inttypes.h>
#include <stdio.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/cluster/cluster_map.h"
#include "server/recovery/generation_advice.h"
#include "server/recovery/generation_internal.h"
#include "server/recovery/generation_store.h"
#include "server/recovery/rescue.h"
#include "server/recovery/rollback_detect.h"
#include "server/group/group.h"
#include "server/legacy/old_map.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"

enum {
    GENERATION_POLL_MS = 100,
    GENERATION_WAIT_MS = 5000,    /* generation_view.has_waited; the first log line. */
    GENERATION_REPORT_MS = 10000, /* How long a report outlives its link. */
    GENERATION_LOG_MS = 10000,
    GENERATION_ADVICE_MS = 1000, /* At least, between dry runs for the same wait. */
    GENERATION_RETRY_MS = 1000,  /* After a full disk. */
};

/* ---- lifecycle ---- */

static bool has_other_voters(const struct generation_report *own)
{
    const struct generation_view view = {.own = own};
    uint32_t node;

    return own->members_count != 1 || own->members[0].node != own->node ||
           generation_absent_find(&view, &node);
}

/* A rescue, which has no starts, raises the epoch by itself. */
static uint64_t epoch_min_of(const struct generation *g)
{
    return g->starts_count > 0 ? g->epoch + RESCUE_STEP : 0;
}

static void declared_set(struct generations *s, const struct generation_report *note)
{
    s->declared_count = note->logs_count;
    memcpy(s->declared, note->logs, note->logs_count * sizeof *note->logs);
}

/* Reads the report of a held node. Returns 0 or KV_ENOMEM. */
static int own_read(struct node *n, struct generations *s)
{
    if (s->map == NULL) {
        s->map = kv_mem_zalloc(sizeof *s->map);
    }
    if (s->map == NULL) {
        return KV_ENOMEM;
    }
    return generation_store_read(n->store, &n->identity, &s->own, s->map);
}

int generation_new(struct node *n, struct generations **out)
{
    struct generations *s = kv_mem_zalloc(sizeof *s);
    bool is_suspected = rollback_detect_is_suspected(n);
    struct generation_report *own;
    bool is_held;
    int rc = 0;

    if (s == NULL) {
        return KV_ENOMEM;
    }
    own = &s->own;
    buf_init(&s->note, STORE_NOTE_BYTES_MAX);
    rc = generation_store_load(n->store, own);
    is_held = n->identity.cluster != 0 && (own->ticket != 0 || is_suspected);
    own->node = n->config.id;
    own->incarnation = n->identity.incarnation;
    own->nonce = n->boot_nonce;
    if (rc == 0) {
        declared_set(s, own);
    }
    if (rc == 0 && is_held) {
        rc = own_read(n, s);
    }
    if (rc != 0) {
        generation_free(s);
        return rc;
    }
    if (is_held) {
        /* One undeclared copy must not end the cluster that has grown from it. */
        is_held = own->ticket != 0 || has_other_voters(own);
    }
    if (is_held) {
        serving_reason_set(n, SERVING_GENERATION);
    }
    if (!is_held) {
        own->state = GENERATION_RUNNING;
    } else if (own->ticket == 0) { /* With a ticket, the note has the state. */
        own->state = GENERATION_COPIED;
    }
    /* A single node has no absent voter, and a rescue has removed them. */
    if (rollback_detect_is_trusted(n) &&
        (!is_held || own->state == GENERATION_RESCUED)) {
        rollback_detect_end(n);
    }
    s->has_news = true;
    s->log_ms = s->waited_ms = n->now_ms + GENERATION_WAIT_MS;
    *out = s;
    return 0;
}

static void heard_remove(struct generations *s, uint32_t at)
{
    kv_mem_free(s->heard[at].report);
    s->heard[at] = s->heard[--s->heard_count];
    s->has_news = true;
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
    return generation_is_held(n) || n->generations->own.generation.id != 0;
}

/* ---- entering a generation ---- */

/* Returns this node's entry if `g` is a new generation that has compared its logs. */
static const struct generation_founder *founder_of(const struct node *n,
                                                   const struct generation *g)
{
    for (uint32_t i = 0; g->starts_count > 0 && i < g->founders_count; i++) {
        if (g->founders[i].node == n->config.id &&
            g->id != n->generations->own.generation.id) {
            return &g->founders[i];
        }
    }
    return NULL;
}

/* Returns true if those logs were reported by this very process. */
static bool has_compared(const struct node *n, const struct generation *g)
{
    return founder_of(n, g) != NULL && founder_of(n, g)->nonce == n->boot_nonce;
}

static void floors_notify(struct node *n, bool ends_suspicion)
{
    for (group_id id = 0; id < n->groups_end; id++) {
        if (n->groups[id] != NULL) {
            node_group_touch(n, id);
            group_on_floor(n->groups[id], ends_suspicion);
        }
    }
}

/* Uses s->next, which is durable. */
static void next_use(struct node *n)
{
    struct generations *s = n->generations;
    struct generation *g = &s->own.generation;
    bool is_new = g->id != s->next->generation.id;
    bool is_founder = has_compared(n, &s->next->generation);

    *g = s->next->generation;
    s->own.state = s->next->state;
    s->own.ticket = s->next->ticket;
    declared_set(s, s->next);
    kv_mem_free(s->next);
    s->next = NULL;
    buf_close(&s->note);
    if (generation_report_is_held(&s->own)) {
        serving_reason_set(n, SERVING_GENERATION);
    } else {
        serving_reason_clear(n, SERVING_GENERATION);
    }
    s->log_ms = s->waited_ms = n->now_ms + GENERATION_WAIT_MS;
    /* No link may outlive the comparison that allowed it. */
    peers_cut_all(n);
    if (is_new) {
        rollback_detect_generation_entered(n);
    }
    if (generation_is_held(n)) {
        return; /* After GENERATION_ADVANCE it waits for a further decision. */
    }
    if (is_founder) { /* A founder has promised nothing in it. */
        rollback_detect_end(n);
    }
    while (s->heard_count > 0) {
        heard_remove(s, 0);
    }
    kv_mem_free(s->map);
    s->map = NULL;
    node_log(n, LOG_INFO, "node=%u generation=%016" PRIx64 " text=\"%s\"", n->config.id,
             g->id,
             is_founder ? "the cluster continues from the newest copy of each group"
                        : "this node continues the history of the other nodes");
    floors_notify(n, is_founder);
}

static void full_describe(struct node *n)
{
    serving_reason_describe(
        n, SERVING_GENERATION,
        "the disk is too full to store the cluster's generation; free or "
        "add space");
}

static void note_done(struct node *n, struct disk_job *job)
{
    struct generations *s = n->generations;

    s->is_writing = false;
    if (job->result == KV_ENOSPACE) {
        s->poll_ms = n->now_ms + GENERATION_RETRY_MS;
        full_describe(n);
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
    int rc = 0;

    /* A crash must not leave the generation without its jump. */
    if (has_compared(n, &s->next->generation)) {
        rc = rollback_detect_claim_jump(n);
    }
    if (rc == KV_ENOSPACE) {
        full_describe(n);
    }
    if (rc != 0) {
        return;
    }
    buf_reset(&s->note);
    peer_generation_encode(&s->note, s->next);
    if (s->note.error != 0) {
        buf_close(&s->note);
        return;
    }
    s->is_writing = true;
    s->job = disk_note_job(n->store, GENERATION_NOTE, buf_bytes(&s->note), note_done);
    disk_submit(n->disk, &s->job);
}

/* Begins GENERATION_FOUND, _ENTER or _ADVANCE. `view` is NULL for a directory that got
 * all its data in that generation. Without memory it does nothing, and the decision is
 * made again. */
static void next_begin(struct node *n, struct generation_decision d,
                       const struct generation_view *view)
{
    struct generations *s = n->generations;
    const struct generation_report *own = &s->own;
    const struct generation_founder *self;
    bool is_new;

    s->next = kv_mem_zalloc(sizeof *s->next);
    if (s->next == NULL) {
        return;
    }
    if (d.step == GENERATION_FOUND) {
        generation_found(view, n->env->ops->random(n->env) | 1, &s->next->generation);
    } else if (d.report->generation.id == own->generation.id) {
        s->next->generation = own->generation;
    } else {
        s->next->generation = d.report->generation;
    }
    self = founder_of(n, &s->next->generation);
    is_new = s->next->generation.id != own->generation.id;
    if (self != NULL && own->state == GENERATION_RESTORED &&
        self->ticket == own->ticket) {
        /* The generation was founded on this node's declared restore, so the logs that
         * it reported may be discarded if they conflict with the chosen ones. */
        s->next->logs_count = own->logs_count;
        memcpy(s->next->logs, own->logs, own->logs_count * sizeof *own->logs);
    } else {
        /* The logs of an earlier note apply only to its own generation. */
        s->next->logs_count = is_new ? 0 : s->declared_count;
        memcpy(s->next->logs, s->declared, s->next->logs_count * sizeof *s->declared);
        if (view != NULL && (is_new || own->ticket != 0)) {
            generation_entered_logs_note(n, self != NULL, s->next);
        }
    }
    if (d.step == GENERATION_ADVANCE) { /* A held node stays held. */
        s->next->state = own->state;
        s->next->ticket = own->ticket;
    }
    if (!is_new && own->ticket == 0) {
        next_use(n); /* The note would not change. */
        return;
    }
    serving_reason_set(n, SERVING_GENERATION);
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

/* Notes whether a trusted node calls. Returns false while the running nodes still have
 * time to obey it. */
static bool call_update(struct node *n)
{
    struct generations *s = n->generations;
    bool has_call = s->own.is_calling != 0;

    for (uint32_t i = 0; i < s->heard_count; i++) {
        if (s->heard[i].has_say && s->heard[i].report->is_calling != 0) {
            has_call = true;
        }
    }
    if (!has_call) {
        s->obeyed_ms = n->now_ms + GENERATION_WAIT_MS;
    }
    return !has_call || n->now_ms >= s->obeyed_ms;
}

static void waiting_describe(struct node *n, struct generation_decision d,
                             bool has_waited)
{
    struct generations *s = n->generations;
    struct generation_evidence evidence = {
        {.own = &s->own, .has_waited = has_waited}, generation_store_match, n->store};
    struct generation_view *view = &evidence.view;
    char advice[SERVING_TEXT_BYTES];

    if (n->now_ms < s->advised.until_ms && d.step == s->advised.step &&
        d.node == s->advised.node && has_waited == s->advised.has_waited) {
        return;
    }
    /* A dry run takes longer with each node and each group. */
    s->advised = (struct generation_advised){
        n->now_ms + GENERATION_ADVICE_MS + s->heard_count * s->own.logs_count / 16,
        d.step, d.node, has_waited};
    for (; view->count < s->heard_count; view->count++) {
        view->others[view->count] = s->heard[view->count].report;
    }
    generation_advice(&evidence, d, peers_blank(n, d.node) != 0, advice, sizeof advice);
    serving_reason_describe(n, SERVING_GENERATION, "%s", advice);
    if (n->now_ms >= s->log_ms) {
        s->log_ms = n->now_ms + GENERATION_LOG_MS;
        node_log(n, LOG_WARN, "node=%u waiting=\"%s\"", n->config.id, advice);
    }
}

/* Takes a running node out of Raft. It has no links until hold_finish(). */
static void hold_begin(struct node *n)
{
    serving_reason_set(n, SERVING_GENERATION);
    n->generations->is_stopping = true;
    peers_cut_all(n);
    floors_notify(n, false);
    node_log(
        n, LOG_WARN,
        "node=%u serving=no text=\"a trusted node continues without an absent one, so "
        "the present nodes compare their logs\"",
        n->config.id);
}

static void hold_finish(struct node *n)
{
    struct generations *s = n->generations;

    for (group_id id = 0; id < n->groups_end; id++) {
        if (n->groups[id] != NULL && group_halted(n->groups[id]) == 0 &&
            !group_is_idle(n->groups[id])) {
            return;
        }
    }
    if (own_read(n, s) == 0) {
        s->has_news = true;
        s->own.state = GENERATION_COPIED;
        s->is_stopping = false;
        /* The members with which it had a link must have time to report. */
        s->log_ms = s->waited_ms = n->now_ms + GENERATION_WAIT_MS;
    }
}

/* Returns true if a trusted node runs, and a suspected replica has no leader. */
static bool lacks_leader(const struct node *n)
{
    if (generation_is_held(n) || !rollback_detect_is_trusted(n)) {
        return false;
    }
    for (group_id id = 0; id < n->groups_end; id++) {
        struct raft_status status;

        if (n->groups[id] == NULL) {
            continue;
        }
        group_raft_status(n->groups[id], &status);
        if (status.doubtful && group_leader_node(n->groups[id]) == 0) {
            return true;
        }
    }
    return false;
}

static void stall_update(struct node *n)
{
    struct generations *s = n->generations;

    if (!lacks_leader(n)) {
        s->stalled_ms = 0;
    } else if (s->stalled_ms == 0) {
        s->stalled_ms = n->now_ms + GENERATION_WAIT_MS;
    }
}

/* Adds the voters of a held node's empty replicas, which no stored log names. Only an
 * open replica is sure to suspect the rollback, so the map is no substitute. */
static void empty_replicas_describe(struct node *n)
{
    struct generations *s = n->generations;
    struct generation_report *own = &s->own;

    for (group_id id = 0; id < own->details_count; id++) {
        const struct group *g = node_group(n, id);
        uint64_t voters = own->details[id].voters;
        struct raft_status status;

        if (g == NULL || own->logs[id].last.index != 0) {
            continue;
        }
        group_raft_status(g, &status);
        if (status.last.index == 0) {
            generation_store_voters(s->map, id, group_config(g), own);
            if (own->details[id].voters != voters) {
                s->must_report = true;
            }
        }
    }
}

/* Returns the view, after updating the fields of `own` that depend on it. */
static struct generation_view view_update(struct node *n)
{
    struct generations *s = n->generations;
    struct generation_report *own = &s->own;
    struct generation_view view = {.own = own, .has_waited = n->now_ms >= s->waited_ms};
    uint64_t reached = own->reached, is_calling = own->is_calling;

    view.is_stalled = s->stalled_ms != 0 && n->now_ms >= s->stalled_ms;
    for (uint32_t i = 0; i < s->heard_count; i++) {
        if (s->heard[i].has_say) {
            view.others[view.count++] = s->heard[i].report;
        }
    }
    if (generation_report_is_held(own)) {
        empty_replicas_describe(n);
    }
    own->is_extended = true;
    own->is_suspected = rollback_detect_is_suspected(n);
    /* The --trusted of 0.5.0, and that after a rescue, have ended the suspicion. */
    own->is_trusted =
        rollback_detect_is_trusted(n) || (own->ticket != 0 && own->is_suspected == 0);
    own->reached = 0;
    for (uint32_t i = 0; i < own->members_count; i++) {
        if (generation_report_find(&view, own->members[i]) != NULL ||
            (!generation_is_held(n) &&
             peers_is_up(n, (uint32_t)own->members[i].node))) {
            own->reached |= (uint64_t)1 << i;
        }
    }
    own->is_calling = generation_is_calling(&view);
    if (own->reached != reached || own->is_calling != is_calling) {
        s->must_report = true;
    }
    if (s->has_news) {
        if (generation_outvote(&view, generation_store_match, n->store, own->logs)) {
            s->must_report = true;
        }
        if (generation_dry_run_prepare(&view, generation_store_match, n->store,
                                       own->logs)) {
            s->must_report = true;
        }
    }
    s->has_news = false;
    return view;
}

static void decide(struct node *n)
{
    struct generation_view view = view_update(n);
    struct generation_decision d = generation_decide(&view);

    if (d.step == GENERATION_ABANDON) {
        abandon(n, d.report);
    } else if (d.step == GENERATION_HOLD) {
        hold_begin(n);
    } else if (d.step >= GENERATION_MISSING) {
        bool has_settled = call_update(n);

        waiting_describe(n, d, view.has_waited && has_settled);
    } else if (d.step != GENERATION_STAY) {
        next_begin(n, d, &view);
    }
}

/* ---- reports ---- */

/* Describes a running replica as generation_store_read() would after a stop, so that a
 * held node can compare the logs. */
static void log_describe(struct node *n, group_id id, const struct raft_status *status)
{
    struct generation_report *own = &n->generations->own;
    struct raft_meta commit = {.hash = status->last_hash,
                               .time_ms = status->last_time_ms};

    if (status->commit == status->base.pos.index) {
        commit = (struct raft_meta){.hash = status->base.hash,
                                    .time_ms = status->base.time_ms};
    } else if (status->commit != status->last.index &&
               n->store->ops->log_meta(n->store, id, status->commit, &commit) != 0) {
        commit = (struct raft_meta){0};
    }
    own->logs[id] = (struct generation_log){status->last, status->commit,
                                            status->last_hash & GENERATION_HASH};
    if (status->term == status->last.term) {
        own->logs[id].flags |= GENERATION_LOG_IN_TERM;
    }
    own->details[id].commit_hash = commit.hash;
    own->details[id].commit_time_ms = commit.time_ms;
}

/* Updates the report of a running node. Returns false without memory. */
static bool own_refresh(struct node *n)
{
    struct generation_report *own = &n->generations->own;

    n->generations->has_news = true;
    if (!n->map_known ||
        serving_forbids(n, SERVING_GROUPS)) { /* Its groups are not open. */
        struct map *map = kv_mem_zalloc(sizeof *map);
        int rc;

        if (map == NULL) {
            return false;
        }
        rc = generation_store_read(n->store, &n->identity, own, map);
        kv_mem_free(map);
        return rc == 0;
    }
    generation_store_describe(&n->map, &n->identity, own);
    own->logs_count = own->details_count = own->configs_count = n->groups_end;
    for (group_id id = 0; id < n->groups_end; id++) {
        struct raft_status status = {0};

        if (n->groups[id] != NULL) {
            group_raft_status(n->groups[id], &status);
            generation_store_voters(&n->map, id, group_config(n->groups[id]), own);
        }
        log_describe(n, id, &status);
    }
    return true;
}

void generation_encode(struct node *n, uint32_t to, struct buf *out)
{
    struct generation_report *own = &n->generations->own;
    bool is_held = generation_report_is_held(own);
    const struct map *map = is_held ? n->generations->map : &n->map;
    const struct map_node *known = map_node_find(map, to);
    bool has_logs = is_held;

    if (!is_held && n->map_known) {
        has_logs = own_refresh(n);
    }
    if (!has_logs) {
        generation_store_describe(map, &n->identity, own);
        own->logs_count = own->details_count = own->configs_count = 0;
    }
    (void)view_update(n);
    own->has_configs = true;
    own->known_incarnation = rescue_incarnation(map, &n->identity, to);
    own->known_replica = known != NULL ? known->meta : 0;
    peer_generation_encode(out, own);
}

/* Returns true if this data directory got all its data in the sender's generation: it
 * is being admitted, or was admitted or rejoined while it ran a release without
 * generations. A node that has rejoined has a map with the generation's raised
 * epoch. */
static bool is_admitted(const struct node *n, const struct generation_report *by)
{
    const struct generation *g = &by->generation;
    uint64_t own_id = n->generations->own.generation.id;
    bool has_rejoined = g->starts_count > 0 && !generation_is_held(n) &&
                        old_map_predates_generations(&n->map) &&
                        n->map.epoch >= epoch_min_of(g) && n->map.epoch <= by->epoch &&
                        n->generations->own.shape == by->shape;

    return g->id != 0 && g->id != own_id &&
           by->known_incarnation == n->identity.incarnation &&
           (n->identity.cluster == 0 ||
            (own_id == 0 && g->next != 0 &&
             (by->known_replica >= g->next || has_rejoined)));
}

/* Takes ownership of a report. One without a say is kept only for the advice, which
 * must name a node with later data even if this node's map does not know its disk. */
static void report_hear(struct node *n, struct generation_report *report, bool is_known)
{
    struct generations *s = n->generations;
    bool has_say = generation_has_say(&s->own, report);

    for (uint32_t i = 0; has_say && s->heard_count == KV_NODES_MAX && i < KV_NODES_MAX;
         i++) {
        if (!s->heard[i].has_say) {
            heard_remove(s, i);
        }
    }
    if (s->heard_count == KV_NODES_MAX ||
        !(has_say || (generation_is_held(n) && report->logs_count > 0))) {
        kv_mem_free(report);
        return;
    }
    s->heard[s->heard_count++] =
        (struct generation_heard){report, n->now_ms + GENERATION_REPORT_MS, has_say};
    s->has_news = true;
    if (!is_known) {
        s->advised.until_ms = 0;
    }
    if (has_say && !is_known) { /* That node must have time to reach the others. */
        s->waited_ms = n->now_ms + GENERATION_WAIT_MS;
    }
    if (has_say) {
        decide(n);
    }
}

bool generation_take(struct node *n, struct generation_report *report, bool is_dialed)
{
    struct generations *s = n->generations;
    bool may_link = n->identity.cluster == 0 || generation_may_link(&s->own, report);
    bool is_known = false;

    if (s->is_stopping) {
        kv_mem_free(report);
        return false;
    }
    for (uint32_t i = s->heard_count; i-- > 0;) {
        if (s->heard[i].report->node == report->node &&
            s->heard[i].report->incarnation == report->incarnation &&
            (generation_is_held(n) || is_dialed || may_link)) {
            is_known = s->heard[i].report->nonce == report->nonce;
            heard_remove(s, i);
        }
    }
    if (s->next == NULL && is_admitted(n, report)) {
        next_begin(
            n,
            (struct generation_decision){.step = GENERATION_ADVANCE, .report = report},
            NULL);
    } else if (s->next == NULL) {
        bool must_hear = generation_is_held(n);

        if (!generation_is_held(n) && is_dialed && !may_link) {
            must_hear = own_refresh(n);
        }
        if (must_hear) {
            report_hear(n, report, is_known);
            report = NULL;
        }
    }
    kv_mem_free(report);
    return may_link && s->next == NULL && !s->is_stopping;
}

void generation_tick(struct node *n)
{
    struct generations *s = n->generations;

    /* This needs no deadline, because a group without a leader has its own timer. */
    if (!generation_is_held(n) && s->own.generation.starts_count > 0 &&
        n->now_ms >= s->log_ms) {
        s->log_ms = n->now_ms + GENERATION_LOG_MS;
        generation_awaited_log(n);
    }
    if (n->now_ms < s->poll_ms) {
        return;
    }
    s->poll_ms = n->now_ms + GENERATION_POLL_MS;
    for (uint32_t i = s->heard_count; i-- > 0;) {
        if (generation_is_held(n) &&
            peers_is_up(n, (uint32_t)s->heard[i].report->node)) {
            s->heard[i].until_ms = n->now_ms + GENERATION_REPORT_MS;
        } else if (n->now_ms >= s->heard[i].until_ms) {
            heard_remove(s, i);
        }
    }
    stall_update(n);
    if (s->next != NULL && !s->is_writing) {
        note_write(n);
    } else if (s->is_stopping) {
        hold_finish(n);
    } else if (s->next == NULL && n->phase == NODE_RUNNING) {
        bool must_decide = generation_is_held(n);

        /* A running node decides without a new report only if it is trusted. */
        if (!generation_is_held(n) && rollback_detect_is_trusted(n) && n->map_known) {
            must_decide = own_refresh(n);
        }
        if (must_decide) {
            decide(n);
        }
    }
    if (!generation_is_held(n)) {
        generation_conflicts_discard(n);
    } else if (s->must_report && s->next == NULL && !s->is_stopping) {
        s->must_report = false;
        peers_report_changed(n);
    }
}

uint64_t generation_deadline_ms(const struct node *n)
{
    const struct generations *s = n->generations;

    return generation_is_held(n) || s->heard_count > 0 ? s->poll_ms : UINT64_MAX;
}
