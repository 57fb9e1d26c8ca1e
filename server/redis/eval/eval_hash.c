/* server/redis/eval/eval_hash.c - hashes. */
#include "server/redis/eval/eval_internal.h"

/* HSET, HMSET, HSETNX */
void eval_cmd_hset(struct eval *r, struct resp_args a)
{
    bool is_nx = resp_is(a.v[0], "hsetnx");
    struct eval_key *k;
    struct object *o;
    int64_t added = 0;

    if (a.count % 2 != 0) {
        eval_command_refuse_arity(a.v[0], r->out);
        return;
    }
    o = eval_object(r, a.v[1], OBJECT_HASH, &k);
    if (o == NULL) {
        return;
    }
    for (uint32_t i = 2; i < a.count; i += 2) {
        struct member *old = object_find(o, a.v[i]);

        if (old == NULL) {
            added++;
        }
        if (old == NULL || !is_nx) {
            object_set(o, old,
                       (struct member){.named.name = a.v[i], .value = a.v[i + 1]});
        }
    }
    if (added > 0 || !is_nx) {
        eval_object_changed(r, k, "hset");
    }
    if (resp_is(a.v[0], "hmset")) {
        resp_simple(r->out, "OK");
    } else {
        resp_int(r->out, added);
    }
}

/* HGET, HMGET, HSTRLEN */
void eval_cmd_hget(struct eval *r, struct resp_args a)
{
    struct object *o = eval_object(r, a.v[1], OBJECT_HASH, NULL);

    if (o != NULL && resp_is(a.v[0], "hmget")) {
        resp_list(r->out, RESP_ARRAY, a.count - 2);
    }
    for (uint32_t i = 2; o != NULL && i < a.count; i++) {
        const struct member *m = object_find(o, a.v[i]);

        if (resp_is(a.v[0], "hstrlen")) {
            resp_int(r->out, m == NULL ? 0 : (int64_t)m->value.len);
        } else if (m == NULL) {
            resp_nil(r->out);
        } else {
            resp_bulk(r->out, m->value);
        }
    }
}

/* HGETALL, HKEYS, HVALS */
void eval_cmd_hgetall(struct eval *r, struct resp_args a)
{
    struct object *o = eval_object(r, a.v[1], OBJECT_HASH, NULL);
    bool names = !resp_is(a.v[0], "hvals"), values = !resp_is(a.v[0], "hkeys");
    struct member **list;

    if (o == NULL) {
        return;
    }
    list = object_list(o);
    resp_list(r->out, names && values ? RESP_MAP : RESP_ARRAY, o->count);
    for (uint32_t i = 0; i < o->count; i++) {
        if (names) {
            resp_bulk(r->out, list[i]->named.name);
        }
        if (values) {
            resp_bulk(r->out, list[i]->value);
        }
    }
}

static bool sum_of(struct eval *r, struct kv_bytes old, struct resp_args a,
                   struct kv_bytes *out)
{
    int64_t number, delta;
    double valid;

    if (resp_is(a.v[0], "hincrbyfloat")) {
        if (resp_parse_double(old, &valid)) {
            return eval_add_float(r, old, a.v[3], out);
        }
        eval_refuse(r, "ERR hash value is not a float");
    } else if (eval_int(r, a.v[3], &delta)) {
        if (resp_parse_int(old, &number)) {
            return eval_add_int(r, number, delta, out);
        }
        eval_refuse(r, "ERR hash value is not an integer");
    }
    return false;
}

/* HINCRBY, HINCRBYFLOAT */
void eval_cmd_hincrby(struct eval *r, struct resp_args a)
{
    struct eval_key *k;
    struct object *o = eval_object(r, a.v[1], OBJECT_HASH, &k);
    struct member *old;
    struct kv_bytes sum;

    if (o == NULL) {
        return;
    }
    old = object_find(o, a.v[2]);
    if (!sum_of(r, old == NULL ? kv_bytes_str("0") : old->value, a, &sum)) {
        return;
    }
    object_set(o, old, (struct member){.named.name = a.v[2], .value = sum});
    eval_object_changed(r, k, eval_command_find(a.v[0])->name);
    if (resp_is(a.v[0], "hincrby")) {
        resp_line(r->out, ':', sum);
    } else {
        resp_bulk(r->out, sum);
    }
}
