/* tests/server/group_story.h - all that one replica says and does, as lines of text.
 *
 * Three groups over fake_env.h; node 3 leads in term 2, and its revision is 1003.
 * A test does something and says with expect() what came of it at the replica `me`:
 *
 *   +20 #3 ...     20 ms after the last expect(), the third request was answered,
 *   #3 back        or given back to the router
 *   1004 KV_PUT    an entry was applied
 *   job ...        the disk was given something else than entries
 *   warn ...       a line of the log
 *   = reads+1      counters that have moved, and what is not 0 now
 *
 * The clock jumps from one deadline of a group to the next, and heartbeats are rare: so
 * what happens late, or only by the way, shows.
 *
 * To be included by one .c file of a test program.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SERVER_GROUP_STORY_H
#define KV_TESTS_SERVER_GROUP_STORY_H

/* These of fake_node.h say nothing; others take their places below. */
#define hash_check_forget       plain_agree_forget
#define conn_reply_end          plain_conn_reply_end
#define conn_reply_has_room     plain_conn_reply_has_room
#define coordinator_is_open     plain_cross_is_open
#define coordinator_is_outdated plain_cross_is_outdated
#define coordinator_resume      plain_cross_resume
#define coordinator_term_heard  plain_cross_term_heard
#define deadlock_tell           plain_deadlock_tell
#define leader_cache_find       plain_leaders_find
#define peers_fetch_entry       plain_peers_fetch_entry
#define router_submit           plain_router_submit
#include "server/request/router.h"
#include "tests/server/fake_env.h"
#undef hash_check_forget
#undef conn_reply_end
#undef conn_reply_has_room
#undef coordinator_is_open
#undef coordinator_is_outdated
#undef coordinator_resume
#undef coordinator_term_heard
#undef deadlock_tell
#undef leader_cache_find
#undef peers_fetch_entry
#undef router_submit

#include "common/base/step_size.h"
#include "rpc/waits.h"
#include "server/group/group_internal.h"
#include "server/redis/eval/eval.h"
#include "tests/server/txn_test.h"

#define FOREIGN "foreign" /* The only key whose slot the group does not own. */

enum {
    REV_OFFSET = 1000,
    BEAT_MS = 997, /* Between two heartbeats; a story begins with one. */
    BEGIN_MS = 100 * BEAT_MS,
    STORY_BYTES = 16384,
    QUIET_MS = 100001, /* Without a write: then a checkpoint is due. */
};

typedef unsigned long long ull;

/* How the surroundings behave; a test sets what it likes. Faults are those of `me`. */
static struct {
    bool net_waits, state_waits, log_waits;
    bool has_no_room;               /* For answers. */
    bool hides_entries;             /* No line for what is applied. */
    bool tells_spans;               /* A line for what is wanted in memory. */
    bool tells_stages;              /* An answer says where its time went. */
    bool is_open, is_outdated;      /* Any try of a transaction. */
    uint32_t leader;                /* Of any other group. */
    int resume_code;                /* Of coordinator_resume(). */
    int rows_code, entries_code;    /* Of reading the disk, */
    int chunk_code;                 /* and a snapshot's file. */
    int job_code[DISK_KINDS_COUNT]; /* Of the next job of each kind. */
    raft_index old_upto;            /* Entries that the store would copy soon. */
} around;

static struct fake_world *world;
static struct fake_node *me;
static struct request_list questions; /* To other groups. */

static struct {
    char text[STORY_BYTES];
    size_t len;
    uint64_t since_ms;
    struct group_stats stats;
    struct env_ops env_ops;
    struct store_ops store_ops;
    const struct store_ops *plain;
    struct rpc_decoder decoder;
    size_t arena_bytes_max;
} story;

/* ---- the story ---- */

static inline KV_PRINTF(1, 2) void add(const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(story.text + story.len, STORY_BYTES - story.len, format, args);
    va_end(args);
    story.len += strlen(story.text + story.len);
}

static inline void add_number(const char *name, uint64_t number)
{
    if (number != 0) {
        add(" %s%llu", name, (ull)number);
    }
}

static inline void add_bytes(const char *name, struct kv_bytes b)
{
    if (b.len > 0) {
        add(" %s%.*s", name, (int)KV_MIN(b.len, (size_t)24), (const char *)b.data);
    }
}

static inline void add_flag(const char *name, bool is_set)
{
    if (is_set) {
        add(" %s", name);
    }
}

/* Begins a line, if this is the node that is looked at. */
static inline bool line(const struct node *n)
{
    if (me == NULL || n != me->node) {
        return false;
    }
    add("%s", story.len > 0 ? "\n" : "");
    if (world->now_ms > story.since_ms) {
        add("+%llu ", (ull)(world->now_ms - story.since_ms));
    }
    return true;
}

/* What has happened so far is of no interest. */
static inline void forget(void)
{
    story.len = 0;
    story.text[0] = '\0';
    story.since_ms = world->now_ms;
    group_stats_get(me->group, &story.stats);
    me->node->served_bytes = 0;
}

static inline void add_stats(void)
{
    struct group_stats now;
    size_t before = story.len, begun;

    group_stats_get(me->group, &now);
    add("%s=", story.len > 0 ? "\n" : "");
    begun = story.len;
#define MOVED(name) add_number(#name "+", now.name - story.stats.name)
    MOVED(proposals);
    MOVED(reads);
    MOVED(reads_following);
    MOVED(reads_cold);
    MOVED(not_done);
    MOVED(unknown);
    MOVED(busy);
    MOVED(elections_won);
    MOVED(elections_asked);
    MOVED(checkpoints);
    MOVED(snapshots_made);
    MOVED(snapshots_installed);
    MOVED(compactions);
    MOVED(txn_waits);
    MOVED(txn_steps_back);
    MOVED(txn_asked);
#undef MOVED
    add_number("served+", me->node->served_bytes);
    add_number("txn_open:", now.txn_open);
    add_number("txn_decisions:", now.txn_decisions);
    add_number("waiting:", group_requests_count(me->group));
    add_flag("state_lost", now.state_lost);
    story.len = story.len == begun ? before : story.len;
    story.text[story.len] = '\0';
}

static inline void expect_at(const char *file, int at, const char *want)
{
    add_stats();
    if (strcmp(story.text, want) != 0) {
        printf("%s:%d: it went so:\n%s\n--- and not so:\n%s\n", file, at, story.text,
               want);
        fail();
    }
    forget();
}

#define expect(want) expect_at(__FILE__, __LINE__, want)

/* ---- what the group calls ---- */

void hash_check_forget(struct node *n, group_id group);
void conn_reply_end(struct node *n, const struct request *req, int code);
bool conn_reply_has_room(const struct node *n, const struct request *req);
bool coordinator_is_open(const struct node *n, const struct try_id *id);
bool coordinator_is_outdated(const struct node *n, const struct try_id *id);
int coordinator_resume(struct node *n, const struct part *decision);
void coordinator_term_heard(struct node *n, group_id group, raft_term term);
void deadlock_tell(struct node *n, group_id group);
uint32_t leader_cache_find(const struct node *n, group_id group);
void peers_fetch_entry(struct node *n, struct group *g, raft_index index,
                       uint64_t hash);
void router_submit(struct node *n, struct request *req);

static inline void add_vote(const struct rpc_reply *r)
{
    static const char *const words[] = {"done", "locked", "fenced",
                                        "void", "gone",   "changed"};
    struct vote vote;

    assert_true(vote_decode(r->value, &vote));
    add(" %s", words[vote.word]);
    for (int i = 0; i < 2; i++) {
        add_number(i == 0 ? "then_bytes=" : "else_bytes=", vote.sums[i].bytes);
        if (vote.sums[i].code != 0) {
            add(" %s", kv_err_name(vote.sums[i].code));
        }
    }
}

static inline void add_waits(struct kv_bytes rest)
{
    static const char *const kinds[] = {"", "lock", "holder", "waiter", "cut"};
    struct rpc_wait w;

    while (rpc_wait_next(&rest, &w)) {
        add(" [%s", kinds[w.kind]);
        add_bytes("", w.text);
        add_number("", w.id);
        add_number("n=", w.number);
        add_number("age=", w.age_ms);
        add_number("under=", w.under.len);
        add_flag("asked", w.is_asked);
        add("]");
    }
}

static inline void add_lists(const struct rpc_reply *r)
{
    struct rpc_lock_holder holder;
    struct rpc_reply_op op;
    struct rpc_item item;

    for (uint32_t i = 0; i < r->results.count; i++) {
        rpc_reply_result_get(r, i, &op);
        add(" [%llu", (ull)op.rev);
        add_bytes("", op.value);
        add("]");
    }
    for (uint32_t i = 0; i < r->items.count; i++) {
        rpc_reply_item_get(r, i, &item);
        add_bytes("[", item.key);
        add_bytes("", item.value);
        add_number("ttl=", item.ttl_ms);
        add("]");
    }
    for (uint32_t i = 0; i < r->holders.count; i++) {
        rpc_reply_holder_get(r, i, &holder);
        add_bytes("[", holder.owner);
        add_bytes("", holder.value);
        add(" %llu left=%u]", (ull)holder.token, holder.left_ms);
    }
}

static inline void add_result(enum rpc_method method, const struct rpc_reply *r)
{
    assert_int_equal(r->at.group, world->group_id);
    assert_int_equal(r->at.node, me->node->config.id);
    assert_int_equal(r->at.term, group_term(me->group));
    add(" at %llu", (ull)r->at.rev);
    add_flag(rpc_level_name(r->at.level), r->at.level != RPC_LINEARIZABLE);
    add_number("age=", r->at.age_ms);
    if (rpc_method_kind(method) == RPC_KIND_PART) {
        add_vote(r);
    } else if (method == RPC_LOCK_WAITS) {
        add_waits(r->value);
    } else if (rpc_method_kind(method) == RPC_KIND_GROUP) {
        add_number("bytes=", r->value.len);
    } else {
        add_bytes("", r->value);
    }
    add_flag("found", r->found);
    if (method == RPC_MOMENT_HOLD) {
        add_flag("ticket", r->rev != 0);
    } else if (r->rev != r->at.rev) {
        add_number("rev=", r->rev);
    }
    add_flag("succeeded", r->succeeded);
    add_flag("swapped", r->swapped);
    add_flag("deleted", r->deleted);
    add_flag("repeated", r->repeated);
    add_flag("acquired", r->acquired);
    add_flag("released", r->released);
    add_flag("fill", r->fill != 0);
    add_flag("more", r->more);
    add_number("count=", r->count + r->deleted_count);
    add_number("number=", (uint64_t)r->number);
    add_number("token=", r->lock_token);
    add_number("oldest=", r->oldest);
    add_number("ttl=", r->ttl_ms);
    add_number("place=", r->place);
    add_number("waiting=", r->waiting);
    add_number("permits=", r->permits);
    add_number("last=", r->last_token);
    add_number("w=", r->w);
    add_number("replicas=", r->replicas);
    add_bytes("next=", r->next);
    add_bytes("why=", r->told);
    add_lists(r);
}

static struct rpc_reply last_reply; /* Its bytes live until the next one. */

void conn_reply_end(struct node *n, const struct request *req, int code)
{
    struct rpc_reply *r = &last_reply;

    if (!line(n)) {
        return;
    }
    assert_int_equal(
        rpc_reply_decode(&world->decoder, buf_bytes(&me->out), req->rpc.method, r), 0);
    assert_int_equal(r->error, code);
    add("#%u", r->msgid);
    if (code != 0) {
        add(" %.*s", (int)r->error_text.len, (const char *)r->error_text.data);
    } else {
        add_result(req->rpc.method, r);
    }
    if (around.tells_stages) {
        add_number("queue:", req->stages.us[TRACE_QUEUE] / 1000);
        add_number("disk:", req->stages.us[TRACE_DISK] / 1000);
        add_number("peers:", req->stages.us[TRACE_PEERS] / 1000);
        add_number("apply:", req->stages.us[TRACE_APPLY] / 1000);
    }
}

static inline void add_question(const struct request *req)
{
    struct part_member m;
    struct part p;

    add("asks group %u %s within %llu", req->group, rpc_method_name(req->rpc.method),
        (ull)(req->deadline_ms - world->now_ms));
    if (req->rpc.method == RPC_TXN_ASK) {
        assert_true(part_decode(req->rpc.value, &p));
        assert_true(part_member_next(&p.members, &m));
        add(": try %llu, part %u/%llu", (ull)p.id.number, m.group, (ull)m.rev);
    }
}

void router_submit(struct node *n, struct request *req)
{
    bool is_seen = line(n);

    if (req->origin == REQ_FROM_INTERNAL) {
        if (is_seen) {
            add_question(req);
        }
        request_list_push(&questions, req);
        return;
    }
    if (is_seen) {
        add("#%u back", req->rpc.msgid);
        add_flag("untried", req->tries == 0);
        add_number("in ", req->retry_ms - KV_MIN(req->retry_ms, world->now_ms));
        add_flag("may_be_held", req->may_be_held);
        assert_int_equal(req->phase, REQ_WAITING);
        assert_null(req->parked);
    }
    request_move(req, REQ_REPLIED);
    request_free(req);
}

bool conn_reply_has_room(const struct node *n, const struct request *req)
{
    return plain_conn_reply_has_room(n, req) && !around.has_no_room;
}

bool coordinator_is_open(const struct node *n, const struct try_id *id)
{
    return plain_cross_is_open(n, id) || around.is_open;
}

bool coordinator_is_outdated(const struct node *n, const struct try_id *id)
{
    return plain_cross_is_outdated(n, id) || around.is_outdated;
}

uint32_t leader_cache_find(const struct node *n, group_id group)
{
    return plain_leaders_find(n, group) + around.leader;
}

int coordinator_resume(struct node *n, const struct part *decision)
{
    if (line(n)) {
        add("tells decision %llu", (ull)decision->id.number);
    }
    return around.resume_code;
}

void coordinator_term_heard(struct node *n, group_id group, raft_term term)
{
    if (line(n)) {
        add("group %u is in term %llu", group, (ull)term);
    }
}

void deadlock_tell(struct node *n, group_id group)
{
    if (line(n)) {
        add("tells meta of group %u", group);
    }
}

void hash_check_forget(struct node *n, group_id group)
{
    if (line(n)) {
        add("forgets hashes of group %u", group);
    }
}

static void tell_history_reset(struct node *n, struct group *g)
{
    if (line(n)) {
        add("watches begin anew at %llu", (ull)group_rev(g));
    }
}

void peers_fetch_entry(struct node *n, struct group *g, raft_index index, uint64_t hash)
{
    plain_peers_fetch_entry(n, g, index, hash);
    if (line(n)) {
        add("fetches %llu%s", (ull)index, hash != 0 ? " by hash" : "");
    }
}

static inline void story_log(struct env *e, enum log_level level, const char *text)
{
    const char *size = strstr(text, " bytes=");

    if (line(((struct fake_node *)(void *)e)->node)) {
        add("%s %.*s",
            level == LOG_ERROR  ? "error"
            : level == LOG_WARN ? "warn"
                                : "info",
            size != NULL ? (int)(size - text) : (int)strlen(text), text);
    }
}

static inline void story_halt(struct env *e, int code, const char *why)
{
    fake_halt(e, code, why);
    if (line(((struct fake_node *)(void *)e)->node)) {
        add("node halts: %s %s", kv_err_name(code), why);
    }
}

static inline void story_submit(struct env *e, struct disk_job *job)
{
    fake_disk_submit(e, job);
    if (job->kind != DISK_LOG && job->kind != DISK_WARM &&
        line(((struct fake_node *)(void *)e)->node)) {
        add("job %s", disk_kind_text(job->kind));
        add_number("", job->kind == DISK_REPAIR ? job->u.repair.index : 0);
    }
}

static inline void story_applied(struct env *e, struct group *g,
                                 const struct raft_entry *entry,
                                 const struct apply_result *r)
{
#define KIND_NAME(name, number, since, keys, flags) [number] = #name,
    static const char *const names[] = {COMMAND_KINDS(KIND_NAME)};
#undef KIND_NAME
    struct command c;

    (void)r;
    if (entry->type == RAFT_ENTRY_COMMAND && !around.hides_entries &&
        line(((struct fake_node *)(void *)e)->node)) {
        assert_int_equal(command_decode(entry->payload, &c), 0);
        add("%llu %s", (ull)group_rev(g), names[c.kind] + strlen("COMMAND_"));
        if (c.kind != COMMAND_RECEIPT_SWEEP) {
            add_bytes("", c.key);
        }
        add_bytes("", c.owner);
        add_number("", c.token);
    }
}

/* ---- a disk that fails ---- */

static inline bool is_mine(const struct store *s)
{
    return me != NULL && s == mem_store_base(me->mem);
}

static inline int story_get(struct store *s, group_id group, uint8_t kind,
                            struct kv_bytes key, struct arena *arena, struct row *out)
{
    return is_mine(s) && around.rows_code != 0
               ? around.rows_code
               : story.plain->state_get(s, group, kind, key, arena, out);
}

static inline int story_range(struct store *s, group_id group, uint8_t kind,
                              struct kv_bytes begin, struct kv_bytes end, uint32_t max,
                              struct arena *arena, struct row **rows, uint32_t *count)
{
    return is_mine(s) && around.rows_code != 0
               ? around.rows_code
               : story.plain->state_range(s, group, kind, begin, end, max, arena, rows,
                                          count);
}

static inline int story_read(struct store *s, group_id group, raft_index begin,
                             raft_index end, size_t max, struct arena *arena,
                             struct kv_bytes **records, uint32_t *count)
{
    return is_mine(s) && around.entries_code != 0
               ? around.entries_code
               : story.plain->log_read(s, group, begin, end, max, arena, records,
                                       count);
}

static inline int story_chunk(struct store *s, group_id group, uint64_t id,
                              uint64_t offset, uint32_t len, uint8_t *out)
{
    int code = is_mine(s) ? around.chunk_code : 0;

    around.chunk_code = is_mine(s) ? 0 : around.chunk_code;
    return code != 0 ? code
                     : story.plain->snapshot_read(s, group, id, offset, len, out);
}

static inline bool story_is_warm(struct store *s, struct store_span *span,
                                 uint64_t now_ms)
{
    if (is_mine(s) && around.tells_spans && line(me->node)) {
        assert_int_equal(span->group, FAKE_GROUP);
        add("wants %s", span->kind == ROW_KV    ? "key"
                        : span->kind == ROW_TTL ? "ttl"
                                                : "?");
        add_bytes("", span->begin);
        add_bytes("to ", span->end);
        add_number("rows=", span->is_one && span->rows_max == 1 ? 0 : span->rows_max);
        add_number("bytes=", span->bytes_max == SIZE_MAX ? 0 : span->bytes_max);
        add_flag("keys_only", span->keys_only);
    }
    return story.plain->span_is_warm(s, span, now_ms);
}

static inline bool story_is_old(struct store *s, group_id group, raft_index index)
{
    (void)group;
    return is_mine(s) && index <= around.old_upto;
}

/* Runs the oldest job of a lane, or lets it fail. False: there is none. */
static inline bool run_job(struct fake_node *f, enum disk_lane lane)
{
    struct disk_job *job = f->jobs[lane][0];

    if (f->halted || f->jobs_count[lane] == 0) {
        return false;
    }
    if (f != me || around.job_code[job->kind] == 0) {
        return fake_run_job(f, lane);
    }
    f->jobs_count[lane]--;
    memmove(&f->jobs[lane][0], &f->jobs[lane][1], f->jobs_count[lane] * sizeof job);
    job->result = around.job_code[job->kind];
    around.job_code[job->kind] = 0;
    fake_turn_begin(f);
    disk_done(f->node->disk, job);
    if (!f->halted) {
        fake_turn_end(f);
    }
    return true;
}

/* ---- time ---- */

static inline bool runs(const struct fake_node *f)
{
    return f->node != NULL && !f->halted;
}

/* All that can happen without time passing, and does not wait. */
static inline void settle(void)
{
    bool any = true;

    for (int round = 0; any; round++) {
        assert_true(round < 2000);
        any = false;
        for (struct fake_node *f = world->nodes + 1; f <= world->nodes + 3; f++) {
            if (runs(f)) {
                fake_turn_end(f);
                any |= !(f == me && around.log_waits) && run_job(f, DISK_LANE_LOG);
                any |= !(f == me && around.state_waits) && run_job(f, DISK_LANE_STATE);
                any |= !world->reads_held && run_job(f, DISK_LANE_READ);
            }
        }
        while (!around.net_waits && fake_deliver(world)) {
            any = true;
        }
    }
    if (me != NULL && runs(me)) {
        group_check(me->group, false);
    }
}

static inline void pass(uint64_t ms)
{
    uint64_t end_ms = world->now_ms + ms;

    settle();
    while (world->now_ms < end_ms) {
        uint64_t next_ms = end_ms;

        for (struct fake_node *f = world->nodes + 1; f <= world->nodes + 3; f++) {
            next_ms = runs(f) ? KV_MIN(next_ms, group_deadline_ms(f->group)) : next_ms;
        }
        assert_true(next_ms > world->now_ms); /* Else it keeps a processor busy. */
        world->now_ms = next_ms;
        if (me != NULL && runs(me)) {
            (void)node_clock_us(me->node);
        }
        for (struct fake_node *f = world->nodes + 1; f <= world->nodes + 3; f++) {
            if (runs(f) && group_deadline_ms(f->group) <= next_ms) {
                fake_turn_begin(f);
                group_tick(f->group);
            }
        }
        settle();
    }
}

/* What the network has held back arrives. */
static inline void net_goes_on(void)
{
    around.net_waits = false;
    settle();
}

/* ---- life ---- */

/* The story is about the size of a step. */
static inline void usual_steps(void)
{
    step_size_set(UINT32_MAX);
}

static inline void look_at(uint32_t id)
{
    me = &world->nodes[id];
    forget();
}

static inline void node_adopt(struct fake_node *f)
{
    f->env.ops = &story.env_ops;
    f->node->decoder = story.decoder;
    f->node->map.level = LEVEL_NEWEST;
    f->node->map_known = false; /* The slots are ours to name. */
    f->node->store->ops = &story.store_ops;
}

static inline void restart(uint32_t id)
{
    fake_restart(world, id);
    node_adopt(&world->nodes[id]);
    if (me == &world->nodes[id]) {
        group_stats_get(me->group, &story.stats);
    }
}

static inline void hand_over(uint32_t to)
{
    assert_int_equal(group_transfer(fake_leader(world)->group, to), 0);
    settle();
}

/* Node 2 leads before `me` has heard any answer to what the network holds; that is
 * lost, or has reached the others. */
static inline void depose(bool is_lost)
{
    struct raft_msg now = {.type = RAFT_MSG_TIMEOUT_NOW,
                           .from = me->group->self,
                           .to = world->nodes[2].group->self,
                           .term = group_term(me->group)};

    world->dropped_from = is_lost ? me->node->config.id : 0;
    while (fake_deliver(world) && world->head != NULL &&
           world->head->msg.from == now.from) {
    }
    world->dropped_from = me->node->config.id;
    net_goes_on();
    fake_turn_begin(&world->nodes[2]);
    group_on_message(world->nodes[2].group, &now);
    world->dropped_from = 0;
    settle();
    assert_ptr_equal(fake_leader(world), &world->nodes[2]);
}

static inline void ops_init(void)
{
    assert_int_equal(rpc_decoder_init(&story.decoder), 0);
    story.env_ops = fake_ops;
    story.env_ops.log = story_log;
    story.env_ops.halt = story_halt;
    story.env_ops.disk_submit = story_submit;
    story.env_ops.applied = story_applied;
    story.plain = mem_store_base(world->nodes[1].mem)->ops;
    story.store_ops = *story.plain;
    story.store_ops.state_get = story_get;
    story.store_ops.state_range = story_range;
    story.store_ops.log_read = story_read;
    story.store_ops.snapshot_read = story_chunk;
    story.store_ops.span_is_warm = story_is_warm;
    story.store_ops.log_is_old = story_is_old;
}

static inline int story_begin(void **state, group_id id)
{
    uint8_t slots[COMMAND_SLOTS_BYTES] = {0};
    struct command own = {.kind = COMMAND_OWN_SLOTS,
                          .rev_offset = REV_OFFSET,
                          .slots = kv_bytes(slots, sizeof slots)};

    step_size_set(0);
    memset(&around, 0, sizeof around);
    me = NULL;
    fake_hooks.history_reset = tell_history_reset;
    *state = world = fake_world_new(3);
    world->group_id = id;
    world->options.election_timeout_ms = 30000;
    world->options.heartbeat_ms = BEAT_MS;
    world->options.checkpoint_ms_max = 30 * (QUIET_MS - 1);
    fake_world_start(world);
    ops_init();
    for (uint32_t node = 1; node <= 3; node++) {
        node_adopt(&world->nodes[node]);
    }
    while (fake_leader(world) == NULL) { /* Only node 1 misses a leader. */
        assert_true(world->now_ms < BEGIN_MS);
        world->now_ms += 500;
        fake_turn_begin(&world->nodes[1]);
        group_tick(world->nodes[1].group);
        settle();
    }
    pass(BEGIN_MS - world->now_ms);
    for (uint16_t slot = 0; slot < KV_SLOTS; slot++) {
        if (slot != slot_of(kv_bytes_str(FOREIGN))) {
            command_slot_set(slots, slot);
        }
    }
    assert_int_equal(group_propose(world->nodes[1].group, &own), 0);
    settle();
    hand_over(3);
    look_at(3);
    assert_true(group_is_leader(me->group));
    assert_int_equal(group_rev(me->group), REV_OFFSET + 3);
    return 0;
}

static inline int story_setup(void **state)
{
    return story_begin(state, FAKE_GROUP);
}

static inline int story_teardown(void **state)
{
    while (questions.head != NULL) {
        reply_error(request_list_pop(&questions), KV_ENOLEADER, "it is over");
    }
    me = NULL;
    for (struct fake_node *f = world->nodes + 1; f <= world->nodes + 3; f++) {
        if (f->node != NULL && f->node->run != NULL) {
            eval_free(f->node->run);
            f->node->run = NULL;
        }
    }
    fake_world_free(*state);
    rpc_decoder_close(&story.decoder);
    return 0;
}

#include "tests/server/group_story_ask.h"

#define STORY(name) cmocka_unit_test_setup_teardown(name, story_setup, story_teardown)

#define STORIES_MAIN(name, ...)                                      \
    int main(int argc, char **argv)                                  \
    {                                                                \
        const struct CMUnitTest tests[] = {__VA_ARGS__};             \
                                                                     \
        if (argc > 1) {                                              \
            cmocka_set_test_filter(argv[1]);                         \
        }                                                            \
        return cmocka_run_group_tests_name(name, tests, NULL, NULL); \
    }

#endif
