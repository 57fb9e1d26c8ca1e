/* server/redis/eval/eval_zset.c - sorted sets. */
#include <math.h>

#include "server/redis/eval/eval_internal.h"

static bool score_read(struct eval *r, struct kv_bytes arg, double *out)
{
    if (!resp_parse_double(arg, out)) {
        eval_refuse(r, EVAL_NOT_A_FLOAT);
        return false;
    }
    return true;
}

/* ---- adding ---- */

struct add_options {
    bool nx, xx, gt, lt, ch, incr;
    uint32_t first; /* The argument index of the first score. */
};

static bool add_options_read(struct eval *r, struct resp_args a, struct add_options *o)
{
    static const char *const words[] = {"nx", "xx", "gt", "lt", "ch", "incr"};
    bool *flags[] = {&o->nx, &o->xx, &o->gt, &o->lt, &o->ch, &o->incr};
    const char *error = NULL;
    double score;

    *o = (struct add_options){.first = 2, .incr = resp_is(a.v[0], "zincrby")};
    for (size_t i = 0; i < KV_ARRAY_COUNT(words) && o->first < a.count; i++) {
        if (resp_is(a.v[0], "zadd") && resp_is(a.v[o->first], words[i])) {
            *flags[i] = true;
            o->first++;
            i = SIZE_MAX; /* Restarts the loop: options may come in any order. */
        }
    }
    if (o->first == a.count || (a.count - o->first) % 2 != 0) {
        error = EVAL_SYNTAX_ERROR;
    } else if (o->nx && o->xx) {
        error = "ERR XX and NX options at the same time are not compatible";
    } else if ((o->gt && o->lt) || (o->nx && (o->gt || o->lt))) {
        error = "ERR GT, LT, and/or NX options at the same time are not compatible";
    } else if (o->incr && a.count - o->first > 2) {
        error = "ERR INCR option supports a single increment-element pair";
    }
    for (uint32_t i = o->first; error == NULL && i < a.count; i += 2) {
        if (!resp_parse_double(a.v[i], &score)) {
            error = EVAL_NOT_A_FLOAT;
        }
    }
    if (error != NULL) {
        eval_refuse(r, error);
    }
    return error == NULL;
}

/* Returns whether the options allow this score. `old` is NULL for a new member. */
static bool add_options_hold(const struct add_options *o, const struct member *old,
                             double score)
{
    if (old == NULL) {
        return !o->xx;
    }
    return !o->nx && (!o->gt || score > old->score) && (!o->lt || score < old->score);
}

/* ZADD, ZINCRBY */
void eval_cmd_zadd(struct eval *r, struct resp_args a)
{
    struct add_options opt;
    struct eval_key *k;
    struct object *o;
    int64_t added = 0, changed = 0;
    bool holds = false;
    double score = 0;

    if (!add_options_read(r, a, &opt)) {
        return;
    }
    o = eval_object(r, a.v[1], OBJECT_ZSET, &k);
    if (o == NULL) {
        return;
    }
    for (uint32_t i = opt.first; i < a.count && score_read(r, a.v[i], &score); i += 2) {
        struct member *old = object_find(o, a.v[i + 1]);
        double base = opt.incr && old != NULL && !opt.nx ? old->score : 0;

        score += base; /* Adding 0 turns -0 into 0. */
        if (isnan(score)) {
            eval_refuse(r, "ERR resulting score is not a number (NaN)");
            return;
        }
        holds = add_options_hold(&opt, old, score);
        if (holds && (old == NULL || old->score != score)) {
            if (old == NULL) {
                added++;
            }
            changed++;
            object_set(o, old,
                       (struct member){.named.name = a.v[i + 1], .score = score});
        }
    }
    if (changed > 0) {
        eval_object_changed(r, k, opt.incr ? "zincr" : "zadd");
    }
    if (!opt.incr) {
        resp_int(r->out, opt.ch ? changed : added);
    } else if (holds) {
        resp_double(r->out, score);
    } else {
        resp_nil(r->out);
    }
}

/* ---- one member ---- */

/* ZSCORE, ZMSCORE */
void eval_cmd_zscore(struct eval *r, struct resp_args a)
{
    struct object *o = eval_object(r, a.v[1], OBJECT_ZSET, NULL);

    if (o != NULL && resp_is(a.v[0], "zmscore")) {
        resp_list(r->out, RESP_ARRAY, a.count - 2);
    }
    for (uint32_t i = 2; o != NULL && i < a.count; i++) {
        const struct member *m = object_find(o, a.v[i]);

        if (m == NULL) {
            resp_nil(r->out);
        } else {
            eval_score(r, r->out, m->score);
        }
    }
}

/* ZRANK, ZREVRANK */
void eval_cmd_zrank(struct eval *r, struct resp_args a)
{
    bool with_score = a.count == 4 && resp_is(a.v[3], "withscore");
    const struct member *m;
    struct member **list;
    struct object *o;
    uint32_t rank = 0;

    if (a.count > 3 && !with_score) {
        eval_refuse(r, EVAL_SYNTAX_ERROR);
        return;
    }
    o = eval_object(r, a.v[1], OBJECT_ZSET, NULL);
    if (o == NULL) {
        return;
    }
    m = object_find(o, a.v[2]);
    if (m == NULL) {
        if (with_score) {
            resp_nil_array(r->out);
        } else {
            resp_nil(r->out);
        }
        return;
    }
    for (list = object_list(o); list[rank] != m; rank++) {
        r->work++;
    }
    if (with_score) {
        resp_list(r->out, RESP_ARRAY, 2);
    }
    resp_int(r->out, resp_is(a.v[0], "zrank") ? rank : o->count - 1 - rank);
    if (with_score) {
        resp_double(r->out, m->score);
    }
}

/* ---- ranges ---- */

enum by {
    BY_RANK,
    BY_SCORE,
    BY_LEX,
};

struct bound {
    int64_t rank;
    double score;
    struct kv_bytes name;
    char symbol; /* '[' inclusive, '(' exclusive; BY_LEX also has '-' and '+'. */
};

struct range {
    enum by by;
    bool is_reverse, with_scores, has_limit;
    int64_t offset, limit;
    struct bound low, high;
    uint32_t begin, end; /* The indexes of the members in the range. */
};

static enum by by_of(struct kv_bytes command)
{
    const char *name = eval_command_find(command)->name;

    if (strstr(name, "lex") != NULL) {
        return BY_LEX;
    }
    if (strstr(name, "score") != NULL || strcmp(name, "zcount") == 0) {
        return BY_SCORE;
    }
    return BY_RANK;
}

static bool bound_read(struct eval *r, enum by by, struct kv_bytes arg, struct bound *b)
{
    b->symbol = 0;
    b->name = arg;
    if (arg.len > 0) {
        b->symbol = (char)arg.data[0];
        b->name = kv_bytes(arg.data + 1, arg.len - 1);
    }
    if (by == BY_RANK) {
        return eval_int(r, arg, &b->rank);
    }
    if (by == BY_SCORE) {
        if (b->symbol != '(') {
            b->symbol = '[';
        }
        if (!resp_parse_double(b->symbol == '(' ? b->name : arg, &b->score)) {
            eval_refuse(r, "ERR min or max is not a float");
            return false;
        }
        return true;
    }
    if (b->symbol == '(' || b->symbol == '[' ||
        (arg.len == 1 && (b->symbol == '-' || b->symbol == '+'))) {
        return true;
    }
    eval_refuse(r, "ERR min or max not valid string range item");
    return false;
}

static int bound_compare(const struct member *m, enum by by, const struct bound *b)
{
    if (by == BY_LEX) {
        return kv_bytes_compare(m->named.name, b->name);
    }
    if (m->score == b->score) {
        return 0;
    }
    return m->score < b->score ? -1 : 1;
}

/* Counts the members below the bound; with `or_at`, also those equal to it. */
static uint32_t count_below(struct object *o, enum by by, const struct bound *b,
                            bool or_at)
{
    struct member **list = object_list(o);
    uint32_t begin = 0, end = o->count;

    if (b->symbol == '-') {
        return 0;
    }
    if (b->symbol == '+') {
        return o->count;
    }
    while (begin < end) {
        uint32_t middle = begin + (end - begin) / 2;
        int order = bound_compare(list[middle], by, b);

        if (order < 0 || (order == 0 && or_at)) {
            begin = middle + 1;
        } else {
            end = middle;
        }
    }
    return begin;
}

static void range_place(struct object *o, struct range *g)
{
    int64_t count = o->count, first = g->low.rank, last = g->high.rank;

    if (g->by != BY_RANK) {
        g->begin = count_below(o, g->by, &g->low, g->low.symbol == '(');
        g->end = count_below(o, g->by, &g->high, g->high.symbol == '[');
        g->end = KV_MAX(g->begin, g->end);
        return;
    }
    if (first < 0) {
        first = KV_MAX(first + count, (int64_t)0);
    }
    if (last < 0) {
        last += count;
    }
    last = KV_MIN(last, count - 1);
    if (first <= last) {
        g->begin = (uint32_t)(g->is_reverse ? count - 1 - last : first);
        g->end = g->begin + (uint32_t)(last - first + 1);
    }
}

/* Reads arguments 2 and 3, and finds the members between them. */
static struct object *range_find(struct eval *r, struct resp_args a, struct range *g,
                                 struct eval_key **out_key)
{
    uint32_t low = g->is_reverse && g->by != BY_RANK ? 3 : 2;
    struct object *o;

    if (!bound_read(r, g->by, a.v[low], &g->low)) {
        return NULL;
    }
    if (!bound_read(r, g->by, a.v[5 - low], &g->high)) {
        return NULL;
    }
    o = eval_object(r, a.v[1], OBJECT_ZSET, out_key);
    if (o != NULL) {
        range_place(o, g);
    }
    return o;
}

static void range_reply(struct eval *r, struct object *o, const struct range *g,
                        bool in_pairs)
{
    struct member **list = object_list(o);
    uint32_t count = g->end - g->begin;

    resp_list(r->out, RESP_ARRAY, g->with_scores && !in_pairs ? 2 * count : count);
    for (uint32_t i = 0; i < count; i++) {
        const struct member *m = list[g->is_reverse ? g->end - 1 - i : g->begin + i];

        if (in_pairs) {
            resp_list(r->out, RESP_ARRAY, 2);
        }
        resp_bulk(r->out, m->named.name);
        if (g->with_scores) {
            eval_score(r, r->out, m->score);
        }
    }
}

static void range_remove(struct eval *r, struct eval_key *k, const struct range *g,
                         struct kv_bytes command)
{
    struct member **list = object_list(k->object);

    for (uint32_t i = g->begin; i < g->end; i++) {
        object_remove(k->object, list[i]);
    }
    if (g->begin < g->end) {
        eval_object_changed(r, k, eval_command_find(command)->name);
    }
}

static bool range_options_read(struct eval *r, struct resp_args a, struct range *g)
{
    bool is_plain = resp_is(a.v[0], "zrange");
    const char *error = NULL;

    for (uint32_t i = 4; i < a.count && error == NULL; i++) {
        if (resp_is(a.v[i], "withscores")) {
            g->with_scores = true;
        } else if (resp_is(a.v[i], "limit") && i + 2 < a.count) {
            g->has_limit = true;
            if (!eval_int(r, a.v[i + 1], &g->offset)) {
                return false;
            }
            if (!eval_int(r, a.v[i + 2], &g->limit)) {
                return false;
            }
            i += 2;
        } else if (is_plain && !g->is_reverse && resp_is(a.v[i], "rev")) {
            g->is_reverse = true;
        } else if (is_plain && g->by == BY_RANK &&
                   (resp_is(a.v[i], "byscore") || resp_is(a.v[i], "bylex"))) {
            g->by = resp_is(a.v[i], "bylex") ? BY_LEX : BY_SCORE;
        } else {
            error = EVAL_SYNTAX_ERROR;
        }
    }
    if (error == NULL && g->has_limit && g->by == BY_RANK) {
        error = "ERR syntax error, LIMIT is only supported in combination with either "
                "BYSCORE or BYLEX";
    } else if (error == NULL && g->with_scores && g->by == BY_LEX) {
        error = "ERR syntax error, WITHSCORES not supported in combination with BYLEX";
    }
    if (error != NULL) {
        eval_refuse(r, error);
    }
    return error == NULL;
}

/* ZRANGE, ZREVRANGE, and both BYSCORE and BYLEX */
void eval_cmd_zrange(struct eval *r, struct resp_args a)
{
    struct range g = {.by = by_of(a.v[0]),
                      .is_reverse = (a.v[0].data[2] | 0x20) == 'e'};
    struct object *o;

    if (!range_options_read(r, a, &g)) {
        return;
    }
    o = range_find(r, a, &g, NULL);
    if (o == NULL) {
        return;
    }
    if (g.has_limit) {
        int64_t all = g.end - g.begin;
        int64_t skip = g.offset < 0 ? all : KV_MIN(g.offset, all);
        int64_t count = g.limit < 0 ? all - skip : KV_MIN(g.limit, all - skip);

        g.begin = (uint32_t)(g.is_reverse ? g.end - skip - count : g.begin + skip);
        g.end = g.begin + (uint32_t)count;
    }
    range_reply(r, o, &g, g.with_scores && r->out.is_3);
}

/* ZCOUNT, ZLEXCOUNT; ZREMRANGEBYRANK, BYSCORE and BYLEX */
void eval_cmd_zcount(struct eval *r, struct resp_args a)
{
    struct range g = {.by = by_of(a.v[0])};
    struct eval_key *k;

    if (range_find(r, a, &g, &k) == NULL) {
        return;
    }
    resp_int(r->out, g.end - g.begin);
    if ((a.v[0].data[1] | 0x20) == 'r') {
        range_remove(r, k, &g, a.v[0]);
    }
}

/* ZPOPMIN, ZPOPMAX */
void eval_cmd_zpop(struct eval *r, struct resp_args a)
{
    struct range g = {.with_scores = true, .is_reverse = resp_is(a.v[0], "zpopmax")};
    int64_t count = 1;
    struct eval_key *k;
    struct object *o;

    if (a.count > 3) {
        eval_refuse(r, EVAL_SYNTAX_ERROR);
        return;
    }
    if (a.count == 3 && (!resp_parse_int(a.v[2], &count) || count < 0)) {
        eval_refuse(r, "ERR value is out of range, must be positive");
        return;
    }
    o = eval_object(r, a.v[1], OBJECT_ZSET, &k);
    if (o == NULL) {
        return;
    }
    count = KV_MIN(count, (int64_t)o->count);
    g.begin = g.is_reverse ? o->count - (uint32_t)count : 0;
    g.end = g.begin + (uint32_t)count;
    range_reply(r, o, &g, a.count == 3 && r->out.is_3);
    range_remove(r, k, &g, a.v[0]);
}

/* ---- several sets ---- */

struct mix {
    uint32_t sets;
    uint32_t weights; /* The argument index of the first weight; 0 if all are 1. */
    char how;         /* 'u' sum, 'i' min, 'a' max: the second letter. */
};

static bool is_aggregate(struct kv_bytes word)
{
    return resp_is(word, "sum") || resp_is(word, "min") || resp_is(word, "max");
}

static bool mix_read(struct eval *r, struct resp_args a, struct mix *o)
{
    bool ok;
    int64_t sets;

    if (!eval_int(r, a.v[2], &sets)) {
        return false;
    }
    if (sets < 1) {
        resp_error(r->out, "ERR at least 1 input key is needed for '%s' command",
                   eval_command_find(a.v[0])->name);
        return false;
    }
    ok = sets <= a.count - 3;
    *o = (struct mix){.sets = (uint32_t)sets, .how = 'u'};
    for (uint32_t i = 3 + o->sets; ok && i < a.count; i++) {
        if (resp_is(a.v[i], "weights") && o->sets < a.count - i) {
            o->weights = i + 1;
            i += o->sets;
        } else if (resp_is(a.v[i], "aggregate") && i + 1 < a.count &&
                   is_aggregate(a.v[i + 1])) {
            i++;
            o->how = (char)(a.v[i].data[1] | 0x20);
        } else {
            ok = false;
        }
    }
    if (!ok) {
        eval_refuse(r, EVAL_SYNTAX_ERROR);
    }
    return ok;
}

/* As in Redis, 0 replaces the NaN of 0 * inf or inf - inf. */
static double zero_if_nan(double score)
{
    return isnan(score) ? 0 : score;
}

static double aggregate(char how, double a, double b)
{
    if (how == 'u') {
        return zero_if_nan(a + b);
    }
    return how == 'i' ? fmin(a, b) : fmax(a, b);
}

/* Aggregates `from` into `result`. Without `adds`, updates only existing members. */
static void store_take(struct object *result, struct object *from, double weight,
                       char how, bool adds)
{
    struct member **list = object_list(from);

    for (uint32_t i = 0; i < from->count; i++) {
        struct member *old = object_find(result, list[i]->named.name);
        double score = from->type == OBJECT_SET ? 1 : list[i]->score;

        score = zero_if_nan(weight * score);
        if (old != NULL) {
            score = aggregate(how, score, old->score);
        }
        if (old != NULL || adds) {
            object_set(
                result, old,
                (struct member){.named.name = list[i]->named.name, .score = score});
        }
    }
}

static void store_intersect(struct object *result, struct object *other)
{
    struct member **list = object_list(result);

    for (uint32_t i = 0, count = result->count; i < count; i++) {
        if (object_find(other, list[i]->named.name) == NULL) {
            object_remove(result, list[i]);
        }
    }
}

/* Returns the members of a source key, which may be a set or a sorted set. */
static struct object *source_find(struct eval *r, struct kv_bytes name)
{
    const struct eval_key *k = eval_key(r, name);
    enum object_type type;

    if (k == NULL) {
        return NULL;
    }
    type = eval_key_type(r, k);
    return eval_object(r, name, type == OBJECT_SET ? OBJECT_SET : OBJECT_ZSET, NULL);
}

/* ZUNIONSTORE, ZINTERSTORE */
void eval_cmd_zstore(struct eval *r, struct resp_args a)
{
    bool unites = resp_is(a.v[0], "zunionstore");
    struct mix opt;
    struct object *result;

    if (!mix_read(r, a, &opt)) {
        return;
    }
    result = eval_object_new(r, OBJECT_ZSET);
    if (result == NULL) {
        return;
    }
    for (uint32_t i = 0; i < opt.sets; i++) {
        struct object *from;
        double weight = 1;

        if (opt.weights != 0 && !resp_parse_double(a.v[opt.weights + i], &weight)) {
            eval_refuse(r, "ERR weight value is not a float");
            return;
        }
        if (!eval_spend(r, 0)) {
            return;
        }
        from = source_find(r, a.v[3 + i]);
        if (from == NULL) {
            return;
        }
        store_take(result, from, weight, opt.how, unites || i == 0);
        if (!unites) {
            store_intersect(result, from);
        }
    }
    resp_int(r->out, result->count);
    eval_object_store(r, a, result);
}
