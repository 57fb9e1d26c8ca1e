/* tests/lib/group_fixture_node.c - replaces the node functions that a group calls, so
 * that the linker takes none of their files. */
#include "server/recovery/generation.h"
#include "server/feature/group_witness.h"
#include "server/reshard/reshard.h"
#include "server/cluster/status_broadcast.h"
#include "server/request/range.h"
#include "server/auth/auth.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/change.h"
#include "server/cluster/cluster_map.h"
#include "server/cluster/hash_check.h"
#include "server/cluster/leader_cache.h"
#include "server/cluster/reconcile.h"
#include "server/recovery/revision_jump.h"
#include "server/recovery/rollback_detect.h"
#include "server/condition.h"
#include "server/peer/peers.h"
#include "server/request/conn.h"
#include "server/request/cut_off.h"
#include "server/txn/coordinator.h"
#include "server/request/router.h"
#include "server/times.h"
#include "server/upkeep.h"
#include "tests/lib/group_fixture_trace.h"

static struct fake_node *fake_of(const struct node *n)
{
    return (struct fake_node *)(void *)n->env;
}

void node_log(struct node *n, enum log_level level, const char *format, ...)
{
    char line[512];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(line, sizeof line, format, args);
    va_end(args);
    n->env->ops->log(n->env, level, line);
}

void node_halt(struct node *n, int code, const char *format, ...)
{
    char why[512];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(why, sizeof why, format, args);
    va_end(args);
    n->phase = NODE_HALTED;
    n->env->ops->halt(n->env, code, why);
}

/* Replica ids are node ids plus 10, so that confusing the two fails a test. */
uint32_t node_of_replica(const struct node *n, group_id group, raft_id replica)
{
    (void)n;
    (void)group;
    return replica > 10 ? replica - 10 : 0;
}

raft_id node_replica_on(const struct node *n, group_id group, uint32_t node)
{
    (void)n;
    (void)group;
    return node + 10;
}

void node_group_changed(struct node *n, struct group *g)
{
    (void)g;
    fake_of(n)->changed++;
}

void cluster_map_applied(struct node *n, struct kv_bytes encoded, uint64_t epoch)
{
    (void)epoch;
    assert_true(encoded.len > 0);
    fake_of(n)->maps_applied++;
}

void hash_check_applied(struct node *n, struct group *g, raft_index index)
{
    (void)n;
    (void)g;
    (void)index;
}

/* Stored rows are always sound here. */
bool upkeep_check(struct node *n, group_id group, uint64_t since_ms)
{
    (void)n;
    (void)group;
    (void)since_ms;
    return true;
}

uint64_t upkeep_check_passed_ms(const struct node *n, group_id group)
{
    (void)group;
    return n->now_ms;
}

void hash_check_forget(struct node *n, group_id group)
{
    if (trace_line(n)) {
        trace_add("drops hashes of group %u", group);
    }
}

/* Cross-group transactions need whole nodes. */
void coordinator_submit(struct node *n, struct request *req)
{
    (void)n;
    fail_msg("%s over groups", rpc_method_name(req->rpc.method));
}

void coordinator_refuse_too_large(struct request *req)
{
    reply_error(req, KV_ETOOLARGE, "the transaction is too large");
}

uint32_t coordinator_lock_wait_ms(const struct node *n)
{
    return node_timeout_ms(n, COORDINATOR_LOCK_WAIT_MS, 4);
}

bool coordinator_is_open(const struct node *n, const struct attempt_id *id)
{
    (void)n;
    (void)id;
    return stubs.is_open;
}

bool coordinator_is_outdated(const struct node *n, const struct attempt_id *id)
{
    (void)n;
    (void)id;
    return stubs.is_outdated;
}

void coordinator_conflict_count(struct node *n, const struct claim *claim)
{
    (void)n;
    assert_non_null(claim);
}

struct hot_key coordinator_hot_key(struct node *n, const struct claims *claims)
{
    (void)n;
    (void)claims;
    return (struct hot_key){0};
}

int coordinator_resume(struct node *n, group_id group, const struct part *decision)
{
    (void)group;
    assert_true(fake_of(n)->world->is_traced); /* Other tests make no decisions. */
    if (trace_line(n)) {
        trace_add("resumes decision %llu", (ull)decision->id.number);
    }
    return stubs.resume_code;
}

void coordinator_term_observe(struct node *n, group_id group, raft_term term)
{
    if (trace_line(n)) {
        trace_add("group %u is in term %llu", group, (ull)term);
    }
}

uint32_t leader_cache_find(const struct node *n, group_id group)
{
    (void)n;
    (void)group;
    return stubs.leader;
}

void deadlock_notify(struct node *n, group_id group)
{
    if (trace_line(n)) {
        trace_add("reports waits of group %u", group);
    }
}

void deadlock_on_notify(struct node *n, group_id group)
{
    (void)n;
    (void)group;
}

/* Authentication is off, so nothing is audited. */
void audit_answered(const struct request *req, const struct rpc_reply *reply)
{
    (void)req;
    (void)reply;
    KV_UNREACHABLE();
}

void audit_answered_tail(const struct request *req, struct kv_bytes tail)
{
    (void)req;
    (void)tail;
    KV_UNREACHABLE();
}

void audit_user_changed(struct node *n, raft_index index, const struct apply_result *r)
{
    (void)n;
    (void)index;
    (void)r;
}

void auth_users_rev_seen(struct node *n, uint64_t users_rev)
{
    (void)n;
    (void)users_rev;
}

/* A test that changes the cluster map supplies the change itself. */
enum request_verdict change_request(struct node *n, struct request *req)
{
    (void)n;
    assert_non_null(req->change);
    return REQUEST_PASSED;
}

struct raft_floor generation_floor(const struct node *n, group_id group)
{
    (void)n;
    (void)group;
    return (struct raft_floor){0};
}

bool rollback_detect_is_suspected(const struct node *n)
{
    (void)n;
    return false;
}

bool revision_jump_is_due(const struct node *n, const struct group *g)
{
    (void)g;
    return n->may_owe_jump;
}

void revision_jump_seen(struct node *n, group_id group)
{
    (void)n;
    (void)group;
}

enum condition_space condition_space(const struct node *n, const struct group *g)
{
    (void)g;
    return disk_no_space(n->disk) ? CONDITION_SPACE_NONE : CONDITION_SPACE_HERE;
}

uint64_t times_latest_ms(const struct node *n)
{
    return stubs.latest_ms != 0 ? stubs.latest_ms : n->env->ops->wall_ms(n->env);
}

struct clock times_saved(const struct node *n, group_id group, raft_term term)
{
    (void)n;
    return group == FAKE_GROUP && term == 2 ? stubs.noted : (struct clock){0};
}

void times_check(struct node *n, group_id group, raft_term term,
                 const struct clock *clock)
{
    if (me != NULL && n == me->node && group == FAKE_GROUP) {
        stubs.seen_term = term;
        stubs.seen = *clock;
    }
}

static uint32_t fake_subscribers(struct node *n, bool is_shard, struct kv_bytes channel,
                                 uint64_t *io_work)
{
    (void)is_shard;
    (void)n;
    *io_work += channel.len;
    return 0;
}

static void fake_publish(struct node *n, struct kv_bytes published)
{
    (void)n;
    assert_int_equal(published.len, 0);
}

static void fake_ignore(struct node *n, struct group *g)
{
    (void)n;
    (void)g;
}

static void traced_history_reset(struct node *n, struct group *g, bool has_gap)
{
    (void)has_gap;
    if (trace_line(n)) {
        trace_add("history reset at %llu", (ull)group_rev(g));
    }
}

const struct node_hooks fake_hooks = {
    .batch_applied = fake_ignore,
    .handoff_applied = fake_ignore,
    .history_reset = traced_history_reset,
    .subscribers_count = fake_subscribers,
    .publish = fake_publish,
};

/* ---- resharding, which the tests of whole nodes cover ---- */

void router_wake(struct node *n, group_id group)
{
    (void)n;
    (void)group;
}

void coordinator_classify(const struct node *n, struct request *req)
{
    (void)n;
    (void)req;
}

enum request_verdict range_resubmit(struct node *n, struct request *req)
{
    (void)n;
    (void)req;
    return REQUEST_PASSED;
}

uint64_t status_broadcast_known_rev(const struct node *n, group_id group)
{
    (void)n;
    (void)group;
    return 0;
}

void status_broadcast_now(struct node *n)
{
    (void)n;
}

uint32_t status_broadcast_lacks_map(const struct node *n, uint64_t epoch)
{
    (void)epoch;
    return n->config.id;
}

void reshard_report_encode(struct buf *b, const struct reshard_report *report)
{
    (void)b;
    fail_msg("move %llu was reported", (unsigned long long)report->move);
}

/* ---- routing and peers ---- */

enum request_verdict cut_off_admit(const struct node *n, struct request *req,
                                   group_id group)
{
    (void)n;
    (void)group;
    assert_false(req->rpc.options.fail_fast);
    return REQUEST_PASSED;
}

enum request_verdict cut_off_admit_key(const struct node *n, struct request *req,
                                       struct kv_bytes key)
{
    (void)key;
    return cut_off_admit(n, req, 0);
}

void router_submit(struct node *n, struct request *req)
{
    struct fake_node *f = fake_of(n);

    if (f->world->is_traced) {
        traced_router_submit(n, req);
        return;
    }
    assert_int_equal(req->phase, REQ_WAITING);
    request_list_push(&f->rerouted, req);
}

uint64_t peers_raft_room(const struct node *n, group_id group, raft_id to)
{
    (void)n;
    (void)group;
    (void)to;
    return UINT64_MAX;
}

bool peers_raft_is_read(const struct node *n, group_id group, raft_id to)
{
    (void)n;
    (void)group;
    (void)to;
    return true;
}

bool peers_raft_is_wide(const struct node *n, group_id group, raft_id to)
{
    (void)n;
    (void)group;
    (void)to;
    return true;
}

uint32_t peers_raft_latency_ms(const struct node *n, group_id group, raft_id to)
{
    (void)n;
    (void)group;
    (void)to;
    return 0;
}

void peers_saturated(struct node *n)
{
    (void)n;
}

void peers_send_raft(struct node *n, struct group *g, const struct raft_msg *msg)
{
    struct fake_world *w = fake_of(n)->world;
    struct fake_msg *m = kv_mem_zalloc(sizeof *m);
    struct kv_bytes records[RAFT_ENTRIES_MAX];
    size_t bytes = 0;
    size_t at = 0;

    assert_non_null(m);
    m->msg = *msg;
    if (msg->entries_count > 0) {
        m->msg.entries_count =
            group_records(g, msg->prev.index, msg->entries_count, records);
        for (uint32_t i = 0; i < m->msg.entries_count; i++) {
            bytes += records[i].len;
        }
        m->records = kv_mem_zalloc(bytes + 1);
        m->entries = kv_mem_zalloc((m->msg.entries_count + 1) * sizeof *m->entries);
        for (uint32_t i = 0; i < m->msg.entries_count; i++) {
            memcpy(m->records + at, records[i].data, records[i].len);
            assert_int_equal(
                raft_record_decode(kv_bytes(m->records + at, records[i].len),
                                   &m->entries[i]),
                0);
            assert_int_equal(m->entries[i].pos.index, msg->prev.index + 1 + i);
            at += records[i].len;
        }
        m->msg.entries = m->entries;
    }
    if (msg->type == RAFT_MSG_SNAPSHOT) {
        m->chunk = kv_mem_zalloc(msg->chunk.len + 1);
        if (group_chunk(g, &msg->chunk, m->chunk) != 0) {
            kv_mem_free(m->chunk);
            kv_mem_free(m);
            return;
        }
        m->msg.chunk.data = kv_bytes(m->chunk, msg->chunk.len);
    }
    if (w->tail == NULL) {
        w->head = m;
    } else {
        w->tail->next = m;
    }
    w->tail = m;
}

raft_id peers_first_replica(const struct node *n, group_id group)
{
    (void)n;
    (void)group;
    return 0; /* ReadIndex contacts all replicas. */
}

void peers_fetch_entry(struct node *n, struct group *g, raft_index index, uint64_t hash)
{
    (void)g;
    fake_of(n)->fetch_index = index;
    fake_of(n)->fetch_hash = hash;
    if (trace_line(n)) {
        trace_add("fetches %llu%s", (ull)index, hash != 0 ? " by hash" : "");
    }
}

bool reconcile_is_changing(const struct node *n, group_id group)
{
    (void)n;
    (void)group;
    return false;
}

uint64_t bootstrap_cluster(const struct node *n)
{
    (void)n;
    return 1;
}

void peers_forward_reply(struct node *n, const struct request_asker *to,
                         struct kv_bytes tail, bool is_write)
{
    (void)n;
    (void)is_write;
    (void)to;
    assert_true(tail.len > 0);
}

bool conn_reply_has_room(const struct node *n, const struct request *req)
{
    (void)n;
    (void)req;
    return !stubs.replies_full;
}

bool peers_forward_has_room(const struct node *n, const struct request_asker *to)
{
    (void)n;
    (void)to;
    return true;
}

size_t conn_output_room(const struct node *n)
{
    (void)n;
    return SIZE_MAX;
}

void conn_output_add(struct node *n, size_t bytes)
{
    (void)n, (void)bytes;
}

struct buf *conn_reply_begin(struct node *n, const struct request *req)
{
    struct fake_node *f = fake_of(n);

    (void)req;
    buf_reset(&f->out);
    return &f->out;
}

static void fake_copy_text(char *out, size_t size, struct kv_bytes from)
{
    size_t len = KV_MIN(size - 1, from.len);

    if (len > 0) {
        memcpy(out, from.data, len);
    }
    out[len] = '\0';
}

/* Stores the decoded reply under the request's ticket, req->conn. */
void conn_reply_end(struct node *n, const struct request *req, int code)
{
    struct fake_node *f = fake_of(n);
    struct fake_world *w = f->world;
    struct fake_reply *out = &w->replies[req->conn % FAKE_TICKETS_MAX];
    struct rpc_reply r;
    struct rpc_item item;

    if (w->is_traced) {
        traced_reply_end(n, req, code);
        return;
    }
    if (w->quiet_replies) {
        out->done = true;
        out->error = code;
        return;
    }
    assert_false(out->done); /* Exactly once. */
    assert_int_equal(
        rpc_reply_decode(&w->decoder, buf_bytes(&f->out), req->rpc.method, &r), 0);
    assert_int_equal(r.msgid, req->rpc.msgid);
    out->done = true;
    out->error = r.error;
    assert_int_equal(code, r.error);
    fake_copy_text(out->text, sizeof out->text, r.error_text);
    out->found = r.found;
    out->deleted = r.deleted;
    out->swapped = r.swapped;
    out->more = r.more;
    out->has_value = r.has_value;
    out->number = r.number;
    out->rev = r.rev;
    out->w = r.w;
    out->replicas = r.replicas;
    out->ttl_ms = (uint32_t)r.ttl_ms;
    out->at = r.at;
    out->value_len = r.value.len;
    fake_copy_text(out->value, sizeof out->value, r.value);
    out->items = r.items.count;
    if (r.error == 0 && r.items.count > 0) {
        rpc_reply_item_get(&r, 0, &item);
        fake_copy_text(out->first_key, sizeof out->first_key, item.key);
        rpc_reply_item_get(&r, r.items.count - 1, &item);
        fake_copy_text(out->last_key, sizeof out->last_key, item.key);
    }
}

bool peers_is_responsive(const struct node *n, uint32_t node)
{
    (void)n;
    (void)node;
    return false;
}

bool peers_node_is_impaired(const struct node *n, uint32_t node)
{
    (void)n;
    (void)node;
    return false;
}

bool peers_is_slow(const struct node *n, uint32_t node)
{
    (void)n;
    (void)node;
    return false;
}

/* The other replicas agree at once. */
void peers_send_witness(struct node *n, uint32_t node, const struct peer_witness *w)
{
    static uint8_t digests[PEER_WITNESS_ENTRIES_MAX * PEER_WITNESS_DIGEST_BYTES];
    struct group *g = n->groups[w->group];
    struct peer_witness report = *w;

    if (w->verb != PEER_WITNESS_ASK) {
        return;
    }
    for (size_t i = 0; i < w->count; i++) {
        kv_put_u32le(digests + i * PEER_WITNESS_DIGEST_BYTES,
                     group_witness_digest(g, w->first + i));
    }
    report.verb = PEER_WITNESS_REPORT;
    report.digests = kv_bytes(digests, (size_t)w->count * PEER_WITNESS_DIGEST_BYTES);
    group_witness_take(g, node, &report);
}

void peers_time_ask(struct node *n)
{
    (void)n;
}

bool peers_may_tell_time(const struct node *n, uint32_t node)
{
    (void)n;
    (void)node;
    return false;
}

void peers_state_changed(struct node *n, group_id group)
{
    (void)n;
    (void)group;
}
