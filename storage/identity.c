/* storage/identity.c - who this node is; do log and state belong together?
 *
 * The identity lies in the log; the state's environment has a copy of the incarnation
 * alone. A directory is made in the order log (boots 0), state, log (boots
 * 1), so that afterwards each says whether the other one was lost.
 */
#include "common/base/err.h"
#include "storage/failpoint.h"
#include "storage/lmdb_store.h"
#include "storage/legacy/log_v1.h"
#include "storage/meta.h"

static const char identity_key[] = "identity";

/* 0; KV_ENOTFOUND; KV_EDAMAGED; others. */
static int log_read(struct lmdb_store *ls, struct store_identity *out)
{
    uint8_t record[META_IDENTITY_BYTES_MAX];
    uint32_t bytes = log_index_identity(&ls->log.index, record);

    return bytes == 0 ? KV_ENOTFOUND
                      : meta_identity_decode(kv_bytes(record, bytes), out);
}

static int log_store(struct lmdb_store *ls, const struct store_identity *id)
{
    uint8_t record[META_IDENTITY_BYTES_MAX];
    size_t bytes = meta_identity_encode(id, record);

    if (id->boots > 0) { /* Before the first boot, log/notes is not written yet. */
        meta_identity_flag_set(record, bytes);
    }
    return disklog_identity_save(&ls->log, kv_bytes(record, bytes));
}

static bool log_has_flag(struct lmdb_store *ls)
{
    uint8_t record[META_IDENTITY_BYTES_MAX];
    uint32_t bytes = log_index_identity(&ls->log.index, record);

    return meta_identity_has_flag(kv_bytes(record, bytes));
}

/* The same of the copy. */
static int copy_read(struct lmdb_store *ls, struct store_identity *out)
{
    uint8_t record[META_IDENTITY_BYTES_MAX];
    size_t bytes;
    int rc = node_row_get(ls, identity_key, record, sizeof record, &bytes);

    return rc != 0 ? rc : meta_identity_decode(kv_bytes(record, bytes), out);
}

static int copy_write(struct lmdb_store *ls, const struct store_identity *id)
{
    uint8_t record[META_IDENTITY_BYTES_MAX];

    return node_row_put(ls, identity_key,
                        kv_bytes(record, meta_identity_encode(id, record)));
}

int identity_load(struct store *s, struct store_identity *out)
{
    int rc = log_read(lmdb_store_of(s), out);

    return rc == KV_ENOTFOUND ? KV_EDAMAGED : rc; /* Opening has written it. */
}

int identity_save(struct store *s, const struct store_identity *id)
{
    int rc;

    KV_ASSERT(id->incarnation != 0);
    KV_ASSERT(id->boots != 0);
    rc = KV_FAILPOINT(identity_save);
    if (rc == 0) {
        rc = log_store(lmdb_store_of(s), id);
        (void)KV_FAILPOINT(identity_saved);
    }
    return rc;
}

int identity_open(struct lmdb_store *ls, uint64_t incarnation, const char **out_reason)
{
    struct store_identity id = {0};
    struct store_identity copy = {0};
    bool is_provisional = ls->rebuild.is_provisional;
    int rc = log_read(ls, &id);
    int rc_copy = copy_read(ls, &copy);

    if ((rc != 0 && rc != KV_ENOTFOUND) || (rc_copy != 0 && rc_copy != KV_ENOTFOUND)) {
        *out_reason = "the node's identity record is unreadable";
        return rc != 0 && rc != KV_ENOTFOUND ? rc : rc_copy;
    }
    if (rc == KV_ENOTFOUND && (rc_copy == 0 || is_provisional)) {
        *out_reason = "the log is missing, but the state exists";
        return KV_ELOST;
    }
    if (rc == 0 && id.boots > 0 && rc_copy == KV_ENOTFOUND && !is_provisional) {
        *out_reason = "the state is missing, but the log exists";
        return KV_ELOST;
    }
    if (rc == 0 && rc_copy == 0 && id.incarnation != copy.incarnation) {
        *out_reason = "the log and the state come from different data directories";
        return KV_ELOST;
    }
    if (rc == KV_ENOTFOUND) { /* A new directory. */
        id.incarnation = incarnation == 0 ? 1 : incarnation;
        rc = log_store(ls, &id);
        (void)KV_FAILPOINT(open_identity_log);
    }
    if (rc == 0 && rc_copy == KV_ENOTFOUND) {
        copy.incarnation = id.incarnation;
        rc = copy_write(ls, &copy);
        (void)KV_FAILPOINT(open_identity_state);
    }
    if (rc == 0) { /* Before counting the boot sets the flag. */
        rc = notes_copy_open(ls, id.incarnation, log_has_flag(ls), out_reason);
        ls->rebuild.notes_are_lost = ls->notes.is_partial;
    }
    if (rc == 0) { /* Before this start counts: log_v1_is_newer() compares that. */
        rc = log_v1_delete(ls->dir_fd);
    }
    if (rc == 0) {
        id.boots++;
        rc = log_store(ls, &id);
        rc = rc == KV_ENOSPACE && id.boots > 1 ? 0 : rc; /* Not counted, then. */
        (void)KV_FAILPOINT(open_boot);
    }
    return rc;
}
