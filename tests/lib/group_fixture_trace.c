/* tests/lib/group_fixture_trace.c - records the trace, injects disk faults and drives
 * time. */
#include "tests/lib/group_fixture_trace.h"

struct group_stubs stubs;
struct group_trace trace;
struct fake_world *world;
struct fake_node *me;
struct request_list subrequests;
struct rpc_reply last_reply;

/* ---- the trace ---- */

void trace_add(const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(trace.text + trace.len, TRACE_TEXT_BYTES - trace.len, format, args);
    va_end(args);
    trace.len += strlen(trace.text + trace.len);
}

void trace_number(const char *name, uint64_t number)
{
    if (number != 0) {
        trace_add(" %s%llu", name, (ull)number);
    }
}

static void trace_bytes(const char *name, struct kv_bytes b)
{
    if (b.len > 0) {
        trace_add(" %s%.*s", name, (int)KV_MIN(b.len, (size_t)24),
                  (const char *)b.data);
    }
}

static void trace_flag(const char *name, bool is_set)
{
    if (is_set) {
        trace_add(" %s", name);
    }
}

bool trace_line(const struct node *n)
{
    if (me == NULL || n != me->node) {
        return false;
    }
    trace_add("%s", trace.len > 0 ? "\n" : "");
    if (world->now_ms > trace.since_ms) {
        trace_add("+%llu ", (ull)(world->now_ms - trace.since_ms));
    }
    return true;
}

void trace_clear(void)
{
    trace.len = 0;
    trace.text[0] = '\0';
    trace.since_ms = world->now_ms;
    group_stats_get(me->group, &trace.stats);
    me->node->served_bytes = 0;
}

static void trace_stats(void)
{
    struct group_stats now;
    size_t before = trace.len, begun;

    group_stats_get(me->group, &now);
    trace_add("%s=", trace.len > 0 ? "\n" : "");
    begun = trace.len;
#define MOVED(name) trace_number(#name "+", now.name - trace.stats.name)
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
    trace_number("served+", me->node->served_bytes);
    trace_number("txn_open:", now.txn_open);
    trace_number("txn_decisions:", now.txn_decisions);
    trace_number("waiting:", group_requests_count(me->group));
    trace_flag("state_lost", now.state_lost);
    trace.len = trace.len == begun ? before : trace.len;
    trace.text[trace.len] = '\0';
}

void expect_at(const char *file, int at, const char *want)
{
    trace_stats();
    if (strcmp(trace.text, want) != 0) {
        printf("%s:%d: actual trace:\n%s\n--- expected:\n%s\n", file, at, trace.text,
               want);
        fail();
    }
    trace_clear();
}

void trace_log_range(void)
{
    struct raft_status s = status_of(me);

    (void)trace_line(me->node);
    trace_add("log (%llu, %llu], applied %llu", (ull)s.base.pos.index,
              (ull)s.last.index, (ull)s.applied);
    trace_flag("impaired", s.impaired);
    trace_flag("busy", !group_is_idle(me->group));
}

/* ---- calls from the group ---- */

static void trace_vote(const struct rpc_reply *r)
{
    static const char *const words[] = {"done", "locked", "fenced",
                                        "void", "gone",   "changed"};
    struct vote vote;

    assert_true(vote_decode(r->value, &vote));
    trace_add(" %s", words[vote.word]);
    for (int i = 0; i < 2; i++) {
        trace_number(i == 0 ? "then_bytes=" : "else_bytes=", vote.sums[i].bytes);
        if (vote.sums[i].code != 0) {
            trace_add(" %s", kv_err_name(vote.sums[i].code));
        }
    }
}

static void trace_waits(struct kv_bytes rest)
{
    static const char *const kinds[] = {"", "lock", "holder", "waiter", "cut"};
    struct rpc_wait w;

    while (rpc_wait_next(&rest, &w)) {
        trace_add(" [%s", kinds[w.kind]);
        trace_bytes("", w.text);
        trace_number("", w.id);
        trace_number("n=", w.number);
        trace_number("age=", w.age_ms);
        trace_number("under=", w.under.len);
        trace_flag("asked", w.is_asked);
        trace_add("]");
    }
}

static void trace_lists(const struct rpc_reply *r)
{
    struct rpc_lock_holder holder;
    struct rpc_reply_op op;
    struct rpc_item item;

    for (uint32_t i = 0; i < r->results.count; i++) {
        rpc_reply_result_get(r, i, &op);
        trace_add(" [%llu", (ull)op.rev);
        trace_bytes("", op.value);
        trace_add("]");
    }
    for (uint32_t i = 0; i < r->items.count; i++) {
        rpc_reply_item_get(r, i, &item);
        trace_bytes("[", item.key);
        trace_bytes("", item.value);
        trace_number("ttl=", item.ttl_ms);
        trace_add("]");
    }
    for (uint32_t i = 0; i < r->holders.count; i++) {
        rpc_reply_holder_get(r, i, &holder);
        trace_bytes("[", holder.owner);
        trace_bytes("", holder.value);
        trace_add(" %llu left=%u]", (ull)holder.token, holder.left_ms);
    }
}

static void trace_result(enum rpc_method method, const struct rpc_reply *r)
{
    assert_int_equal(r->at.group, world->group_id);
    assert_int_equal(r->at.node, me->node->config.id);
    assert_int_equal(r->at.term, group_term(me->group));
    trace_add(" at %llu", (ull)r->at.rev);
    trace_flag(rpc_level_name(r->at.level), r->at.level != RPC_LINEARIZABLE);
    trace_number("age=", r->at.age_ms);
    if (rpc_method_kind(method) == RPC_KIND_PART) {
        trace_vote(r);
    } else if (method == RPC_LOCK_WAITS) {
        trace_waits(r->value);
    } else if (rpc_method_kind(method) == RPC_KIND_GROUP) {
        trace_number("bytes=", r->value.len);
    } else {
        trace_bytes("", r->value);
    }
    trace_flag("found", r->found);
    if (method == RPC_MOMENT_HOLD) {
        trace_flag("ticket", r->rev != 0);
    } else if (r->rev != r->at.rev) {
        trace_number("rev=", r->rev);
    }
    trace_flag("succeeded", r->succeeded);
    trace_flag("swapped", r->swapped);
    trace_flag("deleted", r->deleted);
    trace_flag("repeated", r->repeated);
    trace_flag("acquired", r->acquired);
    trace_flag("released", r->released);
    trace_flag("fill", r->fill != 0);
    trace_flag("more", r->more);
    trace_number("count=", r->count + r->deleted_count);
    trace_number("number=", (uint64_t)r->number);
    trace_number("token=", r->lock_token);
    trace_number("oldest=", r->oldest);
    trace_number("ttl=", r->ttl_ms);
    trace_number("place=", r->place);
    trace_number("waiting=", r->waiting);
    trace_number("permits=", r->permits);
    trace_number("last=", r->last_token);
    trace_number("w=", r->w);
    trace_number("replicas=", r->replicas);
    trace_bytes("next=", r->next);
    trace_bytes("why=", r->told);
    trace_lists(r);
}

void traced_reply_end(struct node *n, const struct request *req, int code)
{
    struct rpc_reply *r = &last_reply;

    if (!trace_line(n)) {
        return;
    }
    assert_int_equal(
        rpc_reply_decode(&world->decoder, buf_bytes(&me->out), req->rpc.method, r), 0);
    assert_int_equal(r->error, code);
    trace_add("#%u", r->msgid);
    if (code != 0) {
        trace_add(" %.*s", (int)r->error_text.len, (const char *)r->error_text.data);
    } else {
        trace_result(req->rpc.method, r);
    }
    if (stubs.shows_stages) {
        trace_number("queue:", req->stages.us[TRACE_QUEUE] / 1000);
        trace_number("disk:", req->stages.us[TRACE_DISK] / 1000);
        trace_number("peers:", req->stages.us[TRACE_PEERS] / 1000);
        trace_number("apply:", req->stages.us[TRACE_APPLY] / 1000);
    }
}

static void trace_subrequest(const struct request *req)
{
    struct part_member m;
    struct part p;

    trace_add("sends group %u %s within %llu", req->group,
              rpc_method_name(req->rpc.method),
              (ull)(req->deadline_ms - world->now_ms));
    if (req->rpc.method == RPC_TXN_ASK) {
        assert_true(part_decode(req->rpc.value, &p));
        assert_true(part_member_next(&p.members, &m));
        trace_add(": try %llu, part %u/%llu", (ull)p.id.number, m.group, (ull)m.rev);
    }
}

void traced_router_submit(struct node *n, struct request *req)
{
    bool is_seen = trace_line(n);

    if (req->origin == REQ_FROM_INTERNAL) {
        if (is_seen) {
            trace_subrequest(req);
        }
        request_list_push(&subrequests, req);
        return;
    }
    if (is_seen) {
        trace_add("#%u back", req->rpc.msgid);
        trace_flag("untried", req->tries == 0);
        trace_number("in ", req->retry_ms - KV_MIN(req->retry_ms, world->now_ms));
        trace_flag("may_be_held", req->may_be_held);
        assert_int_equal(req->phase, REQ_WAITING);
        assert_null(req->parked);
    }
    request_move(req, REQ_REPLIED);
    request_free(req);
}

static void traced_log(struct env *e, enum log_level level, const char *text)
{
    const char *size = strstr(text, " bytes=");

    if (trace_line(((struct fake_node *)(void *)e)->node)) {
        trace_add("%s %.*s",
                  level == LOG_ERROR  ? "error"
                  : level == LOG_WARN ? "warn"
                                      : "info",
                  size != NULL ? (int)(size - text) : (int)strlen(text), text);
    }
}

static void traced_halt(struct env *e, int code, const char *why)
{
    fake_ops.halt(e, code, why);
    if (trace_line(((struct fake_node *)(void *)e)->node)) {
        trace_add("node halts: %s %s", kv_err_name(code), why);
    }
}

static void traced_disk_submit(struct env *e, struct disk_job *job)
{
    fake_ops.disk_submit(e, job);
    if (job->kind != DISK_LOG && job->kind != DISK_WARM &&
        job->kind != DISK_WARM_SCAN &&
        trace_line(((struct fake_node *)(void *)e)->node)) {
        trace_add("job %s", disk_kind_text(job->kind));
        trace_number("", job->kind == DISK_REPAIR ? job->u.repair.index : 0);
    }
}

static void traced_applied(struct env *e, struct group *g,
                           const struct raft_entry *entry, const struct apply_result *r)
{
#define KIND_NAME(name, number, since, keys, flags) [number] = #name,
    static const char *const names[] = {COMMAND_KINDS(KIND_NAME)};
#undef KIND_NAME
    struct command c;

    fake_ops.applied(e, g, entry, r);
    if (entry->type == RAFT_ENTRY_COMMAND && !stubs.hides_entries &&
        trace_line(((struct fake_node *)(void *)e)->node)) {
        assert_int_equal(command_decode(entry->payload, &c), 0);
        trace_add("%llu %s", (ull)group_rev(g), names[c.kind] + strlen("COMMAND_"));
        if (c.kind != COMMAND_RECEIPT_SWEEP) {
            trace_bytes("", c.key);
        }
        trace_bytes("", c.owner);
        trace_number("", c.token);
        trace_number("left=", c.remainder_ms);
    }
}

/* ---- disk faults ---- */

static bool is_mine(const struct store *s)
{
    return me != NULL && s == mem_store_base(me->mem);
}

static int faulty_get(struct store *s, group_id group, uint8_t kind,
                      struct kv_bytes key, struct arena *arena, struct row *out)
{
    return is_mine(s) && stubs.rows_code != 0
               ? stubs.rows_code
               : trace.plain->state_get(s, group, kind, key, arena, out);
}

static int faulty_range(struct store *s, const struct store_span *span,
                        struct arena *arena, struct row **out_rows, uint32_t *out_count)
{
    return is_mine(s) && stubs.rows_code != 0
               ? stubs.rows_code
               : trace.plain->state_range(s, span, arena, out_rows, out_count);
}

static int faulty_log_read(struct store *s, group_id group, raft_index begin,
                           raft_index end, size_t max, struct arena *arena,
                           struct kv_bytes **records, uint32_t *count)
{
    return is_mine(s) && stubs.entries_code != 0
               ? stubs.entries_code
               : trace.plain->log_read(s, group, begin, end, max, arena, records,
                                       count);
}

static int faulty_snapshot_read(struct store *s, group_id group, uint64_t id,
                                uint64_t offset, uint32_t len, uint8_t *out)
{
    int code = is_mine(s) ? stubs.chunk_code : 0;

    stubs.chunk_code = is_mine(s) ? 0 : stubs.chunk_code;
    return code != 0 ? code
                     : trace.plain->snapshot_read(s, group, id, offset, len, out);
}

static bool stub_log_is_old(struct store *s, group_id group, raft_index index)
{
    (void)group;
    return is_mine(s) && index <= stubs.old_upto;
}

bool run_job(struct fake_node *f, enum disk_lane lane)
{
    struct disk_job *job = f->jobs[lane][0];

    if (f->halted || f->jobs_count[lane] == 0) {
        return false;
    }
    if (f != me || stubs.job_code[job->kind] == 0) {
        return fake_run_job(f, lane);
    }
    f->jobs_count[lane]--;
    memmove(&f->jobs[lane][0], &f->jobs[lane][1], f->jobs_count[lane] * sizeof job);
    job->result = stubs.job_code[job->kind];
    stubs.job_code[job->kind] = 0;
    fake_turn_begin(f);
    disk_done(f->node->disk, job);
    if (!f->halted) {
        fake_turn_end(f);
    }
    return true;
}

/* ---- events ---- */

static bool is_running(const struct fake_node *f)
{
    return f->node != NULL && !f->halted;
}

void settle(void)
{
    bool any = true;

    for (int round = 0; any; round++) {
        assert_true(round < 2000);
        any = false;
        for (struct fake_node *f = world->nodes + 1; f <= world->nodes + 3; f++) {
            if (is_running(f)) {
                fake_turn_end(f);
                any |= !(f == me && stubs.log_paused) && run_job(f, DISK_LANE_LOG);
                any |= !(f == me && stubs.state_paused) && run_job(f, DISK_LANE_STATE);
                any |= !world->reads_held && run_job(f, DISK_LANE_READ);
                any |= !world->reads_held && run_job(f, DISK_LANE_SCAN);
            }
        }
        while (!stubs.net_paused && fake_deliver(world)) {
            any = true;
        }
    }
    if (me != NULL && is_running(me)) {
        group_check(me->group, false);
    }
}

void advance(uint64_t ms)
{
    uint64_t end_ms = world->now_ms + ms;
    /* Small steps leave some of what is due to further iterations. */
    uint32_t repeats_max = step_size(16) < 16 ? 16 : 0, repeats = 0;

    settle();
    while (world->now_ms < end_ms) {
        uint64_t next_ms = end_ms;

        for (struct fake_node *f = world->nodes + 1; f <= world->nodes + 3; f++) {
            next_ms =
                is_running(f) ? KV_MIN(next_ms, group_deadline_ms(f->group)) : next_ms;
        }
        next_ms = KV_MAX(next_ms, world->now_ms);
        repeats = next_ms == world->now_ms ? repeats + 1 : 0;
        assert_true(repeats <= repeats_max); /* Otherwise the event loop would spin. */
        world->now_ms = next_ms;
        if (me != NULL && is_running(me)) {
            (void)node_clock_us(me->node);
        }
        for (struct fake_node *f = world->nodes + 1; f <= world->nodes + 3; f++) {
            if (is_running(f) && group_deadline_ms(f->group) <= next_ms) {
                fake_turn_begin(f);
                group_tick(f->group);
            }
        }
        settle();
    }
}

void resume_network(void)
{
    stubs.net_paused = false;
    settle();
}

void use_full_steps(void)
{
    step_size_set(UINT32_MAX);
}

void observe(uint32_t id)
{
    me = &world->nodes[id];
    trace_clear();
}

static void node_adopt(struct fake_node *f)
{
    f->env.ops = &trace.env_ops;
    f->node->decoder = trace.decoder;
    f->node->map.level = LEVEL_NEWEST;
    f->node->map_known = false; /* The fixture assigns the slots. */
    f->node->store->ops = &trace.store_ops;
}

void restart(uint32_t id)
{
    fake_restart(world, id);
    node_adopt(&world->nodes[id]);
    if (me == &world->nodes[id]) {
        group_stats_get(me->group, &trace.stats);
    }
}

void hand_over(uint32_t to)
{
    assert_int_equal(group_transfer(fake_leader(world)->group, to), 0);
    settle();
}

void depose(bool is_lost)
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
    resume_network();
    fake_turn_begin(&world->nodes[2]);
    group_on_message(world->nodes[2].group, &now);
    world->dropped_from = 0;
    settle();
    assert_ptr_equal(fake_leader(world), &world->nodes[2]);
}

/* ---- setup ---- */

static void ops_init(void)
{
    assert_int_equal(rpc_decoder_init(&trace.decoder), 0);
    trace.env_ops = fake_ops;
    trace.env_ops.log = traced_log;
    trace.env_ops.halt = traced_halt;
    trace.env_ops.disk_submit = traced_disk_submit;
    trace.env_ops.applied = traced_applied;
    trace.plain = mem_store_base(world->nodes[1].mem)->ops;
    trace.store_ops = *trace.plain;
    trace.store_ops.state_get = faulty_get;
    trace.store_ops.state_range = faulty_range;
    trace.store_ops.log_read = faulty_log_read;
    trace.store_ops.snapshot_read = faulty_snapshot_read;
    trace.store_ops.log_is_old = stub_log_is_old;
}

int traced_group_begin(void **state, group_id id)
{
    uint8_t slots[COMMAND_SLOTS_BYTES] = {0};
    struct command own = {.kind = COMMAND_OWN_SLOTS,
                          .rev_offset = REV_OFFSET,
                          .slots = kv_bytes(slots, sizeof slots)};

    step_size_set(0);
    memset(&stubs, 0, sizeof stubs);
    me = NULL;
    *state = world = fake_world_new(3);
    world->group_id = id;
    world->is_traced = true;
    world->options.election_timeout_ms = 30000;
    world->options.heartbeat_ms = HEARTBEAT_MS;
    world->options.checkpoint_ms_max = 30 * (QUIET_MS - 1);
    fake_world_start(world);
    ops_init();
    for (uint32_t node = 1; node <= 3; node++) {
        node_adopt(&world->nodes[node]);
    }
    while (fake_leader(world) == NULL) { /* Tick only node 1, so that it wins. */
        assert_true(world->now_ms < BEGIN_MS);
        world->now_ms += 500;
        fake_turn_begin(&world->nodes[1]);
        group_tick(world->nodes[1].group);
        settle();
    }
    advance(BEGIN_MS - world->now_ms);
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        if (slot != slot_of(kv_bytes_str(FOREIGN))) {
            command_slot_set(slots, (uint16_t)slot);
        }
    }
    assert_int_equal(group_propose(world->nodes[1].group, &own), 0);
    settle();
    hand_over(3);
    observe(3);
    assert_true(group_is_leader(me->group));
    assert_int_equal(group_rev(me->group), REV_OFFSET + 3);
    return 0;
}

int traced_group_setup(void **state)
{
    return traced_group_begin(state, FAKE_GROUP);
}

int traced_group_teardown(void **state)
{
    while (subrequests.head != NULL) {
        reply_error(request_list_pop(&subrequests), KV_ENOLEADER,
                    "the test has finished");
    }
    me = NULL;
    fake_world_free(*state);
    rpc_decoder_close(&trace.decoder);
    memset(&stubs, 0, sizeof stubs);
    step_size_set(0);
    return 0;
}
