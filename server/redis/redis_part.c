/* server/redis/redis_part.c - sends batches and writes their replies in order. */
#include "server/redis/redis_internal.h"

#include "rpc/error_detail.h"
#include "server/request/conn.h"
#include "server/request/request_stats.h"
#include "server/stages.h"
#include "server/request/admission.h"
#include "common/base/prefetch.h"

enum {
    COMMAND_TRIPS = 16,
    PARTS_SPARE_MAX = 1024,
    PART_RETRIES_MAX = 2, /* Retries with a corrected slot. */
    PART_LARGE_BYTES = 64 * 1024,
    PART_SMALL_BYTES = 1024, /* A reply up to this size is always kept. */
    PART_FIXED_BYTES = 1024, /* A part, and the buffer of a short reply. */
};

static const char *error_word(int code)
{
    /* Clients do not automatically retry after an error word that they do not know. */
    if (kv_err_outcome(code) != KV_OUTCOME_NOT_DONE) {
        return "UNKNOWN";
    }
    switch (code) {
    case KV_ENOLEADER:
    case KV_ENOTLEADER:
    case KV_ETIMEOUT:
        return "CLUSTERDOWN";
    case KV_EBUSY:
    case KV_EDAMAGED:
    case KV_ESESSION:
        return "TRYAGAIN";
    case KV_ENOSPACE:
        return "OOM";
    case KV_EDENIED:
        return "NOPERM";
    case KV_EFENCED:
        return "FENCED";
    default:
        return "ERR";
    }
}

void redis_error(struct resp_out out, const struct rpc_reply *reply)
{
    resp_error(out, "%s %.*s", error_word(reply->error), (int)reply->error_detail.len,
               reply->error_detail.len > 0 ? (const char *)reply->error_detail.data
                                           : "");
}

/* ---- the reply queue ---- */

/* Updates the node's total after the part's commands have changed. */
static void part_charge(struct redis_part *p)
{
    struct redis *frontend = p->session->frontend;

    frontend->parts_bytes -= p->charged_bytes;
    p->charged_bytes = PART_FIXED_BYTES + p->body.cap + p->slots.cap;
    frontend->parts_bytes += p->charged_bytes;
}

struct redis_part *redis_part_push(struct redis_session *s, enum redis_part_state state)
{
    struct redis *frontend = s->frontend;
    struct redis_part *p = frontend->spare;

    if (p != NULL) {
        frontend->spare = p->next;
        frontend->spare_count--;
        kv_prefetch(frontend->spare, sizeof *p);
        kv_prefetch(p->body.data, PREFETCH_LINE_BYTES);
    } else {
        p = kv_mem_zalloc(sizeof *p);
        if (p == NULL) {
            redis_finish(s, false);
            return NULL;
        }
        buf_init(&p->lock, KV_LOCK_NAME_BYTES_MAX);
        buf_init(&p->slots, KV_SLOTS / 8);
        buf_init(&p->body, KV_RUN_BYTES_MAX);
        buf_init(&p->replies, 2 * (size_t)REDIS_REPLY_BYTES_MAX);
    }
    *p = (struct redis_part){.session = s,
                             .state = state,
                             .lock = p->lock,
                             .slots = p->slots,
                             .body = p->body,
                             .replies = p->replies};
    if (s->head == NULL) {
        s->head = p;
    } else {
        s->tail->next = p;
    }
    s->tail = p;
    s->parts++;
    part_charge(p);
    return p;
}

static void part_free(struct redis_part *p)
{
    redis_mget_free(p->mget);
    buf_close(&p->lock);
    buf_close(&p->slots);
    buf_close(&p->body);
    buf_close(&p->replies);
    kv_mem_free(p);
}

static void part_pop(struct redis_session *s)
{
    struct redis_part *p = s->head;

    s->head = p->next;
    s->parts--;
    s->frontend->parts_bytes -= p->charged_bytes;
    if (s->frontend->spare_count >= PARTS_SPARE_MAX) {
        part_free(p);
        return;
    }
    buf_reset(&p->lock);
    buf_reset(&p->slots);
    redis_buf_reset(&p->body);
    p->next = s->frontend->spare;
    s->frontend->spare = p;
    s->frontend->spare_count++;
}

void redis_parts_free(struct redis *frontend)
{
    while (frontend->spare != NULL) {
        struct redis_part *p = frontend->spare;

        frontend->spare = p->next;
        part_free(p);
    }
}

/* ---- replies ---- */

static void write_out(struct redis_session *s, struct kv_bytes reply)
{
    if (!s->is_closing && reply.len > 0) {
        buf_append_bytes(conn_resp_out(s->frontend->node, s->conn), reply);
        conn_output_add(s->frontend->node, reply.len);
    }
}

static void hold(struct redis_part *p, struct kv_bytes reply)
{
    size_t before = p->replies.len;

    buf_append_bytes(&p->replies, reply);
    p->session->held_bytes += p->replies.len - before;
    p->session->frontend->held_bytes += p->replies.len - before;
    if (p->replies.error != 0) {
        /* Later replies would be mismatched. */
        redis_finish(p->session, false);
    }
}

/* With `is_first`, for the head of the queue, buffered replies do not count. */
static bool has_output_space(struct redis_session *s, bool is_first)
{
    bool is_tight = false;
    size_t unread = 0;

    if (!s->is_closing) {
        unread = conn_resp_unread(s->frontend->node, s->conn, &is_tight);
    }
    if (!is_first) {
        unread += s->held_bytes;
        is_tight |= s->frontend->held_bytes > s->frontend->bytes_max;
    }
    if (is_tight || unread >= REDIS_UNREAD_BYTES_MAX) {
        s->is_stalled = true;
        return false;
    }
    return true;
}

bool redis_may_reply(struct redis_session *s)
{
    return has_output_space(s, s->head == NULL);
}

void redis_gather(struct redis *frontend, struct buf *b, struct kv_bytes bytes)
{
    redis_gather_share(frontend, b, bytes, b->len);
}

void redis_gather_share(struct redis *frontend, struct buf *b, struct kv_bytes bytes,
                        size_t own_bytes)
{
    size_t before = b->len;
    struct conns_stats conns;

    if (b->error == 0 && own_bytes + bytes.len > PART_LARGE_BYTES) {
        conns_stats_get(frontend->node->conns, &conns);
        b->is_starved = frontend->gathered_bytes + conns.output_bytes >
                        2 * frontend->bytes_max + own_bytes;
        if (b->is_starved) {
            b->error = KV_ENOMEM;
        }
    }
    buf_append_bytes(b, bytes);
    frontend->gathered_bytes += b->len - before;
}

void redis_gathered(struct redis *frontend, struct buf *b)
{
    frontend->gathered_bytes -= b->len;
    redis_buf_reset(b);
}

/* Writes the combined reply of a command that was split by key. */
static void joined_reply(struct redis_session *s, const struct redis_part *last)
{
    struct resp_out out = {.buf = conn_resp_out(s->frontend->node, s->conn)};

    if (s->joined_error.len > 0 && !(last->is_write && s->joined_count > 0)) {
        buf_append_bytes(out.buf, buf_bytes(&s->joined_error));
    } else if (s->joined_error.len > 0 || s->joined_error.error != 0) {
        resp_error(out, "UNKNOWN some keys were deleted, but others may still exist");
    } else if (s->joined.error != 0 && s->joined.is_starved) {
        resp_error(out, "TRYAGAIN the node's memory for replies is used up");
    } else if (s->joined.error != 0) {
        resp_error(out, "ERR the reply exceeds 16 MiB; request fewer keys");
    } else if (last->join == JOIN_SUM) {
        resp_int(out, s->joined_count);
    } else {
        resp_list(out, RESP_ARRAY, (size_t)s->joined_count);
        buf_append_bytes(out.buf, buf_bytes(&s->joined));
    }
}

/* Adds one key's reply to the combined reply. */
static void join(struct redis_session *s, const struct redis_part *p)
{
    struct kv_bytes rest = buf_bytes(&p->replies);
    struct resp_item item = {0};

    if (!resp_next(&rest, &item) || item.type == '-') {
        /* The first error is kept, but UNKNOWN takes precedence over any other. */
        if (s->joined_error.len == 0 ||
            (item.text.len > 0 && item.text.data[0] == 'U')) {
            buf_reset(&s->joined_error);
            buf_append_bytes(&s->joined_error, buf_bytes(&p->replies));
        }
    } else {
        s->joined_count += item.number;
        redis_gather(s->frontend, &s->joined, rest);
    }
    if (!p->is_last) {
        return;
    }
    if (!s->is_closing) {
        joined_reply(s, p);
    }
    s->joined_count = 0;
    redis_gathered(s->frontend, &s->joined);
    redis_buf_reset(&s->joined_error);
}

/* Delivers the replies at the head of the queue. */
static void drain(struct redis_session *s)
{
    while (s->head != NULL) {
        struct redis_part *p = s->head;

        kv_prefetch(p->next, sizeof *p);
        if (p->replies.len > PART_SMALL_BYTES && !has_output_space(s, true)) {
            return;
        }
        if (p->join == JOIN_NONE) {
            write_out(s, buf_bytes(&p->replies));
        } else if (p->state != PART_DONE) {
            return;
        } else if (p->join != JOIN_FETCH) {
            join(s, p);
        } else {
            buf_append_bytes(&s->fetched, buf_bytes(&p->replies));
            s->has_fetched = true;
            s->is_waiting = false;
            if (s->fetched.error != 0) {
                redis_finish(s, false);
            }
        }
        s->held_bytes -= p->replies.len;
        s->frontend->held_bytes -= p->replies.len;
        redis_buf_reset(&p->replies);
        if (p->state != PART_DONE) {
            return;
        }
        part_pop(s);
    }
}

void redis_reply_queue(struct redis_session *s, struct kv_bytes reply)
{
    struct redis_part *p;

    if (reply.len == 0 || s->is_closing) {
        return;
    }
    if (s->head == NULL) {
        write_out(s, reply);
        return;
    }
    p = s->tail;
    if (p->state != PART_DONE || p->join != JOIN_NONE) {
        p = redis_part_push(s, PART_DONE);
    }
    if (p != NULL) {
        hold(p, reply);
    }
}

/* ---- batch completion ---- */

/* Distributes `count` replies to `p` and its merged parts. With `is_one`, `replies` is
 * one reply that all commands get. */
static void replies_distribute(struct redis_part *p, struct kv_bytes replies,
                               uint32_t count, bool is_one)
{
    struct redis_session *s = p->session;

    p->count -= count;
    for (; count > 0; p = p->next_merged) {
        uint32_t own = KV_MIN(p->own, count);
        struct kv_bytes mine = replies;

        for (uint32_t i = 0; i < own && (is_one || own < count); i++) {
            if (is_one) {
                hold(p, replies);
            } else if (!resp_skip(&replies)) {
                redis_finish(s, false);
            }
        }
        if (is_one) {
            mine.len = 0;
        } else if (own < count) {
            mine.len -= replies.len;
        }
        if (p->join == JOIN_NONE && p->replies.len == 0 &&
            (mine.len <= PART_SMALL_BYTES || has_output_space(s, true)) &&
            p == s->head) {
            write_out(s, mine);
        } else {
            hold(p, mine);
        }
        p->own -= own;
        count -= own;
    }
}

/* Marks finished parts. The first unfinished part takes the remaining commands. */
static void part_end(struct redis_part *p)
{
    struct redis_session *s = p->session;
    struct redis_part *next = p;

    for (; next != NULL && next->own == 0; next = next->next_merged) {
        next->state = PART_DONE;
    }
    if (next != NULL) {
        if (next != p) {
            struct buf empty = next->body;

            next->body = p->body;
            p->body = empty;
            part_charge(p);
            part_charge(next);
        }
        next->count = p->count;
        next->header = p->header;
        next->is_write = p->is_write;
        next->is_wide = p->is_wide;
        next->is_split = p->is_split;
        next->max_age_ms = p->max_age_ms;
        next->is_quorum = p->is_quorum;
        next->state = PART_PARKED;
        s->parked++;
    }
    drain(s);
    if (s->in.len > 0 || s->is_closed || s->parked > 0) {
        redis_wake(s);
    }
}

/* Fails the next `count` commands with this error. */
static void part_refuse(struct redis_part *p, uint32_t count, int code,
                        struct kv_bytes why)
{
    struct buf text;

    buf_init(&text, REDIS_SPARE_BYTES_MAX);
    redis_error((struct resp_out){.buf = &text},
                &(struct rpc_reply){.error = code, .error_detail = why});
    replies_distribute(
        p, text.error == 0 ? buf_bytes(&text) : kv_bytes_str("-UNKNOWN no memory\r\n"),
        count, true);
    buf_close(&text);
    if (p->session->is_closing) {
        p->session->ignores_input = true; /* Stop at the first failure. */
    }
}

/* Parses the number that follows the prefix `word` in `text`. */
static bool number_after(struct kv_bytes text, const char *word, int64_t *out)
{
    size_t begin = strlen(word), end = begin;

    while (end < text.len && text.data[end] >= '0' && text.data[end] <= '9') {
        end++;
    }
    return end > begin && memcmp(text.data, word, begin) == 0 &&
           resp_parse_int(kv_bytes(text.data + begin, end - begin), out);
}

/* Returns true if the batch had no effect and should be sent again. Corrects its
 * slot if necessary. */
static bool part_prepare_retry(struct node *n, struct redis_part *p,
                               const struct rpc_reply *reply)
{
    struct redis_session *s = p->session;
    int64_t number;

    if (once_end(n, &p->once, reply->error, reply->error_detail) == ONCE_RESEND) {
        return true;
    }
    /* A read is repeated later if there is no space for its reply now. */
    if (!p->is_write && reply->error == 0 && reply->value.len > PART_SMALL_BYTES &&
        !has_output_space(s, p == s->head)) {
        return true;
    }
    if (!p->is_write && reply->error == KV_EBUSY && p != s->head) {
        return true;
    }
    if (p->retries < PART_RETRIES_MAX && (p->header.flags & EVAL_LOOSE) != 0 &&
        reply->error == 0 && number_after(reply->value, "-" EVAL_ELSEWHERE, &number) &&
        number < KV_SLOTS) {
        p->retries++;
        p->header.slot = (uint16_t)number;
        p->header.flags &= (uint8_t)~EVAL_LOOSE;
        return true;
    }
    p->retries = 0;
    return false;
}

/* Removes the first `count` commands, which have their replies, from the body. If the
 * batch has stopped early, its remaining commands are sent again. */
static void commands_drop(struct redis_part *p, uint32_t count)
{
    struct kv_bytes rest =
        kv_bytes(p->body.data + EVAL_HEADER_BYTES, p->body.len - EVAL_HEADER_BYTES);

    if (p->count == 0) {
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        KV_ASSERT(resp_skip(&rest));
    }
    memmove(p->body.data + EVAL_HEADER_BYTES, rest.data, rest.len);
    buf_rewind(&p->body, EVAL_HEADER_BYTES + rest.len);
}

static void written_note(struct redis_session *s, group_id group)
{
    group %= KV_GROUPS_MAX;
    s->written[group / 64] |= (uint64_t)1 << (group % 64);
}

void redis_part_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct redis_part *p = owner;
    struct redis_session *s = p->session;
    uint32_t count =
        (uint32_t)KV_MIN(KV_MAX(reply->count, (uint64_t)1), (uint64_t)p->count);
    uint64_t now_us = node_recent_us(n); /* reply.c has just read the clock. */

    redis_session_fetch(s);
    request_stats_add(n->request_stats, p->is_write ? RPC_REDIS_WRITE : RPC_REDIS_READ,
                      reply->error, now_us - KV_MIN(now_us, p->begin_us));
    stages_commands(n, p->is_write, count, now_us - KV_MIN(now_us, p->begin_us));
    if (p->is_write) {
        written_note(s, reply->error == 0 ? reply->at.group : p->once.group);
    }
    if (p->is_sets && reply->error == 0 && count == p->count) {
        redis_sets_timed(s->frontend, p->body.len,
                         (now_us - KV_MIN(now_us, p->begin_us)) / 1000,
                         redis_command_ms(n));
    }
    if (part_prepare_retry(n, p, reply)) {
        part_end(p);
        return;
    }
    if (reply->error != 0) {
        part_refuse(p, p->count, reply->error, reply->error_detail);
    } else if (!p->is_write && reply->value.len > conn_output_room(n)) {
        part_refuse(p, count, KV_EBUSY, kv_bytes_str(CONN_OUTPUT_FULL_TEXT));
    } else {
        replies_distribute(p, reply->value, count, false);
    }
    commands_drop(p, count);
    part_end(p);
}

/* Notes the groups that a transaction may have written. */
static void txn_written_note(struct redis_session *s, const struct rpc_reply *reply)
{
    const struct map *map = &s->frontend->node->map;
    struct rpc_at at;

    for (uint32_t i = 0; i < reply->ats.count; i++) {
        rpc_reply_at_get(reply, i, &at);
        written_note(s, at.group);
    }
    for (uint32_t i = 0; reply->ats.count == 0 && i < map->groups_count; i++) {
        written_note(s, map->groups[i].id);
    }
}

void redis_part_sets_done(struct redis_part *p, const struct rpc_reply *reply,
                          uint32_t long_ms)
{
    struct node *n = p->session->frontend->node;
    int code = reply->error;
    uint64_t took_us = node_recent_us(n) - KV_MIN(node_recent_us(n), p->begin_us);

    request_stats_add(n->request_stats, RPC_REDIS_WRITE, code, took_us);
    stages_commands(n, true, p->txn_count, took_us);
    if (code == 0 || kv_err_outcome(code) != KV_OUTCOME_NOT_DONE) {
        txn_written_note(p->session, reply);
    }
    if (code == 0 || rpc_error_detail_parse(code, reply->error_detail).cause ==
                         RPC_CAUSE_NO_VALUES) {
        replies_distribute(p, kv_bytes_str("+OK\r\n"), p->txn_count, true);
        commands_drop(p, p->txn_count);
    } else if (took_us / 1000 < long_ms &&
               kv_err_outcome(code) == KV_OUTCOME_NOT_DONE && code != KV_ETIMEOUT) {
        /* A short transaction can follow its leader, and fits in any group. */
        p->short_ms = long_ms - (uint32_t)(took_us / 1000);
    } else if (code == KV_ETOOLARGE || code == KV_EDENIED || code == KV_EBUSY ||
               code == KV_ENOSPACE) {
        p->is_split = true; /* Each SET by itself may not have this error. */
    } else {
        part_refuse(p, p->count, code, reply->error_detail);
    }
    part_end(p);
}

/* ---- sending ---- */

/* SETs in a transaction, an MGET that reads again, and commands that wait for either
 * take many round trips, which must not fail them between distant nodes. */
uint32_t redis_command_ms(const struct node *n)
{
    return n->config.redis_deadline_ms + COMMAND_TRIPS * n->timing.trip_ms;
}

uint32_t redis_part_ms_take(struct redis_part *p, uint32_t usual_ms)
{
    uint32_t ms = p->short_ms;

    p->short_ms = 0;
    return ms != 0 ? ms : usual_ms;
}

void redis_options_number(const struct once_ticket *once, struct rpc_options *o)
{
    o->session = once->session;
    o->seq = once->seq;
    o->stamp = once->stamp_ms;
    o->has |= RPC_OPT(session) | RPC_OPT(seq) | RPC_OPT(stamp);
}

static void options_set(struct node *n, struct redis_part *p, struct rpc_options *o)
{
    o->deadline_ms = redis_part_ms_take(p, redis_command_ms(n));
    o->has = RPC_OPT_BIT(RPC_OPT_deadline_ms);
    if (p->is_write) {
        (void)once_begin(n, ONCE_GROUP, p->header.slot, &p->once);
        redis_options_number(&p->once, o);
    } else if (p->is_quorum) {
        o->level = RPC_QUORUM;
        o->has |= RPC_OPT_BIT(RPC_OPT_level);
    } else if (p->max_age_ms > 0) {
        o->level = RPC_STALE;
        o->max_age_ms = p->max_age_ms;
        o->has |= RPC_OPT_BIT(RPC_OPT_level) | RPC_OPT_BIT(RPC_OPT_max_age_ms);
    }
    if (p->token != 0) {
        o->fence_lock = buf_bytes(&p->lock);
        o->fence_token = p->token;
        o->has |= RPC_OPT_BIT(RPC_OPT_fence);
    }
}

static void part_refuse_memory(struct redis_part *p)
{
    struct rpc_error error;

    admission_pool_error(p->session->frontend->node, PRIORITY_ORDINARY, &error);
    part_refuse(p, p->count, KV_EBUSY, kv_bytes(error.text, error.len));
    part_end(p);
}

void redis_batch_send(struct redis_part *p, size_t bytes)
{
    struct node *n = p->session->frontend->node;
    size_t len = p->body.len;
    struct request *req;

    /* The header is rewritten in place, because its flags or slot may have changed. */
    buf_rewind(&p->body, 0);
    eval_header_encode(&p->body, &p->header);
    p->body.len = len;
    if (request_new(n->requests, kv_bytes(p->body.data, bytes), &req) != 0) {
        part_refuse_memory(p);
        return;
    }
    rpc_request_init(&req->rpc, p->is_write ? RPC_REDIS_WRITE : RPC_REDIS_READ, 0);
    req->rpc.value = req->message;
    options_set(n, p, &req->rpc.options);
    req->origin = REQ_FROM_REDIS;
    req->principal = p->session->principal;
    req->run.is_own = p->is_own;
    req->owner = p;
    req->on_done = redis_part_done;
    n->hooks->dispatch(n, req);
}

static void part_send(struct redis_part *p)
{
    part_charge(p);
    p->state = PART_SENT;
    p->begin_us = node_recent_us(p->session->frontend->node);
    if (p->is_write && redis_refuses_late(p->session)) {
        part_refuse(p, p->count, KV_EBUSY, kv_bytes_str(PAUSE_REFUSAL_TEXT));
        part_end(p);
    } else if (p->body.error != 0 || p->lock.error != 0 || p->slots.error != 0) {
        part_refuse_memory(p);
    } else if (p->slots.len > 0) {
        if (!redis_mget_start(p)) {
            part_refuse_memory(p);
        }
    } else if (p->is_wide) {
        redis_sets_send(p);
    } else {
        redis_batch_send(p, p->body.len);
    }
}

/* Returns the first parked part that can be sent again, or NULL. */
static struct redis_part *parked_next(struct redis_session *s)
{
    for (struct redis_part *p = s->head; p != NULL && s->parked > 0; p = p->next) {
        if (p->state == PART_PARKED && (p == s->head || p->is_write) &&
            has_output_space(s, p == s->head)) {
            return p;
        }
    }
    return NULL;
}

void redis_parts_send(struct redis_session *s, bool parked)
{
    struct redis_part *p;

    if (parked) {
        drain(s);
    }
    while (s->open != NULL) {
        p = s->open;
        s->open = p->next_open;
        part_send(p);
    }
    if (!parked) {
        return;
    }
    /* The count bounds the loop, because a part that is sent may be parked again. */
    for (uint32_t left = s->parked; left > 0; left--) {
        p = parked_next(s);
        if (p == NULL) {
            return;
        }
        s->parked--;
        part_send(p);
    }
}
