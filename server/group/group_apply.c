/* server/group/group_apply.c - applies committed entries to the state, and tells the
 * observers of write_path.c. group_reply.c then completes their requests. */
#include "common/base/prefetch.h"
#include "common/base/step_size.h"
#include "raft/record.h"
#include "server/group/write_path.h"
#include "storage/failpoint.h"

/* ---- reading records: the tail, or a stretch of the log read ahead ---- */

void group_apply_forget(struct group *g)
{
    g->ahead_count = 0;
    g->ahead = NULL;
}

static int read_ahead(struct group *g, raft_index index)
{
    struct store *s = g->node->store;
    raft_index end = KV_MIN(g->commit + 1, index + g->options.limits.read_ahead_count);
    int rc;

    /* What is in the tail may not be in the log yet. */
    if (g->tail.begin < g->tail.end && g->tail.begin > index) {
        end = KV_MIN(end, g->tail.begin);
    }
    rc = group_cold_log(g, &g->cold.apply, index, (uint32_t)(end - index),
                        g->options.limits.read_ahead_bytes);
    if (rc != 0) {
        return rc;
    }
    group_apply_forget(g);
    arena_reset(&g->ahead_arena);
    rc = s->ops->log_read(s, g->id, index, end, g->options.limits.read_ahead_bytes,
                          &g->ahead_arena, &g->ahead, &g->ahead_count);
    if (rc != 0) {
        group_apply_forget(g);
        return rc;
    }
    g->ahead_begin = index;
    return g->ahead_count > 0 ? 0 : KV_ENOTFOUND;
}

bool group_apply_peek(const struct group *g, raft_index index, struct kv_bytes *out)
{
    if (log_tail_has(&g->tail, index)) {
        *out = log_tail_get(&g->tail, index);
        kv_prefetch(out->data, 2 * out->len); /* The next one lies behind it. */
        return true;
    }
    if (index < g->ahead_begin || index - g->ahead_begin >= g->ahead_count) {
        return false;
    }
    *out = g->ahead[index - g->ahead_begin];
    return true;
}

static int record_of(struct group *g, raft_index index, struct kv_bytes *out)
{
    int rc = 0;

    if (!group_apply_peek(g, index, out) && (rc = read_ahead(g, index)) == 0) {
        *out = g->ahead[0];
    }
    return rc;
}

static int entry_of(struct group *g, raft_index index, struct raft_entry *out)
{
    struct kv_bytes record;
    int rc = record_of(g, index, &record);

    if (rc == 0) {
        rc = raft_record_decode(record, out);
    }
    if (rc == 0 && out->pos.index != index) {
        rc = KV_ECORRUPT;
    }
    return rc;
}

/* ---- the request of an entry ---- */

/* A write whose entry was applied, until the replies of its batch are sent. */
struct done {
    struct request *req;
    struct apply_result result;
};

/* Returns the request whose entry this is, or NULL. Reroutes those that were proposed
 * at its index in other terms. */
static struct request *match(struct group *g, const struct raft_entry *e)
{
    struct request *chain = group_proposals_take(g, e->pos.index);
    struct request *found = NULL;

    while (chain != NULL) {
        struct request *req = chain;

        chain = req->next;
        req->next = NULL;
        if (req->pos.term == e->pos.term) {
            KV_ASSERT(found == NULL);
            found = req;
        } else {
            /* Another entry is committed here: this one never will be. */
            g->stats.not_done++;
            group_reroute(g, req, false);
        }
    }
    if (e->pos.term > g->matched_term) {
        g->matched_term = e->pos.term;
        group_proposals_outdated(g, e->pos.index, e->pos.term);
    }
    return found;
}

/* ---- applying ---- */

void group_apply_failed(struct group *g, int rc, raft_index index)
{
    switch (rc) {
    case KV_ENOMEM:
        node_halt(g->node, rc,
                  "group=%u index=%llu out of memory while applying an entry", g->id,
                  (unsigned long long)index);
        return;
    case KV_EIO:
        node_halt(g->node, rc, "group=%u index=%llu cannot read the state", g->id,
                  (unsigned long long)index);
        return;
    case KV_EFORMAT:
        group_halt(
            g, rc,
            "a log entry has a kind or version that this kvd does not support; install "
            "a newer kvd");
        return;
    case KV_EDAMAGED:
        group_state_damaged(g);
        return;
    default:
        group_halt(g, rc, "a committed entry cannot be applied");
        return;
    }
}

/* Reads the next entry. False: it is cold or damaged, or the replica halted. */
static bool next_entry(struct group *g, raft_index index, struct raft_entry *out)
{
    int rc = entry_of(g, index, out);

    if (rc == 0) {
        return true;
    }
    if (rc == KV_EDAMAGED) {
        group_entry_damaged(g, index);
    } else if (rc != KV_ECOLD) {
        group_apply_failed(
            g, rc == KV_EFORMAT || rc == KV_EIO || rc == KV_ENOMEM ? rc : KV_ECORRUPT,
            index);
    }
    return false;
}

/* The active delta has room: it is bounded, and frozen for a checkpoint when full. */
static bool has_room(const struct group *g)
{
    return state_has_room(g->st);
}

static bool may_apply(const struct group *g)
{
    return g->halted == 0 && !g->lost.is_lost &&
           g->install_phase == GROUP_INSTALL_NONE &&
           g->damage.index != group_applied(g) + 1 && g->node->phase != NODE_HALTED;
}

/* True if applying the entry may take much longer than a put. */
static bool is_costly(const struct raft_entry *entry)
{
    enum command_keys keys;

    if (entry->payload.len > GROUP_COSTLY_BYTES) {
        return true;
    }
    if (entry->type != RAFT_ENTRY_COMMAND || entry->payload.len < 2) {
        return false;
    }
    keys = command_traits(command_kind_of(entry->payload))->keys;
    return keys == COMMAND_KEYS_ALL || keys == COMMAND_KEYS_WIDE;
}

bool group_budget_admit(struct group *g)
{
    struct node *n = g->node;

    if (n->apply_ticket_first != 0 ? n->apply_ticket_first == g->apply_ticket
                                   : work_budget_lasts(&n->apply_budget)) {
        n->apply_ticket_first = g->apply_ticket = 0;
        return true;
    }
    g->apply_ticket = g->apply_ticket != 0 ? g->apply_ticket : ++n->apply_ticket_last;
    if (n->apply_ticket_lowest == 0 || g->apply_ticket < n->apply_ticket_lowest) {
        n->apply_ticket_lowest = g->apply_ticket;
    }
    group_wake(g);
    return false;
}

void group_history_applied(struct group *g, struct applied_entry *a)
{
    if (a->result->is_change) {
        g->node->hooks->batch_applied(g->node, g);
    } else if (a->result->is_change_lost) {
        g->node->hooks->history_reset(g->node, g, true);
    }
}

static void applied_count(struct group *g, size_t bytes, const struct request *req)
{
    g->stats.applied++;
    g->node->applied_bytes += bytes;
    group_backlog_set(g, g->backlog_bytes - KV_MIN(g->backlog_bytes, bytes));
    /* Queued writes count with their messages, which may exceed their entries. */
    g->flow.bytes += KV_MAX(req != NULL ? req->message.len : 0, bytes);
}

/* Applies one entry, and sets out->req to the request that awaits a reply, or NULL.
 * Adds the bytes that it has read to *io_bytes. Returns false if the replica failed. */
static bool apply_one(struct group *g, raft_index index, struct raft_entry entry,
                      struct done *out, size_t *io_bytes)
{
    struct applied_entry applied = {.entry = &entry, .result = &out->result};
    struct arena *keep;
    size_t kept;
    int rc;

    applied.req = match(g, &entry);
    (void)KV_FAILPOINT(apply);
    /* Values in the result must outlive the later entries of this batch. */
    keep = applied.req != NULL ? &applied.req->arena : NULL;
    kept = keep != NULL ? keep->used_bytes : 0;
    write_path_applying(g, &entry);
    rc = apply_entry(&g->apply, &entry, keep, &out->result);
    *io_bytes += g->apply.scratch.used_bytes + g->apply.looked_bytes;
    if (entry.payload.len >= GROUP_APPLY_BYTES / GROUP_APPLY_BATCH) {
        *io_bytes += entry.payload.len; /* The batch size limits smaller entries. */
    }
    *io_bytes += keep != NULL ? keep->used_bytes - kept : 0;
    if (rc != 0) {
        /* The entry is committed, so the other replicas may well apply it. */
        if (applied.req != NULL) {
            g->stats.unknown++;
            reply_error(applied.req, KV_EUNKNOWN,
                        "group %u: the leader stopped while applying the write; read "
                        "the key to see whether it was applied",
                        g->id);
        }
        group_apply_failed(g, rc, index);
        return false;
    }
    (void)KV_FAILPOINT(applied);
    if (g->node->env->ops->applied != NULL) { /* The simulator checks each result. */
        g->node->env->ops->applied(g->node->env, g, &entry, &out->result);
    }
    applied_count(g, entry.payload.len, applied.req);
    write_path_applied(g, &applied);
    out->req = applied.req;
    return true;
}

/* Returns false if the entry cannot be applied in this turn. */
static bool apply_next(struct group *g, raft_index index, struct done *out,
                       size_t *io_bytes)
{
    struct raft_entry entry;
    uint64_t begin_us = 0;
    bool is_charged, is_applied = false;

    if (!warm_is_done(g->node, g->cold.apply.ticket) || !next_entry(g, index, &entry)) {
        return false;
    }
    is_charged = is_costly(&entry);
    if (is_charged) {
        if (!group_budget_admit(g)) {
            return false;
        }
        begin_us = node_clock_us(g->node);
    }
    if (!write_path_holds_entry(g, &entry)) {
        is_applied = apply_one(g, index, entry, out, io_bytes);
    }
    if (is_charged) {
        work_budget_charge(&g->node->apply_budget, begin_us, node_clock_us(g->node));
    }
    return is_applied;
}

/* Applies up to `max` entries and answers for them. Returns how many. *io_bytes:
 * what was read for them; it ends when that is enough. */
static uint32_t apply_batch(struct group *g, uint32_t max, size_t *io_bytes)
{
    struct done done[GROUP_APPLY_BATCH];
    uint32_t done_count = 0;
    uint32_t count = 0;
    uint64_t now_us;

    while (count < max && *io_bytes < step_size(GROUP_APPLY_BYTES) && may_apply(g) &&
           has_room(g)) {
        raft_index index = group_applied(g) + 1;

        if (index > g->commit || !apply_next(g, index, &done[done_count], io_bytes)) {
            break;
        }
        count++;
        if (done[done_count].req != NULL) {
            done_count++;
        }
    }
    now_us = done_count > 0 ? node_clock_us(g->node) : 0;
    for (uint32_t i = 0; i < done_count; i++) {
        stages_enter(done[i].req, TRACE_ANSWER, now_us);
        group_reply(g, done[i].req, &done[i].result);
    }
    return count;
}

void group_apply_flush(struct group *g)
{
    struct raft_event ev = {.kind = RAFT_EV_APPLIED};
    uint32_t batch = KV_MIN(g->options.limits.apply_flush_max, GROUP_APPLY_BATCH);
    uint32_t total = 0;
    uint32_t count;
    size_t bytes = 0;

    if (!may_apply(g) || group_applied(g) >= g->commit) {
        return;
    }
    do {
        count = apply_batch(g, batch, &bytes);
        total += count;
    } while (count == batch && total < g->options.limits.apply_flush_max);
    if (total == 0 || g->halted != 0) {
        return;
    }
    write_flow_applied(&g->flow, g->now_ms, group_applied(g), g->commit);
    g->propose_blocked = false;
    if ((group_applied(g) < g->commit && has_room(g)) || g->queued.head != NULL ||
        g->reads_queued.head != NULL || group_wants_slots(g)) {
        group_wake(g); /* There is more, or what waited may go on now. */
    }
    ev.u.index = group_applied(g);
    (void)group_feed(g, &ev);
}
