/* server/redis/redis_multi.c - MULTI queues commands for atomic execution. WATCH
 * records revisions, which EXEC compares first. */
#include "server/redis/redis_internal.h"

#include "rpc/slot.h"

#define CROSSSLOT                                                                     \
    "CROSSSLOT Keys in request don't hash to the same slot; use a {hash tag} or one " \
    "of the databases 1 to 15"

static void unwatch(struct redis_session *s)
{
    s->frontend->in_bytes -= s->watched.len;
    redis_buf_reset(&s->watched);
    s->watched_count = 0;
    s->has_slot = false;
}

void redis_multi_end(struct redis_session *s)
{
    s->frontend->in_bytes -= s->multi.len;
    redis_buf_reset(&s->multi);
    if (s->multi_scripts.cap > 0) {
        buf_close(&s->multi_scripts);
    }
    s->multi_count = 0;
    s->is_multi = s->multi_failed = s->multi_writes = false;
    unwatch(s);
}

/* Returns true if all keys are in the transaction's slot, which its first key sets. */
static bool keys_fit(struct redis_call *c)
{
    struct redis_session *s = c->s;
    struct eval_keys keys = eval_command_keys(c->command, c->a);
    uint16_t slot;

    if (!redis_slot_of(c, &slot)) {
        return true;
    }
    for (uint32_t i = keys.first; s->db == 0 && i < keys.end;
         i = eval_keys_next(keys, i)) {
        if (slot_of(c->a.v[i]) != slot) {
            return false;
        }
    }
    if (s->has_slot && s->multi_slot != slot) {
        return false;
    }
    s->has_slot = true;
    s->multi_slot = slot;
    return true;
}

/* Charges the bytes after `mark` to the input budget. If they do not fit, removes them,
 * writes an error reply and returns false. */
static bool input_charge(struct redis_call *c, struct buf *b, size_t mark)
{
    struct redis_session *s = c->s;
    bool is_large = (b->error != 0 && !b->is_starved) ||
                    s->multi.len + s->watched.len > KV_RESP_COMMAND_BYTES_MAX;
    size_t least = redis_input_is_short(s->frontend) ? REDIS_INPUT_BYTES_SMALL
                                                     : REDIS_INPUT_BYTES_LEAST;

    if (is_large || b->error != 0 ||
        (b->len > least && s->frontend->in_bytes > 2 * s->frontend->bytes_max)) {
        buf_rewind(b, mark);
        redis_buf_trim(b);
        resp_error(
            c->out, "%s",
            is_large ? "ERR a transaction must not exceed 1.5 MiB. For bulk loads, use "
                       "pipeline(transaction=False)"
                     : "TRYAGAIN the node's memory for input is used up");
        return false;
    }
    s->frontend->in_bytes += b->len - mark;
    return true;
}

void redis_multi_queue(struct redis_call *c)
{
    struct redis_session *s = c->s;
    size_t mark = buf_mark(&s->multi);
    struct kv_bytes no_op =
        kv_bytes_str("unwatch"); /* In a batch it only replies OK. */
    bool is_select = resp_is(c->a.v[0], "select");
    int64_t db;

    if (is_select && (!resp_parse_int(c->a.v[1], &db) || db != s->db)) {
        resp_error(
            c->out,
            "ERR a transaction cannot change the database; send SELECT before MULTI");
    } else if (!is_select && c->command->execute == NULL) {
        resp_error(c->out, "ERR Command not allowed inside a transaction");
    } else if (!keys_fit(c)) {
        resp_error(c->out, CROSSSLOT);
    } else {
        resp_command(&s->multi, is_select ? (struct resp_args){&no_op, 1} : c->all);
        if (input_charge(c, &s->multi, mark)) {
            s->multi_count++;
            s->multi_writes |= c->is_write || strcmp(c->command->family, "pubsub") == 0;
            resp_simple(c->out, "QUEUED");
            return;
        }
    }
    s->multi_failed = true;
}

void redis_cmd_multi(struct redis_call *c)
{
    if (c->s->is_multi) {
        resp_error(c->out, "ERR MULTI calls can not be nested");
        return;
    }
    c->s->is_multi = true;
    resp_simple(c->out, "OK");
}

void redis_cmd_discard(struct redis_call *c)
{
    if (!c->s->is_multi) {
        resp_error(c->out, "ERR DISCARD without MULTI");
        return;
    }
    redis_multi_end(c->s);
    resp_simple(c->out, "OK");
}

void redis_cmd_exec(struct redis_call *c)
{
    struct redis_session *s = c->s;
    struct eval_header header = {
        .db = s->db, .slot = s->has_slot ? s->multi_slot : s->frontend->slots[s->db]};
    char space[RESP_NUMBER_BYTES];
    struct redis_part *p;
    struct resp_out body;

    if (!s->is_multi) {
        resp_error(c->out, "ERR EXEC without MULTI");
        return;
    }
    if (s->multi_failed) {
        resp_error(c->out,
                   "EXECABORT Transaction discarded because of previous errors.");
        redis_multi_end(s);
        return;
    }
    if (s->is_3) {
        header.flags |= EVAL_RESP3;
    }
    if (!s->has_slot && s->db == 0) {
        header.flags |= EVAL_LOOSE;
    }
    /* A stale read could reach a replica that lags the revisions of WATCH. */
    c->is_write = s->multi_writes || (s->watched_count > 0 && s->max_age_ms > 0);
    p = redis_part_open(c, header, true);
    if (p == NULL) {
        return;
    }
    body = (struct resp_out){.buf = &p->body};
    resp_list(body, RESP_ARRAY, 2 + 2 * (size_t)s->watched_count);
    resp_str(body, "kvd.exec");
    resp_bulk(body, resp_print_int(s->multi_count, space));
    buf_append_bytes(&p->body, buf_bytes(&s->watched));
    buf_append_bytes(&p->body, buf_bytes(&s->multi));
    p->header = header;
    p->is_write = c->is_write;
    redis_multi_end(s);
}

/* Returns argument `i` with its database prefix, in the scratch arena; empty if memory
 * runs out. */
static struct kv_bytes row_key(struct redis_call *c, uint32_t i)
{
    char *key =
        arena_alloc(&c->s->frontend->scratch, EVAL_PREFIX_BYTES + c->a.v[i].len);
    size_t prefix;

    if (key == NULL) {
        return kv_bytes(NULL, 0);
    }
    prefix = eval_prefix(c->s->db, key).len;
    memcpy(key + prefix, c->a.v[i].data, c->a.v[i].len);
    return kv_bytes(key, prefix + c->a.v[i].len);
}

static void watched_keys_add(struct redis_call *c)
{
    struct redis_session *s = c->s;
    struct resp_out watched = {.buf = &s->watched};
    struct kv_bytes rest = buf_bytes(&s->fetched);
    size_t mark = buf_mark(&s->watched);
    struct resp_item rev;

    for (uint32_t i = 1; i < c->a.count && resp_next(&rest, &rev); i++) {
        if (rev.type != ':') {
            buf_rewind(&s->watched, mark);
            resp_line(c->out, '-', rev.text);
            return;
        }
        resp_bulk(watched, row_key(c, i));
        resp_bulk(watched, rev.text);
    }
    if (input_charge(c, &s->watched, mark)) {
        s->watched_count += c->a.count - 1;
        resp_simple(c->out, "OK");
    }
}

void redis_cmd_watch(struct redis_call *c)
{
    struct redis_session *s = c->s;
    struct redis_part *p;

    /* Only a transaction or a watched key ties the session to a slot. */
    if (!s->is_multi && s->watched_count == 0) {
        s->has_slot = false;
    }
    if (s->is_multi) {
        resp_error(c->out, "ERR WATCH inside MULTI is not allowed");
    } else if (c->a.count > REDIS_PART_COMMANDS_MAX) {
        resp_error(c->out, "ERR one WATCH takes at most %d keys",
                   REDIS_PART_COMMANDS_MAX - 1);
    } else if (!keys_fit(c)) {
        resp_error(c->out, CROSSSLOT);
    } else if (s->has_fetched) {
        watched_keys_add(c);
    } else {
        p = redis_fetch(c, s->multi_slot);
        for (uint32_t i = 1; p != NULL && i < c->a.count; i++) {
            struct kv_bytes words[] = {kv_bytes_str("kvd"), kv_bytes_str("rev"),
                                       row_key(c, i)};

            redis_part_add(p, (struct resp_args){words, 3}, false);
        }
    }
    if (!s->is_multi && s->watched_count == 0 && !c->is_deferred) {
        s->has_slot = false;
    }
}

void redis_cmd_unwatch(struct redis_call *c)
{
    unwatch(c->s);
    resp_simple(c->out, "OK");
}
