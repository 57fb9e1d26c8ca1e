/* storage/store_memory.c - reports the memory of the log, of LMDB and of their
 * indexes. */
#include "storage/store_memory.h"

#include "storage/lmdb_store.h"

enum {
    /* When it opens an environment, LMDB allocates a list of dirty pages and a list of
     * freed pages. A page takes 16 bytes in the first and 8 in the second. */
    LIST_BYTES_PER_PAGE = 24,
};

static void env_add(const struct lmdb_env *e, struct memory_usage *u)
{
    size_t kept_bytes = (size_t)atomic_load(&e->shared.kept_bytes);
    size_t listed =
        KV_MIN(kept_bytes / LMDB_PAGE_BYTES_MIN, (size_t)LMDB_DIRTY_PAGES_MAX);

    memory_add_bytes(u, MEMORY_LMDB, kept_bytes);
    u->untouched_bytes += (LMDB_DIRTY_PAGES_MAX - listed) * LIST_BYTES_PER_PAGE;
}

static void index_add(struct log_index *x, struct memory_usage *u)
{
    pthread_mutex_lock(&x->lock);
    memory_add(u, MEMORY_LOG_INDEX, x->groups);
    for (uint32_t i = 0; i < x->groups_max; i++) {
        memory_add(u, MEMORY_LOG_INDEX, x->groups[i].places);
    }
    pthread_mutex_unlock(&x->lock);
}

void store_memory_add(struct store *s, struct memory_usage *u)
{
    struct lmdb_store *ls = (struct lmdb_store *)s;

    env_add(&ls->state, u);
    env_add(&ls->log.rows.env, u);
    index_add(&ls->log.index, u);
    journal_file_memory_add(&ls->log.journal, u);
    memory_add_bytes(u, MEMORY_JOURNAL, ls->log.plan.out_first_bytes);
    memory_add(u, MEMORY_JOURNAL, ls->log.loop.bytes);
    memory_add(u, MEMORY_LOOKUP_TABLES, ls->found.places);
    memory_add(u, MEMORY_LOOKUP_TABLES, ls->state_warm.runs);
    memory_add(u, MEMORY_LOOKUP_TABLES, ls->log_warm.runs);
}
