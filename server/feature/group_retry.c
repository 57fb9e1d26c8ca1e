/* server/feature/group_retry.c - finds and awaits earlier attempts in the log. */
#include "server/feature/group_retry.h"

#include <wchar.h>

#include "common/base/hash.h"
#include "raft/record.h"

enum {
    /* A copy may be delayed until its entry is applied. That of a large write is worth
     * a search among the latest applied entries too. */
    RETRY_LARGE_BYTES = 1024,
};

/* A hash of what identifies a write, or 0. It has this type for wmemchr(). */
typedef wchar_t write_id;

struct group_retry {
    raft_term term;   /* In which the ids were noted; 0: there are none yet. */
    raft_index begin; /* The index of the first id. */
    struct buf ids;   /* One for each entry from `begin` on. */
};

GROUP_FEATURE_STATE(retry);

/* ---- ids ---- */

static write_id id_of(uint64_t session, uint64_t seq, struct kv_bytes idem)
{
    uint64_t numbers[2] = {session, seq};

    if (session != 0) {
        return (write_id)(kv_hash64(numbers, sizeof numbers) >> 33 | 1);
    }
    return idem.len > 0 ? (write_id)(kv_hash64(idem.data, idem.len) >> 33 | 1) : 0;
}

/* Redis batches and the parts of transactions have receipts of other forms. */
static write_id id_of_request(const struct request *req)
{
    const struct rpc_options *o = &req->rpc.options;
    enum rpc_kind kind = rpc_method_kind(req->rpc.method);

    if (!req->is_write || (kind != RPC_KIND_KEY && kind != RPC_KIND_KEYS)) {
        return 0;
    }
    return id_of(o->session, o->seq, o->idem);
}

static write_id id_of_entry(const struct group *g, raft_index index)
{
    struct raft_entry entry;
    struct command c;

    if (!log_tail_has(&g->tail, index) ||
        raft_record_decode(log_tail_get(&g->tail, index), &entry) != 0 ||
        entry.type != RAFT_ENTRY_COMMAND) {
        return 0;
    }
    /* No witness confirms the outcome of such an entry (group_witness.h). */
    if (entry.pos.term != g->term && command_is_conditional(entry.payload)) {
        return 0;
    }
    if (command_decode(entry.payload, &c) != 0) {
        return 0;
    }
    return id_of(c.session.session, c.session.seq, c.idem.key);
}

static raft_index ids_end(const struct group_retry *r)
{
    return r->begin + r->ids.len / sizeof(write_id);
}

/* Makes the ids cover the unapplied entries before `end`, and keeps those of the latest
 * applied ones. Without memory, the ids end earlier. */
static void ids_update(struct group *g, raft_index end)
{
    struct group_retry *r = g->retry_state;
    raft_index kept = end - KV_MIN(end, (raft_index)GROUP_RING_CAP);

    if (r->term == 0) {
        buf_init(&r->ids, (2 * GROUP_RING_CAP + 1) * sizeof(write_id));
    }
    if (r->term != g->term || kept >= ids_end(r)) {
        r->term = g->term;
        r->begin = KV_MAX(group_applied(g) + 1, kept);
        buf_reset(&r->ids);
    } else if (kept > r->begin && kept - r->begin > end - kept) {
        size_t old_bytes = (kept - r->begin) * sizeof(write_id);

        memmove(r->ids.data, r->ids.data + old_bytes, r->ids.len - old_bytes);
        buf_rewind(&r->ids, r->ids.len - old_bytes);
        r->begin = kept;
    }
    /* Ids from `end` on belong to a batch that was not appended. */
    buf_rewind(&r->ids, KV_MIN(r->ids.len, (end - r->begin) * sizeof(write_id)));
    /* Entries of earlier leaders, and the leader's own commands, were not noted. */
    while (ids_end(r) < end && r->ids.error == 0) {
        write_id id = id_of_entry(g, ids_end(r));

        buf_append(&r->ids, &id, sizeof id);
    }
}

static raft_index id_find(const struct group *g, const struct request *req, write_id id)
{
    const struct group_retry *r = g->retry_state;
    const write_id *ids = (const void *)r->ids.data;
    /* An idempotency key expires, and only an entry can tell whether it has. */
    bool includes_applied = req->message.len >= RETRY_LARGE_BYTES &&
                            req->rpc.options.session != 0 && !req->has_no_receipt;
    raft_index first = KV_MAX(r->begin, includes_applied ? 0 : group_applied(g) + 1);
    const write_id *found;

    if (id == 0 || first >= ids_end(r)) {
        return 0;
    }
    found = wmemchr(ids + (first - r->begin), id, ids_end(r) - first);
    return found == NULL ? 0 : r->begin + (raft_index)(found - ids);
}

raft_index group_retry_find(struct group *g, const struct request *req)
{
    ids_update(g, g->last.index + 1);
    return id_find(g, req, id_of_request(req));
}

/* Returns the index of an earlier attempt, which may be in the same batch. Otherwise
 * notes that the write will be at `index`, and returns 0. */
static raft_index attempt_note(struct group *g, const struct request *req,
                               raft_index index)
{
    write_id id = id_of_request(req);
    raft_index earlier;

    ids_update(g, index);
    earlier = id_find(g, req, id);
    if (earlier == 0) {
        buf_append(&g->retry_state->ids, &id, sizeof id);
    }
    return earlier;
}

/* ---- waiting ---- */

void group_retry_wait(struct group *g, struct request *req, raft_index index)
{
    req->pos = (struct raft_pos){.index = index, .term = g->term};
    stages_enter(req, TRACE_PEERS, node_recent_us(g->node));
    group_wait(g, &g->waiting.retries, req);
    group_wake(g); /* The entry may be applied already. */
}

enum request_verdict group_retry_admit(struct group *g, struct request *req)
{
    raft_index earlier;

    /* A queue that is not held is proposed in this turn, which finds retries too. */
    if (!g->flow.is_held) {
        return REQUEST_PASSED;
    }
    earlier = group_retry_find(g, req);
    if (earlier == 0) {
        return REQUEST_PASSED;
    }
    group_retry_wait(g, req, earlier);
    return REQUEST_TAKEN;
}

enum request_verdict group_retry_propose(struct group *g, struct request *req,
                                         struct write_batch *b)
{
    raft_index earlier = attempt_note(g, req, write_batch_index(b));

    if (earlier >= b->first_index) {
        b->is_closed = true; /* It is in this batch, which may still fail. */
    } else if (earlier != 0) {
        request_list_remove(&g->queued, req);
        group_retry_wait(g, req, earlier);
        return REQUEST_TAKEN;
    }
    return REQUEST_PASSED;
}

/* Returns false if the state has no result for the request. */
static bool result_find(struct group *g, struct request *req, struct apply_result *out)
{
    struct command c;
    size_t bytes;
    uint8_t *payload;

    group_command_of(g, req, &c);
    bytes = command_bytes(&c);
    arena_reset(&g->batch);
    payload = arena_alloc(&g->batch, bytes);
    if (payload == NULL) {
        return false;
    }
    command_encode(&c, payload);
    return apply_repeat(&g->apply, kv_bytes(payload, bytes), &req->arena, out);
}

void group_retry_flush(struct group *g)
{
    struct request_list *waiting = &g->waiting.retries;
    struct request *next;

    for (struct request *req = waiting->head; req != NULL; req = next) {
        bool leads = group_leads(g) && g->term == req->pos.term;
        struct apply_result result;

        next = req->next;
        if (leads && req->pos.index > group_applied(g)) {
            continue;
        }
        request_list_remove(waiting, req);
        if (leads && group_state_is_whole(g) && result_find(g, req, &result)) {
            /* The receipt may be of a later entry. Option w counts its replicas. */
            req->pos.index = group_applied(g);
            stages_enter(req, TRACE_ANSWER, node_clock_us(g->node));
            group_reply(g, req, &result);
        } else {
            req->has_no_receipt = true;
            group_reroute(g, req, false); /* This attempt was never appended. */
        }
    }
}

void group_retry_late(struct group *g, struct request *req)
{
    group_write_end_unknown(
        g, req, "timed out before enough replicas had stored an earlier attempt");
}

void group_retry_memory_add(const struct group *g, struct memory_usage *u)
{
    memory_add_buf(u, MEMORY_GROUPS, &g->retry_state->ids);
}

void group_retry_close(struct group *g)
{
    if (g->retry_state->term != 0) {
        buf_close(&g->retry_state->ids);
    }
}
