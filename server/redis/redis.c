/* server/redis/redis.c - sessions: commands wait, and begin in the order they came. */
#include "server/redis/redis_internal.h"

#include "common/base/prefetch.h"
#include "common/base/step_size.h"
#include "rpc/slot.h"
#include "server/audit/audit.h"
#include "server/request/conn.h"

enum {
    RECORD_HEAD_BYTES = 5,
    REDIS_SCRATCH_BLOCK_BYTES = 4096,
    REDIS_TURN_WORK_MAX = 4 * 1024 * 1024,
    REDIS_WORK_COMMAND = 256,
    REDIS_TURN_COMMANDS = 2 * REDIS_PART_COMMANDS_MAX, /* Of one session at a time. */
};

/* What waits in a session's input. */
enum record {
    RECORD_COMMAND,
    RECORD_ERROR, /* In place of one: its answer. */
    RECORD_LAST,  /* The same, and then the connection is closed. */
};

static void (*const frontend_commands[])(struct redis_call *c) = {
#define AUTH_ROW(name, arity, flags, first, last, step, family, in_run, in_frontend) \
    redis_cmd_##in_frontend,
    EVAL_COMMANDS(AUTH_ROW)
#undef AUTH_ROW
};

/* ---- life ---- */

struct redis *redis_frontend(struct node *n)
{
    struct redis *auth = n->redis;
    char room[EVAL_PREFIX_BYTES];

    if (auth != NULL) {
        return auth;
    }
    auth = kv_mem_zalloc(sizeof *auth);
    if (auth == NULL) {
        return NULL;
    }
    auth->node = n;
    auth->ready_end = &auth->ready;
    auth->bytes_max = n->config.memory_bytes_max / 8;
    auth->seed = n->env->ops->random(n->env);
    auth->scripts.seed = auth->channels.seed = auth->patterns.seed = auth->seed;
    for (uint32_t db = 1; db < EVAL_DATABASES; db++) {
        auth->slots[db] = slot_of(eval_prefix((uint8_t)db, room));
    }
    auth->slots[EVAL_DATABASES] = slot_of(kv_bytes_str(REDIS_OWN_PREFIX));
    arena_init(&auth->scratch, REDIS_SCRATCH_BLOCK_BYTES, 0);
    buf_init(&auth->text, REDIS_ANSWER_BYTES_MAX);
    for (group_id group = 0; group < KV_GROUPS_MAX; group++) {
        buf_init(&auth->lanes[group].idle, SIZE_MAX / 2);
    }
    buf_init(&auth->news, KV_PEER_BODY_BYTES_MAX);
    buf_init(&auth->note, KV_RESPONSE_BYTES_MAX);
    n->redis = auth;
    return auth;
}

static void *redis_open(struct node *n, uint64_t conn, struct principal *principal)
{
    struct redis *auth = redis_frontend(n);
    struct redis_session *s = auth == NULL ? NULL : kv_mem_zalloc(sizeof *s);

    if (s == NULL) {
        return NULL;
    }
    s->auth = auth;
    s->conn = conn;
    s->principal = principal_keep(principal);
    s->begin_ms = s->last_ms = n->now_ms;
    s->subscriptions.seed = auth->seed;
    buf_init(&s->in, 3 * (size_t)REDIS_INPUT_BYTES_MAX);
    buf_init(&s->joined, REDIS_ANSWER_BYTES_MAX);
    buf_init(&s->joined_error, REDIS_SPARE_BYTES_MAX);
    buf_init(&s->fetched, REDIS_ANSWER_BYTES_MAX);
    buf_init(&s->multi, KV_RESP_COMMAND_BYTES_MAX);
    buf_init(&s->watched, KV_RESP_COMMAND_BYTES_MAX);
    buf_init(&s->fence_lock, KV_LOCK_NAME_BYTES_MAX);
    s->next = auth->sessions;
    if (s->next != NULL) {
        s->next->prev = s;
    }
    auth->sessions = s;
    auth->sessions_count++;
    return s;
}

static size_t waiting_bytes(const struct redis_session *s)
{
    return s->in.len - s->in_at;
}

static void session_free(struct redis_session *s)
{
    struct redis *auth = s->auth;
    struct buf *all[] = {&s->in,    &s->joined,  &s->joined_error, &s->fetched,
                         &s->multi, &s->watched, &s->fence_lock};

    redis_multi_end(s);
    redis_unsubscribe_all(s);
    redis_walk_free(s->walk);
    kv_mem_free(s->lock_call);
    principal_release(s->principal);
    redis_gathered(auth, &s->joined);
    while (s->head != NULL) { /* Only when the node ends. */
        struct redis_part *p = s->head;

        s->head = p->next;
        p->next = auth->spare;
        auth->spare = p;
    }
    auth->in_bytes -= waiting_bytes(s);
    for (size_t i = 0; i < KV_ARRAY_COUNT(all); i++) {
        buf_close(all[i]);
    }
    *(s->prev != NULL ? &s->prev->next : &auth->sessions) = s->next;
    if (s->next != NULL) {
        s->next->prev = s->prev;
    }
    kv_mem_free(s);
}

void redis_free(struct redis *auth)
{
    if (auth == NULL) {
        return;
    }
    for (struct redis_session *s = auth->sessions, *next; s != NULL; s = next) {
        next = s->next;
        session_free(s);
    }
    while (auth->inputs_count > 0) {
        buf_close(&auth->inputs[--auth->inputs_count]);
    }
    redis_parts_free(auth);
    redis_scripts_free(auth);
    redis_places_free(auth);
    redis_channels_free(auth);
    arena_close(&auth->scratch);
    buf_close(&auth->text);
    for (group_id group = 0; group < KV_GROUPS_MAX; group++) {
        buf_close(&auth->lanes[group].idle);
    }
    buf_close(&auth->news);
    buf_close(&auth->note);
    kv_mem_free(auth);
}

void redis_wake(struct redis_session *s)
{
    s->is_stalled = false;
    if (!s->is_ready) {
        s->is_ready = true;
        s->next_ready = NULL;
        *s->auth->ready_end = s;
        s->auth->ready_end = &s->next_ready;
    }
}

static void redis_closed(void *session)
{
    struct redis_session *s = session;

    s->is_gone = s->is_freed = true;
    s->auth->sessions_count--;
    redis_wake(s);
}

void redis_finish(struct redis_session *s, bool is_slow)
{
    if (!s->is_gone) {
        conn_finish(s->auth->node, s->conn, is_slow);
    }
    s->is_gone = s->is_deaf = true;
}

void redis_rest(struct buf *b)
{
    if (b->cap > REDIS_SPARE_BYTES_MAX) {
        buf_close(b);
    }
    buf_reset(b);
}

/* ---- input ---- */

/* A session that has nothing waiting needs no buffer, and the next one finds it in the
 * processor's cache. */
static void input_give(struct redis_session *s)
{
    struct redis *auth = s->auth;

    redis_rest(&s->in);
    if (s->in.cap > 0 && auth->inputs_count < REDIS_SPARE_INPUTS) {
        auth->inputs[auth->inputs_count++] = s->in;
        buf_init(&s->in, s->in.max);
    }
}

static void record_add(struct redis_session *s, enum record kind, struct kv_bytes bytes)
{
    uint8_t *p;

    if (s->in_at > s->in.len / 2) {
        memmove(s->in.data, s->in.data + s->in_at, waiting_bytes(s));
        buf_rewind(&s->in, waiting_bytes(s));
        s->in_at = 0;
    }
    if (s->in.cap == 0 && s->auth->inputs_count > 0) {
        s->in = s->auth->inputs[--s->auth->inputs_count];
    }
    p = buf_reserve(&s->in, RECORD_HEAD_BYTES + bytes.len);
    if (p == NULL) {
        redis_finish(s, false); /* Later answers would be taken for this one's. */
        return;
    }
    kv_put_u32le(p, (uint32_t)bytes.len);
    p[4] = (uint8_t)kind;
    memcpy(p + RECORD_HEAD_BYTES, bytes.data, bytes.len);
    s->auth->in_bytes += RECORD_HEAD_BYTES + bytes.len;
    redis_wake(s);
}

static void record_last(struct redis_session *s, const char *why)
{
    struct buf *text = &s->auth->text;

    resp_error((struct resp_out){.buf = text}, "ERR Protocol error: %s", why);
    record_add(s, RECORD_LAST,
               text->error == 0 ? buf_bytes(text) : kv_bytes_str("-ERR\r\n"));
    redis_rest(text);
    s->is_deaf = true;
}

void redis_session_fetch(const struct redis_session *s)
{
    kv_prefetch(s, redis_protocol.prefetch_bytes);
}

static int redis_feed(void *session, const uint8_t *data, size_t len, size_t *out_part,
                      bool *io_drops)
{
    struct redis_session *s = session;
    int rc = s->is_deaf ? KV_ECLOSED : resp_scan_feed(&s->scan, data, len, out_part);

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
    struct redis_session *s = session;

    (void)busy;
    if (s->scan.is_inline) { /* It may have been the first line of a browser. */
        record_last(s, "no memory for an inline request");
        return;
    }
    record_add(
        s, RECORD_ERROR,
        kv_bytes_str(
            s->scan.is_too_large
                ? "-ERR string exceeds maximum allowed size (proto-max-bulk-len)\r\n"
                : "-TRYAGAIN the node's memory for input is used up\r\n"));
}

static bool redis_command(void *session, struct kv_bytes command)
{
    struct redis_session *s = session;
    struct buf *text = &s->auth->text;

    if (!s->scan.is_inline) {
        record_add(s, RECORD_COMMAND, command);
    } else if (resp_line_is_foreign(command)) {
        s->is_gone = s->is_deaf = true;
        return false;
    } else if (!resp_line_convert(command, text)) {
        redis_rest(text);
        record_last(s, "unbalanced quotes in request");
    } else if (text->error != 0) {
        redis_dropped(s, "");
    } else {
        record_add(s, RECORD_COMMAND, buf_bytes(text));
    }
    redis_rest(text);
    return true;
}

/* What comes behind a stranger's command may be a user's, with other bounds. */
static bool is_in_frontend(const struct redis_session *s)
{
    return s->principal != NULL && waiting_bytes(s) > 0 &&
           principal_is_outside(s->principal);
}

static bool redis_has_room(const void *session)
{
    const struct redis_session *s = session;

    return waiting_bytes(s) < REDIS_INPUT_BYTES_LEAST && !is_in_frontend(s);
}

static bool redis_is_full(const void *session)
{
    const struct redis_session *s = session;

    return waiting_bytes(s) >= REDIS_INPUT_BYTES_MAX || is_in_frontend(s) ||
           (!redis_has_room(s) && s->auth->in_bytes >= s->auth->bytes_max);
}

static void redis_drained(void *session)
{
    struct redis_session *s = session;

    if (s->is_stalled) {
        redis_wake(s);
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
    .is_full = redis_is_full,
    .has_room = redis_has_room,
    .drained = redis_drained,
    .reauthorize = redis_reauthorize,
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
    return frontend_commands[command - run_commands] == redis_cmd_keyed;
}

/* Takes `count` words off the front: the real command is behind them. */
static void unwrap(struct redis_call *c, uint32_t count)
{
    c->a = (struct resp_args){c->a.v + count, c->a.count - count};
    c->command = eval_command_check(eval_command_find(c->a.v[0]), c->a, c->out);
    c->is_write = true;
}

/* KVD FENCE lock token ..., KVD ONCE name ..., KVD REV key. False: it was refused. */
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
        c->command = eval_command_find(kv_bytes_str("get")); /* It goes the same way. */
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

    c->command =
        eval_command_check(eval_command_again(&s->auth->last, c->a.v[0]), c->a, c->out);
    if (s->principal != NULL && !redis_admits(c)) {
        s->is_spoiled |= s->is_multi && !c->stays;
        if (!c->stays && c->command != NULL && strcmp(c->command->name, "exec") == 0) {
            redis_multi_end(s);
        }
        return;
    }
    if (c->command == NULL || (resp_is(c->a.v[0], "kvd") && !kvd_unwrap(c))) {
        s->is_spoiled = s->is_multi;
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
        s->is_spoiled = s->is_multi;
        return;
    }
    if (c->token != 0 && !redis_fence_check(c)) {
        return;
    }
    if ((c->command->flags & CMD_SCRIPT) != 0) {
        redis_script_find(c);
    }
    if (c->stays) {
        return;
    }
    if (s->is_multi && (c->command->flags & CMD_AT_ONCE) == 0) {
        redis_multi_queue(c);
    } else if ((c->command->flags & CMD_WAITS) != 0 && s->head != NULL) {
        c->stays = true;
    } else {
        if (s->principal != NULL && !s->has_fetched) {
            audit_walk(s->principal, c->command, s->db);
        }
        frontend_commands[c->command - run_commands](c);
    }
}

/* Begins the first command that waits. False: it cannot now. */
static bool step(struct redis_session *s)
{
    struct redis *auth = s->auth;
    const uint8_t *record = s->in.data + s->in_at;
    struct kv_bytes bytes = kv_bytes(record + RECORD_HEAD_BYTES, kv_get_u32le(record));
    struct redis_call c = {
        .n = auth->node, .s = s, .raw = bytes, .out = {&auth->text, s->is_3}};
    bool has_failed = s->has_fetched && s->fetched.len > 0 && s->fetched.data[0] == '-';
    struct kv_bytes rest = has_failed ? buf_bytes(&s->fetched) : bytes;

    if (record[4] != RECORD_COMMAND || has_failed) {
        const uint8_t *begin = rest.data;

        c.stays = record[4] == RECORD_LAST && s->head != NULL;
        buf_append(&auth->text, begin,
                   !c.stays && resp_skip(&rest) ? (size_t)(rest.data - begin) : 0);
        s->is_spoiled = s->is_multi;
    } else if (resp_split(&rest, &auth->scratch, &c.a) != 0) {
        auth->text.error = KV_ENOMEM;
        s->is_spoiled = s->is_multi;
    } else if (c.a.count > 0) {
        c.all = c.a;
        call(&c);
    }
    redis_say(s, auth->text.error == 0
                     ? buf_bytes(&auth->text)
                     : kv_bytes_str("-ERR no memory for the reply\r\n"));
    auth->turn_work += REDIS_WORK_COMMAND + auth->text.len + bytes.len / 4;
    redis_rest(&auth->text);
    arena_reset(&auth->scratch);
    s->is_begun = c.stays;
    if (c.stays) {
        return false;
    }
    if (record[4] == RECORD_LAST || c.is_last) {
        redis_finish(s, false);
    }
    auth->commands++;
    auth->in_bytes -= RECORD_HEAD_BYTES + bytes.len;
    s->in_at += RECORD_HEAD_BYTES + bytes.len;
    s->has_fetched = false;
    redis_rest(&s->fetched);
    return true;
}

/* ---- the turn ---- */

static void session_flush(struct redis_session *s)
{
    uint32_t left = step_size(REDIS_TURN_COMMANDS);
    bool is_over;

    s->last_ms = s->auth->node->now_ms;
    if (s->is_gone) {
        redis_lock_cancel(s);
    }
    redis_parts_send(s, true);
    while (waiting_bytes(s) > 0 && !s->is_waiting && !(s->is_gone && s->is_deaf) &&
           s->parts < REDIS_PARTS_MAX && redis_may_answer(s) && step(s)) {
        if (--left == 0 || s->auth->turn_work > REDIS_TURN_WORK_MAX) {
            redis_wake(s);
            break;
        }
    }
    redis_parts_send(s, false);
    is_over = waiting_bytes(s) == 0 || (s->is_gone && s->is_deaf);
    if (is_over) {
        s->auth->in_bytes -= waiting_bytes(s);
        s->in_at = 0;
        input_give(s);
    }
    if (!s->is_freed) {
        conn_resp_go_on(s->auth->node, s->conn);
    } else if (is_over && s->head == NULL && !s->is_waiting && !s->is_ready) {
        session_free(s);
    }
}

void redis_flush(struct node *n)
{
    struct redis *auth = n->redis;
    struct redis_session **end = auth == NULL ? NULL : auth->ready_end;
    bool is_last = auth == NULL;

    /* Who is woken meanwhile comes in the next pass. */
    while (!is_last && auth->ready != NULL && auth->turn_work <= REDIS_TURN_WORK_MAX) {
        struct redis_session *s = auth->ready;

        is_last = end == &s->next_ready;
        auth->ready = s->next_ready;
        auth->ready_end = auth->ready == NULL ? &auth->ready : auth->ready_end;
        s->is_ready = false;
        session_flush(s);
    }
}

uint64_t redis_deadline_ms(const struct node *n)
{
    return n->redis != NULL && (n->redis->ready != NULL || n->redis->news.len > 0)
               ? 0
               : UINT64_MAX;
}

/* ---- accounts ---- */

static void parts_check(const struct redis_session *s, uint32_t *io_lanes)
{
    uint32_t parts = 0, parked = 0, sent = 0;
    size_t held = 0;

    for (const struct redis_part *p = s->head; p != NULL; p = p->next) {
        KV_ASSERT((p->own == 0) == (p->state == PART_DONE));
        KV_ASSERT(p->state != PART_OPEN && (p->next != NULL || p == s->tail));
        parts++;
        sent += p->state == PART_SENT;
        parked += p->state == PART_PARKED;
        held += p->answer.len;
        *io_lanes += p->state == PART_SENT && p->is_write;
    }
    KV_ASSERT(parts == s->parts && parked == s->parked);
    KV_ASSERT(held == s->held_bytes);
    /* Something will wake whoever has work left. */
    KV_ASSERT_IMPLIES(waiting_bytes(s) > 0 || parts > 0,
                      s->is_ready || s->is_stalled || s->is_waiting || sent > 0 ||
                          s->is_gone || principal_waits(s->principal));
}

void redis_check(const struct node *n, bool is_quiet)
{
    const struct redis *auth = n->redis;
    uint32_t open = 0, lanes = 0, subscriptions = 0;
    size_t in = 0, held = 0, taken = 0;

    if (auth == NULL) {
        return;
    }
    for (const struct redis_session *s = auth->sessions; s != NULL; s = s->next) {
        parts_check(s, &lanes);
        open += !s->is_freed;
        in += waiting_bytes(s) + s->multi.len + s->watched.len;
        held += s->held_bytes;
        subscriptions += s->subscriptions.count;
    }
    KV_ASSERT(open == auth->sessions_count && subscriptions == auth->subscriptions);
    KV_ASSERT(in == auth->in_bytes && held == auth->held_bytes);
    for (group_id group = 0; group < KV_GROUPS_MAX; group++) {
        taken +=
            auth->lanes[group].count - auth->lanes[group].idle.len / sizeof(uint32_t);
    }
    KV_ASSERT(lanes <= taken); /* One for which there was no memory stays taken. */
    KV_ASSERT_IMPLIES(auth->sessions == NULL, auth->gathered_bytes == 0);
    KV_ASSERT_IMPLIES(is_quiet, auth->sessions == NULL || auth->ready != NULL);
}
