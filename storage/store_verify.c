/* storage/store_verify.c - checks the structure and the records of log and state. */
#include "storage/store_verify.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/err.h"
#include "storage/file.h"
#include "storage/lmdb_check.h"
#include "storage/lmdb_store.h"
#include "storage/legacy/log_v1.h"
#include "storage/meta.h"

static const char log_file[] = "log/data.mdb";
static const char state_file[] = "state/data.mdb";

/* What the state holds of one group. */
struct stored_group {
    bool is_damaged;     /* Its record, or one of its rows. */
    uint32_t generation; /* 0: it has no readable record. */
    struct state_meta meta;
    struct row_sums sums;
};

struct verify {
    const char *dir;
    int dir_fd;
    unsigned parts;
    uint32_t groups_max;
    struct stored_group *groups; /* [groups_max] */
    bool has_groups;
    uint64_t incarnation; /* Of the state; 0: it has no identity. */
    struct verify_report report;
};

/* Keeps the first of the most severe findings. */
KV_PRINTF(3, 4)
static void found(struct verify_finding *f, enum verify_result result,
                  const char *format, ...)
{
    va_list args;

    if (result > f->result) {
        f->result = result;
        va_start(args, format);
        (void)vsnprintf(f->text, sizeof f->text, format, args);
        va_end(args);
    }
}

static enum verify_result result_of(int rc)
{
    if (rc == KV_EDAMAGED) {
        return VERIFY_DAMAGED;
    }
    if (rc == KV_EIO) {
        return VERIFY_UNREADABLE;
    }
    return rc == KV_ELOST ? VERIFY_LOST : VERIFY_UNKNOWN;
}

static void file_check(int dir_fd, const char *name, struct lmdb_check *c,
                       struct verify_finding *f)
{
    int rc;

    c->fd = openat(dir_fd, name, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (c->fd < 0) {
        found(f, errno == ENOENT ? VERIFY_LOST : VERIFY_UNKNOWN, "%s: %s", name,
              strerror(errno));
        return;
    }
    rc = lmdb_check_file(c);
    (void)close(c->fd);
    if (c->is_unreadable && name == log_file) {
        rc = KV_EIO;
    }
    if (rc != 0) {
        found(f, result_of(rc), "%s: %s", name, c->detail);
    }
}

/* ---- the state ---- */

static bool group_take(struct verify *v, struct kv_bytes key, struct kv_bytes value)
{
    group_id group;

    if (key.len != sizeof group) {
        return false;
    }
    v->has_groups = true;
    group = kv_get_u32be(key.data);
    if (group < v->groups_max) { /* The other records are key counts. */
        struct stored_group *g = &v->groups[group];

        g->is_damaged = meta_state_decode(group, value, &g->meta, &g->generation) != 0;
    }
    return true;
}

static bool row_take(struct verify *v, struct kv_bytes key, struct kv_bytes value)
{
    MDB_val whole = lmdb_val(key);
    struct kv_bytes row_key;
    uint32_t generation;
    group_id group;
    struct row row;
    uint8_t kind;

    if (!lmdb_state_key_split(&whole, &group, &generation, &kind, &row_key)) {
        return false;
    }
    /* Rows of other generations are never read again. */
    if ((v->parts & VERIFY_RECORDS) == 0 || group >= v->groups_max ||
        generation != v->groups[group].generation) {
        return true;
    }
    if (row_decode(group, kind, row_key, value, &row) == 0) {
        row_sums_add(&v->groups[group].sums, &row, 1);
    } else {
        v->groups[group].is_damaged = true;
    }
    return true;
}

static bool state_visit(void *ctx, uint32_t database, struct kv_bytes key,
                        struct kv_bytes value)
{
    struct verify *v = ctx;
    struct store_identity identity;
    int rc;

    if (database == STATE_GROUPS) {
        return group_take(v, key, value);
    }
    if (database == STATE_ROWS) {
        return row_take(v, key, value);
    }
    if (!kv_bytes_equal(key, kv_bytes_str("identity"))) {
        return true; /* A node can do without a damaged note. */
    }
    rc = meta_identity_decode(value, &identity);
    if (rc == KV_EFORMAT) {
        found(&v->report.state, VERIFY_UNKNOWN, "%s: %s", state_file, kv_err_text(rc));
    }
    v->incarnation = rc == 0 ? identity.incarnation : 0;
    return rc != KV_EDAMAGED;
}

static bool is_dropped(const struct stored_group *g)
{
    return g->meta.rows_count == STATE_ROWS_DROPPED;
}

static void state_check(struct verify *v)
{
    struct lmdb_check c = {
        .databases = {"groups", "rows", "node"}, .visit = state_visit, .ctx = v};
    struct verify_finding *f = &v->report.state;

    file_check(v->dir_fd, state_file, &c, f);
    if (f->result != VERIFY_SOUND) {
        return;
    }
    if (v->incarnation == 0 && v->has_groups) {
        found(f, VERIFY_DAMAGED, "%s: the node's identity is missing", state_file);
    } else if (v->incarnation == 0) {
        /* A start creates an empty file in the place of a missing one. */
        found(f, VERIFY_LOST, "%s: it holds no state", state_file);
    }
    for (group_id i = 0; (v->parts & VERIFY_RECORDS) != 0 && i < v->groups_max; i++) {
        const struct stored_group *g = &v->groups[i];

        if (g->is_damaged || (!is_dropped(g) && !row_sums_match(&g->sums, &g->meta))) {
            found(f, VERIFY_REPAIRABLE, "%s: rows of group %u are damaged or outdated",
                  state_file, (unsigned)i);
            v->report.needs_peer[i] = true;
        }
    }
}

/* ---- the log ---- */

static void entries_check(struct verify *v, struct disklog *log, group_id group,
                          const struct log_state *head)
{
    bool has_state = v->report.state.result <= VERIFY_REPAIRABLE;
    raft_index applied = has_state ? v->groups[group].meta.applied.pos.index : 0;

    for (raft_index i = head->base.pos.index + 1; i <= head->last.pos.index; i++) {
        size_t bytes;
        int rc = disklog_check(log, group, i, &bytes);

        if (rc != 0) {
            found(&v->report.log,
                  rc == KV_EDAMAGED ? VERIFY_REPAIRABLE : VERIFY_UNKNOWN,
                  "log: entry %llu of group %u: %s", (unsigned long long)i,
                  (unsigned)group, kv_err_text(rc));
        }
        /* An entry that the checkpoint covers is only compacted. */
        if (rc != 0 && i > applied) {
            v->report.needs_peer[group] = true;
            return;
        }
    }
}

/* The conditions of recover_group(). */
static void positions_check(struct verify *v, group_id group,
                            const struct log_state *head)
{
    const struct stored_group *g = &v->groups[group];
    raft_index applied = g->meta.applied.pos.index;

    if (g->meta.mark || (applied == 0 && (g->is_damaged || is_dropped(g)))) {
        return;
    }
    if (applied > head->last.pos.index) {
        found(&v->report.log, VERIFY_LOST, "log: group %u ends before its state",
              (unsigned)group);
    }
    /* A log is compacted only after a checkpoint, so the state has lost a commit. */
    if (applied < head->base.pos.index) {
        found(&v->report.state, VERIFY_DAMAGED,
              "%s: group %u is older than the start of its log", state_file,
              (unsigned)group);
    }
}

static void identities_check(struct verify *v, struct disklog *log)
{
    uint8_t record[META_IDENTITY_BYTES_MAX];
    uint32_t bytes = log_index_identity(&log->index, record);
    struct store_identity identity;
    int rc = meta_identity_decode(kv_bytes(record, bytes), &identity);

    if (rc != 0) {
        found(&v->report.log, bytes == 0 ? VERIFY_LOST : result_of(rc),
              "log: the node's identity is missing or unreadable");
        return;
    }
    v->report.node = identity.node;
    v->report.has_peers = identity.peers_count > 0;
    if (meta_identity_has_flag(kv_bytes(record, bytes))) {
        v->report.notes_incarnation = identity.incarnation;
    }
    if (v->incarnation != 0 && v->incarnation != identity.incarnation) {
        found(&v->report.state, VERIFY_LOST,
              "%s: it comes from another data directory than the log", state_file);
    }
}

static void journal_check(struct verify *v)
{
    struct ballast ballast = {.fd = -1};
    const struct disklog_options o = {.dir_fd = v->dir_fd,
                                      .dir = v->dir,
                                      .groups_max = v->groups_max,
                                      .ballast = &ballast,
                                      .is_read_only = true};
    struct disklog log = {0};
    const char *reason = "";
    int rc = disklog_inspect(&log, &o, &reason);
    bool is_comparable;

    if (rc != 0) {
        found(&v->report.log, result_of(rc), "log: %s",
              reason[0] != 0 ? reason : kv_err_text(rc));
    } else {
        identities_check(v, &log);
    }
    /* Positions can be compared only if both files are readable and of one node. */
    is_comparable = v->incarnation != 0 && v->report.log.result == VERIFY_SOUND &&
                    v->report.state.result <= VERIFY_REPAIRABLE;
    for (group_id group = 0; rc == 0 && group < v->groups_max; group++) {
        struct log_state head;

        (void)log_index_head(&log.index, group, &head);
        if (is_comparable) {
            positions_check(v, group, &head);
        }
        if ((v->parts & VERIFY_RECORDS) != 0) {
            entries_check(v, &log, group, &head);
        }
    }
    /* A damaged state is replayed from the logs that still start at index 1. */
    for (group_id group = 0; rc == 0 && group < v->groups_max; group++) {
        struct log_state head;

        (void)log_index_head(&log.index, group, &head);
        if (v->report.state.result == VERIFY_DAMAGED && head.base.pos.index > 0) {
            v->report.needs_peer[group] = true;
        }
    }
    if (rc == 0 && log.journal.disk.has_failed) {
        found(&v->report.log, VERIFY_UNREADABLE, "log: the journal cannot be read: %s",
              strerror(log.journal.disk.read_error));
    }
    disklog_close(&log);
}

/* Returns true if a start has yet to migrate the log. */
static bool log_is_v1(int dir_fd)
{
    int log_fd = openat(dir_fd, "log", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool is_v1;

    if (log_fd < 0) {
        return false;
    }
    is_v1 = faccessat(log_fd, "data.mdb", F_OK, 0) != 0 && log_v1_any(log_fd);
    (void)close(log_fd);
    return is_v1;
}

static void log_check(struct verify *v)
{
    struct lmdb_check c = {.databases = {"heads", "entries", "node"}};
    struct stat st;

    if (log_is_v1(v->dir_fd)) {
        found(&v->report.log, VERIFY_UNKNOWN,
              "log: it has the format of kvd 0.1.0, which the next start converts");
        return;
    }
    if (fstatat(v->dir_fd, log_file, &st, 0) == 0 && st.st_size == 0) {
        found(&v->report.log, VERIFY_DAMAGED, "%s: the file is empty", log_file);
        return;
    }
    file_check(v->dir_fd, log_file, &c, &v->report.log);
    if (v->report.log.result == VERIFY_SOUND && (v->parts & VERIFY_JOURNAL) != 0) {
        journal_check(v);
    }
}

/* ---- the child process ---- */

static void report_unknown(struct verify_report *out, const char *why)
{
    *out = (struct verify_report){0};
    found(&out->log, VERIFY_UNKNOWN, "log: %s", why);
    found(&out->state, VERIFY_UNKNOWN, "%s: %s", state_file, why);
}

_Noreturn static void child_main(struct verify *v, int to_parent)
{
    /* Otherwise it would keep the lock of a parent that was killed. */
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    v->groups = kv_mem_zalloc(v->groups_max * sizeof *v->groups);
    v->dir_fd = open(v->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (v->groups == NULL || v->dir_fd < 0) {
        report_unknown(&v->report, strerror(errno));
        v->parts = 0;
    }
    if ((v->parts & VERIFY_STATE) != 0) {
        state_check(v);
    }
    if ((v->parts & VERIFY_LOG) != 0) {
        log_check(v);
    }
    /* A write of up to PIPE_BUF bytes arrives whole or not at all. */
    _Static_assert(sizeof v->report <= PIPE_BUF, "one write");
    (void)!write(to_parent, &v->report, sizeof v->report);
    _exit(0);
}

void store_verify(const char *dir, uint32_t groups_max, unsigned parts,
                  struct verify_report *out)
{
    struct verify v = {.dir = dir, .parts = parts, .groups_max = groups_max};
    ssize_t got;
    pid_t child;
    int fds[2];

    KV_ASSERT(groups_max <= VERIFY_GROUPS_MAX);
    if (pipe2(fds, O_CLOEXEC) != 0) {
        report_unknown(out, strerror(errno));
        return;
    }
    child = fork();
    if (child == 0) {
        child_main(&v, fds[1]);
    }
    (void)close(fds[1]);
    do {
        got = read(fds[0], out, sizeof *out);
    } while (got < 0 && errno == EINTR);
    (void)close(fds[0]);
    while (child > 0 && waitpid(child, NULL, 0) < 0 && errno == EINTR) {
    }
    if (got != (ssize_t)sizeof *out) {
        report_unknown(out, child < 0 ? "the process for the check cannot be created"
                                      : "the process of the check was killed");
    }
}

int store_verify_all(const char *dir, uint32_t groups_max, struct verify_report *out)
{
    int dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rc = 0;

    if (dir_fd < 0) {
        return KV_ENOTFOUND;
    }
    if (flock(dir_fd, LOCK_SH | LOCK_NB) != 0) {
        rc = KV_EEXIST;
    } else if (!store_verify_has_store(dir_fd)) {
        rc = KV_ENOTFOUND;
    } else {
        store_verify(dir, groups_max, VERIFY_ALL, out);
    }
    (void)close(dir_fd);
    return rc;
}

bool store_verify_note_read(const char *dir, const struct verify_report *report,
                            const char *name, struct arena *arena, struct kv_bytes *out)
{
    int dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rc;

    if (dir_fd < 0) {
        return false;
    }
    rc = notes_copy_inspect(dir_fd, report->notes_incarnation, name, arena, out);
    (void)close(dir_fd);
    return rc == 0;
}

bool store_verify_has_store(int dir_fd)
{
    struct stat st;

    /* A crash during the first start may leave any bytes (storage/datadir.c). */
    if (fstatat(dir_fd, "NEW", &st, 0) == 0 && S_ISREG(st.st_mode) && st.st_size == 0) {
        return false;
    }
    return faccessat(dir_fd, log_file, F_OK, 0) == 0 ||
           faccessat(dir_fd, state_file, F_OK, 0) == 0;
}

bool store_verify_state_fails(int dir_fd)
{
    struct verify v = {.dir_fd = dir_fd};

    state_check(&v);
    return v.report.state.result == VERIFY_DAMAGED ||
           v.report.state.result == VERIFY_UNREADABLE;
}

bool store_verify_state_freelist(int dir_fd)
{
    struct lmdb_check c = {
        .fd = openat(dir_fd, state_file, O_RDONLY | O_NONBLOCK | O_CLOEXEC),
        .databases = {"groups", "rows", "node"}};
    bool is_current;

    if (c.fd < 0) {
        return false;
    }
    is_current = lmdb_check_freelist(&c);
    (void)close(c.fd);
    return is_current;
}
