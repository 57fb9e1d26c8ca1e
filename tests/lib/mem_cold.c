/* tests/lib/mem_cold.c - the memory store's page cache.
 *
 * Each row and log entry hashes to a page. After mem_store_cool(), one page of so many
 * is missing until it is fetched, or read anyway, which counts as a page fault. */
#include "common/base/hash.h"
#include "tests/lib/mem_store_parts.h"

/* What is done with the missing pages of a span. */
enum visit {
    VISIT_TEST,
    VISIT_LOAD,
};

/* Returns 1 if the page was missing. */
static uint32_t page_visit(struct mem_store *m, uint64_t seed, struct kv_bytes name,
                           enum visit visit)
{
    uint64_t page = kv_hash64_seed(name.data, name.len, seed) % MEM_PAGES;
    uint8_t *byte = &m->pages_loaded[page / 8];
    bool is_missing =
        (*byte >> page % 8 & 1) == 0 && (page + m->coolings) % m->cold_every == 0;

    *byte |= (uint8_t)((visit == VISIT_LOAD) << page % 8);
    return is_missing;
}

static uint32_t entries_visit(struct mem_store *m, const struct store_span *s,
                              enum visit visit)
{
    const struct mem_log *log = &mem_store_group(m, s->group)->log;
    struct kv_bytes record;
    uint32_t missing = 0;
    size_t bytes = 0;

    for (raft_index i = s->index; i < s->index + s->rows_max && bytes < s->bytes_max &&
                                  mem_log_record(log, i, &record) == 0;
         i++) {
        missing += page_visit(m, s->group, kv_bytes(&i, sizeof i), visit);
        bytes += record.len;
    }
    return missing;
}

/* A read also needs the row after those that it finds, or the end of the rows. */
static uint32_t rows_visit(struct mem_store *m, const struct store_span *s,
                           enum visit visit)
{
    const struct mem_rows *v = &mem_store_group(m, s->group)->rows;
    size_t at = mem_rows_seek(v, s->kind, s->begin), bytes = 0;
    uint32_t missing = 0;
    bool is_inside = true;

    for (uint32_t i = 0; is_inside && i < s->rows_max && bytes < s->bytes_max; i++) {
        const struct row *r = at + i < v->count ? &v->rows[at + i]->row : NULL;

        is_inside = r != NULL && r->kind == s->kind &&
                    (s->end.len == 0 || kv_bytes_compare(r->key, s->end) < 0);
        missing += page_visit(m, (uint64_t)s->group << 8 | s->kind,
                              is_inside ? r->key : kv_bytes_str(""), visit);
        bytes += is_inside ? r->value.len : 0;
    }
    return missing;
}

static uint32_t span_visit(struct mem_store *m, const struct store_span *s,
                           enum visit visit)
{
    if (m->cold_every == 0) {
        return 0;
    }
    return s->kind == STORE_SPAN_LOG ? entries_visit(m, s, visit)
                                     : rows_visit(m, s, visit);
}

void mem_cold_read(struct mem_store *m, const struct store_span *span)
{
    if (!m->is_observed && (span->group != 0 || span->kind == STORE_SPAN_LOG)) {
        m->page_faults += span_visit(m, span, VISIT_LOAD);
    }
}

bool mem_span_is_warm(struct store *s, const struct store_span *span, uint64_t now_ms)
{
    struct mem_store *m = (struct mem_store *)s;
    bool is_warm;

    (void)now_ms;
    KV_ASSERT(span->rows_max > 0 && span->bytes_max > 0);
    pthread_mutex_lock(&m->lock);
    is_warm = m->is_observed || span_visit(m, span, VISIT_TEST) == 0;
    pthread_mutex_unlock(&m->lock);
    return is_warm;
}

void mem_spans_warm(struct store *s, const struct store_span *first)
{
    struct mem_store *m = (struct mem_store *)s;

    pthread_mutex_lock(&m->lock);
    for (const struct store_span *span = first; span != NULL; span = span->next) {
        KV_ASSERT(span->rows_max > 0 && span->bytes_max > 0);
        m->pages_fetched += span_visit(m, span, VISIT_LOAD);
    }
    pthread_mutex_unlock(&m->lock);
}

bool mem_all_is_warm(struct store *s)
{
    return ((struct mem_store *)s)->cold_every == 0;
}

void mem_store_cool(struct mem_store *m, uint32_t nth)
{
    m->cold_every = nth;
    m->coolings++;
    memset(m->pages_loaded, 0, sizeof m->pages_loaded);
}

uint64_t mem_store_warmed(const struct mem_store *m)
{
    return m->pages_fetched;
}

uint64_t mem_store_page_faults(const struct mem_store *m)
{
    return m->page_faults;
}
