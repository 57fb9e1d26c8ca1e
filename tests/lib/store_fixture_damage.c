/* tests/lib/store_fixture_damage.c - compares a damaged store with an intact one. */
#include "tests/lib/store_fixture.h"

#include <signal.h>
#include <sys/resource.h>
#include <sys/wait.h>

#include "common/base/hash.h"
#include "storage/journal.h"
#include "tests/lib/fault_script.h"

enum {
    DAMAGE_KEYS = 700,
    META_TXN_AT = 144,  /* In LMDB's meta page. */
    TRACK_COMMITS = 64, /* So few change no block twice. */
    CHILD_RIGHT = 0,    /* Every read returned the right data. */
    CHILD_ERROR = 10,   /* Some reads failed; none returned wrong data. */
    CHILD_REFUSED = 11, /* The store did not open. */
    CHILD_WRONG = 12,
};

static void record(struct damage_reads *a, int rc, const void *data, size_t len)
{
    assert_true(a->count < DAMAGE_READS_MAX);
    a->list[a->count].rc = rc;
    a->list[a->count++].hash = rc == 0 ? kv_hash64(data, len) : 0;
}

/* Hashes field by field, because the padding is undefined. */
static void record_meta(struct damage_reads *a, int rc, const struct raft_meta *m)
{
    const uint64_t words[] = {m->pos.index,     m->pos.term, (uint64_t)m->type,
                              m->payload_bytes, m->time_ms,  m->hash};

    record(a, rc, words, sizeof words);
}

static void record_head(struct damage_reads *a, int rc, const struct log_state *h)
{
    const uint64_t words[] = {h->term,           h->vote,          h->commit_hint,
                              h->base.pos.index, h->base.pos.term, h->base.hash,
                              h->base.time_ms};

    record(a, rc, words, sizeof words);
    record_meta(a, rc, &h->last);
}

static void read_log(struct store *s, group_id g, struct damage_reads *a)
{
    const struct log_state *h = &a->heads[g];
    struct log_state now = {0};
    int rc = s->ops->log_load(s, g, &now);

    record_head(a, rc, &now);
    for (raft_index i = h->base.pos.index + 1; i <= h->last.pos.index; i++) {
        struct kv_bytes *records = NULL;
        struct raft_meta meta = {0};
        struct arena arena;
        uint32_t count = 0;

        arena_init(&arena, 4096, 0);
        rc = s->ops->log_read(s, g, i, i + 1, 1, &arena, &records, &count);
        record(a, rc, rc == 0 ? records[0].data : NULL, rc == 0 ? records[0].len : 0);
        arena_close(&arena);
        rc = s->ops->log_meta(s, g, i, &meta);
        record_meta(a, rc, &meta);
    }
}

static void read_state(struct store *s, group_id g, struct damage_reads *a)
{
    static const uint8_t kinds[] = {ROW_KV, ROW_RECEIPT};
    struct state_meta meta = {0};
    struct row *rows = NULL;
    uint32_t count = 0;
    uint64_t hash = 0;
    struct arena arena;
    int rc = s->ops->state_load(s, g, &meta);

    record(a, rc, &meta, sizeof meta);
    arena_init(&arena, 4096, 0);
    for (uint32_t i = 0; i < DAMAGE_KEYS; i++) {
        char key[24];
        struct row row = {0};
        uint8_t kind = i % 5 == 0 ? ROW_RECEIPT : ROW_KV;

        snprintf(key, sizeof key, "key-%04u", i);
        rc = s->ops->state_get(s, g, kind, kv_bytes_str(key), &arena, &row);
        hash = rc == 0 ? row_hash(&row) : 0;
        record(a, rc, &hash, sizeof hash);
    }
    for (size_t k = 0; k < KV_ARRAY_COUNT(kinds); k++) {
        rc = s->ops->state_range(
            s,
            &(struct store_span){
                .group = g, .kind = kinds[k], .rows_max = 10000, .bytes_max = SIZE_MAX},
            &arena, &rows, &count);
        hash = 0;
        for (uint32_t i = 0; rc == 0 && i < count; i++) {
            uint64_t one = row_hash(&rows[i]);

            hash = kv_hash64_seed(&one, sizeof one, hash);
        }
        record(a, rc, &hash, sizeof hash);
    }
    arena_close(&arena);
}

static void read_all(struct store *s, struct damage_reads *a)
{
    struct store_identity id = {0};
    int rc = s->ops->identity_load(s, &id);

    id.boots = 0;
    record(a, rc, &id, sizeof id);
    for (group_id g = 0; g < DAMAGE_GROUPS; g++) {
        read_log(s, g, a);
        read_state(s, g, a);
    }
}

static bool is_damage_error(int rc)
{
    return rc == KV_EDAMAGED || rc == KV_EFORMAT || rc == KV_EIO || rc == KV_ENOMEM ||
           rc == KV_ECORRUPT;
}

int damage_file_open(const struct damage *d, const char *name)
{
    char path[2 * STORE_DIR_BYTES];
    int fd;

    snprintf(path, sizeof path, "%s/%s", d->dir, name);
    fd = open(path, O_RDWR);
    assert_true(fd >= 0);
    return fd;
}

void damage_block(const struct damage *d, const char *name, off_t block, uint64_t bit)
{
    uint8_t data[DAMAGE_BLOCK_BYTES];
    int fd = damage_file_open(d, name);

    assert_int_equal(pread(fd, data, sizeof data, block * DAMAGE_BLOCK_BYTES),
                     sizeof data);
    if (bit == UINT64_MAX) {
        memset(data, 0, sizeof data);
    } else {
        data[bit / 8] ^= (uint8_t)(1U << bit % 8);
    }
    assert_int_equal(pwrite(fd, data, sizeof data, block * DAMAGE_BLOCK_BYTES),
                     sizeof data);
    close(fd);
}

/* Returns true if one pass of the scrubber completes and reports the group. */
static bool scrub_reports(struct store *s, group_id group)
{
    struct store_scrub scrub = {0};
    bool found = false;

    for (int calls = 0; scrub.round == 0; calls++) {
        if (s->ops->scrub(s, 700, &scrub) != 0 || calls == 10000) {
            return false;
        }
        found |= scrub.found && scrub.damage.in_state && scrub.damage.group == group;
    }
    return found;
}

static int child_run(const struct damage *d)
{
    static struct damage_reads got;
    struct store *s;
    bool error = false;

    if (store_dir_open(d->dir, &s) != 0) {
        return CHILD_REFUSED;
    }
    if (d->later != NULL) {
        damage_block(d, d->later, d->later_block, d->later_bit);
    }
    memcpy(got.heads, d->want.heads, sizeof got.heads);
    read_all(s, &got);
    for (size_t i = 0; i < d->want.count; i++) {
        if (got.list[i].rc == d->want.list[i].rc &&
            got.list[i].hash == d->want.list[i].hash) {
            continue;
        }
        if (!is_damage_error(got.list[i].rc)) {
            return CHILD_WRONG;
        }
        error = true;
    }
    if (error && d->later != NULL && !scrub_reports(s, d->later_group)) {
        return CHILD_WRONG;
    }
    s->ops->close(s);
    return error ? CHILD_ERROR : CHILD_RIGHT;
}

void damage_check(struct damage *d, const char *what)
{
    pid_t pid;
    int status;

    fflush(NULL);
    pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        static const int deadly[] = {SIGSEGV, SIGBUS, SIGABRT, SIGFPE, SIGILL};
        struct sigaction plain = {.sa_handler = SIG_DFL};
        struct rlimit none = {0, 0};
        int null = open("/dev/null", O_WRONLY);

        for (size_t i = 0; i < KV_ARRAY_COUNT(deadly); i++) {
            (void)sigaction(deadly[i], &plain, NULL); /* cmocka has handlers. */
        }
        (void)setrlimit(RLIMIT_CORE, &none);
        (void)dup2(null, STDERR_FILENO);
        /* A damaged tree can cause an endless loop. */
        (void)setrlimit(RLIMIT_CPU, &(struct rlimit){20, 20});
        (void)alarm(300);
        _exit(child_run(d));
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    if (!WIFEXITED(status)) {
        d->died++;
    } else if (WEXITSTATUS(status) == CHILD_RIGHT) {
        d->right++;
    } else if (WEXITSTATUS(status) == CHILD_ERROR) {
        d->errors++;
    } else if (WEXITSTATUS(status) == CHILD_REFUSED) {
        d->refused++;
    } else if (WEXITSTATUS(status) == CHILD_WRONG) {
        d->wrong++;
        if (d->note[0] == 0) {
            snprintf(d->note, sizeof d->note, "%s", what);
        }
    } else {
        d->died++; /* A sanitizer report or an LMDB assertion. */
    }
}

void damage_restore(struct damage *d)
{
    store_dir_remove(d->dir);
    store_dir_copy(d->whole, d->dir);
}

/* ---- previous bytes ---- */

/* `version` is "" for the previous bytes of a file's blocks, or ".now". */
static int history_open(const struct damage *d, const char *name, const char *version)
{
    char path[2 * STORE_DIR_BYTES];
    const char *file = strncmp(name, "log/", 4) == 0 ? "log" : "state";
    int fd;

    snprintf(path, sizeof path, "%s/%s%s", d->previous,
             strstr(name, ".journal") != NULL ? "journal" : file, version);
    fd = open(path, O_RDWR | O_CREAT, 0600);
    assert_true(fd >= 0);
    return fd;
}

/* Returns false, with zeros, beyond the end of the file. */
static bool block_read(int fd, off_t block, uint8_t out[DAMAGE_BLOCK_BYTES])
{
    memset(out, 0, DAMAGE_BLOCK_BYTES);
    return pread(fd, out, DAMAGE_BLOCK_BYTES, block * DAMAGE_BLOCK_BYTES) > 0;
}

static void block_write(int fd, off_t block, const uint8_t *data)
{
    assert_int_equal(pwrite(fd, data, DAMAGE_BLOCK_BYTES, block * DAMAGE_BLOCK_BYTES),
                     DAMAGE_BLOCK_BYTES);
}

static void file_track(const struct damage *d, const char *name)
{
    uint8_t data[DAMAGE_BLOCK_BYTES], known[DAMAGE_BLOCK_BYTES];
    char path[2 * STORE_DIR_BYTES];
    int previous = history_open(d, name, ""), now = history_open(d, name, ".now");
    int fd;

    snprintf(path, sizeof path, "%s/%s", d->whole, name);
    fd = open(path, O_RDONLY);
    assert_true(fd >= 0);
    for (off_t block = 0; block_read(fd, block, data); block++) {
        (void)block_read(now, block, known);
        if (memcmp(data, known, sizeof data) != 0) {
            block_write(previous, block, known);
            block_write(now, block, data);
        }
    }
    close(fd);
    close(now);
    close(previous);
}

static void changes_track(const struct damage *d)
{
    if (d->previous[0] != 0) {
        file_track(d, store_dir_journal(d->whole));
        file_track(d, "log/data.mdb");
        file_track(d, "state/data.mdb");
    }
}

/* Is this a block of the journal's last commit, or the newer meta page of LMDB? */
static bool is_last_commit(int fd, const char *name, off_t block)
{
    const bool is_journal = strstr(name, ".journal") != NULL;
    const size_t at = is_journal ? JOURNAL_BODY_BYTES : META_TXN_AT;
    uint8_t data[DAMAGE_BLOCK_BYTES];
    uint64_t own;

    (void)block_read(fd, block, data);
    own = kv_get_u64le(data + at);
    for (off_t i = 0; (is_journal || i < 2) && block_read(fd, i, data); i++) {
        if (kv_get_u64le(data + at) > own) {
            return false;
        }
    }
    return is_journal || block < 2;
}

bool damage_block_revert(const struct damage *d, const char *name, off_t block)
{
    static const uint8_t zeros[DAMAGE_BLOCK_BYTES];
    uint8_t data[DAMAGE_BLOCK_BYTES];
    int previous = history_open(d, name, ""), fd = damage_file_open(d, name);
    bool is_reverted;

    (void)block_read(previous, block, data);
    is_reverted =
        memcmp(data, zeros, sizeof data) != 0 && !is_last_commit(fd, name, block);
    if (is_reverted) {
        block_write(fd, block, data);
    }
    close(fd);
    close(previous);
    return is_reverted;
}

/* ---- the intact store ---- */

static void terms_write(const struct damage *d, struct store *s, uint32_t commits)
{
    struct log_write w = {.group = 2, .store_hard = true, .urgent = true};
    struct log_state head = head_of(s, w.group);

    for (uint32_t i = 1; i <= commits; i++) {
        w.term = head.term + i;
        assert_int_equal(s->ops->log_write(s, &w, 1), 0);
        if (i % TRACK_COMMITS == 0) {
            changes_track(d);
        }
    }
    changes_track(d);
    sweep_all(s);
    changes_track(d);
}

static void whole_build(struct damage *d, uint32_t commits)
{
    struct store_options o = {.dir = d->whole,
                              .map_bytes = 64 * 1024 * 1024,
                              .reserve_bytes = 64 * 1024,
                              .journal_bytes = 2 * 1024 * 1024, /* Holds everything. */
                              .groups_max = STORE_DIR_GROUPS,
                              .incarnation_seed = 12345};
    struct fault_script script;
    struct store *s;
    char text[300];

    store_dir_make_fast(d->whole);
    store_dir_make_fast(d->dir);
    fault_script_open(&script);
    assert_int_equal(store_dir_open_as(&o, &s, text, sizeof text), 0);
    for (uint32_t i = 0; i < script.steps; i++) {
        assert_int_equal(fault_script_step(&script, s, i), 0);
        changes_track(d);
    }
    assert_int_equal(fault_script_fill(s, 2, 3, DAMAGE_KEYS - 20), 0);
    changes_track(d);
    terms_write(d, s, commits);
    for (group_id g = 0; g < DAMAGE_GROUPS; g++) {
        d->want.heads[g] = head_of(s, g);
    }
    read_all(s, &d->want);
    s->ops->close(s);
    fault_script_close(&script);
}

void damage_open(struct damage *d, uint32_t commits)
{
    *d = (struct damage){0};
    whole_build(d, commits);
}

void damage_open_tracked(struct damage *d, uint32_t commits)
{
    *d = (struct damage){0};
    store_dir_make_fast(d->previous);
    whole_build(d, commits);
}

void damage_close(struct damage *d)
{
    if (d->previous[0] != 0) {
        store_dir_remove(d->previous);
    }
    store_dir_remove(d->whole);
    store_dir_remove(d->dir);
}

bool damage_block_is_zero(const struct damage *d, const char *name, off_t block)
{
    uint8_t data[DAMAGE_BLOCK_BYTES] = {0};
    int fd = damage_file_open(d, name);
    ssize_t len = pread(fd, data, sizeof data, block * DAMAGE_BLOCK_BYTES);

    close(fd);
    return len <= 0 || (data[0] == 0 && memcmp(data, data + 1, sizeof data - 1) == 0);
}

off_t damage_blocks(const struct damage *d, const char *name)
{
    int fd = damage_file_open(d, name);
    struct stat st;

    assert_int_equal(fstat(fd, &st), 0);
    close(fd);
    return st.st_size / DAMAGE_BLOCK_BYTES;
}
