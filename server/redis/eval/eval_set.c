/* server/redis/eval/eval_set.c - sets. */
#include "server/redis/eval/eval_internal.h"

/* Returns false if the member already exists. */
static bool set_add(struct object *o, struct kv_bytes name)
{
    if (object_find(o, name) != NULL) {
        return false;
    }
    object_set(o, NULL, (struct member){.named.name = name});
    return true;
}

void eval_cmd_sadd(struct eval *r, struct resp_args a)
{
    struct eval_key *k;
    struct object *o = eval_object(r, a.v[1], OBJECT_SET, &k);
    int64_t added = 0;

    if (o == NULL) {
        return;
    }
    for (uint32_t i = 2; i < a.count; i++) {
        if (set_add(o, a.v[i])) {
            added++;
        }
    }
    if (added > 0) {
        eval_object_changed(r, k, "sadd");
    }
    resp_int(r->out, added);
}

void eval_cmd_smove(struct eval *r, struct resp_args a)
{
    struct eval_key *from_key, *to_key;
    struct object *from = eval_object(r, a.v[1], OBJECT_SET, &from_key), *to;
    struct member *m;

    if (from == NULL) {
        return;
    }
    if (from->count == 0) {
        resp_int(r->out, 0);
        return;
    }
    to = eval_object(r, a.v[2], OBJECT_SET, &to_key);
    if (to == NULL) {
        return;
    }
    m = object_find(from, a.v[3]);
    if (m != NULL && from != to) {
        object_remove(from, m);
        eval_object_changed(r, from_key, "srem");
        if (set_add(to, a.v[3])) {
            eval_object_changed(r, to_key, "sadd");
        }
    }
    resp_int(r->out, m != NULL);
}

/* Combines `other` into `result`: 'u' for union, 'i' intersection, 'd' difference. */
static void combine(struct object *result, struct object *other, char how)
{
    struct object *walked = how == 'u' ? other : result;
    struct member **list = object_list(walked);
    uint32_t count = walked->count;

    for (uint32_t i = 0; i < count; i++) {
        if (how == 'u') {
            (void)set_add(result, list[i]->named.name);
        } else if ((object_find(other, list[i]->named.name) == NULL) == (how == 'i')) {
            object_remove(result, list[i]);
        }
    }
}

/* SMEMBERS; SUNION, SINTER, SDIFF, and these with STORE */
void eval_cmd_sets(struct eval *r, struct resp_args a)
{
    uint32_t first = (eval_command_find(a.v[0])->flags & CMD_W) != 0 ? 2 : 1;
    struct object *result;
    struct member **list;

    /* A single set is its own result, and needs no copy. */
    if (a.count == 2) {
        result = eval_object(r, a.v[1], OBJECT_SET, NULL);
    } else {
        result = eval_object_new(r, OBJECT_SET);
    }
    for (uint32_t i = first; result != NULL && a.count > 2 && i < a.count; i++) {
        struct object *other = eval_object(r, a.v[i], OBJECT_SET, NULL);

        if (other == NULL || !eval_spend(r, 0)) {
            return;
        }
        combine(result, other, (char)(i == first ? 'u' : a.v[0].data[1] | 0x20));
    }
    if (result == NULL) {
        return;
    }
    if (first == 2) {
        resp_int(r->out, result->count);
        eval_object_store(r, a, result);
        return;
    }
    list = object_list(result);
    resp_list(r->out, RESP_SET, result->count);
    for (uint32_t i = 0; i < result->count; i++) {
        resp_bulk(r->out, list[i]->named.name);
    }
}
