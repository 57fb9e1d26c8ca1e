/* storage/store_warm.c - tests and fetches the spans of a store: rows of the state, and
 * log entries in LMDB or in the journal. */
#include "common/base/err.h"
#include "common/base/step_size.h"
#include "storage/lmdb_store.h"
#include "storage/row.h"

enum {
    LOG_STEP_ENTRIES = 256, /* Whose places are copied at once. */
    SAMPLE_ROWS = 8,        /* Tested to decide whether a checkpoint reads ahead. */
};

/* ---- rows ---- */

/* Returns the generation to read, or 0 if there is none. */
static uint32_t generation_of(const struct lmdb_store *ls, group_id group)
{
    uint32_t generation;

    if (group >= ls->groups_max) {
        return 0;
    }
    generation = atomic_load(&ls->generations[group]);
    if (generation == 0 || generation == atomic_load(&ls->damaged[group])) {
        return 0;
    }
    return generation;
}

static struct lmdb_span rows_span(const struct lmdb_store *ls,
                                  const struct store_span *s,
                                  uint8_t room[STATE_KEY_BYTES_MAX])
{
    return (struct lmdb_span){
        .begin = lmdb_state_key(s->group, generation_of(ls, s->group), s->kind,
                                s->begin, room),
        .prefix_bytes = STATE_KEY_HEAD_BYTES,
        .end = s->end,
        .rows_max = s->rows_max,
        .bytes_max = s->bytes_max,
        .is_one = s->is_one,
        .value_bytes_max =
            s->value_bytes_max == 0 ? 0 : ROW_HEAD_BYTES + s->value_bytes_max,
        .keys_only = s->keys_only};
}

static bool rows_are_warm(struct lmdb_store *ls, const struct store_span *s,
                          uint64_t now_ms)
{
    uint8_t room[STATE_KEY_BYTES_MAX];
    struct lmdb_span span = rows_span(ls, s, room);
    bool is_warm = true;

    if (generation_of(ls, s->group) != 0 &&
        lmdb_read_begin(&ls->state, &ls->state_reader) == 0) {
        is_warm = lmdb_warm_has(&ls->state_warm, &ls->state, ls->state_reader.txn,
                                &span, now_ms);
    }
    lmdb_read_end(&ls->state_reader);
    return is_warm;
}

/* Single rows that are fetched together. */
struct points {
    const struct lmdb_store *ls;
    const struct store_span *spans[LMDB_WARM_KEYS_MAX];
    size_t count;
};

static struct kv_bytes point_key(const void *ctx, size_t at, uint8_t *room)
{
    const struct points *p = ctx;

    return rows_span(p->ls, p->spans[at], room).begin;
}

static void rows_warm(struct lmdb_store *ls, const struct store_span *first)
{
    struct lmdb_reader reader = {0};
    struct points points = {.ls = ls};
    uint8_t room[STATE_KEY_BYTES_MAX];

    if (lmdb_read_begin(&ls->state, &reader) != 0) {
        first = NULL;
    }
    for (const struct store_span *s = first; s != NULL; s = s->next) {
        bool has_rows = s->kind != STORE_SPAN_LOG && generation_of(ls, s->group) != 0;

        if (has_rows && s->is_one) {
            points.spans[points.count++] = s;
        } else if (has_rows) {
            struct lmdb_span span = rows_span(ls, s, room);

            (void)lmdb_warm_fetch(&ls->state, reader.txn, &span);
        }
        if (points.count == step_size(LMDB_WARM_KEYS_MAX) ||
            (s->next == NULL && points.count > 0)) {
            lmdb_warm_fetch_keys(&ls->state, reader.txn, point_key, &points,
                                 points.count);
            points.count = 0;
        }
    }
    lmdb_reader_close(&reader);
}

/* The rows of a checkpoint from some point on. */
struct delta_keys {
    group_id group;
    uint32_t generation;
    const struct row *rows;
};

static struct kv_bytes delta_key(const void *ctx, size_t at, uint8_t *room)
{
    const struct delta_keys *k = ctx;

    return lmdb_state_key(k->group, k->generation, k->rows[at].kind, k->rows[at].key,
                          room);
}

void store_warm_delta(struct lmdb_store *ls, group_id group, const struct row *rows,
                      size_t count, size_t at)
{
    struct delta_keys keys = {group, generation_of(ls, group), rows + at};
    struct lmdb_span span = {.rows_max = 1, .bytes_max = SIZE_MAX, .is_one = true};
    struct lmdb_reader reader = {0};
    uint8_t room[STATE_KEY_BYTES_MAX];
    bool is_warm = true;

    if (at % LMDB_WARM_KEYS_MAX != 0 || keys.generation == 0) {
        return;
    }
    count = KV_MIN(count - at, (size_t)LMDB_WARM_KEYS_MAX);
    if (count > SAMPLE_ROWS && lmdb_read_begin(&ls->state, &reader) == 0) {
        for (size_t i = 0; is_warm && i < SAMPLE_ROWS; i++) {
            span.begin = delta_key(&keys, i * count / SAMPLE_ROWS, room);
            is_warm = lmdb_warm_has(NULL, &ls->state, reader.txn, &span, 0);
        }
    }
    if (!is_warm) {
        lmdb_warm_fetch_keys(&ls->state, reader.txn, delta_key, &keys, count);
    }
    lmdb_reader_close(&reader);
}

/* ---- log entries ---- */

/* What is done with a span of the log. */
enum log_visit {
    LOG_TEST,
    LOG_REQUEST, /* Starts reading the journal. */
    LOG_FETCH,
};

/* Visits `count` entries that have left the journal. */
static bool log_rows_visit(struct lmdb_store *ls, const struct store_span *s,
                           raft_index index, uint32_t count, enum log_visit visit,
                           uint64_t now_ms)
{
    struct lmdb_env *e = &ls->log.rows.env;
    uint8_t room[LOG_ROWS_KEY_BYTES];
    struct lmdb_span span = log_rows_span(s->group, index, count, s->bytes_max, room);
    struct lmdb_reader own = {0};
    struct lmdb_reader *reader = visit == LOG_TEST ? &ls->log.loop.rows : &own;
    bool is_warm = true;

    span.keys_only = s->keys_only;
    if (count > 0 && visit != LOG_REQUEST && lmdb_read_begin(e, reader) == 0) {
        if (visit == LOG_TEST) {
            is_warm = lmdb_warm_has(&ls->log_warm, e, reader->txn, &span, now_ms);
        } else {
            (void)lmdb_warm_fetch(e, reader->txn, &span);
        }
    }
    lmdb_read_end(reader);
    lmdb_reader_close(&own);
    return is_warm;
}

/* Returns false if `visit` is LOG_TEST and a page is missing. A read also verifies the
 * entry before its first one. */
static bool log_visit(struct lmdb_store *ls, const struct store_span *s,
                      enum log_visit visit, uint64_t now_ms)
{
    struct log_place places[LOG_STEP_ENTRIES];
    struct journal_warm journal = {.waits = visit == LOG_FETCH};
    raft_index index = s->index - KV_MIN(s->index, (raft_index)1);
    raft_index end = s->index + s->rows_max;
    uint32_t rows_count = 0; /* Entries leave the journal in order. */
    size_t bytes = 0;
    bool is_warm = true;

    while (s->group < ls->groups_max && is_warm && index < end &&
           bytes < s->bytes_max) {
        uint64_t count = KV_MIN(end - index, (uint64_t)step_size(LOG_STEP_ENTRIES));
        struct log_state head;

        (void)log_index_get(&ls->log.index, s->group, index, index + count, &head,
                            places);
        end = KV_MIN(end, head.last.pos.index + 1);
        for (const struct log_place *p = places;
             p < places + count && is_warm && index < end && bytes < s->bytes_max;
             p++, index++) {
            if (p->commit == LOG_ROW || p->commit == LOG_LOST) {
                if (index >= s->index) {
                    rows_count++;
                }
            } else if (s->keys_only) {
                continue; /* The index in memory has the entry's size. */
            } else if (visit == LOG_REQUEST) {
                journal_file_request(&ls->log.journal, &journal, p->commit, p->offset,
                                     p->bytes);
            } else {
                is_warm = journal_file_is_warm(&ls->log.journal, &journal, p->commit,
                                               p->offset, p->bytes);
            }
            if (index >= s->index) {
                bytes += p->bytes;
            }
        }
    }
    if (!is_warm) {
        return false;
    }
    return log_rows_visit(ls, s, s->index, rows_count, visit, now_ms);
}

/* ---- store operations ---- */

int store_warm_open(struct lmdb_store *ls)
{
    int rc = lmdb_warm_open(&ls->state_warm, &ls->state);

    lmdb_warm_map_find(&ls->state);
    lmdb_warm_map_find(&ls->log.rows.env);
    if (rc != 0) {
        return rc;
    }
    return lmdb_warm_open(&ls->log_warm, &ls->log.rows.env);
}

bool store_span_is_warm(struct store *s, const struct store_span *span, uint64_t now_ms)
{
    if (span->kind == STORE_SPAN_LOG) {
        return log_visit(lmdb_store_of(s), span, LOG_TEST, now_ms);
    }
    return rows_are_warm(lmdb_store_of(s), span, now_ms);
}

void store_spans_warm(struct store *s, const struct store_span *first)
{
    struct lmdb_store *ls = lmdb_store_of(s);

    for (enum log_visit visit = LOG_REQUEST; visit <= LOG_FETCH; visit++) {
        for (const struct store_span *span = first; span != NULL; span = span->next) {
            if (span->kind == STORE_SPAN_LOG) {
                (void)log_visit(ls, span, visit, 0);
            }
        }
    }
    rows_warm(ls, first);
}

bool store_all_is_warm(struct store *s)
{
    struct lmdb_env *e = &lmdb_store_of(s)->state;
    struct lmdb_reader reader = {0};
    bool is_warm = false;

    if (lmdb_read_begin(e, &reader) == 0) {
        is_warm = lmdb_warm_has_all(e);
    }
    lmdb_reader_close(&reader);
    return is_warm;
}
