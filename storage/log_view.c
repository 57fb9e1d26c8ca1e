/* storage/log_view.c - opens a stopped node's log without writing to it. */
#include "storage/log_view.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>

#include "common/base/err.h"
#include "storage/lmdb_check.h"
#include "storage/lmdb_store.h"
#include "storage/meta.h"
#include "storage/store_verify.h"

struct log_view {
    int dir_fd; /* Holds the directory's lock. */
    struct ballast ballast;
    struct disklog log;
    struct store_identity identity;
    bool has_notes; /* log/notes is current. */
};

static void identity_read(struct log_view *v)
{
    uint8_t record[META_IDENTITY_BYTES_MAX];
    uint32_t bytes = log_index_identity(&v->log.index, record);
    int rc = meta_identity_decode(kv_bytes(record, bytes), &v->identity);

    if (rc != 0) {
        v->identity.node = 0; /* The entries can be read without it. */
        return;
    }
    v->has_notes = meta_identity_has_flag(kv_bytes(record, bytes));
}

static int files_open(struct log_view *v, const char *dir, uint32_t groups_max,
                      char out_why[LOG_VIEW_WHY_BYTES])
{
    const struct disklog_options o = {.dir_fd = v->dir_fd,
                                      .dir = dir,
                                      .groups_max = groups_max,
                                      .ballast = &v->ballast,
                                      .is_read_only = true};
    struct verify_report report;
    const char *reason = "";
    int rc;

    /* LMDB may crash or loop on a damaged page, so the pages are checked first. */
    store_verify(dir, groups_max, VERIFY_LOG, &report);
    if (report.log.result != VERIFY_SOUND) {
        (void)snprintf(out_why, LOG_VIEW_WHY_BYTES, "%s", report.log.text);
        return report.log.result == VERIFY_DAMAGED || report.log.result == VERIFY_LOST
                   ? KV_EDAMAGED
                   : KV_EFORMAT;
    }
    rc = disklog_inspect(&v->log, &o, &reason);
    if (rc != 0) {
        (void)snprintf(out_why, LOG_VIEW_WHY_BYTES, "log: %s",
                       reason[0] != 0 ? reason : kv_err_text(rc));
        return rc == KV_EDAMAGED || rc == KV_ELOST ? KV_EDAMAGED : KV_EFORMAT;
    }
    identity_read(v);
    return 0;
}

static int directory_lock(struct log_view *v, const char *dir)
{
    v->dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (v->dir_fd < 0) {
        return KV_ENOTFOUND;
    }
    if (flock(v->dir_fd, LOCK_SH | LOCK_NB) != 0) {
        return KV_EEXIST;
    }
    return store_verify_has_store(v->dir_fd) ? 0 : KV_ENOTFOUND;
}

int log_view_open(const char *dir, uint32_t groups_max, struct log_view **out,
                  char out_why[LOG_VIEW_WHY_BYTES])
{
    struct log_view *v = kv_mem_zalloc(sizeof *v);
    int rc;

    if (v == NULL) {
        return KV_ENOMEM;
    }
    v->ballast.fd = -1;
    rc = directory_lock(v, dir);
    if (rc == 0) {
        rc = files_open(v, dir, groups_max, out_why);
    }
    if (rc != 0) {
        log_view_close(v);
        return rc;
    }
    *out = v;
    return 0;
}

void log_view_close(struct log_view *v)
{
    disklog_close(&v->log);
    if (v->dir_fd >= 0) {
        (void)close(v->dir_fd);
    }
    kv_mem_free(v);
}

uint32_t log_view_node(const struct log_view *v)
{
    return v->identity.node;
}

void log_view_head(struct log_view *v, group_id group, struct log_state *out)
{
    KV_ASSERT(group < v->log.index.groups_max);
    (void)log_index_head(&v->log.index, group, out);
}

int log_view_entry(struct log_view *v, group_id group, raft_index index,
                   struct raft_entry *out)
{
    struct log_found found;
    int rc;

    log_reader_end(&v->log.loop);
    rc = disklog_find(&v->log, &v->log.loop, group, index, &found);
    if (rc == 0) {
        *out = found.entry;
    }
    return rc;
}

struct checkpoint_search {
    group_id group;
    struct state_meta meta;
    bool is_damaged;
    bool is_of_log; /* The state has the log's incarnation. */
    uint64_t incarnation;
};

static bool checkpoint_visit(void *ctx, uint32_t database, struct kv_bytes key,
                             struct kv_bytes value)
{
    struct checkpoint_search *s = ctx;
    struct store_identity identity;
    uint32_t generation;
    int rc;

    if (database == STATE_GROUPS && key.len == sizeof s->group &&
        kv_get_u32be(key.data) == s->group) {
        rc = meta_state_decode(s->group, value, &s->meta, &generation);
        s->is_damaged = rc != 0;
    } else if (database == STATE_NODE &&
               kv_bytes_equal(key, kv_bytes_str("identity"))) {
        rc = meta_identity_decode(value, &identity);
        s->is_of_log = rc == 0 && identity.incarnation == s->incarnation;
    }
    return true;
}

bool log_view_checkpoint(const struct log_view *v, group_id group,
                         struct state_meta *out)
{
    struct checkpoint_search s = {.group = group,
                                  .incarnation = v->identity.incarnation};
    struct lmdb_check c = {.databases = {"groups", "rows", "node"},
                           .is_brief = true,
                           .visit = checkpoint_visit,
                           .ctx = &s};
    int rc;

    c.fd = openat(v->dir_fd, "state/data.mdb", O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (c.fd < 0) {
        return false;
    }
    rc = lmdb_check_file(&c);
    (void)close(c.fd);
    if (rc != 0 || s.is_damaged || !s.is_of_log) {
        return false;
    }
    *out = s.meta;
    return true;
}

bool log_view_note(const struct log_view *v, const char *name, struct arena *arena,
                   struct kv_bytes *out)
{
    return v->has_notes && notes_copy_inspect(v->dir_fd, v->identity.incarnation, name,
                                              arena, out) == 0;
}
