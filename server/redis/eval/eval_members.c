/* server/redis/eval/eval_members.c - commands common to hashes, sets and sorted sets. A
 * command's first letter gives the type. */
#include "server/redis/eval/eval_internal.h"

enum {
    RANDOM_COUNT_MAX = 1000 * 1000,
    RANDOM_WORK_DRAW = 250, /* A random access and its reply. */
};

static struct object *object_for(struct eval *r, struct resp_args a,
                                 struct eval_key **out_key)
{
    return eval_object(r, a.v[1], (enum object_type)(a.v[0].data[0] | 0x20), out_key);
}

/* HLEN, SCARD, ZCARD */
void eval_cmd_card(struct eval *r, struct resp_args a)
{
    const struct object *o = object_for(r, a, NULL);

    if (o != NULL) {
        resp_int(r->out, o->count);
    }
}

/* HEXISTS, SISMEMBER, SMISMEMBER */
void eval_cmd_has(struct eval *r, struct resp_args a)
{
    struct object *o = object_for(r, a, NULL);

    if (o != NULL && resp_is(a.v[0], "smismember")) {
        resp_list(r->out, RESP_ARRAY, a.count - 2);
    }
    for (uint32_t i = 2; o != NULL && i < a.count; i++) {
        resp_int(r->out, object_find(o, a.v[i]) != NULL);
    }
}

/* HDEL, SREM, ZREM */
void eval_cmd_remove(struct eval *r, struct resp_args a)
{
    struct eval_key *k;
    struct object *o = object_for(r, a, &k);
    int64_t count = 0;

    if (o == NULL) {
        return;
    }
    for (uint32_t i = 2; i < a.count; i++) {
        struct member *m = object_find(o, a.v[i]);

        if (m != NULL) {
            object_remove(o, m);
            count++;
        }
    }
    if (count > 0) {
        eval_object_changed(r, k, eval_command_find(a.v[0])->name);
    }
    resp_int(r->out, count);
}

static bool cursor_read(struct eval *r, struct kv_bytes arg)
{
    for (size_t i = 0; i < arg.len; i++) {
        if (arg.data[i] < '0' || arg.data[i] > '9') {
            eval_refuse(r, "ERR invalid cursor");
            return false;
        }
    }
    return true;
}

/* HSCAN, SSCAN, ZSCAN: return all members at once, as Redis does for small objects. */
void eval_cmd_members_scan(struct eval *r, struct resp_args a)
{
    struct eval_scan scan;
    struct object *o;
    struct resp_out plain = {.buf = r->out.buf};
    struct member **list;
    size_t mark, count = 0;

    if (!cursor_read(r, a.v[2])) {
        return;
    }
    if (!eval_scan_options(a, 3, r->out, &scan)) {
        return;
    }
    o = object_for(r, a, NULL);
    if (o == NULL) {
        return;
    }
    list = object_list(o);
    resp_list(r->out, RESP_ARRAY, 2);
    resp_str(r->out, "0");
    mark = buf_mark(&r->replies);
    for (uint32_t i = 0;
         i < o->count && eval_spend(r, scan.match.len * list[i]->named.name.len); i++) {
        if (!eval_glob(scan.match, list[i]->named.name)) {
            continue;
        }
        resp_bulk(plain, list[i]->named.name);
        count++;
        if (o->type == OBJECT_ZSET) {
            eval_score(r, plain, list[i]->score);
            count++;
        } else if (o->type == OBJECT_HASH && !scan.no_values) {
            resp_bulk(plain, list[i]->value);
            count++;
        }
    }
    resp_list_before(r->out, mark, RESP_ARRAY, count);
}

/* ---- random members ---- */

struct draw {
    int64_t count; /* If negative, members may repeat. */
    bool with_values;
    bool pops;
};

static bool draw_read(struct eval *r, struct resp_args a, struct draw *d)
{
    *d = (struct draw){.count = 1, .pops = resp_is(a.v[0], "spop")};
    d->with_values =
        a.count == 4 &&
        ((resp_is(a.v[0], "hrandfield") && resp_is(a.v[3], "withvalues")) ||
         (resp_is(a.v[0], "zrandmember") && resp_is(a.v[3], "withscores")));
    if (a.count > 3 && !d->with_values) {
        eval_refuse(r, EVAL_SYNTAX_ERROR);
        return false;
    }
    if (a.count > 2 && d->pops && !resp_parse_int(a.v[2], &d->count)) {
        d->count = -1;
    } else if (a.count > 2 && !eval_int(r, a.v[2], &d->count)) {
        return false;
    }
    if (d->pops && d->count < 0) {
        eval_refuse(r, "ERR value is out of range, must be positive");
        return false;
    }
    if (d->count < -RANDOM_COUNT_MAX) {
        eval_refuse(r, "ERR value is out of range");
        return false;
    }
    return true;
}

static void draw_reply(struct eval *r, const struct object *o, const struct member *m,
                       bool with_values)
{
    if (with_values && r->out.is_3) {
        resp_list(r->out, RESP_ARRAY, 2);
    }
    resp_bulk(r->out, m->named.name);
    if (with_values && o->type == OBJECT_HASH) {
        resp_bulk(r->out, m->value);
    } else if (with_values) {
        eval_score(r, r->out, m->score);
    }
}

/* Returns how many members to draw from `all`. */
static uint32_t draw_count(const struct draw *d, uint32_t all)
{
    if (d->count >= 0) {
        return (uint32_t)KV_MIN(d->count, (int64_t)all);
    }
    return all > 0 ? (uint32_t)-d->count : 0;
}

/* HRANDFIELD, SRANDMEMBER, ZRANDMEMBER, SPOP */
void eval_cmd_random(struct eval *r, struct resp_args a)
{
    struct eval_key *k;
    struct draw d;
    struct object *o;
    struct member **list;
    uint32_t all, count;

    if (!draw_read(r, a, &d)) {
        return;
    }
    o = object_for(r, a, &k);
    if (o == NULL) {
        return;
    }
    list = object_list(o);
    all = o->count;
    count = draw_count(&d, all);
    /* Without a count argument, the reply is one member instead of a list. */
    if (a.count > 2) {
        uint32_t items = d.with_values && !r->out.is_3 ? 2 * count : count;

        resp_list(r->out, d.pops ? RESP_SET : RESP_ARRAY, items);
    } else if (count == 0) {
        resp_nil(r->out);
    }
    for (uint32_t at = 0; count > 0; at++) {
        struct member *m;

        if (!eval_spend(r, d.count < 0 ? RANDOM_WORK_DRAW : EVAL_WORK_MEMBER)) {
            break;
        }
        if (d.count < 0 || a.count == 2) {
            m = list[prng_below(&r->prng, all)];
        } else if (prng_below(&r->prng, all - at) < count) {
            /* Selection sampling: the probability is wanted / remaining. */
            m = list[at];
        } else {
            continue;
        }
        draw_reply(r, o, m, d.with_values);
        count--;
        if (d.pops) {
            object_remove(o, m);
        }
    }
    if (o->count < all) {
        eval_object_changed(r, k, "spop");
    }
}
