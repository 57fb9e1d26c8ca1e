/* server/redis/eval/eval_string.c - strings and numbers. */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/duration.h"
#include "server/apply/fields.h"
#include "server/redis/eval/eval_internal.h"

enum {
    FLOAT_BYTES = 400, /* Any double, written without an exponent. */
};

static struct kv_bytes string_of(const struct eval_key *k)
{
    return object_string(k->row.value);
}

/* Keeps the TTL. */
static void string_put(struct eval *r, struct eval_key *k, struct kv_bytes text)
{
    uint8_t *value;

    if (!object_has_magic(text)) {
        eval_key_put(r, k, text);
        return;
    }
    value = eval_alloc(r, OBJECT_HEADER_BYTES + text.len);
    if (value != NULL) {
        (void)fields_put_bytes(object_header(value, OBJECT_STRING), text);
        eval_key_put(r, k, kv_bytes(value, OBJECT_HEADER_BYTES + text.len));
    }
}

static void string_replace(struct eval *r, struct eval_key *k, struct kv_bytes text)
{
    k->row.until_ms = 0;
    string_put(r, k, text);
    eval_event(r, k, "set");
}

static void string_reply(struct eval *r, const struct eval_key *k)
{
    if (k->exists) {
        resp_bulk(r->out, string_of(k));
    } else {
        resp_nil(r->out);
    }
}

/* ---- reading ---- */

void eval_cmd_get(struct eval *r, struct resp_args a)
{
    const struct eval_key *k = eval_key_of(r, a.v[1], OBJECT_STRING);

    if (k != NULL) {
        string_reply(r, k);
    }
}

void eval_cmd_mget(struct eval *r, struct resp_args a)
{
    resp_list(r->out, RESP_ARRAY, a.count - 1);
    for (uint32_t i = 1; i < a.count && r->replies.error == 0 && eval_spend(r, 0);
         i++) {
        const struct eval_key *k = eval_key(r, a.v[i]);

        if (k != NULL && eval_key_type(r, k) == OBJECT_STRING) {
            string_reply(r, k);
        } else {
            resp_nil(r->out);
        }
    }
}

void eval_cmd_strlen(struct eval *r, struct resp_args a)
{
    const struct eval_key *k = eval_key_of(r, a.v[1], OBJECT_STRING);

    if (k != NULL) {
        resp_int(r->out, (int64_t)string_of(k).len);
    }
}

void eval_cmd_getrange(struct eval *r, struct resp_args a)
{
    const struct eval_key *k;
    int64_t first, last, len;
    bool is_empty;

    if (!eval_int(r, a.v[2], &first)) {
        return;
    }
    if (!eval_int(r, a.v[3], &last)) {
        return;
    }
    k = eval_key_of(r, a.v[1], OBJECT_STRING);
    if (k == NULL) {
        return;
    }
    len = (int64_t)string_of(k).len;
    is_empty = first < 0 && last < 0 && first > last;
    if (first < 0) {
        first = KV_MAX(first + len, (int64_t)0);
    }
    if (last < 0) {
        last = KV_MAX(last + len, (int64_t)0);
    }
    last = KV_MIN(last, len - 1);
    if (is_empty || first > last) {
        resp_bulk(r->out, kv_bytes(NULL, 0));
    } else {
        resp_bulk(r->out,
                  kv_bytes(string_of(k).data + first, (size_t)(last - first + 1)));
    }
}

/* ---- SET and its variants ---- */

struct set_options {
    bool nx, xx, get, keep, persist, has_ifeq, has_time;
    struct kv_bytes ifeq;
    struct eval_expiry expiry;
};

static bool time_option(struct kv_bytes word, struct eval_time *out)
{
    *out = (struct eval_time){
        .unit_ms = resp_is(word, "ex") || resp_is(word, "exat") ? MS_PER_S : 1,
        .is_absolute = resp_is(word, "exat") || resp_is(word, "pxat")};
    return out->unit_ms == MS_PER_S || out->is_absolute || resp_is(word, "px");
}

/* Parses a time, which must be positive. */
static bool time_read(struct eval *r, struct kv_bytes command, struct kv_bytes arg,
                      struct eval_time time, struct eval_expiry *out)
{
    int64_t number;

    if (!eval_int(r, arg, &number)) {
        return false;
    }
    /* eval_until() refuses INT64_MAX with the error for an invalid time. */
    return eval_until(r, command, number > 0 ? number : INT64_MAX, time, out);
}

/* Sets an option that has no value. Returns false if the command lacks that option. */
static bool flag_set(struct set_options *o, struct kv_bytes word, bool is_set)
{
    if (is_set && resp_is(word, "nx")) {
        o->nx = true;
    } else if (is_set && resp_is(word, "xx")) {
        o->xx = true;
    } else if (is_set && resp_is(word, "get")) {
        o->get = true;
    } else if (is_set && resp_is(word, "keepttl")) {
        o->keep = true;
    } else if (!is_set && resp_is(word, "persist")) {
        o->persist = true;
    } else {
        return false;
    }
    return true;
}

/* Parses the options of SET (`first` is 3) or GETEX (`first` is 2). */
static bool options_read(struct eval *r, struct resp_args a, uint32_t first,
                         struct set_options *o)
{
    struct eval_time time = {0}, next;
    struct kv_bytes when = {0};
    bool is_set = first == 3, ok = true;
    bool has_two_conditions, has_two_ttls;

    *o = (struct set_options){0};
    for (uint32_t i = first; ok && i < a.count; i++) {
        if (time_option(a.v[i], &next) && i + 1 < a.count &&
            (!o->has_time ||
             (next.unit_ms == time.unit_ms && next.is_absolute == time.is_absolute))) {
            o->has_time = true;
            time = next;
            when = a.v[++i];
        } else if (is_set && resp_is(a.v[i], "ifeq") && i + 1 < a.count) {
            o->has_ifeq = true;
            o->ifeq = a.v[++i];
        } else {
            ok = flag_set(o, a.v[i], is_set);
        }
    }
    has_two_conditions = (o->nx && o->xx) || (o->has_ifeq && (o->nx || o->xx));
    /* No command has both KEEPTTL and PERSIST. */
    has_two_ttls = o->has_time && (o->keep || o->persist);
    if (!ok || has_two_conditions || has_two_ttls) {
        eval_refuse(r, EVAL_SYNTAX_ERROR);
        return false;
    }
    if (!o->has_time) {
        return true;
    }
    return time_read(r, a.v[0], when, time, &o->expiry);
}

static void set(struct eval *r, struct kv_bytes name, struct kv_bytes value,
                const struct set_options *o)
{
    struct eval_key *k;
    bool holds;

    /* Only an option that reveals the old value needs the read permission. */
    if (o->get || o->has_ifeq) {
        k = eval_key_of(r, name, OBJECT_STRING);
    } else if (o->nx || o->xx || o->keep) {
        k = eval_key_for(r, name, USER_WRITE);
    } else {
        k = eval_key_blind(r, name);
    }
    if (k == NULL) {
        return;
    }
    if (o->has_ifeq) {
        holds = k->exists && kv_bytes_equal(string_of(k), o->ifeq);
    } else {
        holds = k->exists ? !o->nx : !o->xx;
    }
    if (o->get) {
        string_reply(r, k);
    } else if (holds) {
        resp_simple(r->out, "OK");
    } else {
        resp_nil(r->out);
    }
    if (holds) {
        if (!o->keep) {
            k->row.until_ms = 0;
        }
        string_put(r, k, value);
        eval_event(r, k, "set");
        if (o->has_time) {
            eval_key_expire_at(r, k, o->expiry);
        }
    }
}

void eval_cmd_set(struct eval *r, struct resp_args a)
{
    struct set_options o;

    if (options_read(r, a, 3, &o)) {
        set(r, a.v[1], a.v[2], &o);
    }
}

void eval_cmd_setex(struct eval *r, struct resp_args a)
{
    struct eval_time time = {.unit_ms = resp_is(a.v[0], "setex") ? MS_PER_S : 1};
    struct set_options o = {.has_time = true};

    if (time_read(r, a.v[0], a.v[2], time, &o.expiry)) {
        set(r, a.v[1], a.v[3], &o);
    }
}

void eval_cmd_getset(struct eval *r, struct resp_args a)
{
    set(r, a.v[1], a.v[2], &(struct set_options){.get = true});
}

/* MSET, MSETNX, SETNX */
void eval_cmd_mset(struct eval *r, struct resp_args a)
{
    bool is_nx = !resp_is(a.v[0], "mset");
    struct eval_key *k;

    if (a.count % 2 == 0) {
        eval_command_refuse_arity(a.v[0], r->out);
        return;
    }
    for (uint32_t i = 1; is_nx && i < a.count; i += 2) {
        k = NULL;
        if (eval_spend(r, 0)) {
            k = eval_key_for(r, a.v[i], USER_WRITE);
        }
        if (k == NULL || k->exists) {
            resp_int(r->out, 0);
            return;
        }
    }
    for (uint32_t i = 1; i < a.count && eval_spend(r, 0); i += 2) {
        k = eval_key_blind(r, a.v[i]);
        if (k != NULL) {
            string_replace(r, k, a.v[i + 1]);
        }
    }
    buf_append_bytes(&r->replies, kv_bytes_str(is_nx ? ":1\r\n" : "+OK\r\n"));
}

void eval_cmd_getex(struct eval *r, struct resp_args a)
{
    struct set_options o;
    struct eval_key *k;

    if (!options_read(r, a, 2, &o)) {
        return;
    }
    k = eval_key_of(r, a.v[1], OBJECT_STRING);
    if (k == NULL) {
        return;
    }
    string_reply(r, k);
    if (k->exists && o.has_time) {
        eval_key_expire_at(r, k, o.expiry);
    } else if (o.persist && k->row.until_ms != 0) {
        k->row.until_ms = 0;
        eval_key_changed(r, k);
        eval_event(r, k, "persist");
    }
}

void eval_cmd_getdel(struct eval *r, struct resp_args a)
{
    struct eval_key *k = eval_key_of(r, a.v[1], OBJECT_STRING);

    if (k != NULL) {
        string_reply(r, k);
        if (k->exists) {
            eval_key_del(r, k);
        }
    }
}

/* DELEX key [IFEQ|IFNE value], DELIFEQ key value */
void eval_cmd_delex(struct eval *r, struct resp_args a)
{
    bool wants_other = a.count == 4 && resp_is(a.v[2], "ifne");
    struct eval_key *k;
    bool holds;

    if (a.count == 2) {
        eval_cmd_del(r, a);
        return;
    }
    if (resp_is(a.v[0], "delex") && !wants_other &&
        (a.count != 4 || !resp_is(a.v[2], "ifeq"))) {
        eval_refuse(r, EVAL_SYNTAX_ERROR);
        return;
    }
    k = eval_key_of(r, a.v[1], OBJECT_STRING);
    if (k == NULL) {
        return;
    }
    holds = k->exists && kv_bytes_equal(string_of(k), a.v[a.count - 1]) != wants_other;
    if (holds) {
        eval_key_del(r, k);
    }
    resp_int(r->out, holds);
}

/* ---- substrings ---- */

static void overwrite(struct eval *r, struct eval_key *k, uint64_t at,
                      struct kv_bytes text)
{
    size_t len = string_of(k).len;
    uint8_t *space;

    if (at + text.len > KV_VALUE_BYTES_MAX) {
        eval_fail_too_large(r);
        return;
    }
    if (len != k->row.value.len) {
        eval_key_put(r, k, string_of(k));
    }
    len = KV_MAX(len, at + text.len);
    space = eval_key_resize(r, k, len);
    if (space != NULL) {
        (void)fields_put_bytes(space + at, text);
        if (object_has_magic(k->row.value)) {
            r->work += len;
            string_put(r, k, k->row.value);
        }
        resp_int(r->out, (int64_t)len);
    }
}

void eval_cmd_append(struct eval *r, struct resp_args a)
{
    struct eval_key *k = eval_key_of(r, a.v[1], OBJECT_STRING);

    if (k != NULL) {
        overwrite(r, k, string_of(k).len, a.v[2]);
        eval_event(r, k, "append");
    }
}

void eval_cmd_setrange(struct eval *r, struct resp_args a)
{
    struct eval_key *k;
    int64_t at;

    if (!eval_int(r, a.v[2], &at)) {
        return;
    }
    if (at < 0) {
        eval_refuse(r, "ERR offset is out of range");
        return;
    }
    k = eval_key_of(r, a.v[1], OBJECT_STRING);
    if (k != NULL && a.v[3].len == 0) {
        resp_int(r->out, (int64_t)string_of(k).len);
    } else if (k != NULL) {
        overwrite(r, k, (uint64_t)at, a.v[3]);
        eval_event(r, k, "setrange");
    }
}

/* ---- numbers ---- */

bool eval_add_int(struct eval *r, int64_t a, int64_t b, struct kv_bytes *out)
{
    char *space = eval_alloc(r, RESP_NUMBER_BYTES);

    if (space == NULL) {
        return false;
    }
    if (__builtin_add_overflow(a, b, &a)) {
        eval_refuse(r, "ERR increment or decrement would overflow");
        return false;
    }
    *out = resp_print_int(a, space);
    return true;
}

static bool is_float(struct kv_bytes text)
{
    double number;

    return resp_parse_double(text, &number);
}

static long double float_of(struct kv_bytes text)
{
    char space[FLOAT_BYTES];

    KV_ASSERT(text.len < sizeof space);
    *fields_put_bytes((uint8_t *)space, text) = '\0';
    return strtold(space, NULL);
}

/* Adds with more precision than it prints, so that 0.1 + 0.2 gives 0.3. */
bool eval_add_float(struct eval *r, struct kv_bytes a, struct kv_bytes b,
                    struct kv_bytes *out)
{
    char *space = eval_alloc(r, FLOAT_BYTES);
    long double sum;
    size_t len;

    if (space == NULL) {
        return false;
    }
    if (!is_float(a) || !is_float(b)) {
        eval_refuse(r, EVAL_NOT_A_FLOAT);
        return false;
    }
    sum = float_of(a) + float_of(b);
    if (!isfinite((double)sum)) {
        eval_refuse(r, "ERR increment would produce NaN or Infinity");
        return false;
    }
    len = (size_t)snprintf(space, FLOAT_BYTES, "%.17Lf", sum);
    while (space[len - 1] == '0') {
        len--;
    }
    if (space[len - 1] == '.') {
        len--;
    }
    *out = kv_bytes(space, len);
    if (kv_bytes_equal(*out, kv_bytes_str("-0"))) {
        *out = kv_bytes_str("0");
    }
    return true;
}

/* INCR, INCRBY, DECR, DECRBY */
void eval_cmd_incr(struct eval *r, struct resp_args a)
{
    bool is_down = (a.v[0].data[0] | 0x20) == 'd';
    int64_t delta = 1, number = 0;
    struct kv_bytes sum;
    struct eval_key *k;

    if (a.count == 3 && !eval_int(r, a.v[2], &delta)) {
        return;
    }
    if (is_down && delta == INT64_MIN) {
        eval_refuse(r, "ERR decrement would overflow");
        return;
    }
    k = eval_key_of(r, a.v[1], OBJECT_STRING);
    if (k == NULL) {
        return;
    }
    if (k->exists && !eval_int(r, string_of(k), &number)) {
        return;
    }
    if (eval_add_int(r, number, is_down ? -delta : delta, &sum)) {
        string_put(r, k, sum);
        eval_event(r, k, "incrby");
        resp_line(r->out, ':', sum);
    }
}

void eval_cmd_incrbyfloat(struct eval *r, struct resp_args a)
{
    struct eval_key *k = eval_key_of(r, a.v[1], OBJECT_STRING);
    struct kv_bytes sum;

    if (k != NULL &&
        eval_add_float(r, k->exists ? string_of(k) : kv_bytes_str("0"), a.v[2], &sum)) {
        string_put(r, k, sum);
        eval_event(r, k, "incrbyfloat");
        resp_bulk(r->out, sum);
    }
}
