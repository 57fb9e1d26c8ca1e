/* server/recovery/rescue.c - applies a rescue plan, and proposes its map. */
#include "server/recovery/rescue.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "common/base/err.h"
#include "raft/record.h"
#include "server/recovery/rescue_report.h"
#include "server/apply/command.h"
#include "server/apply/initial_rev.h"
#include "server/apply/move_step.h"
#include "server/cluster/change.h"
#include "server/cluster/cluster_map.h"
#include "server/recovery/generation_store.h"
#include "server/recovery/replica_dump.h"
#include "server/recovery/rollback_detect.h"
#include "server/group/group.h"
#include "server/node_parts.h"

enum {
    PROPOSE_MS = 100, /* Between attempts to propose the map. */
    ENTRIES = 2,      /* The configuration, and RESCUE or MOVE_ADOPT. */
    PAYLOAD_BYTES = 16 + MOVE_STEP_HEAD_BYTES + COMMAND_SLOTS_BYTES,
    RECORD_BYTES = RAFT_RECORD_HEAD_BYTES + PAYLOAD_BYTES,
};

_Static_assert((int)PAYLOAD_BYTES >= (int)RAFT_CONFIG_BYTES_MAX,
               "a configuration fits");

/* ---- the note ---- */

int rescue_note_read(struct store *s, struct arena *arena, struct kv_bytes *out)
{
    uint8_t *value = arena_alloc(arena, STORE_NOTE_BYTES_MAX);
    size_t bytes = 0;
    int rc = KV_ENOMEM;

    if (value != NULL) {
        rc =
            s->ops->note_load(s, CLUSTER_MAP_NOTE, value, STORE_NOTE_BYTES_MAX, &bytes);
    }
    *out = kv_bytes(value, bytes);
    return rc;
}

static int note_write(struct store *s, const struct map *m)
{
    struct buf b;
    int rc;

    buf_init(&b, STORE_NOTE_BYTES_MAX);
    map_encode(&b, m);
    rc = b.error;
    if (rc == 0) {
        rc = s->ops->note_save(s, CLUSTER_MAP_NOTE, buf_bytes(&b));
    }
    buf_close(&b);
    return rc;
}

/* ---- continuing logs ---- */

/* The entries to append to one log. */
struct rescue_write {
    struct log_write write;
    struct kv_bytes records[ENTRIES];
    uint8_t bytes[ENTRIES][RECORD_BYTES];
    /* A group that restarts on a node whose replica was deleted needs an empty
     * state. */
    bool is_emptied;
    struct state_meta empty;
};

static void entry_add(struct rescue_write *w, struct raft_base *io_end, raft_term term,
                      uint8_t type, struct kv_bytes payload)
{
    uint32_t at = w->write.records_count++;
    struct raft_entry e = {.pos = {io_end->pos.index + 1, term},
                           .type = type,
                           .time_ms = io_end->time_ms,
                           .payload = payload};

    KV_ASSERT(raft_record_bytes(payload.len) <= RECORD_BYTES);
    e.hash = raft_entry_hash(io_end->hash, &e);
    raft_record_encode(&e, w->bytes[at]);
    w->records[at] = kv_bytes(w->bytes[at], raft_record_bytes(payload.len));
    *io_end = (struct raft_base){e.pos, e.hash, e.time_ms};
}

static void command_add(struct rescue_write *w, struct raft_base *io_end,
                        const struct command *c)
{
    uint8_t payload[PAYLOAD_BYTES];

    KV_ASSERT(command_bytes(c) <= sizeof payload);
    command_encode(c, payload);
    entry_add(w, io_end, w->write.term, RAFT_ENTRY_COMMAND,
              kv_bytes(payload, command_bytes(c)));
}

/* Adds the entry that gives a group its slots and version from the map. The groups of a
 * switched move get neither its slots nor its version, so that the forced RELEASE and
 * ACQUIRE take effect, and the source can copy the rows that it has kept. */
static int adopt_add(struct rescue_write *w, struct raft_base *io_end,
                     const struct map *m, uint64_t rev_least)
{
    const struct map_group *g = map_group_find(m, (uint16_t)w->write.group);
    bool is_switched =
        m->move.phase == MAP_MOVE_SWITCHED && map_group_is_unsettled(m, g->id);
    uint8_t slots[COMMAND_SLOTS_BYTES] = {0};
    struct buf body;
    int rc;

    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        if (m->slots[slot] == g->id &&
            !(is_switched && map_move_has_slot(&m->move, slot))) {
            command_slot_set(slots, (uint16_t)slot);
        }
    }
    buf_init(&body, PAYLOAD_BYTES);
    move_step_encode(&body, &(struct move_step){.verb = MOVE_ADOPT,
                                                .move = is_switched ? 0 : g->version,
                                                .number = rev_least,
                                                .data = kv_bytes(slots, sizeof slots)});
    rc = body.error;
    if (rc == 0) {
        command_add(
            w, io_end,
            &(struct command){.kind = COMMAND_MOVE_ADOPT, .step = buf_bytes(&body)});
    }
    buf_close(&body);
    return rc;
}

/* The inputs for continuing this node's logs. */
struct rescue_run {
    struct store *store;
    const struct rescue_order *plan;
    const struct map *next;
    uint32_t node;
    uint64_t wall_ms;
};

/* Adds the entry after which a data group's revisions are above all earlier ones. */
static int revisions_raise(const struct rescue_run *run,
                           const struct rescue_order_group *g, struct raft_base *io_end,
                           struct rescue_write *w)
{
    uint64_t least = KV_MAX(initial_rev_at(run->wall_ms), run->plan->rev_least);
    struct rescue_report_tail tail = {.has_slots = !g->is_new};
    bool is_resharded = run->next->last_group != 0;

    if (is_resharded && !g->is_new) {
        int rc = rescue_report_tail_read(run->store, g->id, &tail);

        if (rc != 0) {
            return rc;
        }
    }
    if (tail.has_slots) {
        command_add(w, io_end,
                    &(struct command){.kind = COMMAND_RESCUE, .rev_least = least});
        return 0;
    }
    if (!is_resharded) {
        return 0; /* The group's leader proposes OWN_SLOTS. */
    }
    return adopt_add(w, io_end, run->next, least);
}

/* Returns the id that the next map gives this node's replica of the group. */
static raft_id own_replica(const struct rescue_run *run, group_id group)
{
    if (group == NODE_META_GROUP) {
        return map_node_find(run->next, run->node)->meta;
    }
    return map_replica_on_node(map_group_find(run->next, (uint16_t)group), run->node);
}

/* Builds the entries as if this replica had been elected in the new term by the
 * surviving voters. A group that restarts empty takes its time from `wall_ms`, because
 * its revisions derive from that time. */
static int log_continue(const struct rescue_run *run,
                        const struct rescue_order_group *g,
                        const struct rescue_report_log *log, struct rescue_write *out)
{
    raft_id self = own_replica(run, g->id);
    struct raft_config config = {.voters_count = g->voters_count};
    raft_term term = g->is_new ? log->term + 1 : g->term;
    struct raft_base end = log->end;
    struct state_meta empty = {.applied = log->end, .config_index = log->end.pos.index};
    uint8_t payload[RAFT_CONFIG_BYTES_MAX];

    memcpy(config.voters, g->voters, sizeof config.voters);
    if (g->is_new) {
        config.voters[config.voters_count++] = self;
        end.time_ms = KV_MAX(end.time_ms, run->wall_ms); /* It never decreases. */
    }
    KV_ASSERT(raft_config_valid(&config));
    empty.config = config;
    out->is_emptied = log->is_dropped;
    out->empty = empty;
    out->write = (struct log_write){.group = g->id,
                                    .store_hard = true,
                                    .term = term,
                                    .vote = self,
                                    .records = out->records,
                                    .first_index = end.pos.index + 1,
                                    .urgent = true};
    entry_add(out, &end, term, RAFT_ENTRY_CONFIG,
              kv_bytes(payload, raft_config_encode(&config, payload)));
    if (g->id == NODE_META_GROUP) {
        return 0; /* It issues no revisions to clients. */
    }
    return revisions_raise(run, g, &end, out);
}

KV_PRINTF(2, 3)
static int refuse(char *text, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, RESCUE_TEXT_BYTES, format, args);
    va_end(args);
    return KV_EINVAL;
}

static int refuse_changed(char *text, group_id id)
{
    return refuse(text,
                  "group %u has changed since its report; stop all nodes, then create "
                  "new reports and a new plan",
                  id);
}

static bool ends_as_reported(const struct rescue_report_log *log,
                             const struct rescue_order_group *g)
{
    return log->end.pos.index == g->end.index && log->end.pos.term == g->end.term &&
           log->end.hash == g->hash;
}

/* Returns 0 if this plan has already continued the log, KV_EAGAIN if the log is still
 * as reported, KV_EINVAL if it is neither, or an error of the store. */
static int log_check(struct store *s, const struct rescue_order_group *g,
                     struct rescue_report_log *out)
{
    struct raft_meta next;
    int rc = rescue_report_log_read(s, g->id, out);

    if (rc == 0 && ends_as_reported(out, g)) {
        return g->is_new || out->term < g->term ? KV_EAGAIN : KV_EINVAL;
    }
    if (g->is_new) {
        return rc == 0 && out->is_dropped ? KV_EAGAIN : rc;
    }
    if (rc == 0) {
        rc = s->ops->log_meta(s, g->id, g->end.index + 1, &next);
    }
    if (rc == KV_ENOTFOUND || (rc == 0 && next.pos.term != g->term)) {
        return KV_EINVAL;
    }
    return rc == KV_ECOMPACTED ? 0 : rc;
}

/* The writes to all of this node's logs, which are committed together. */
struct rescue_job {
    uint32_t count;
    struct log_write *writes;
    struct rescue_write *parts;
};

/* Validates the logs that this node must continue and prepares the writes. */
static int job_make(const struct rescue_run *run, struct rescue_job *out, char *text)
{
    const struct rescue_order *plan = run->plan;
    int rc = 0;

    out->count = 0;
    for (uint32_t i = 0; rc == 0 && i < plan->groups_count; i++) {
        const struct rescue_order_group *g = &plan->groups[i];
        struct rescue_report_log log;

        if (g->node != run->node || g->is_drop) {
            continue;
        }
        rc = log_check(run->store, g, &log);
        if (rc == KV_EINVAL) {
            rc = refuse_changed(text, g->id);
        } else if (rc == KV_EAGAIN) {
            rc = log_continue(run, g, &log, &out->parts[out->count]);
            out->writes[out->count] = out->parts[out->count].write;
            out->count++;
        }
    }
    return rc;
}

/* ---- outdated replicas ---- */

/* Deletes a replica's rows, so that it waits for a snapshot. Without a checkpoint it
 * would replay its log instead, so it first gets one at the log's first entry. */
static int replica_drop(struct store *s, group_id id, const struct raft_config *config)
{
    struct state_meta state = {.config = *config, .config_index = 1};
    struct raft_meta first;
    int rc = s->ops->state_drop(s, id);

    if (rc != KV_ENOTFOUND) {
        return rc;
    }
    rc = s->ops->log_meta(s, id, 1, &first);
    if (rc != 0) {
        return rc;
    }
    state.applied = (struct raft_base){first.pos, first.hash, first.time_ms};
    rc = s->ops->checkpoint(s, id, &state, NULL, 0);
    if (rc != 0) {
        return rc;
    }
    return s->ops->state_drop(s, id);
}

static int keys_save(const struct rescue_run *run, group_id id, char *text)
{
    const char *dir = run->store->ops->discarded_dir(run->store);
    char why[REPLICA_DUMP_TEXT_BYTES];

    if (dir == NULL) {
        return 0; /* --discarded-dir is none. */
    }
    if (replica_dump_run(run->store, run->node, id, why) == 0) {
        return 0;
    }
    return refuse(text,
                  "cannot save the outdated replica of group %u (%s); repeat with "
                  "--discarded-dir DIR, or with --discarded-dir none to lose its keys",
                  id, why);
}

/* Returns 0 if the plan's map is stored, KV_EAGAIN if it is not, or an error. */
static int note_check(const struct rescue_run *run)
{
    struct map *now = kv_mem_zalloc(sizeof *now);
    int rc;

    if (now == NULL) {
        return KV_ENOMEM;
    }
    rc = rescue_report_map_read(run->store, true, now);
    if (rc == 0 && now->epoch < run->next->epoch) {
        rc = KV_EAGAIN;
    }
    kv_mem_free(now);
    return rc;
}

/* With `is_dry`, validates this node's "drop" lines and saves the keys; otherwise
 * carries them out. A log that has changed since the plan's map was stored belongs to
 * the restarted group. */
static int drops_apply(const struct rescue_run *run, bool is_dry, uint32_t *out_count,
                       char *text)
{
    int rc = 0;

    *out_count = 0;
    for (uint32_t i = 0; rc == 0 && i < run->plan->groups_count; i++) {
        const struct rescue_order_group *g = &run->plan->groups[i];
        struct rescue_report_log log;

        if (g->node != run->node || !g->is_drop) {
            continue;
        }
        rc = rescue_report_log_read(run->store, g->id, &log);
        if (rc != 0 || log.is_dropped) {
            continue;
        }
        if (ends_as_reported(&log, g)) {
            if (is_dry) {
                rc = keys_save(run, g->id, text);
            } else {
                rc = replica_drop(run->store, g->id, &log.config);
            }
            (*out_count)++;
        } else {
            rc = note_check(run);
            if (rc == KV_EAGAIN) {
                rc = refuse_changed(text, g->id);
            }
        }
    }
    return rc;
}

/* Compacts the old entries of each group that restarts empty behind them. A new replica
 * would otherwise replay them, and get rows and slots that the leader does not have. */
static int logs_compact(const struct rescue_run *run)
{
    struct store *s = run->store;
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < run->plan->groups_count; i++) {
        const struct rescue_order_group *g = &run->plan->groups[i];
        struct state_meta state;
        struct log_state log;

        if (g->node != run->node || !g->is_new) {
            continue;
        }
        rc = s->ops->log_load(s, g->id, &log);
        if (rc == 0) {
            rc = s->ops->state_load(s, g->id, &state);
        }
        if (rc == 0 && log.base.pos.index < state.applied.pos.index) {
            rc = s->ops->log_write(s,
                                   &(struct log_write){.group = g->id,
                                                       .compact_to = &state.applied,
                                                       .urgent = true},
                                   1);
        }
    }
    return rc;
}

/* ---- applying a plan ---- */

/* Checks that the plan was made for this data directory in its current state. */
static int dir_check(struct store *s, const struct rescue_order *plan,
                     const struct store_identity *id, char *text)
{
    struct map *now = kv_mem_zalloc(sizeof *now);
    bool is_left = false;
    int rc;

    if (now == NULL) {
        return KV_ENOMEM;
    }
    rc = rescue_report_map_read(s, false, now);

    for (uint32_t i = 0; i < plan->left_count; i++) {
        is_left = is_left || (plan->left[i].node == id->node &&
                              plan->left[i].incarnation == id->incarnation);
    }
    if (rc == KV_ENOTFOUND) { /* The node has no replica of `meta`. */
        rc = 0;
    }
    if (rc == 0 && (plan->cluster != id->cluster || !is_left)) {
        rc = refuse(
            text,
            "the plan does not include this data directory's report; create a plan "
            "that does with: kvctl rescue plan");
    } else if (rc == 0 && now->epoch > plan->map.epoch) {
        if (now->epoch >= plan->map.epoch + RESCUE_STEP) {
            rc = refuse(text, "this plan or a later one has already been applied");
        } else {
            rc = refuse(text, "the cluster has changed since the reports; stop all "
                              "nodes, then create new reports and a new plan");
        }
    }
    kv_mem_free(now);
    return rc;
}

/* Appends the prepared entries, and stores the states of the groups that are empty. */
static int job_write(const struct rescue_run *run, struct rescue_job *job)
{
    struct store *s = run->store;
    int rc;

    if (job->count > 0) {
        rc = s->ops->log_write(s, job->writes, job->count);
        if (rc != 0) {
            return rc;
        }
    }
    for (uint32_t i = 0; i < job->count; i++) {
        struct rescue_write *w = &job->parts[i];

        if (!w->is_emptied) {
            continue;
        }
        rc = s->ops->checkpoint(s, w->write.group, &w->empty, NULL, 0);
        if (rc != 0) {
            return rc;
        }
    }
    if (run->next->last_group == 0) {
        return 0; /* The cluster was never resharded. */
    }
    return logs_compact(run);
}

/* Validates everything before the first write. */
static int job_run(const struct rescue_run *run, struct rescue_job *job, char *text)
{
    size_t most = 1;
    struct store *s = run->store;
    uint32_t drops = 0;
    int rc;

    for (uint32_t i = 0; i < run->plan->groups_count; i++) {
        if (run->plan->groups[i].node == run->node) {
            most++;
        }
    }
    job->parts = kv_mem_zalloc(most * sizeof *job->parts);
    job->writes = kv_mem_zalloc(most * sizeof *job->writes);
    if (job->parts == NULL || job->writes == NULL) {
        return KV_ENOMEM;
    }
    rc = job_make(run, job, text);
    if (rc != 0) {
        return rc;
    }
    rc = drops_apply(run, true, &drops, text);
    if (rc != 0) {
        return rc;
    }
    /* Store the map first, so that a node started after a crash here rejects the lost
     * disks. */
    rc = note_write(s, run->next);
    if (rc != 0) {
        return rc;
    }
    rc = generation_store_hold(s, GENERATION_RESCUED, run->wall_ms);
    if (rc != 0) {
        return rc;
    }
    if (drops > 0) {
        rc = drops_apply(run, false, &drops, text);
        if (rc != 0) {
            return rc;
        }
        /* A group may restart behind a log that is dropped. */
        rc = job_make(run, job, text);
        if (rc != 0) {
            return rc;
        }
    }
    return job_write(run, job);
}

int rescue_apply(struct store *s, const struct rescue_order *plan, uint64_t wall_ms,
                 char *text)
{
    struct map *next = kv_mem_zalloc(sizeof *next);
    struct rescue_job job = {0};
    struct store_identity id;
    const char *start = "Start";
    int rc;

    text[0] = '\0';
    if (next == NULL) {
        return KV_ENOMEM;
    }
    rc = s->ops->identity_load(s, &id);
    if (rc != 0) {
        goto done;
    }
    rc = dir_check(s, plan, &id, text);
    if (rc != 0) {
        goto done;
    }
    if (rescue_map(plan, &id, next) != 0) {
        rc = refuse(text, "the plan is inconsistent; create a new plan");
        goto done;
    }
    rc = job_run(&(struct rescue_run){s, plan, next, id.node, wall_ms}, &job, text);
    if (rc != 0) {
        goto done;
    }
    if (rollback_detect_would_suspect(s)) { /* It would wait for the lost nodes. */
        start = "This data directory is a copy, so run kvd --trusted on it. Start";
    }
    (void)snprintf(
        text, RESCUE_TEXT_BYTES,
        "node %u is ready; %u of its logs were continued. %s it once the plan "
        "is applied on all surviving nodes",
        id.node, job.count, start);
done:
    kv_mem_free(job.writes);
    kv_mem_free(job.parts);
    kv_mem_free(next);
    return rc;
}

/* ---- while the node runs ---- */

static bool map_is_ahead(const struct node *n)
{
    return n->phase == NODE_RUNNING && n->map_known && node_leads(n, NODE_META_GROUP) &&
           n->map.epoch > group_map_epoch(n->groups[NODE_META_GROUP]);
}

/* On the leader of `meta`, proposes the node's map if the log has an older one, which
 * happens only after a rescue. */
void rescue_tick(struct node *n)
{
    struct command c = {.kind = COMMAND_MAP_SET, .epoch = n->map.epoch};
    struct raft_status status;
    struct buf map;
    int rc;

    if (!map_is_ahead(n) || n->now_ms < n->rescue_ms) {
        return;
    }
    n->rescue_ms = n->now_ms + PROPOSE_MS;
    group_raft_status(n->groups[NODE_META_GROUP], &status);
    if (!status.can_read || status.applied < status.commit) {
        return; /* The map may already be in the log. */
    }
    c.epoch_replaced = group_map_epoch(n->groups[NODE_META_GROUP]);
    buf_init(&map, COMMAND_MAP_BYTES_MAX);
    nodes_map_encode(n, &map);
    c.map = buf_bytes(&map);
    node_group_touch(n, NODE_META_GROUP);
    rc = map.error;
    if (rc == 0) {
        rc = group_propose(n->groups[NODE_META_GROUP], &c);
    }
    node_log(n, LOG_INFO, "map epoch=%" PRIu64 " rescued=yes proposed=%s", n->map.epoch,
             rc == 0 ? "yes" : kv_err_name(rc));
    buf_close(&map);
}

uint64_t rescue_deadline_ms(const struct node *n)
{
    return map_is_ahead(n) ? n->rescue_ms : UINT64_MAX;
}
