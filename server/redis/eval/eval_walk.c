/* server/redis/eval/eval_walk.c - glob matching and key scans: one step of a front end
 * walk, or a page or a whole database inside a script or MULTI. */
#include <strings.h>

#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/base/step_size.h"
#include "server/apply/fields.h"
#include "server/redis/eval/eval_internal.h"

enum {
    WALK_ROWS = 1000,
    WALK_COUNT_DEFAULT = 10,
    WALK_PATTERN_BYTES_MAX = 1024,
    WALK_PAGE_WORK_ENOUGH = EVAL_WORK_MAX / 4 * 3,
    WALK_CURSOR_BITS = 46, /* Lua prints 14 digits of a number. */
};

/* ---- patterns ---- */

/* Returns true if `c` is in the character class at *io_at. Advances past the class. */
static bool class_has(struct kv_bytes p, size_t *io_at, uint8_t c)
{
    size_t at = *io_at;
    bool is_not = at < p.len && p.data[at] == '^', has = false;

    if (is_not) {
        at++;
    }
    for (; at < p.len && p.data[at] != ']'; at++) {
        uint8_t low = p.data[at], high = low;

        if (low == '\\' && at + 1 < p.len) {
            low = high = p.data[++at];
        } else if (at + 2 < p.len && p.data[at + 1] == '-') {
            at += 2;
            high = p.data[at];
        }
        has |= c >= KV_MIN(low, high) && c <= KV_MAX(low, high);
    }
    *io_at = KV_MIN(at + 1, p.len);
    return has != is_not;
}

static bool one_matches(struct kv_bytes p, size_t *io_at, uint8_t c)
{
    uint8_t first = p.data[(*io_at)++];

    if (first == '[') {
        return class_has(p, io_at, c);
    }
    if (first == '\\' && *io_at < p.len) {
        return p.data[(*io_at)++] == c;
    }
    return first == '?' || first == c;
}

/* Backtracks only to the last star, which can absorb whatever an earlier star could. */
bool eval_glob(struct kv_bytes pattern, struct kv_bytes text)
{
    size_t p = 0, t = 0, star_p = 0, star_t = 0;

    while (t < text.len) {
        if (p < pattern.len && pattern.data[p] == '*') {
            star_p = ++p;
            star_t = t;
        } else if (p < pattern.len && one_matches(pattern, &p, text.data[t])) {
            t++;
        } else if (star_p == 0) {
            return false;
        } else {
            p = star_p;
            t = ++star_t;
        }
    }
    while (p < pattern.len && pattern.data[p] == '*') {
        p++;
    }
    return p == pattern.len;
}

struct kv_bytes eval_glob_prefix(struct kv_bytes pattern, size_t most)
{
    size_t len = 0;

    while (len < KV_MIN(pattern.len, most) &&
           strchr("*?[\\", pattern.data[len]) == NULL) {
        len++;
    }
    return kv_bytes(pattern.data, len);
}

bool eval_scan_options(struct resp_args a, uint32_t first, struct resp_out out,
                       struct eval_scan *scan)
{
    int64_t count = WALK_COUNT_DEFAULT;
    const char *error = NULL;

    *scan = (struct eval_scan){.match = kv_bytes_str("*")};
    for (uint32_t i = first; i < a.count && error == NULL; i++) {
        bool has_value = i + 1 < a.count;

        if (has_value && resp_is(a.v[i], "match")) {
            scan->match = a.v[++i];
        } else if (has_value && resp_is(a.v[i], "type") && first == 2) {
            scan->type = a.v[++i];
        } else if (has_value && resp_is(a.v[i], "count")) {
            i++;
            if (!resp_parse_int(a.v[i], &count)) {
                error = EVAL_NOT_AN_INT;
            } else if (count < 1) {
                error = EVAL_SYNTAX_ERROR;
            }
        } else if (resp_is(a.v[i], "novalues") && resp_is(a.v[0], "hscan")) {
            scan->no_values = true;
        } else {
            error = EVAL_SYNTAX_ERROR;
        }
    }
    if (KV_MAX(scan->match.len, scan->type.len) > WALK_PATTERN_BYTES_MAX) {
        error = "ERR a pattern must have at most 1024 bytes";
    }
    if (error != NULL) {
        resp_error(out, "%s", error);
    }
    scan->count = (uint32_t)KV_MIN(count, (int64_t)INT32_MAX);
    return error == NULL;
}

static bool row_matches(struct eval *r, const struct eval_scan *scan,
                        struct kv_bytes name, struct kv_bytes value)
{
    const char *type = scan->type.len == 0 ? "" : eval_type_name(value);

    r->work += EVAL_WORK_ROW / 2 + value.len / 4 + scan->match.len * name.len;
    return strlen(type) == scan->type.len &&
           (scan->type.len == 0 ||
            strncasecmp(type, (const char *)scan->type.data, scan->type.len) == 0) &&
           eval_glob(scan->match, name);
}

static bool range_read(struct eval *r, struct eval_range *range)
{
    r->error = r->world->range(r->world->ctx, range, &r->arena);
    return r->error == 0;
}

/* Returns the smallest key after `key`, in the arena. */
static struct kv_bytes key_after(struct eval *r, struct kv_bytes key)
{
    uint8_t *next = eval_alloc(r, key.len + 1);

    if (next == NULL) {
        return key;
    }
    *fields_put_bytes(next, key) = 0;
    return kv_bytes(next, key.len + 1);
}

/* Returns where a range continues after the first `count` rows of its page. */
static struct kv_bytes range_next(struct eval *r, const struct eval_range *range,
                                  uint32_t count)
{
    if (count == 0) {
        return range->next;
    }
    return key_after(r, range->rows[count - 1].key);
}

/* ---- for the front end ---- */

/* kvd.keys BEGIN END COUNT PATTERN TYPE returns the matching names, the number of keys
 * examined, and the key to continue from (empty at the end). */
void eval_cmd_walk(struct eval *r, struct resp_args a)
{
    struct eval_range range = {.kind = ROW_KV, .begin = a.v[1], .end = a.v[2]};
    struct eval_scan scan = {.match = a.v[4], .type = a.v[5]};
    char space[EVAL_PREFIX_BYTES];
    size_t prefix = eval_prefix(r->header.db, space).len, mark = buf_mark(&r->replies);
    uint32_t examined = 0, found = 0;
    int64_t count;

    if (!eval_int(r, a.v[3], &count)) {
        return;
    }
    count = KV_MAX(count, (int64_t)1);
    range.rows_max = (uint32_t)KV_MIN(count, (int64_t)step_size(WALK_ROWS));
    if (!range_read(r, &range)) {
        return;
    }
    for (; examined < range.count &&
           (examined == 0 || r->work < 250 * step_size(EVAL_WORK_ENOUGH / 250));
         examined++) {
        const struct row *row = &range.rows[examined];
        size_t skip = KV_MIN(prefix, row->key.len);
        struct kv_bytes name = kv_bytes(row->key.data + skip, row->key.len - skip);

        if (row_matches(r, &scan, name, row->value)) {
            resp_bulk(r->out, name);
            found++;
        }
    }
    resp_int(r->out, examined);
    if (range.more || examined < range.count) {
        resp_bulk(r->out, range_next(r, &range, examined));
    } else {
        resp_bulk(r->out, kv_bytes(NULL, 0));
    }
    resp_list_before(r->out, mark, RESP_ARRAY, found + 2);
}

/* kvd.counts returns the group's approximate number of keys in each database, or an
 * empty list if it is not known. */
void eval_cmd_counts(struct eval *r, struct resp_args a)
{
    const struct eval_world *w = r->world;
    struct key_counts counts;
    bool is_known = w->key_counts != NULL && w->key_counts(w->ctx, &counts);

    _Static_assert((int)EVAL_DATABASES == (int)STORE_DATABASES, "a count per database");
    (void)a;
    if (!is_known) {
        resp_list(r->out, RESP_ARRAY, 0);
        return;
    }
    resp_list(r->out, RESP_ARRAY, EVAL_DATABASES);
    for (uint32_t db = 0; db < EVAL_DATABASES; db++) {
        resp_int(r->out, (int64_t)counts.keys[db]);
    }
}

/* ---- inside a script or MULTI ---- */

/* Sets `range` to the database's keys that begin with the pattern's literal prefix. */
static bool database_range(struct eval *r, struct kv_bytes match,
                           struct eval_range *range)
{
    uint8_t *begin = eval_alloc(r, 2 * (EVAL_PREFIX_BYTES + match.len)), *end;
    struct kv_bytes literal;
    size_t len;

    if (r->header.db == 0) {
        eval_fail(
            r,
            "CROSSSLOT in database 0 a script or MULTI can access only one slot, not "
            "all keys; use one of the databases 1 to 15");
    }
    if (begin == NULL || eval_has_failed(r)) {
        return false;
    }
    len = eval_prefix(r->header.db, (char *)begin).len;
    literal = eval_glob_prefix(match, KV_KEY_BYTES_MAX - len);
    end = fields_put_bytes(begin + len, literal);
    len += literal.len;
    *range = (struct eval_range){.kind = ROW_KV,
                                 .begin = kv_bytes(begin, len),
                                 .rows_max = step_size(WALK_ROWS),
                                 .more = true};
    memcpy(end, begin, len);
    while (end[len - 1] == UINT8_MAX) { /* The database's prefix stops the loop. */
        len--;
    }
    end[len - 1]++;
    range->end = kv_bytes(end, len);
    return true;
}

/* Loads every key of the database that may match into r->keys. */
static bool database_read(struct eval *r, struct kv_bytes match)
{
    struct eval_range range;

    if (!database_range(r, match, &range)) {
        return false;
    }
    while (range.more && eval_spend(r, 0)) {
        if (!range_read(r, &range)) {
            return false;
        }
        for (uint32_t i = 0; i < range.count && !eval_has_failed(r); i++) {
            (void)eval_row(r, ROW_KV, range.rows[i].key);
            r->work += range.rows[i].value.len / 4;
        }
        if (range.more) {
            range.begin = range_next(r, &range, range.count);
        }
    }
    return !eval_has_failed(r);
}

/* Returns a key's value if the scan tests types; otherwise saves the packing. */
static struct kv_bytes value_to_match(struct eval *r, const struct eval_scan *scan,
                                      struct eval_key *k)
{
    if (scan->type.len == 0) {
        return kv_bytes(NULL, 0);
    }
    return eval_key_value(r, k);
}

enum action {
    ACTION_LIST,
    ACTION_COUNT,
    ACTION_DELETE,
};

/* Returns how many keys match. */
static size_t database_each(struct eval *r, const struct eval_scan *scan,
                            enum action action)
{
    char space[EVAL_PREFIX_BYTES];
    size_t prefix = eval_prefix(r->header.db, space).len, count = 0;

    if (!database_read(r, scan->match)) {
        return 0;
    }
    for (struct eval_key *k = name_table_next(&r->keys, NULL);
         k != NULL && eval_spend(r, 0); k = name_table_next(&r->keys, &k->named)) {
        struct kv_bytes key = k->named.name, name;

        if (k->named.kind != ROW_KV || !k->exists || key.len < prefix ||
            !eval_may(r, action == ACTION_DELETE ? USER_DELETE : USER_READ, key)) {
            continue;
        }
        name = kv_bytes(key.data + prefix, key.len - prefix);
        if (!row_matches(r, scan, name, value_to_match(r, scan, k))) {
            continue;
        }
        count++;
        if (action == ACTION_LIST) {
            resp_bulk(r->out, name);
        } else if (action == ACTION_DELETE) {
            eval_key_del(r, k);
        }
    }
    return count;
}

static void database_list(struct eval *r, const struct eval_scan *scan)
{
    size_t mark = buf_mark(&r->replies);

    resp_list_before(r->out, mark, RESP_ARRAY, database_each(r, scan, ACTION_LIST));
}

void eval_cmd_keys(struct eval *r, struct resp_args a)
{
    struct kv_bytes words[] = {a.v[0], kv_bytes_str("match"), a.v[1]};
    struct eval_scan scan;

    if (eval_scan_options((struct resp_args){words, 3}, 1, r->out, &scan)) {
        database_list(r, &scan);
    }
}

/* ---- SCAN inside a script or MULTI ----
 *
 * Scripts convert cursors to numbers, which cannot hold a key. A cursor is therefore a
 * hash of the key to continue from, and r->cursors maps it to that key. Using a cursor
 * does not remove it, because an evaluation may be discarded and repeated. */

struct cursor {
    struct eval_cache_item item; /* Its kind is the database, its name `number`. */
    int64_t number;
    struct kv_bytes key;
};

static const struct cursor *cursor_find(struct eval *r, int64_t number)
{
    return eval_cache_find(&r->cursors, r->header.db, kv_bytes(&number, sizeof number));
}

static int64_t cursor_save(struct eval *r, struct kv_bytes key)
{
    uint64_t hash = kv_hash64_seed(key.data, key.len, r->cursors.items.seed);
    int64_t number = (int64_t)(hash >> (64 - WALK_CURSOR_BITS)) + 1;
    struct cursor *c;

    for (const struct cursor *old; (old = cursor_find(r, number)) != NULL; number++) {
        if (kv_bytes_equal(old->key, key)) {
            return number;
        }
    }
    c = kv_mem_zalloc(sizeof *c + key.len);
    if (c == NULL) {
        r->error = KV_ENOMEM;
        return 0;
    }
    (void)fields_put_bytes((uint8_t *)(c + 1), key);
    *c =
        (struct cursor){.item = {.named = {.kind = r->header.db,
                                           .name = kv_bytes(&c->number, sizeof number)},
                                 .bytes = sizeof *c + key.len},
                        .number = number,
                        .key = kv_bytes(c + 1, key.len)};
    eval_cache_add(&r->cursors, &c->item);
    return number;
}

/* Advances range->begin to a cursor's key. Returns false after writing an error. */
static bool cursor_seek(struct eval *r, struct kv_bytes text, struct eval_range *range)
{
    const struct cursor *c;
    int64_t number;

    if (!resp_parse_int(text, &number)) {
        eval_refuse(r, "ERR invalid cursor");
        return false;
    }
    c = cursor_find(r, number);
    /* The leader restarts an unknown scan. Any replica may evaluate a read-only batch,
     * so that a restart at each of them might never end. */
    if (c == NULL && number != 0 && !r->world->may_write) {
        eval_refuse(
            r, "ERR this node does not know the SCAN cursor; start again at 0, and "
               "use one connection or EVAL");
        return false;
    }
    if (c != NULL && kv_bytes_compare(c->key, range->begin) > 0) {
        r->error = arena_copy(&r->arena, c->key, &range->begin);
    }
    return r->error == 0;
}

/* Writes the name of a key if it matches and exists. With `is_changed` it considers
 * only keys that the batch has changed, otherwise only the others. */
static bool key_list(struct eval *r, const struct eval_scan *scan, struct kv_bytes key,
                     struct kv_bytes value, bool is_changed)
{
    char space[EVAL_PREFIX_BYTES];
    size_t prefix = eval_prefix(r->header.db, space).len;
    struct kv_bytes name = kv_bytes(key.data + prefix, key.len - prefix);
    const struct eval_key *k;

    if (!row_matches(r, scan, name, value)) {
        return false;
    }
    if (!eval_may(r, USER_READ, key)) {
        return false;
    }
    k = eval_row(r, ROW_KV, key);
    if (k == NULL || !k->exists || k->is_changed != is_changed) {
        return false;
    }
    resp_bulk(r->out, name);
    return true;
}

/* Writes the matches among about scan->count stored keys, and among the keys that the
 * batch has written between them. Returns their number and advances `range`. */
static size_t page_list(struct eval *r, const struct eval_scan *scan,
                        struct eval_range *range)
{
    uint64_t enough = r->work + WALK_PAGE_WORK_ENOUGH;
    struct kv_bytes begin = range->begin;
    size_t found = 0;

    for (uint32_t left = scan->count;
         range->more && left > 0 && r->work < enough && eval_spend(r, EVAL_WORK_ROW);
         left -= KV_MIN(left, range->count)) {
        range->rows_max = KV_MIN(range->rows_max, left);
        if (!range_read(r, range)) {
            return 0;
        }
        for (uint32_t i = 0; i < range->count && eval_spend(r, 0); i++) {
            if (key_list(r, scan, range->rows[i].key, range->rows[i].value, false)) {
                found++;
            }
            /* The page ends early, and the cursor continues after this row. */
            if (r->work >= enough && i + 1 < range->count) {
                range->count = i + 1;
                range->more = true;
            }
        }
        if (range->more) {
            range->begin = range_next(r, range, range->count);
        } else {
            range->begin = range->end;
        }
    }
    for (struct eval_key *k = r->changed; k != NULL && eval_spend(r, 2);
         k = k->next_changed) {
        if (k->exists && k->named.kind == ROW_KV &&
            kv_bytes_compare(k->named.name, begin) >= 0 &&
            kv_bytes_compare(k->named.name, range->begin) < 0) {
            if (key_list(r, scan, k->named.name, value_to_match(r, scan, k), true)) {
                found++;
            }
        }
    }
    return found;
}

void eval_cmd_scan(struct eval *r, struct resp_args a)
{
    size_t mark = buf_mark(&r->replies), found;
    char space[RESP_NUMBER_BYTES];
    struct eval_range range;
    struct eval_scan scan;
    struct kv_bytes names = {0};
    int64_t cursor = 0;

    if (!eval_scan_options(a, 2, r->out, &scan)) {
        return;
    }
    if (!database_range(r, scan.match, &range)) {
        return;
    }
    if (!cursor_seek(r, a.v[1], &range)) {
        return;
    }
    found = page_list(r, &scan, &range);
    if (eval_has_failed(r) || r->replies.error != 0) {
        return;
    }
    /* The cursor precedes the names in the reply, but is known only after them. */
    r->error = arena_copy(
        &r->arena, kv_bytes(r->replies.data + mark, r->replies.len - mark), &names);
    buf_rewind(&r->replies, mark);
    resp_list(r->out, RESP_ARRAY, 2);
    if (range.more) {
        cursor = cursor_save(r, range.begin);
    }
    resp_bulk(r->out, resp_print_int(cursor, space));
    resp_list(r->out, RESP_ARRAY, found);
    buf_append_bytes(&r->replies, names);
}

/* ---- DBSIZE and FLUSHDB inside a script or MULTI ---- */

void eval_cmd_dbsize(struct eval *r, struct resp_args a)
{
    struct eval_scan all = {.match = kv_bytes_str("*")};

    (void)a;
    resp_int(r->out, (int64_t)database_each(r, &all, ACTION_COUNT));
}

void eval_cmd_flushdb(struct eval *r, struct resp_args a)
{
    struct eval_scan all = {.match = kv_bytes_str("*")};

    (void)database_each(r, &all, ACTION_DELETE);
    eval_cmd_ok(r, a);
}
