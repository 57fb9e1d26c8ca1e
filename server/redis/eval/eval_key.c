/* server/redis/eval/eval_key.c - generic key commands, TTLs, keyless commands. */
#include "common/base/duration.h"
#include "server/apply/binding_rule.h"
#include "server/redis/eval/eval_internal.h"

/* ---- TTLs ---- */

bool eval_until(struct eval *r, struct kv_bytes command, int64_t number,
                struct eval_time time, struct eval_expiry *out)
{
    const struct eval_world *w = r->world;
    int64_t now_ms = (int64_t)w->now_ms, ms;
    int64_t base_ms = now_ms;

    if (time.is_absolute) {
        base_ms -= (int64_t)w->wall_ms(w->ctx);
    }
    if (number == INT64_MAX || __builtin_mul_overflow(number, time.unit_ms, &ms) ||
        __builtin_add_overflow(ms, base_ms, &out->until_ms)) {
        resp_error(r->out, "ERR invalid expire time in '%s' command",
                   eval_command_find(command)->name);
        return false;
    }
    out->unix_ms = time.is_absolute ? ms : 0;
    return true;
}

void eval_key_expire_at(struct eval *r, struct eval_key *k, struct eval_expiry expiry)
{
    if (expiry.until_ms <= (int64_t)r->world->now_ms) {
        eval_key_del(r, k);
    } else {
        k->row.until_ms = (uint64_t)expiry.until_ms;
        k->row.unix_ms = (uint64_t)expiry.unix_ms;
        eval_key_changed(r, k);
        eval_event(r, k, "expire");
    }
}

struct conditions {
    bool nx, xx, gt, lt;
};

static bool conditions_read(struct eval *r, struct resp_args a, struct conditions *c)
{
    *c = (struct conditions){0};
    for (uint32_t i = 3; i < a.count; i++) {
        if (resp_is(a.v[i], "nx")) {
            c->nx = true;
        } else if (resp_is(a.v[i], "xx")) {
            c->xx = true;
        } else if (resp_is(a.v[i], "gt")) {
            c->gt = true;
        } else if (resp_is(a.v[i], "lt")) {
            c->lt = true;
        } else {
            resp_error(r->out, "ERR Unsupported option %.*s", (int)a.v[i].len,
                       (const char *)a.v[i].data);
            return false;
        }
    }
    if (c->nx && (c->xx || c->gt || c->lt)) {
        eval_refuse(r, "ERR NX and XX, GT or LT options at the same time are not "
                       "compatible");
        return false;
    }
    if (c->gt && c->lt) {
        eval_refuse(r, "ERR GT and LT options at the same time are not compatible");
        return false;
    }
    return true;
}

/* Returns whether an existing key may get this expiry. A key without a TTL counts as
 * expiring later than any time. */
static bool conditions_hold(const struct eval *r, struct conditions c,
                            const struct eval_row *row, struct eval_expiry expiry)
{
    int64_t old_ms, new_ms;

    /* Two conversions of one Unix time to group time may differ. */
    if (row->until_ms != 0 && row->unix_ms != 0 && expiry.unix_ms != 0) {
        old_ms = (int64_t)row->unix_ms;
        new_ms = expiry.unix_ms;
    } else {
        old_ms = (int64_t)binding_until_resolve(row->until_ms, r->world->now_ms);
        new_ms = expiry.until_ms;
    }
    if (old_ms == 0) {
        return !c.xx && !c.gt;
    }
    return !c.nx && (!c.gt || new_ms > old_ms) && (!c.lt || new_ms < old_ms);
}

/* EXPIRE, PEXPIRE, EXPIREAT, PEXPIREAT */
void eval_cmd_expire(struct eval *r, struct resp_args a)
{
    struct eval_time time = {.unit_ms = (a.v[0].data[0] | 0x20) == 'p' ? 1 : MS_PER_S,
                             .is_absolute = a.v[0].len > strlen("pexpire")};
    struct conditions c;
    struct eval_expiry expiry;
    int64_t number;
    struct eval_key *k;
    bool holds;

    if (!conditions_read(r, a, &c)) {
        return;
    }
    if (!eval_int(r, a.v[2], &number)) {
        return;
    }
    if (!eval_until(r, a.v[0], number, time, &expiry)) {
        return;
    }
    k = eval_key_for(r, a.v[1], USER_WRITE | USER_DELETE);
    if (k == NULL) {
        return;
    }
    holds = k->exists && conditions_hold(r, c, &k->row, expiry);
    if (holds) {
        eval_key_expire_at(r, k, expiry);
    }
    resp_int(r->out, holds);
}

/* TTL, PTTL, EXPIRETIME, PEXPIRETIME */
void eval_cmd_ttl(struct eval *r, struct resp_args a)
{
    const struct eval_world *w = r->world;
    const struct eval_key *k = eval_key(r, a.v[1]);
    bool is_absolute = a.v[0].len > strlen("pttl");
    bool is_in_seconds = (a.v[0].data[0] | 0x20) != 'p';
    uint64_t ms;

    if (k == NULL) {
        return;
    }
    if (k->row.until_ms == 0) {
        resp_int(r->out, k->exists ? -1 : -2);
        return;
    }
    ms = binding_until_resolve(k->row.until_ms, w->now_ms);
    ms -= KV_MIN(ms, w->now_ms);
    if (is_absolute && k->row.unix_ms != 0) {
        ms = k->row.unix_ms;
    } else if (is_absolute) {
        ms += w->wall_ms(w->ctx);
    }
    if (is_in_seconds) {
        ms = (ms + MS_PER_S / 2) / MS_PER_S;
    }
    resp_int(r->out, (int64_t)KV_MIN(ms, (uint64_t)INT64_MAX));
}

void eval_cmd_persist(struct eval *r, struct resp_args a)
{
    struct eval_key *k = eval_key_for(r, a.v[1], USER_WRITE);

    if (k == NULL) {
        return;
    }
    resp_int(r->out, k->row.until_ms != 0);
    if (k->row.until_ms != 0) {
        k->row.until_ms = 0;
        eval_key_changed(r, k);
        eval_event(r, k, "persist");
    }
}

/* ---- keys ---- */

/* Outside of scripts, the fixed cost of a deleted key does not count against the work
 * limit, because EVAL_ROWS_MAX bounds the number of such keys. */
void eval_cmd_del(struct eval *r, struct resp_args a)
{
    int64_t count = 0;

    for (uint32_t i = 1; i < a.count && r->rows <= EVAL_ROWS_MAX && eval_spend(r, 0);
         i++) {
        struct eval_key *k = eval_key_for(r, a.v[i], USER_DELETE);

        if (k != NULL && k->exists) {
            count++;
            if (!r->in_script && !k->is_changed) {
                r->work_max += 2 * EVAL_WORK_ROW;
            }
            eval_key_del(r, k);
        }
    }
    resp_int(r->out, count);
}

void eval_cmd_exists(struct eval *r, struct resp_args a)
{
    int64_t count = 0;

    for (uint32_t i = 1; i < a.count && eval_spend(r, 0); i++) {
        const struct eval_key *k = eval_key(r, a.v[i]);

        if (k != NULL && k->exists) {
            count++;
        }
    }
    resp_int(r->out, count);
}

static const char *type_name(enum object_type type)
{
    switch (type) {
    case OBJECT_HASH:
        return "hash";
    case OBJECT_SET:
        return "set";
    case OBJECT_ZSET:
        return "zset";
    case OBJECT_BLOOM:
        return "MBbloom--";
    case OBJECT_STRING:
        break;
    }
    return "string";
}

const char *eval_type_name(struct kv_bytes value)
{
    return type_name(object_type_of(value));
}

void eval_cmd_type(struct eval *r, struct resp_args a)
{
    const struct eval_key *k = eval_key(r, a.v[1]);

    if (k == NULL) {
        return;
    }
    if (k->exists) {
        resp_simple(r->out, type_name(eval_key_type(r, k)));
    } else {
        resp_simple(r->out, "none");
    }
}

/* MEMORY USAGE key: returns the size of the key's row. */
void eval_cmd_memory(struct eval *r, struct resp_args a)
{
    struct eval_key *k;

    if (a.count < 3 || !resp_is(a.v[1], "usage")) {
        eval_refuse(r, "ERR unknown subcommand; kvd supports only MEMORY USAGE key");
        return;
    }
    k = eval_key(r, a.v[2]);
    if (k != NULL && k->exists) {
        resp_int(r->out, (int64_t)(k->named.name.len + eval_key_value(r, k).len));
    } else {
        resp_nil(r->out);
    }
}

static void duplicate(struct eval *r, struct eval_key *from, struct eval_key *to)
{
    to->row.until_ms = binding_until_resolve(from->row.until_ms, r->world->now_ms);
    to->row.unix_ms = from->row.unix_ms;
    eval_key_put(r, to, eval_key_value(r, from));
    from->space = NULL; /* Both keys share the bytes, so neither may write in place. */
    r->work += to->row.value.len / 4;
}

/* RENAME, RENAMENX */
void eval_cmd_rename(struct eval *r, struct resp_args a)
{
    struct eval_key *from = eval_key(r, a.v[1]);
    struct eval_key *to;
    bool is_nx = !resp_is(a.v[0], "rename"), moves;

    if (from == NULL) {
        return;
    }
    to = eval_key_for(r, a.v[2], USER_WRITE);
    if (to == NULL) {
        return;
    }
    if (!from->exists) {
        eval_refuse(r, "ERR no such key");
        return;
    }
    moves = from != to && !(is_nx && to->exists);
    if (moves) {
        eval_bloom_renamed(r, from, to);
        duplicate(r, from, to);
        eval_key_remove(r, from);
        eval_event(r, from, "rename_from");
        eval_event(r, to, "rename_to");
    }
    if (is_nx) {
        resp_int(r->out, moves);
    } else {
        resp_simple(r->out, "OK");
    }
}

void eval_cmd_copy(struct eval *r, struct resp_args a)
{
    struct eval_key *from = eval_key(r, a.v[1]);
    struct eval_key *to;
    bool replaces = a.count == 4 && resp_is(a.v[3], "replace");

    if (from == NULL) {
        return;
    }
    to = eval_key_for(r, a.v[2], USER_WRITE);
    if (to == NULL) {
        return;
    }
    if (a.count > 3 && !replaces) {
        eval_refuse(r, "ERR syntax error; use COPY source destination [REPLACE]");
    } else if (from == to) {
        eval_refuse(r, "ERR source and destination objects are the same");
    } else if (from->exists && eval_key_type(r, from) == OBJECT_BLOOM) {
        eval_refuse(r, "ERR a Bloom filter cannot be copied");
    } else if (from->exists && (replaces || !to->exists)) {
        duplicate(r, from, to);
        eval_event(r, to, "copy_to");
        resp_int(r->out, 1);
    } else {
        resp_int(r->out, 0);
    }
}

/* ---- without a key ---- */

void eval_cmd_ok(struct eval *r, struct resp_args a)
{
    (void)a;
    resp_simple(r->out, "OK");
}

/* PING, ECHO */
void eval_cmd_ping(struct eval *r, struct resp_args a)
{
    if (a.count > 2) {
        eval_command_refuse_arity(a.v[0], r->out);
    } else if (a.count == 2) {
        resp_bulk(r->out, a.v[1]);
    } else {
        resp_simple(r->out, "PONG");
    }
}

void eval_time_reply(struct eval *r, uint64_t wall_us, struct resp_out out)
{
    char space[RESP_NUMBER_BYTES];

    /* After a large step backward, TIME must agree with the clock of EXPIREAT. */
    if (wall_us > r->time_us || wall_us + US_PER_S < r->time_us) {
        r->time_us = wall_us;
    } else {
        r->time_us++;
    }
    resp_list(out, RESP_ARRAY, 2);
    resp_bulk(out, resp_print_int((int64_t)(r->time_us / US_PER_S), space));
    resp_bulk(out, resp_print_int((int64_t)(r->time_us % US_PER_S), space));
}

void eval_cmd_time(struct eval *r, struct resp_args a)
{
    (void)a;
    eval_time_reply(r, r->world->wall_us(r->world->ctx), r->out);
}

/* The message is published after the effects are applied. */
void eval_cmd_publish(struct eval *r, struct resp_args a)
{
    struct resp_out published = {.buf = &r->published};
    bool is_shard = resp_is(a.v[0], "spublish");

    if (a.v[1].len > EVAL_CHANNEL_BYTES_MAX) {
        resp_error(r->out, "ERR a channel name must have at most %d bytes",
                   EVAL_CHANNEL_BYTES_MAX);
    } else if (!r->may_write) {
        eval_refuse(r, "ERR Write commands are not allowed from read-only scripts.");
    } else if (eval_needs(r, USER_WRITE, a.v[1])) {
        if (is_shard) {
            resp_nil(published);
        }
        resp_bulk(published, a.v[1]);
        resp_bulk(published, a.v[2]);
        r->work += 10 * EVAL_WORK_ROW + a.v[2].len;
        resp_int(r->out,
                 r->world->listeners(r->world->ctx, is_shard, a.v[1], &r->work));
    }
}
