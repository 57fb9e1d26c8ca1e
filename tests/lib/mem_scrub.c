/* tests/lib/mem_scrub.c - the incremental scrubber of the memory store. */
#include "tests/lib/mem_store_parts.h"

/* Checks the next record or row. Returns false at the end of the group. */
static bool scrub_one(struct mem_store *m, const struct mem_group *g, size_t *out_bytes,
                      bool *out_bad, raft_index *out_index)
{
    uint64_t at = m->scrub_at++;
    struct raft_meta meta;

    *out_index = 0;
    if (m->scrub_state) {
        if (at == g->rows.count && m->had_stale_rows) {
            *out_bad = !mem_rows_add_up(g);
            return true;
        }
        if (at >= g->rows.count) {
            return false;
        }
        *out_bad = !mem_rows_intact(g->rows.rows[at]);
        *out_bytes = g->rows.rows[at]->row.key.len + g->rows.rows[at]->row.value.len;
        return true;
    }
    if (at >= g->log.count) {
        return false;
    }
    *out_index = g->log.head.base.pos.index + 1 + at;
    *out_bad = mem_log_meta(&g->log, *out_index, &meta) != 0;
    *out_bytes = g->log.slots[g->log.begin + at].len;
    return true;
}

static void scrub_next_part(struct mem_store *m)
{
    m->scrub_at = 0;
    m->scrub_state = !m->scrub_state;
    if (!m->scrub_state) {
        m->scrub_group++;
    }
    if (m->scrub_group >= m->groups_end) {
        m->scrub_group = 0;
        m->scrub_rounds++;
    }
}

void mem_scrub_step(struct mem_store *m, size_t bytes, struct store_scrub *out)
{
    struct store_scrub done = {0};
    uint64_t round = m->scrub_rounds;

    while (done.bytes < bytes && m->scrub_rounds == round && !done.found) {
        const struct mem_group *g = m->groups[m->scrub_group];
        size_t size = 0;
        raft_index index;

        if (g == NULL || !scrub_one(m, g, &size, &done.found, &index)) {
            scrub_next_part(m);
            continue;
        }
        done.bytes += size;
        if (done.found) {
            done.damage = (struct store_damage){m->scrub_group, m->scrub_state, index};
        }
    }
    done.round = m->scrub_rounds;
    *out = done;
}
