/* tests/lib/group_fixture.c - nodes, events and requests of the group fixture. */
#include "tests/lib/group_fixture.h"
#include "rpc/feature_level.h"
#include "server/group/group_internal.h"
#include "server/redis/eval/eval.h"

/* ---- struct env_ops ---- */

static uint64_t fake_now_ms(struct env *e)
{
    return ((struct fake_node *)(void *)e)->world->now_ms;
}

static uint64_t fake_now_us(struct env *e)
{
    return fake_now_ms(e) * 1000;
}

uint64_t fake_wall_ms(struct env *e)
{
    int64_t off_ms = ((struct fake_node *)(void *)e)->wall_off_ms;

    return 1700000000000u + fake_now_ms(e) + (uint64_t)off_ms;
}

static uint64_t fake_random(struct env *e)
{
    struct fake_world *w = ((struct fake_node *)(void *)e)->world;

    w->random = w->random * 6364136223846793005u + 1442695040888963407u;
    return w->random >> 16;
}

static void fake_disk_submit(struct env *e, struct disk_job *job)
{
    struct fake_node *f = (struct fake_node *)(void *)e;
    enum disk_lane lane = disk_job_lane(job->kind);

    assert_true(f->jobs_count[lane] < FAKE_JOBS_MAX);
    f->jobs[lane][f->jobs_count[lane]++] = job;
}

static void fake_log(struct env *e, enum log_level level, const char *line)
{
    (void)e;
    (void)level;
    (void)line;
}

static void fake_halt(struct env *e, int code, const char *why)
{
    struct fake_node *f = (struct fake_node *)(void *)e;

    (void)why;
    f->halted = true;
    f->halt_code = code;
}

/* As if the followers had previewed every row that a leader reads. */
static void fake_applied(struct env *e, struct group *g, const struct raft_entry *entry,
                         const struct apply_result *result)
{
    (void)e;
    (void)entry;
    (void)result;
    if (g->apply.fingerprints != NULL) {
        buf_reset(g->apply.fingerprints);
    }
}

const struct env_ops fake_ops = {
    .applied = fake_applied,
    .now_ms = fake_now_ms,
    .now_us = fake_now_us,
    .wall_ms = fake_wall_ms,
    .random = fake_random,
    .disk_submit = fake_disk_submit,
    .log = fake_log,
    .halt = fake_halt,
};

/* ---- nodes ---- */

static void fake_node_start(struct fake_world *w, uint32_t id)
{
    struct fake_node *f = &w->nodes[id];
    struct node *n = kv_mem_zalloc(sizeof *n);
    struct arena scratch;
    struct group_options o = w->options;

    assert_non_null(n);
    f->env.ops = &fake_ops;
    f->world = w;
    f->node = n;
    f->halted = false;
    buf_init(&f->out, KV_RESPONSE_BYTES_MAX);
    n->magic = NODE_MAGIC;
    n->phase = NODE_RUNNING;
    n->config.id = id;
    n->hooks = &fake_hooks;
    n->env = &f->env;
    n->store = mem_store_base(f->mem);
    n->now_ms = w->now_ms;
    n->groups_cap = FAKE_GROUP + 1;
    n->groups = kv_mem_zalloc(n->groups_cap * sizeof(struct group *));
    map_init(&n->map, 7);
    n->map.epoch = 1;
    n->map.level = LEVEL_MIN;
    n->map.vnodes = 16;
    n->map.nodes_count = 1;
    n->map.nodes[0] = (struct map_node){.id = 1, .client_port = 1, .peer_port = 1};
    n->map.groups_count = 1;
    n->map.groups[0].id = FAKE_GROUP;
    arena_init(&scratch, 4096, 0);
    assert_int_equal(map_derive_slots(&n->map, &scratch), 0);
    arena_close(&scratch);
    n->map_known = true;
    assert_int_equal(
        request_pool_new(n, FAKE_NODE_REQUESTS_MAX, 256u << 20, &n->requests), 0);
    assert_int_equal(disk_new(n, &f->env, n->store, &n->disk), 0);
    assert_int_equal(warm_new(n, &n->warm), 0);
    o.id = w->group_id;
    o.self = id + 10;
    assert_int_equal(group_open(n, &o, &f->group), 0);
    n->groups[w->group_id] = f->group;
}

void fake_node_free(struct fake_node *f)
{
    struct node *n = f->node;

    while (f->rerouted.head != NULL) {
        struct request *req = f->rerouted.head;

        request_list_remove(&f->rerouted, req);
        request_move(req, REQ_REPLIED);
        request_free(req);
    }
    eval_free(n->run);
    disk_free(n->disk);
    warm_free(n->warm);
    request_pool_free(n->requests);
    kv_mem_free(n->groups);
    kv_mem_free(n);
    buf_close(&f->out);
    f->node = NULL;
    f->group = NULL;
}

struct fake_world *fake_world_new(uint32_t nodes_count)
{
    struct fake_world *w = kv_mem_zalloc(sizeof *w);

    assert_non_null(w);
    assert_true(nodes_count <= FAKE_NODES_MAX);
    w->nodes_count = nodes_count;
    w->now_ms = 1000;
    w->random = 42;
    w->group_id = FAKE_GROUP;
    w->options = (struct group_options){
        .election_timeout_ms = 150,
        .heartbeat_ms = 50,
        .log_window = 8192,
        .delta_bytes_max = 1 << 20,
        .tail_bytes_max = 1 << 20,
        .checkpoint_ms_max = 60000,
    };
    group_limits_init(&w->options.limits);
    w->options.limits.quiet_bytes_min = 0; /* Tests get a checkpoint by waiting. */
    for (uint32_t id = 1; id <= nodes_count; id++) {
        w->options.initial.voters[w->options.initial.voters_count++] = id + 10;
        assert_int_equal(mem_store_new(id * 1000, &w->nodes[id].mem), 0);
    }
    assert_int_equal(rpc_decoder_init(&w->decoder), 0);
    return w;
}

void fake_world_start(struct fake_world *w)
{
    for (uint32_t id = 1; id <= w->nodes_count; id++) {
        fake_node_start(w, id);
    }
}

void fake_msg_free(struct fake_msg *m)
{
    kv_mem_free(m->entries);
    kv_mem_free(m->records);
    kv_mem_free(m->chunk);
    kv_mem_free(m);
}

/* ---- events ---- */

void fake_turn_begin(struct fake_node *f)
{
    f->node->now_ms = f->world->now_ms;
}

void fake_turn_end(struct fake_node *f)
{
    uint32_t rounds = 0;

    fake_turn_begin(f);
    while (group_is_dirty(f->group) && rounds < 64) {
        group_flush(f->group);
        rounds++;
    }
    assert_true(rounds < 64); /* The group must become idle. */
    disk_flush(f->node->disk);
    warm_flush(f->node);
}

bool fake_run_job(struct fake_node *f, enum disk_lane lane)
{
    struct disk_job *job;

    if (f->jobs_count[lane] == 0) {
        return false;
    }
    job = f->jobs[lane][0];
    f->jobs_count[lane]--;
    memmove(&f->jobs[lane][0], &f->jobs[lane][1],
            f->jobs_count[lane] * sizeof f->jobs[lane][0]);
    fake_turn_begin(f);
    disk_job_run(job);
    disk_done(f->node->disk, job);
    if (job->kind == DISK_WARM || job->kind == DISK_WARM_SCAN) {
        warm_on_job(f->node, job);
    }
    fake_turn_end(f);
    return true;
}

bool fake_run_jobs(struct fake_node *f)
{
    bool any = false;

    while (!f->halted && fake_run_job(f, DISK_LANE_LOG)) {
        any = true;
    }
    while (!f->halted && fake_run_job(f, DISK_LANE_STATE)) {
        any = true;
    }
    while (!f->halted && !f->world->reads_held &&
           (fake_run_job(f, DISK_LANE_READ) || fake_run_job(f, DISK_LANE_SCAN))) {
        any = true;
    }
    return any;
}

bool fake_deliver(struct fake_world *w)
{
    struct fake_msg *m = w->head;
    struct fake_node *to;
    uint32_t from_id;

    if (m == NULL) {
        return false;
    }
    w->head = m->next;
    if (w->head == NULL) {
        w->tail = NULL;
    }
    to = &w->nodes[m->msg.to - 10];
    from_id = m->msg.from - 10;
    if (to->node != NULL && w->dropped_from != from_id &&
        w->dropped_from != m->msg.to - 10 && !to->halted) {
        fake_turn_begin(to);
        group_on_message(to->group, &m->msg);
        fake_turn_end(to);
    }
    fake_msg_free(m);
    return true;
}

void fake_settle(struct fake_world *w)
{
    bool any = true;
    uint32_t rounds = 0;

    while (any && rounds++ < 10000) {
        any = false;
        for (uint32_t id = 1; id <= w->nodes_count; id++) {
            struct fake_node *f = &w->nodes[id];

            if (f->node != NULL && !f->halted) {
                fake_turn_end(f);
                any = fake_run_jobs(f) || any;
            }
        }
        while (fake_deliver(w)) {
            any = true;
        }
    }
    assert_true(rounds < 10000);
}

/* Checks the node's internal accounting. */
static void fake_check(const struct fake_node *f)
{
    group_check(f->group, false);
    request_pool_check(f->node->requests, f->node->now_ms, false);
    disk_check(f->node->disk);
    warm_check(f->node->warm);
}

void fake_pass_ms(struct fake_world *w, uint64_t ms)
{
    uint64_t end = w->now_ms + ms;

    while (w->now_ms < end) {
        w->now_ms += 5;
        for (uint32_t id = 1; id <= w->nodes_count; id++) {
            struct fake_node *f = &w->nodes[id];

            if (f->node != NULL && !f->halted) {
                fake_turn_begin(f);
                if (group_deadline_ms(f->group) <= w->now_ms) {
                    group_tick(f->group);
                }
                fake_turn_end(f);
            }
        }
        fake_settle(w);
        for (uint32_t id = 1; id <= w->nodes_count; id++) {
            const struct fake_node *f = &w->nodes[id];

            /* A deadline in the past would make the event loop spin. */
            if (f->node != NULL && !f->halted) {
                assert_true(group_deadline_ms(f->group) > w->now_ms);
            }
        }
    }
    for (uint32_t id = 1; id <= w->nodes_count; id++) {
        if (w->nodes[id].node != NULL && !w->nodes[id].halted) {
            fake_check(&w->nodes[id]);
        }
    }
}

struct fake_node *fake_leader(struct fake_world *w)
{
    struct fake_node *found = NULL;

    for (uint32_t id = 1; id <= w->nodes_count; id++) {
        struct fake_node *f = &w->nodes[id];

        if (f->node != NULL && group_is_leader(f->group) && w->dropped_from != id) {
            if (found != NULL) {
                return NULL;
            }
            found = f;
        }
    }
    return found;
}

struct fake_node *fake_elect(struct fake_world *w)
{
    for (int i = 0; i < 100 && fake_leader(w) == NULL; i++) {
        fake_pass_ms(w, 50);
    }
    assert_non_null(fake_leader(w));
    fake_pass_ms(w, 100);
    assert_non_null(fake_leader(w));
    return fake_leader(w);
}

void fake_crash(struct fake_node *f)
{
    struct fake_world *w = f->world;

    if (!f->halted) {
        fake_check(f);
    }
    f->jobs_count[DISK_LANE_READ] = f->jobs_count[DISK_LANE_SCAN] = 0;
    /* Fail the pending jobs without running them, which frees their memory. */
    while (f->jobs_count[DISK_LANE_LOG] + f->jobs_count[DISK_LANE_STATE] > 0) {
        enum disk_lane lane =
            f->jobs_count[DISK_LANE_LOG] > 0 ? DISK_LANE_LOG : DISK_LANE_STATE;
        struct disk_job *job = f->jobs[lane][0];

        f->jobs_count[lane]--;
        memmove(&f->jobs[lane][0], &f->jobs[lane][1],
                f->jobs_count[lane] * sizeof f->jobs[lane][0]);
        job->result = KV_ENOSPACE;
        if (job->kind != DISK_LOG) {
            disk_done(f->node->disk, job);
        }
    }
    w->quiet_replies = true;
    group_close(f->group);
    w->quiet_replies = false;
    fake_node_free(f);
}

void fake_restart(struct fake_world *w, uint32_t id)
{
    assert_int_equal(mem_store_reopen(w->nodes[id].mem), 0);
    fake_node_start(w, id);
}

void fake_world_free(struct fake_world *w)
{
    for (uint32_t id = 1; id <= w->nodes_count; id++) {
        if (w->nodes[id].node != NULL) {
            fake_crash(&w->nodes[id]);
        }
        mem_store_free(w->nodes[id].mem);
    }
    drop_network(w);
    rpc_decoder_close(&w->decoder);
    kv_mem_free(w);
}

/* ---- requests ---- */

struct request *fake_request(struct fake_node *f, enum rpc_method method,
                             const char *key, const char *value)
{
    struct fake_world *w = f->world;
    struct request *req;
    char both[2048];
    size_t key_len = strlen(key);
    size_t value_len = value == NULL ? 0 : strlen(value);

    assert_true(key_len + value_len < sizeof both);
    memcpy(both, key, key_len);
    if (value_len > 0) {
        memcpy(both + key_len, value, value_len);
    }
    assert_int_equal(
        request_new(f->node->requests, kv_bytes(both, key_len + value_len), &req), 0);
    w->tickets++;
    memset(&w->replies[w->tickets % FAKE_TICKETS_MAX], 0, sizeof w->replies[0]);
    rpc_request_init(&req->rpc, method, (uint32_t)w->tickets);
    req->rpc.type = RPC_REQUEST;
    req->rpc.key = kv_bytes(req->message.data, key_len);
    req->rpc.value = kv_bytes(req->message.data + key_len, value_len);
    req->origin = REQ_FROM_CONN;
    req->conn = w->tickets;
    req->slot = slot_of(req->rpc.key);
    req->group = w->group_id;
    req->is_write = rpc_method_is_write(method);
    req->deadline_ms = w->now_ms + 5000;
    return req;
}

struct request *fake_redis_write(struct request *req, const char *command)
{
    size_t len = strlen(command);
    uint8_t *body = arena_zalloc(&req->arena, EVAL_HEADER_BYTES + len + 1);

    assert_non_null(body);
    (void)fields_put_u16(body + 2, req->slot);
    memcpy(body + EVAL_HEADER_BYTES, command, len + 1);
    req->run.body = kv_bytes(body, EVAL_HEADER_BYTES + len);
    return req;
}

struct fake_reply *fake_reply_of(struct fake_world *w, uint64_t ticket)
{
    return &w->replies[ticket % FAKE_TICKETS_MAX];
}

uint64_t fake_submit(struct fake_node *f, struct request *req)
{
    uint64_t ticket = req->conn;

    fake_turn_begin(f);
    group_submit(f->group, req);
    fake_turn_end(f);
    return ticket;
}

uint64_t fake_put(struct fake_node *f, const char *key, const char *value)
{
    return fake_submit(f, fake_request(f, RPC_KV_PUT, key, value));
}

uint64_t fake_get(struct fake_node *f, const char *key)
{
    return fake_submit(f, fake_request(f, RPC_KV_GET, key, NULL));
}

void fake_put_ok(struct fake_node *f, const char *key, const char *value)
{
    uint64_t ticket = fake_put(f, key, value);

    fake_settle(f->world);
    assert_true(fake_reply_of(f->world, ticket)->done);
    assert_int_equal(fake_reply_of(f->world, ticket)->error, 0);
}

void fake_get_is(struct fake_node *f, const char *key, const char *value)
{
    uint64_t ticket = fake_get(f, key);
    struct fake_reply *r = fake_reply_of(f->world, ticket);

    fake_settle(f->world);
    assert_true(r->done);
    assert_int_equal(r->error, 0);
    assert_int_equal(r->found, value != NULL);
    if (value != NULL) {
        assert_string_equal(r->value, value);
    }
}

/* ---- common steps ---- */

int fake_cluster_setup(void **state)
{
    struct fake_world *w = fake_world_new(3);

    fake_world_start(w);
    fake_elect(w);
    *state = w;
    return 0;
}

int fake_cluster_teardown(void **state)
{
    fake_world_free(*state);
    return 0;
}

struct fake_node *follower_of(struct fake_world *w, const struct fake_node *leader)
{
    for (uint32_t id = 1; id <= w->nodes_count; id++) {
        if (&w->nodes[id] != leader && w->nodes[id].node != NULL) {
            return &w->nodes[id];
        }
    }
    fail();
    return NULL;
}

uint32_t id_of(const struct fake_node *f)
{
    return f->node->config.id;
}

void assert_converged(struct fake_world *w)
{
    const struct state_meta *first = NULL;

    fake_pass_ms(w, 300);
    for (uint32_t id = 1; id <= w->nodes_count; id++) {
        if (w->nodes[id].node != NULL) {
            const struct state_meta *m = group_state_meta(w->nodes[id].group);

            first = first == NULL ? m : first;
            assert_int_equal(m->applied.pos.index, first->applied.pos.index);
            assert_int_equal(m->applied.hash, first->applied.hash);
            assert_int_equal(m->changes_hash, first->changes_hash);
        }
    }
}

void drop_network(struct fake_world *w)
{
    while (w->head != NULL) {
        struct fake_msg *m = w->head;

        w->head = m->next;
        fake_msg_free(m);
    }
    w->tail = NULL;
}

void resubmit(struct fake_node *from, struct fake_node *to)
{
    while (from->rerouted.head != NULL) {
        struct request *req = from->rerouted.head;

        request_list_remove(&from->rerouted, req);
        if (to == from) {
            (void)fake_submit(to, req);
        } else { /* Forwarding would copy the request. */
            request_move(req, REQ_REPLIED);
            request_free(req);
        }
    }
}

void send_entries(struct fake_node *leader, struct fake_node *to, raft_index prev,
                  uint32_t count, raft_index commit)
{
    struct kv_bytes records[8];
    struct raft_entry entries[9];
    struct raft_status status;
    struct raft_msg msg = {.type = RAFT_MSG_APPEND, .entries_count = count};

    assert_true(count < KV_ARRAY_COUNT(records));
    group_raft_status(leader->group, &status);
    assert_int_equal(group_records(leader->group, prev - 1, count + 1, records),
                     count + 1);
    for (uint32_t i = 0; i <= count; i++) {
        assert_int_equal(raft_record_decode(records[i], &entries[i]), 0);
    }
    msg.from = id_of(leader) + 10;
    msg.to = id_of(to) + 10;
    msg.term = status.term;
    msg.prev = entries[0].pos;
    msg.prev_hash = entries[0].hash;
    msg.commit = commit;
    msg.entries = entries + 1;
    msg.round = 1;
    fake_turn_begin(to);
    group_on_message(to->group, &msg);
    fake_turn_end(to);
}

void send_snapshot(struct fake_node *leader, struct fake_node *to, raft_index *out_last)
{
    struct store *s = mem_store_base(leader->mem);
    struct raft_status status;
    struct raft_msg msg = {.type = RAFT_MSG_SNAPSHOT};
    uint8_t *data;

    group_raft_status(leader->group, &status);
    assert_int_equal(s->ops->snapshot_make(s, FAKE_GROUP, &msg.snapshot), 0);
    data = kv_mem_zalloc(msg.snapshot.bytes);
    assert_non_null(data);
    assert_int_equal(s->ops->snapshot_read(s, FAKE_GROUP, msg.snapshot.id, 0,
                                           (uint32_t)msg.snapshot.bytes, data),
                     0);
    msg.from = id_of(leader) + 10;
    msg.to = id_of(to) + 10;
    msg.term = status.term;
    msg.chunk = (struct raft_chunk){.snapshot_id = msg.snapshot.id,
                                    .len = (uint32_t)msg.snapshot.bytes,
                                    .done = true};
    msg.chunk.data = kv_bytes(data, msg.snapshot.bytes);
    fake_turn_begin(to);
    group_on_message(to->group, &msg);
    fake_turn_end(to);
    kv_mem_free(data);
    *out_last = msg.snapshot.last.pos.index;
}

void fall_behind(struct fake_world *w, uint32_t id, int writes)
{
    struct fake_node *leader;

    fake_crash(&w->nodes[id]);
    leader = fake_elect(w);
    fake_pass_ms(w, 1000); /* The leader retains the log for 1 s. */
    for (int i = 0; i < writes; i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "k%d", i % 50);
        fake_put_ok(leader, key, "new");
        if (i % 100 == 0) {
            fake_pass_ms(w, 100);
        }
    }
    fake_pass_ms(w, 1000);
}

void catch_up(struct fake_world *w, uint32_t id, int writes)
{
    fall_behind(w, id, writes);
    fake_restart(w, id);
    fake_pass_ms(w, 3000);
}
