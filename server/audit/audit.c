/* server/audit/audit.c - aggregates and queues audit lines, and schedules writes and
 * seals. */
#include "server/audit/audit_internal.h"

#include "common/base/hash.h"
#include "rpc/feature_level.h"
#include "server/request/subrequest.h"

enum {
    AUDIT_WRITE_MS = 100, /* Between fsyncs, which compete with the Raft log's. */
    AUDIT_QUEUE_BYTES_ENOUGH = AUDIT_QUEUE_BYTES_MAX / 8, /* Triggers a write. */
    AUDIT_RETRY_MS = 5000,                                /* Retry delay. */
    AUDIT_STOP_MS = 500, /* Timeout of a seal while the node stops. */
    /* This limit and the next keep busy clients from delaying a stop. */
    AUDIT_STOP_SEALS = 3,
    AUDIT_STOP_MS_MAX = 2000,
    AUDIT_FRAME_BYTES = 256, /* Reserved for the fields that the writer adds. */
};

/* ---- lifecycle ---- */

int audit_new(struct node *n, struct audit **out)
{
    struct audit *a = kv_mem_zalloc(sizeof *a);
    struct log_state log;

    *out = a;
    if (a == NULL) {
        return KV_ENOMEM;
    }
    a->node = n;
    if (n->store->ops->log_load(n->store, NODE_META_GROUP, &log) == 0) {
        a->replayed = log.last.pos.index;
    } else {
        a->replayed = UINT64_MAX;
    }
    buf_init(&a->line, AUDIT_LINE_BYTES_MAX - AUDIT_FRAME_BYTES);
    for (int chain = 0; chain < AUDIT_CHAINS; chain++) {
        buf_init(&a->queues[chain], AUDIT_QUEUE_BYTES_MAX);
        buf_init(&a->writer.chains[chain].batch, AUDIT_QUEUE_BYTES_MAX);
    }
    a->writer.node = a->durable.node = n->config.id;
    a->writer.directory = a->durable.directory = n->identity.incarnation;
    a->writer.file_bytes = n->config.audit_file_bytes;
    a->seal_ms = n->now_ms + n->config.audit_seal_ms;
    if (rpc_decoder_init(&a->decoder) != 0) {
        return KV_ENOMEM;
    }
    a->has_decoder = true;
    return 0;
}

void audit_free(struct audit *a)
{
    if (a == NULL) {
        return;
    }
    for (int kind = 0; kind < TALLY_KINDS; kind++) {
        for (uint32_t i = 0; i < a->tallies[kind].count; i++) {
            kv_mem_free((void *)a->tallies[kind].same[i].fields.data);
        }
    }
    for (int chain = 0; chain < AUDIT_CHAINS; chain++) {
        buf_close(&a->queues[chain]);
        buf_close(&a->writer.chains[chain].batch);
    }
    if (a->has_decoder) {
        rpc_decoder_close(&a->decoder);
    }
    buf_close(&a->line);
    kv_mem_free(a);
}

/* ---- building a line ---- */

struct audit_who audit_who_of(const struct principal *g)
{
    return (struct audit_who){
        principal_name(g), kv_bytes_str(principal_is_root(g) ? g->from.name.user : ""),
        kv_bytes_str(g->from.address)};
}

static void put_unless_empty(struct buf *b, const char *name, struct kv_bytes text)
{
    if (text.len > 0) {
        audit_put_string(b, name, text);
    }
}

struct buf *audit_begin(struct audit *a, const struct audit_who *who, const char *did)
{
    buf_reset(&a->line);
    put_unless_empty(&a->line, "who", who->name);
    put_unless_empty(&a->line, "person", who->person);
    put_unless_empty(&a->line, "from", who->from);
    audit_put_string(&a->line, "did", kv_bytes_str(did));
    return &a->line;
}

void audit_put_outcome(struct buf *b, int code)
{
    audit_put_bool(b, "ok", code == 0);
    if (code != 0) {
        audit_put_string(b, "error", kv_bytes_str(kv_err_word(code)));
    }
}

void audit_lose_lines(struct audit *a, enum audit_chain chain, uint64_t count)
{
    a->dropped[chain] += count;
    a->node->auth->stats.audit_lost += count;
}

void audit_lose(struct audit *a, enum audit_chain chain)
{
    audit_lose_lines(a, chain, 1);
}

void audit_queue(struct audit *a, enum audit_chain chain, struct audit_record record)
{
    struct buf *queue = &a->queues[chain];
    size_t mark = buf_mark(queue);

    record.wall_ms = auth_wall_ms(a->node->auth);
    record.bytes = (uint32_t)a->line.len;
    buf_append(queue, &record, sizeof record);
    buf_append_bytes(queue, buf_bytes(&a->line));
    if (a->line.error != 0 || queue->error != 0) {
        buf_rewind(queue, mark);
        audit_lose(a, chain);
    }
}

/* ---- aggregation of repeated lines ---- */

void audit_count(struct audit *a, enum audit_tally_kind kind)
{
    struct audit_tally *t = &a->tallies[kind];
    struct kv_bytes fields = buf_bytes(&a->line);
    uint64_t hash;
    uint8_t *copy = NULL;

    if (a->line.error != 0) {
        audit_lose(a, AUDIT_USE);
        return;
    }
    hash = kv_hash64(fields.data, fields.len);
    for (uint32_t i = 0; i < t->count; i++) {
        if (t->same[i].hash == hash && kv_bytes_equal(t->same[i].fields, fields)) {
            t->same[i].times++;
            return;
        }
    }
    if (t->count + t->others == 0) { /* The first line begins the minute. */
        t->end_ms = a->node->now_ms + AUDIT_TALLY_MS;
    }
    if (t->count < AUDIT_TALLY_MAX) {
        copy = kv_mem_zalloc(fields.len);
    }
    if (copy == NULL) {
        t->others++;
        return;
    }
    memcpy(copy, fields.data, fields.len);
    t->same[t->count++] = (struct audit_same){hash, 0, kv_bytes(copy, fields.len)};
    audit_queue(a, AUDIT_USE, (struct audit_record){0});
}

static void times_log(struct audit *a, uint64_t times)
{
    audit_put_number(&a->line, "times", times);
    audit_queue(a, AUDIT_USE, (struct audit_record){0});
}

/* Ends a minute. Lines that were repeated are logged with their count and stay in the
 * table; the others are removed. */
static void tally_flush(struct audit *a, enum audit_tally_kind kind)
{
    struct audit_tally *t = &a->tallies[kind];
    uint32_t kept = 0;

    for (uint32_t i = 0; i < t->count; i++) {
        struct audit_same same = t->same[i];

        if (same.times == 0) {
            kv_mem_free((void *)same.fields.data);
            continue;
        }
        buf_reset(&a->line);
        buf_append_bytes(&a->line, same.fields);
        times_log(a, same.times);
        same.times = 0;
        t->same[kept++] = same;
    }
    if (t->others > 0) {
        (void)audit_begin(a, &(struct audit_who){0},
                          kind == TALLY_LOGINS ? "audit.logins" : "audit.refusals");
        times_log(a, t->others);
    }
    t->count = kept;
    t->others = 0;
    t->end_ms = a->node->now_ms + AUDIT_TALLY_MS;
}

static bool is_stopping(const struct audit *a)
{
    return a->node->phase == NODE_STOPPING;
}

static uint64_t tally_due_ms(const struct audit *a, const struct audit_tally *t)
{
    if (t->count + t->others == 0) {
        return UINT64_MAX;
    }
    return is_stopping(a) ? 0 : t->end_ms;
}

/* ---- writing ---- */

static uint64_t write_due_ms(const struct audit *a)
{
    size_t bytes = KV_MAX(a->queues[AUDIT_USE].len, a->queues[AUDIT_ADMIN].len);

    if (a->is_writing) {
        return UINT64_MAX;
    }
    if (!a->has_written || bytes >= AUDIT_QUEUE_BYTES_ENOUGH) {
        return 0;
    }
    if (bytes + a->dropped[AUDIT_USE] + a->dropped[AUDIT_ADMIN] > 0) {
        return is_stopping(a) ? 0 : a->write_ms;
    }
    if (a->error != 0 && !is_stopping(a)) {
        return a->write_ms + AUDIT_RETRY_MS;
    }
    return UINT64_MAX;
}

static void write_begin(struct audit *a)
{
    for (int chain = 0; chain < AUDIT_CHAINS; chain++) {
        struct audit_chain_state *state = &a->writer.chains[chain];
        struct buf empty = state->batch;

        state->batch = a->queues[chain];
        a->queues[chain] = empty;
        state->unreported += a->dropped[chain];
        a->dropped[chain] = 0;
    }
    a->writer.wall_ms = auth_wall_ms(a->node->auth);
    a->is_writing = a->has_written = true;
    a->write_ms = a->node->now_ms + AUDIT_WRITE_MS;
    a->job = (struct disk_job){.kind = DISK_AUDIT, .u.audit = &a->writer};
    disk_submit(a->node->disk, &a->job);
}

void audit_on_job(struct node *n)
{
    struct audit *a = n->auth->audit;
    const struct audit_writer *w = &a->writer;

    a->is_writing = false;
    n->auth->stats.audit_lines += w->written;
    n->auth->stats.audit_lost += w->lost;
    for (int chain = 0; chain < AUDIT_CHAINS; chain++) {
        const struct audit_end *end = &w->chains[chain].end;

        /* Seal after each rotation, or a flood could rotate lines out before any is
         * sealed. */
        if (a->files[chain] != 0 && end->file > a->files[chain]) {
            a->seal_ms = n->now_ms;
        }
        a->files[chain] = end->file;
        a->durable.heads[chain] = end->head;
    }
    if (w->error != 0 && a->error == 0) {
        node_log(
            n, LOG_ERROR,
            "audit lines=lost error=%s (check the free space and the permissions of "
            "audit/ in the data directory)",
            kv_err_name(w->error));
    } else if (w->error == 0 && a->error != 0) {
        node_log(n, LOG_INFO, "audit lines=written lost=%llu",
                 (unsigned long long)n->auth->stats.audit_lost);
    }
    a->error = w->error;
}

/* ---- sealing durable lines ---- */

static uint64_t seal_due_ms(const struct audit *a)
{
    const struct node *n = a->node;

    if (a->is_sealing || a->stop_seals >= AUDIT_STOP_SEALS || !n->map_known ||
        n->phase == NODE_FORMING ||
        (a->durable.heads[AUDIT_USE].n == a->sealed.heads[AUDIT_USE].n &&
         a->durable.heads[AUDIT_ADMIN].n == a->sealed.heads[AUDIT_ADMIN].n)) {
        return UINT64_MAX;
    }
    if (!is_stopping(a)) {
        return a->seal_ms;
    }
    /* A stopping node seals at once, but first lets a write complete. */
    return a->is_writing ? UINT64_MAX : 0;
}

static void seal_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct audit *a = owner;

    a->is_sealing = false;
    if (reply->error == 0) {
        a->sealed = a->asked;
    } else {
        a->stop_seals = is_stopping(a) ? AUDIT_STOP_SEALS : 0;
        a->seal_ms = KV_MIN(a->seal_ms, n->now_ms + AUDIT_RETRY_MS);
    }
}

static void seal_begin(struct audit *a)
{
    struct node *n = a->node;
    uint8_t seal[AUDIT_SEAL_BYTES];
    uint64_t timeout_ms = node_timeout_ms(n, 2 * AUDIT_STOP_MS, 3);
    struct rpc_request q;

    a->asked = a->durable;
    a->is_sealing = true;
    if (is_stopping(a)) {
        a->stop_seals++;
        timeout_ms = AUDIT_STOP_MS;
    }
    a->seal_ms = n->now_ms + n->config.audit_seal_ms;
    audit_seal_encode(&a->asked, seal);
    rpc_request_init(&q, RPC_AUDIT_SEAL, 0);
    q.value = kv_bytes(seal, sizeof seal);
    subrequest_group(n, NODE_META_GROUP, &q, n->now_ms + timeout_ms, seal_done, a);
}

/* ---- timers ---- */

void audit_tick(struct audit *a)
{
    uint64_t now_ms = a->node->now_ms;

    if (a->stop_ms == 0 && is_stopping(a)) {
        a->stop_ms = now_ms;
    }
    for (int kind = 0; kind < TALLY_KINDS; kind++) {
        if (now_ms >= tally_due_ms(a, &a->tallies[kind])) {
            tally_flush(a, (enum audit_tally_kind)kind);
        }
    }
    if (now_ms >= write_due_ms(a)) {
        write_begin(a);
    }
    if (now_ms >= seal_due_ms(a)) {
        seal_begin(a);
    }
}

uint64_t audit_deadline_ms(const struct audit *a)
{
    uint64_t first = KV_MIN(write_due_ms(a), seal_due_ms(a));

    for (int kind = 0; kind < TALLY_KINDS; kind++) {
        first = KV_MIN(first, tally_due_ms(a, &a->tallies[kind]));
    }
    return KV_MAX(first, a->node->now_ms);
}

bool audit_is_drained(const struct node *n)
{
    const struct audit *a;

    if (n->auth == NULL || n->auth->audit == NULL) {
        return true;
    }
    a = n->auth->audit;
    if (a->stop_ms != 0 && n->now_ms >= a->stop_ms + AUDIT_STOP_MS_MAX) {
        return true;
    }
    return !a->is_writing && !a->is_sealing && audit_deadline_ms(a) == UINT64_MAX;
}

/* ---- logins ---- */

void audit_login(struct auth *d, const struct env_from *from, struct kv_bytes user,
                 const char *how, int code)
{
    struct audit_who who = {.from = kv_bytes_str(from->address)};
    struct buf *b;

    if (code == 0 && kv_bytes_equal(user, kv_bytes_str(USER_ROOT))) {
        who.person = kv_bytes_str(from->name.user);
    }
    if (code == 0 || users_find(&d->users, user) != NULL) {
        who.name = user;
    }
    b = audit_begin(d->audit, &who, "login");
    audit_put_string(b, "what", kv_bytes_str(how));
    audit_put_outcome(b, code);
    audit_count(d->audit, code == 0 ? TALLY_LOGINS : TALLY_REFUSALS);
}

void audit_thrown_out(const struct principal *g)
{
    struct audit_who who = audit_who_of(g);

    audit_put_outcome(audit_begin(g->auth->audit, &who, "thrown_out"), KV_EDENIED);
    audit_count(g->auth->audit, TALLY_LOGINS);
}
