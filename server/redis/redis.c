/* server/redis/redis.c - sessions: queues commands and starts them in arrival order. */
#include "server/peer/peers.h"
#include "server/redis/redis_internal.h"

#include "common/base/prefetch.h"
#include "common/base/step_size.h"
#include "rpc/slot.h"
#include "server/audit/audit.h"
#include "server/request/conn.h"
#include "server/watch/watch.h"

enum {
    RECORD_HEADER_BYTES = 5,
    REDIS_SCRATCH_BLOCK_BYTES = 4096,
    REDIS_LOOP_WORK_MAX = 4 * 1024 * 1024,
    REDIS_WORK_COMMAND = 256,
    REDIS_LOOP_COMMANDS = 2 * REDIS_PART_COMMANDS_MAX, /* Per session and pass. */
};

/* The kinds of record in a session's input. */
enum record {
    RECORD_COMMAND,
    RECORD_ERROR, /* An error reply in place of a command. */
    RECORD_LAST,  /* An error reply after which the connection closes. */
};

static void (*const frontend_commands[])(struct redis_call *c) = {
#define FRONTEND_ROW(name, arity, flags, first, last, step, family, in_eval, \
                     in_frontend)                                            \
    redis_cmd_##in_frontend,
    EVAL_COMMANDS(FRONTEND_ROW)
#undef FRONTEND_ROW
};

/* ---- life cycle ---- */

struct redis *redis_frontend(struct node *n)
{
    struct redis *frontend = n->redis;
    char space[EVAL_PREFIX_BYTES];

    if (frontend != NULL) {
        return frontend;
    }
    frontend = kv_mem_zalloc(sizeof *frontend);
    if (frontend == NULL) {
        return NULL;
    }
    frontend->node = n;
    frontend->ready_end = &frontend->ready;
    frontend->asking_end = &frontend->asking;
    frontend->sentinel_next_ms = UINT64_MAX;
    frontend->bytes_max = n->config.memory_bytes_max / 8;
    frontend->seed = n->env->ops->random(n->env);
    frontend->scripts.seed = frontend->channels.seed = frontend->patterns.seed =
        frontend->seed;
    for (uint32_t db = 1; db < EVAL_DATABASES; db++) {
        frontend->slots[db] = slot_of(eval_prefix((uint8_t)db, space));
    }
    frontend->slots[EVAL_DATABASES] = slot_of(kv_bytes_str(REDIS_OWN_PREFIX));
    arena_init(&frontend->scratch, REDIS_SCRATCH_BLOCK_BYTES, 0);
    buf_init(&frontend->text, REDIS_REPLY_BYTES_MAX);
    buf_init(&frontend->broadcast, KV_PEER_BODY_BYTES_MAX);
    buf_init(&frontend->push, KV_RESPONSE_BYTES_MAX);
    n->redis = frontend;
    return frontend;
}

static void *redis_open(struct node *n, uint64_t conn, struct principal *principal)
{
    struct redis *frontend = redis_frontend(n);
    struct redis_session *s;

    if (frontend == NULL) {
        return NULL;
    }
    s = kv_mem_zalloc(sizeof *s);
    if (s == NULL) {
        return NULL;
    }
    s->frontend = frontend;
    s->conn = conn;
    s->principal = principal_keep(principal);
    s->begin_ms = s->last_ms = n->now_ms;
    s->is_late = conn_is_late(n, conn);
    s->subscriptions.seed = frontend->seed;
    buf_init(&s->in, 3 * (size_t)REDIS_INPUT_BYTES_MAX);
    buf_init(&s->joined, REDIS_REPLY_BYTES_MAX);
    buf_init(&s->joined_error, REDIS_SPARE_BYTES_MAX);
    buf_init(&s->fetched, REDIS_REPLY_BYTES_MAX);
    buf_init(&s->multi, KV_RESP_COMMAND_BYTES_MAX);
    buf_init(&s->watched, KV_RESP_COMMAND_BYTES_MAX);
    buf_init(&s->fence_lock, KV_LOCK_NAME_BYTES_MAX);
    dlist_prepend(&frontend->sessions, &s->link);
    frontend->sessions_count++;
    return s;
}

static size_t waiting_bytes(const struct redis_session *s)
{
    return s->in.len - s->in_at;
}

static void session_free(struct redis_session *s)
{
    struct redis *frontend = s->frontend;
    struct buf *all[] = {&s->in,    &s->joined,  &s->joined_error, &s->fetched,
                         &s->multi, &s->watched, &s->fence_lock};

    redis_multi_end(s);
    redis_unsubscribe_all(s);
    redis_walk_free(s->walk);
    kv_mem_free(s->lock_call);
    principal_release(s->principal);
    redis_gathered(frontend, &s->joined);
    while (s->head != NULL) { /* Only at shutdown. */
        struct redis_part *p = s->head;

        s->head = p->next;
        p->next = frontend->spare;
        frontend->spare = p;
    }
    frontend->in_bytes -= waiting_bytes(s);
    for (size_t i = 0; i < KV_ARRAY_COUNT(all); i++) {
        buf_close(all[i]);
    }
    dlist_remove(&frontend->sessions, &s->link);
    kv_mem_free(s);
}

void redis_free(struct redis *frontend)
{
    if (frontend == NULL) {
        return;
    }
    while (!dlist_is_empty(&frontend->sessions)) {
        session_free(redis_session_first(frontend));
    }
    while (frontend->inputs_count > 0) {
        buf_close(&frontend->inputs[--frontend->inputs_count]);
    }
    redis_parts_free(frontend);
    redis_sets_free(frontend);
    redis_abandoned_steps_free(frontend);
    redis_scripts_free(frontend);
    redis_cursors_free(frontend);
    redis_channels_free(frontend);
    kv_mem_free(frontend->sentinel);
    arena_close(&frontend->scratch);
    buf_close(&frontend->text);
    buf_close(&frontend->broadcast);
    buf_close(&frontend->push);
    kv_mem_free(frontend);
}

void redis_wake(struct redis_session *s)
{
    s->is_stalled = false;
    if (!s->is_ready) {
        s->is_ready = true;
        s->next_ready = NULL;
        *s->frontend->ready_end = s;
        s->frontend->ready_end = &s->next_ready;
    }
}

static void redis_closed(void *session)
{
    struct redis_session *s = session;

    s->is_closing = s->is_closed = true;
    s->frontend->sessions_count--;
    redis_wake(s);
}

void redis_finish(struct redis_session *s, bool is_slow)
{
    if (!s->is_closing) {
        conn_finish(s->frontend->node, s->conn, is_slow);
    }
    s->is_closing = s->ignores_input = true;
}

void redis_buf_reset(struct buf *b)
{
    if (b->cap > REDIS_SPARE_BYTES_MAX) {
        buf_close(b);
    }
    buf_reset(b);
}

void redis_buf_trim(struct buf *b)
{
    struct buf copy;

    if (b->cap <= 4 * b->len + REDIS_SPARE_BYTES_MAX) {
        return;
    }
    buf_init(&copy, b->max);
    buf_append_bytes(&copy, buf_bytes(b));
    if (copy.error == 0) {
        buf_close(b);
        *b = copy;
    }
}

/* ---- input ---- */

/* Pools an idle session's buffer, so that the next session finds it in the CPU
 * cache. */
static void input_give(struct redis_session *s)
{
    struct redis *frontend = s->frontend;

    redis_buf_reset(&s->in);
    if (s->in.cap > 0 && frontend->inputs_count < REDIS_SPARE_INPUTS) {
        frontend->inputs[frontend->inputs_count++] = s->in;
        buf_init(&s->in, s->in.max);
    }
}

/* Drops the executed commands once they are most of the buffer. */
static void input_compact(struct redis_session *s)
{
    if (s->in_at > s->in.len / 2) {
        memmove(s->in.data, s->in.data + s->in_at, waiting_bytes(s));
        buf_rewind(&s->in, waiting_bytes(s));
        s->in_at = 0;
    }
}

static void record_add(struct redis_session *s, enum record kind, struct kv_bytes bytes)
{
    uint8_t *p;

    input_compact(s);
    if (s->in.cap == 0 && s->frontend->inputs_count > 0) {
        s->in = s->frontend->inputs[--s->frontend->inputs_count];
    }
    p = buf_reserve(&s->in, RECORD_HEADER_BYTES + bytes.len);
    if (p == NULL) {
        redis_finish(s, false); /* Later replies would be mismatched. */
        return;
    }
    kv_put_u32le(p, (uint32_t)bytes.len);
    p[4] = (uint8_t)kind;
    memcpy(p + RECORD_HEADER_BYTES, bytes.data, bytes.len);
    s->frontend->in_bytes += RECORD_HEADER_BYTES + bytes.len;
    redis_wake(s);
}

static void record_last(struct redis_session *s, const char *why)
{
    struct buf *text = &s->frontend->text;

    resp_error((struct resp_out){.buf = text}, "ERR Protocol error: %s", why);
    record_add(s, RECORD_LAST,
               text->error == 0 ? buf_bytes(text) : kv_bytes_str("-ERR\r\n"));
    redis_buf_reset(text);
    s->ignores_input = true;
}

void redis_session_fetch(const struct redis_session *s)
{
    kv_prefetch(s, redis_protocol.prefetch_bytes);
}

static int redis_feed(void *session, const uint8_t *data, size_t len, size_t *out_part,
                      bool *io_drops)
{
    struct redis_session *s = session;
    int rc = KV_ECLOSED;

    if (!s->ignores_input) {
        rc = resp_scan_feed(&s->scan, data, len, out_part);
    }
    if (rc == KV_EPROTO) {
        record_last(s, s->scan.why);
    }
    *io_drops |= s->scan.is_too_large;
    return rc;
}

/* redis_feed() has queued the error as the last reply, which closes the connection. */
static const char *redis_reject(void *session, int code)
{
    (void)session;
    return code == KV_EPROTO ? "not a request" : NULL;
}

static void redis_dropped(void *session, const char *busy)
{
    const char *too_large =
        "-ERR string exceeds maximum allowed size (proto-max-bulk-len)\r\n";
    const char *no_memory = "-TRYAGAIN the node's memory for input is used up\r\n";
    struct redis_session *s = session;

    (void)busy;
    if (s->scan.is_inline) { /* It may be a browser's HTTP request line. */
        record_last(s, "no memory for an inline request");
        return;
    }
    record_add(s, RECORD_ERROR,
               kv_bytes_str(s->scan.is_too_large ? too_large : no_memory));
}

/* The error must not be taken for the reply to an earlier command. */
static void redis_refuse_input(void *session, int code, const char *why)
{
    struct redis_session *s = session;

    (void)code;
    if (s->head == NULL && waiting_bytes(s) == 0) {
        resp_error((struct resp_out){.buf = conn_resp_out(s->frontend->node, s->conn)},
                   "ERR %s", why);
    }
}

static bool redis_command(void *session, struct kv_bytes command)
{
    struct redis_session *s = session;
    struct buf *text = &s->frontend->text;

    if (command.len > REDIS_INPUT_BYTES_SMALL && redis_input_is_short(s->frontend)) {
        redis_dropped(s, ""); /* Even a session's only command may have to wait. */
    } else if (!s->scan.is_inline) {
        record_add(s, RECORD_COMMAND, command);
    } else if (resp_line_is_foreign(command)) {
        s->is_closing = s->ignores_input = true;
        return false;
    } else if (!resp_line_convert(command, text)) {
        redis_buf_reset(text);
        record_last(s, "unbalanced quotes in request");
    } else if (text->error != 0) {
        redis_dropped(s, "");
    } else {
        record_add(s, RECORD_COMMAND, buf_bytes(text));
    }
    redis_buf_reset(text);
    return true;
}

/* Reading stops after each unauthenticated command, because a login changes the limits
 * for the input that follows. */
static bool has_unauthenticated_input(const struct redis_session *s)
{
    return s->principal != NULL && waiting_bytes(s) > 0 &&
           principal_must_log_in(s->principal);
}

static bool redis_has_room(const void *session)
{
    const struct redis_session *s = session;

    if (s->frontend->was_input_short || redis_input_is_short(s->frontend)) {
        return waiting_bytes(s) == 0;
    }
    return waiting_bytes(s) < REDIS_INPUT_BYTES_LEAST && !has_unauthenticated_input(s);
}

static bool redis_is_full(const void *session)
{
    const struct redis_session *s = session;

    return waiting_bytes(s) >= REDIS_INPUT_BYTES_MAX || has_unauthenticated_input(s) ||
           (!redis_has_room(s) && s->frontend->in_bytes >= s->frontend->bytes_max);
}

static void redis_drained(void *session)
{
    struct redis_session *s = session;

    if (s->is_stalled) {
        redis_wake(s);
    }
}

static bool redis_has_input(const void *session)
{
    const struct redis_session *s = session;

    return waiting_bytes(s) > 0 || s->parked > 0;
}

static void redis_late_end(void *session)
{
    struct redis_session *s = session;

    s->is_late = false;
}

void redis_on_pause(struct node *n)
{
    if (n->redis == NULL) {
        return;
    }
    for (struct redis_session *s = redis_session_first(n->redis); s != NULL;
         s = redis_session_next(s)) {
        s->is_late = true;
    }
}

const struct conn_protocol redis_protocol = {
    .open = redis_open,
    .close = redis_closed,
    .prefetch_bytes = offsetof(struct redis_session, written),
    .feed = redis_feed,
    .reject = redis_reject,
    .execute = redis_command,
    .dropped = redis_dropped,
    .refuse = redis_refuse_input,
    .is_full = redis_is_full,
    .has_room = redis_has_room,
    .queues_input = true,
    .drained = redis_drained,
    .reauthorize = redis_reauthorize,
    .has_input = redis_has_input,
    .late_end = redis_late_end,
};

/* ---- one command ---- */

bool redis_sub_is(const struct redis_call *c, const char *word, int count)
{
    return (count < 0 ? c->a.count >= (uint32_t)-count
                      : c->a.count == (uint32_t)count) &&
           resp_is(c->a.v[1], word);
}

void redis_refuse_subcommand(struct redis_call *c)
{
    resp_error(
        c->out,
        "ERR unknown subcommand '%.*s', or wrong number of arguments for '%s'; see "
        "kvd's docs/redis.md",
        (int)KV_MIN(c->a.v[1].len, (size_t)REDIS_NAME_BYTES),
        (const char *)c->a.v[1].data, c->command->name);
}

static bool is_keyed(const struct eval_command *command)
{
    return frontend_commands[command - eval_commands] == redis_cmd_keyed;
}

/* Removes the `count` words that precede the wrapped command. */
static void unwrap(struct redis_call *c, uint32_t count)
{
    c->a = (struct resp_args){c->a.v + count, c->a.count - count};
    c->command = eval_command_check(eval_command_find(c->a.v[0]), c->a, c->out);
    c->is_write = true;
}

/* Handles KVD FENCE, ONCE and REV. Returns false after writing an error reply. */
static bool kvd_unwrap(struct redis_call *c)
{
    const struct eval_command *kvd = c->command;
    int64_t token;

    if (redis_sub_is(c, "fence", -5)) {
        if (!resp_parse_int(c->a.v[3], &token) || token < 1 || c->a.v[2].len == 0 ||
            c->a.v[2].len > KV_LOCK_NAME_BYTES_MAX || c->s->is_multi) {
            resp_error(
                c->out,
                "ERR KVD FENCE takes a lock name, a fencing token and a command, and "
                "is not allowed inside MULTI");
            return false;
        }
        c->lock = c->a.v[2];
        c->token = (uint64_t)token;
        unwrap(c, 4);
        c->all = c->a;
        c->raw.len = 0;
    }
    if (c->command == kvd && redis_sub_is(c, "once", -4)) {
        unwrap(c, 3);
    } else if (c->command == kvd && redis_sub_is(c, "rev", 3)) {
        c->a = (struct resp_args){c->a.v + 1, 2};
        c->command = eval_command_find(kv_bytes_str("get")); /* Routed like GET. */
    }
    if (c->command != NULL && c->is_write && !is_keyed(c->command)) {
        resp_error(c->out, "ERR KVD FENCE and KVD ONCE take a command that has a key");
        return false;
    }
    return c->command != NULL;
}

static void call(struct redis_call *c)
{
    struct redis_session *s = c->s;

    c->command = eval_command_check(eval_command_again(&s->frontend->last, c->a.v[0]),
                                    c->a, c->out);
    if (s->principal != NULL && !redis_admits(c)) {
        if (c->is_deferred) {
            return;
        }
        if (s->is_multi) {
            s->multi_failed = true;
        }
        /* A refused EXEC still ends its transaction. */
        if (c->command != NULL && strcmp(c->command->name, "exec") == 0) {
            redis_multi_end(s);
        }
        return;
    }
    if (c->command == NULL || (resp_is(c->a.v[0], "kvd") && !kvd_unwrap(c))) {
        s->multi_failed = s->is_multi;
        return;
    }
    c->is_write |= (c->command->flags & CMD_W) != 0;
    if (s->subscriptions.count > 0 && !s->is_3 &&
        (c->command->flags & CMD_LISTENS) == 0) {
        resp_error(
            c->out,
            "ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / "
            "QUIT / RESET are allowed in this context",
            c->command->name);
        return;
    }
    if ((c->command->flags & CMD_SCRIPT) != 0 && c->n->config.disable_scripts) {
        resp_error(c->out, EVAL_SCRIPTS_DISABLED);
        s->multi_failed = s->is_multi;
        return;
    }
    if (c->token != 0 && !redis_fence_check(c)) {
        return;
    }
    if ((c->command->flags & CMD_SCRIPT) != 0) {
        redis_script_find(c);
    }
    if (c->is_deferred) {
        return;
    }
    if (s->is_multi && (c->command->flags & CMD_AT_ONCE) == 0) {
        redis_multi_queue(c);
    } else if ((c->command->flags & CMD_WAITS) != 0 && s->head != NULL) {
        c->is_deferred = true;
    } else {
        /* A walk's handler is called again with the result, but audited once. */
        if (s->principal != NULL && !s->has_fetched) {
            audit_walk(s->principal, c->command, s->db);
        }
        frontend_commands[c->command - eval_commands](c);
    }
    if (!c->is_deferred) {
        s->frontend->calls[c->command - eval_commands]++;
    }
}

/* Calls the current command. Returns false if the command is deferred. */
static bool step(struct redis_session *s)
{
    struct redis *frontend = s->frontend;
    const uint8_t *record = s->in.data + s->in_at;
    struct kv_bytes bytes =
        kv_bytes(record + RECORD_HEADER_BYTES, kv_get_u32le(record));
    struct redis_call c = {
        .n = frontend->node, .s = s, .raw = bytes, .out = {&frontend->text, s->is_3}};
    bool has_failed = s->has_fetched && s->fetched.len > 0 && s->fetched.data[0] == '-';
    struct kv_bytes rest = has_failed ? buf_bytes(&s->fetched) : bytes;

    /* An error of the input, or of the command's subrequest, is the reply. */
    if (record[4] != RECORD_COMMAND || has_failed) {
        const uint8_t *begin = rest.data;

        /* The connection may close only after the earlier replies. */
        c.is_deferred = record[4] == RECORD_LAST && s->head != NULL;
        if (!c.is_deferred && resp_skip(&rest)) {
            buf_append(&frontend->text, begin, (size_t)(rest.data - begin));
        }
        s->multi_failed = s->is_multi;
    } else if (resp_split(&rest, &frontend->scratch, &c.a) != 0) {
        frontend->text.error = KV_ENOMEM;
        s->multi_failed = s->is_multi;
    } else if (c.a.count > 0) {
        c.all = c.a;
        call(&c);
    }
    redis_reply_queue(s, frontend->text.error == 0
                             ? buf_bytes(&frontend->text)
                             : kv_bytes_str("-ERR no memory for the reply\r\n"));
    frontend->loop_work += REDIS_WORK_COMMAND + frontend->text.len + bytes.len / 4;
    redis_buf_reset(&frontend->text);
    arena_reset(&frontend->scratch);
    s->is_begun = c.is_deferred;
    if (c.is_deferred) {
        return false;
    }
    if (record[4] == RECORD_LAST || c.is_last) {
        redis_finish(s, false);
    }
    frontend->commands++;
    frontend->in_bytes -= RECORD_HEADER_BYTES + bytes.len;
    s->in_at += RECORD_HEADER_BYTES + bytes.len;
    s->has_fetched = false;
    redis_buf_reset(&s->fetched);
    return true;
}

/* ---- event loop ---- */

static void session_flush(struct redis_session *s)
{
    uint32_t left = 4 * step_size(REDIS_LOOP_COMMANDS / 4);
    bool is_over;

    s->last_ms = s->frontend->node->now_ms;
    if (s->is_closing) {
        redis_lock_cancel(s);
    }
    redis_parts_send(s, true);
    while (waiting_bytes(s) > 0 && !s->is_waiting &&
           !(s->is_closing && s->ignores_input) &&
           s->parts < 4 * step_size(REDIS_PARTS_MAX / 4) && redis_may_reply(s)) {
        if (!step(s)) {
            break;
        }
        left--;
        if (left == 0 ||
            s->frontend->loop_work > 1024 * step_size(REDIS_LOOP_WORK_MAX / 1024)) {
            redis_wake(s);
            break;
        }
    }
    redis_parts_send(s, false);
    is_over = waiting_bytes(s) == 0 || (s->is_closing && s->ignores_input);
    if (is_over) {
        s->frontend->in_bytes -= waiting_bytes(s);
        s->in_at = 0;
        input_give(s);
    } else if (s->is_waiting || s->is_stalled || redis_parts_are_short(s->frontend)) {
        input_compact(s);
        redis_buf_trim(&s->in);
    }
    if (!s->is_closed) {
        conn_resp_go_on(s->frontend->node, s->conn);
    } else if (is_over && s->head == NULL && !s->is_waiting && !s->is_ready) {
        session_free(s);
    }
}

/* A session that was paused by a shortage may be blocked, and so never looks again. */
static void shortage_note(struct redis *frontend)
{
    bool has_ended = frontend->was_input_short && !redis_input_is_short(frontend);

    frontend->was_input_short = redis_input_is_short(frontend);
    for (struct redis_session *s = has_ended ? redis_session_first(frontend) : NULL;
         s != NULL; s = redis_session_next(s)) {
        if (!s->is_closed) {
            conn_resp_go_on(frontend->node, s->conn);
        }
    }
}

void redis_flush(struct node *n)
{
    struct redis *frontend = n->redis;
    struct redis_session **end;
    bool is_last = false;

    if (frontend == NULL) {
        return;
    }
    if (frontend->asking != NULL) {
        redis_cursors_tick(frontend);
    }
    if (n->now_ms >= frontend->sentinel_next_ms) {
        redis_sentinel_tick(frontend);
    }
    redis_keyspace_flush(frontend);
    shortage_note(frontend);
    end = frontend->ready_end;
    /* Sessions that wake during this pass run in the next one. */
    while (!is_last && frontend->ready != NULL &&
           frontend->loop_work <= 1024 * step_size(REDIS_LOOP_WORK_MAX / 1024)) {
        struct redis_session *s = frontend->ready;

        is_last = end == &s->next_ready;
        frontend->ready = s->next_ready;
        if (frontend->ready == NULL) {
            frontend->ready_end = &frontend->ready;
        }
        s->is_ready = false;
        session_flush(s);
    }
    redis_sets_flush(frontend);
    shortage_note(frontend);
}

/* Returns when redis_flush() is due: 0 if work is pending, UINT64_MAX if never. */
uint64_t redis_deadline_ms(const struct node *n)
{
    const struct redis *frontend = n->redis;
    uint64_t at;

    if (frontend == NULL) {
        return UINT64_MAX;
    }
    if (frontend->ready != NULL || frontend->broadcast.len > 0 ||
        watch_mirror_has_news(n)) {
        return 0;
    }
    at = KV_MIN(frontend->sentinel_next_ms, redis_cursors_deadline_ms(frontend));
    if (frontend->awaits_mirror && n->now_ms < peers_notices_ms(n)) {
        at = KV_MIN(at, peers_notices_ms(n));
    }
    return at;
}

/* ---- invariants ---- */

static void parts_check(const struct redis_session *s, uint32_t *io_dedup,
                        size_t *io_bytes)
{
    uint32_t parts = 0, parked = 0, sent = 0;
    size_t held = 0;

    for (const struct redis_part *p = s->head; p != NULL; p = p->next) {
        KV_ASSERT((p->own == 0) == (p->state == PART_DONE));
        KV_ASSERT(p->state != PART_OPEN && (p->next != NULL || p == s->tail));
        parts++;
        held += p->replies.len;
        *io_bytes += p->charged_bytes;
        if (p->state == PART_PARKED) {
            parked++;
        }
        if (p->state == PART_SENT) {
            sent++;
        }
        if (p->state == PART_SENT && p->once.session != 0) {
            (*io_dedup)++;
        }
    }
    KV_ASSERT(parts == s->parts && parked == s->parked);
    KV_ASSERT(held == s->held_bytes);
    /* A session with work left has an event pending that will wake it. */
    KV_ASSERT_IMPLIES(waiting_bytes(s) > 0 || parts > 0,
                      s->is_ready || s->is_stalled || s->is_waiting || sent > 0 ||
                          s->is_closing || principal_waits(s->principal));
}

void redis_check(const struct node *n, bool is_quiet)
{
    const struct redis *frontend = n->redis;
    uint32_t open = 0, dedup = 0, subscriptions = 0;
    size_t in = 0, held = 0, parts_bytes = 0;

    if (frontend == NULL) {
        return;
    }
    for (const struct redis_session *s = redis_session_first(frontend); s != NULL;
         s = redis_session_next(s)) {
        parts_check(s, &dedup, &parts_bytes);
        if (!s->is_closed) {
            open++;
        }
        in += waiting_bytes(s) + s->multi.len + s->watched.len;
        held += s->held_bytes;
        subscriptions += s->subscriptions.count;
    }
    KV_ASSERT(open == frontend->sessions_count &&
              subscriptions == frontend->subscriptions);
    KV_ASSERT(in == frontend->in_bytes && held == frontend->held_bytes);
    KV_ASSERT(parts_bytes == frontend->parts_bytes);
    KV_ASSERT(dedup <= once_in_flight(n));
    KV_ASSERT_IMPLIES(dlist_is_empty(&frontend->sessions),
                      frontend->gathered_bytes == 0);
    KV_ASSERT_IMPLIES(is_quiet, dlist_is_empty(&frontend->sessions) ||
                                    frontend->ready != NULL ||
                                    frontend->asking != NULL);
}
