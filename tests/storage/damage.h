/* tests/storage/damage.h - a small store, damaged in one place, and read by a child.
 *
 * Each answer of the child must be the right one or an error; a process that dies
 * inside LMDB counts as stopped.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_STORAGE_DAMAGE_H
#define KV_TESTS_STORAGE_DAMAGE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/base/step_size.h"
#include "common/base/prng.h"
#include "raft/record.h"
#include "storage/row.h"
#include "tests/lib/fault_script.h"
#include "tests/lib/log_damage.h"
#include "tests/lib/mem_store.h"
#include "tests/lib/store_dir.h"
#include "tests/lib/store_model.h"

enum {
    DAMAGE_GROUPS = MODEL_PRINT_GROUPS,
    DAMAGE_KEYS = 700,
    DAMAGE_ANSWERS_MAX = 8192,
    DAMAGE_BLOCK_BYTES = 4096,
    DAMAGE_FLIPS = STORE_DIR_SLOW ? 1 : 3, /* Per block. */
    CHILD_RIGHT = 0,                       /* Every answer was right. */
    CHILD_ERROR = 10,                      /* Some were errors, none was wrong. */
    CHILD_REFUSED = 11,                    /* It did not open. */
    CHILD_WRONG = 12,
};

/* ---- answers of a store ---- */

/* What a read gave: its code, and a hash of what it returned. */
struct answer {
    int rc;
    uint64_t hash;
};

struct answers {
    struct answer list[DAMAGE_ANSWERS_MAX];
    size_t count;
    struct log_state heads[DAMAGE_GROUPS]; /* Whose entries to ask for. */
};

static inline void answer(struct answers *a, int rc, const void *data, size_t len)
{
    assert_true(a->count < DAMAGE_ANSWERS_MAX);
    a->list[a->count++] = (struct answer){rc, rc == 0 ? kv_hash64(data, len) : 0};
}

/* Field by field: between fields lies whatever lay there before. */
static inline void answer_meta(struct answers *a, int rc, const struct raft_meta *m)
{
    const uint64_t words[] = {m->pos.index,     m->pos.term, (uint64_t)m->type,
                              m->payload_bytes, m->time_ms,  m->hash};

    answer(a, rc, words, sizeof words);
}

static inline void answer_head(struct answers *a, int rc, const struct log_state *h)
{
    const uint64_t words[] = {h->term,           h->vote,          h->commit_hint,
                              h->base.pos.index, h->base.pos.term, h->base.hash,
                              h->base.time_ms};

    answer(a, rc, words, sizeof words);
    answer_meta(a, rc, &h->last);
}

static inline void read_log(struct store *s, group_id g, struct answers *a)
{
    const struct log_state *h = &a->heads[g];
    struct log_state now = {0};
    int rc = s->ops->log_load(s, g, &now);

    answer_head(a, rc, &now);
    for (raft_index i = h->base.pos.index + 1; i <= h->last.pos.index; i++) {
        struct kv_bytes *records = NULL;
        struct raft_meta meta = {0};
        struct arena arena;
        uint32_t count = 0;

        arena_init(&arena, 4096, 0);
        rc = s->ops->log_read(s, g, i, i + 1, 1, &arena, &records, &count);
        answer(a, rc, rc == 0 ? records[0].data : NULL, rc == 0 ? records[0].len : 0);
        arena_close(&arena);
        rc = s->ops->log_meta(s, g, i, &meta);
        answer_meta(a, rc, &meta);
    }
}

static inline void read_state(struct store *s, group_id g, struct answers *a)
{
    struct state_meta meta = {0};
    struct row *rows = NULL;
    uint32_t count = 0;
    uint64_t hash = 0;
    struct arena arena;
    int rc = s->ops->state_load(s, g, &meta);

    answer(a, rc, &meta, sizeof meta);
    arena_init(&arena, 4096, 0);
    for (uint32_t i = 0; i < DAMAGE_KEYS; i++) {
        char key[24];
        struct row row = {0};
        uint8_t kind = i % 5 == 0 ? ROW_META : ROW_KV;

        snprintf(key, sizeof key, "key-%04u", i);
        rc = s->ops->state_get(s, g, kind, kv_bytes_str(key), &arena, &row);
        hash = rc == 0 ? row_hash(&row) : 0;
        answer(a, rc, &hash, sizeof hash);
    }
    for (unsigned kind = ROW_KV; kind <= ROW_META; kind++) {
        rc = s->ops->state_range(s, g, (uint8_t)kind, kv_bytes(NULL, 0),
                                 kv_bytes(NULL, 0), 10000, &arena, &rows, &count);
        hash = 0;
        for (uint32_t i = 0; rc == 0 && i < count; i++) {
            uint64_t one = row_hash(&rows[i]);

            hash = kv_hash64_seed(&one, sizeof one, hash);
        }
        answer(a, rc, &hash, sizeof hash);
    }
    arena_close(&arena);
}

static inline void read_all(struct store *s, struct answers *a)
{
    struct store_identity id = {0};
    int rc = s->ops->identity_load(s, &id);

    id.boots = 0;
    answer(a, rc, &id, sizeof id);
    for (group_id g = 0; g < DAMAGE_GROUPS; g++) {
        read_log(s, g, a);
        read_state(s, g, a);
    }
}

static inline bool is_honest_error(int rc)
{
    return rc == KV_EDAMAGED || rc == KV_EFORMAT || rc == KV_EIO || rc == KV_ENOMEM ||
           rc == KV_ECORRUPT;
}

/* ---- a damaged copy, read by a child ---- */

struct bench {
    char whole[STORE_DIR_BYTES]; /* Never changed. */
    char dir[STORE_DIR_BYTES];
    struct answers want;
    const char *later; /* Damaged by the child once the store is open; NULL: nothing. */
    off_t later_block;
    uint64_t later_bit;
    group_id later_group; /* Whose rows are there. */
    uint64_t right, errors, refused, died, wrong;
    char note[200];
};

static inline int file_open(const struct bench *b, const char *name)
{
    char path[2 * STORE_DIR_BYTES];
    int fd;

    snprintf(path, sizeof path, "%s/%s", b->dir, name);
    fd = open(path, O_RDWR);
    assert_true(fd >= 0);
    return fd;
}

/* Zeroes block `block`, or (bit != UINT64_MAX) flips that bit of it. */
static inline void block_damage(const struct bench *b, const char *name, off_t block,
                                uint64_t bit)
{
    uint8_t data[DAMAGE_BLOCK_BYTES];
    int fd = file_open(b, name);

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

/* One pass of the scrubber names the group, and comes to its end. */
static inline bool scrub_tells(struct store *s, group_id group)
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

static inline int child_run(const struct bench *b)
{
    static struct answers got;
    struct store *s;
    bool error = false;

    if (store_dir_open(b->dir, &s) != 0) {
        return CHILD_REFUSED;
    }
    if (b->later != NULL) {
        block_damage(b, b->later, b->later_block, b->later_bit);
    }
    memcpy(got.heads, b->want.heads, sizeof got.heads);
    read_all(s, &got);
    for (size_t i = 0; i < b->want.count; i++) {
        if (got.list[i].rc == b->want.list[i].rc &&
            got.list[i].hash == b->want.list[i].hash) {
            continue;
        }
        if (!is_honest_error(got.list[i].rc)) {
            return CHILD_WRONG;
        }
        error = true;
    }
    if (error && b->later != NULL && !scrub_tells(s, b->later_group)) {
        return CHILD_WRONG;
    }
    s->ops->close(s);
    return error ? CHILD_ERROR : CHILD_RIGHT;
}

/* Opens and reads the folder in a child; counts how it went. */
static inline void judge(struct bench *b, const char *what)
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
        (void)alarm(20); /* A loop in a damaged tree is a stop as well. */
        _exit(child_run(b));
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    if (!WIFEXITED(status)) {
        b->died++;
    } else if (WEXITSTATUS(status) == CHILD_RIGHT) {
        b->right++;
    } else if (WEXITSTATUS(status) == CHILD_ERROR) {
        b->errors++;
    } else if (WEXITSTATUS(status) == CHILD_REFUSED) {
        b->refused++;
    } else if (WEXITSTATUS(status) == CHILD_WRONG) {
        b->wrong++;
        if (b->note[0] == 0) {
            snprintf(b->note, sizeof b->note, "%s", what);
        }
    } else {
        b->died++; /* A sanitizer's report, an assertion of LMDB. */
    }
}

static inline void restore(struct bench *b)
{
    store_dir_remove(b->dir);
    store_dir_copy(b->whole, b->dir);
}

/* So many commits that change nothing but the term: what came before leaves the
 * journal. */
static inline void journal_turn(struct store *s, uint32_t commits)
{
    struct log_state head;
    struct log_write w = {.group = 2, .store_hard = true, .urgent = true};
    bool more = true;

    assert_int_equal(s->ops->log_load(s, w.group, &head), 0);
    for (uint32_t i = 1; i <= commits; i++) {
        w.term = head.term + i;
        assert_int_equal(s->ops->log_write(s, &w, 1), 0);
    }
    while (more) {
        assert_int_equal(s->ops->sweep(s, &more), 0);
    }
}

static inline void bench_open_old(struct bench *b, uint32_t commits)
{
    struct store_options o = {.dir = b->whole,
                              .map_bytes = 64 * 1024 * 1024,
                              .reserve_bytes = 64 * 1024,
                              .journal_bytes = 2 * 1024 * 1024, /* It has all. */
                              .groups_max = STORE_DIR_GROUPS,
                              .incarnation_seed = 12345};
    struct fault_script script;
    struct store *s;
    char text[300];

    *b = (struct bench){0};
    store_dir_make_fast(b->whole);
    store_dir_make_fast(b->dir);
    fault_script_open(&script);
    assert_int_equal(store_dir_open_as(&o, &s, text, sizeof text), 0);
    for (uint32_t i = 0; i < script.steps; i++) {
        assert_int_equal(fault_script_step(&script, s, i), 0);
    }
    assert_int_equal(fault_script_fill(s, 2, 3, DAMAGE_KEYS - 20), 0);
    journal_turn(s, commits);
    for (group_id g = 0; g < DAMAGE_GROUPS; g++) {
        assert_int_equal(s->ops->log_load(s, g, &b->want.heads[g]), 0);
    }
    read_all(s, &b->want);
    s->ops->close(s);
    fault_script_close(&script);
}

static inline void bench_open(struct bench *b)
{
    bench_open_old(b, 1);
}

static inline void bench_close(struct bench *b)
{
    store_dir_remove(b->whole);
    store_dir_remove(b->dir);
}

/* Is nothing in it but zeros? */
static inline bool block_is_unused(const struct bench *b, const char *name, off_t block)
{
    uint8_t data[DAMAGE_BLOCK_BYTES] = {0};
    int fd = file_open(b, name);
    ssize_t len = pread(fd, data, sizeof data, block * DAMAGE_BLOCK_BYTES);

    close(fd);
    return len <= 0 || (data[0] == 0 && memcmp(data, data + 1, sizeof data - 1) == 0);
}

static inline off_t blocks_of(const struct bench *b, const char *name)
{
    int fd = file_open(b, name);
    struct stat st;

    assert_int_equal(fstat(fd, &st), 0);
    close(fd);
    return st.st_size / DAMAGE_BLOCK_BYTES;
}

#endif
