/* tests/client/kvctl_desk.h - all that comes of a run of kvctl, as one text.
 *
 *   | hello             a line of stdout
 *   ! kvctl: ...        a line of stderr
 *   + prod/url 644 ...  a file that is new or has changed: its mode, and what it holds
 *   - prod/url          one that has gone
 *   = 2                 the status, unless it is 0; "= signal 2": it ends by that one
 *
 * Keys, certificates and authorities are numbered as they are first seen. The box's
 * folder reads BOX, the port of its server PORT1. A program that includes this has a
 * calendar that stands still, and its raise() only takes a note.
 *
 * Threads:  the test's.
 */
#ifndef KV_TESTS_CLIENT_KVCTL_DESK_H
#define KV_TESTS_CLIENT_KVCTL_DESK_H

#include "tests/client/kvctl_box.h"

#include <dirent.h>
#include <ftw.h>
#include <stdatomic.h>
#include <stdio_ext.h>
#include <sys/syscall.h>

#include "client/kvctl/core/context.h"
#include "client/kvctl/core/loop.h"
#include "common/tls/make.h"

#define TRANSCRIPT_DATE_MS UINT64_C(1900000000000) /* 2030-03-17 17:46:40 */

enum {
    FILES_MAX = 512,
    LINE_BYTES = 512,
    PEM_BYTES = 4096,
};

struct text {
    char bytes[OUT_MAX];
    size_t len;
};

struct file_list {
    char lines[FILES_MAX][LINE_BYTES];
    size_t count;
};

/* What was seen of PEM files, and of authorities. */
struct pem_table {
    char pem[FILES_MAX][PEM_BYTES];
    char label[FILES_MAX][LINE_BYTES / 2];
    uint8_t hashes[FILES_MAX][TLS_HASH_BYTES];
    uint32_t count, keys, certificates, authorities;
};

static struct pem_table pems;
static _Atomic uint64_t desk_now_ms = TRANSCRIPT_DATE_MS;
static int desk_raised;
static bool transcript_has_files;

/* ---- in front of the system ---- */

int desk_clock_gettime(clockid_t clock, struct timespec *out) __asm__("clock_gettime");
int desk_clock_gettime(clockid_t clock, struct timespec *out)
{
    uint64_t ms = desk_now_ms;

    if (clock != CLOCK_REALTIME) {
        return (int)syscall(SYS_clock_gettime, clock, out);
    }
    *out = (struct timespec){(time_t)(ms / 1000), (long)(ms % 1000) * 1000000};
    return 0;
}

time_t desk_time(time_t *out) __asm__("time");
time_t desk_time(time_t *out)
{
    time_t now = (time_t)(desk_now_ms / 1000);

    if (out != NULL) {
        *out = now;
    }
    return now;
}

int desk_raise(int number) __asm__("raise");
int desk_raise(int number)
{
    desk_raised = number;
    return 0;
}

/* ---- texts ---- */

static inline void text_add(struct text *t, const char *format, ...) KV_PRINTF(2, 3);
static inline void text_add(struct text *t, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    t->len += (size_t)vsnprintf(t->bytes + t->len, OUT_MAX - t->len, format, args);
    va_end(args);
    KV_ASSERT(t->len < OUT_MAX);
}

static inline void text_clear(struct text *t)
{
    t->len = 0;
    t->bytes[0] = '\0';
}

/* printf into one of a few buffers that are used in turn. */
static inline char *textf(const char *format, ...) KV_PRINTF(1, 2);
static inline char *textf(const char *format, ...)
{
    static char texts[16][OWN_MAX];
    static size_t next;
    char *out = texts[next++ % KV_ARRAY_COUNT(texts)];
    va_list args;

    va_start(args, format);
    assert_in_range(vsnprintf(out, OWN_MAX, format, args), 0, OWN_MAX - 1);
    va_end(args);
    return out;
}

static inline const char *repeated(char c, size_t count)
{
    return memset(textf("%*s", (int)count, ""), c, count);
}

static inline void text_replace(struct text *t, const char *from, const char *to)
{
    for (char *at = t->bytes; (at = strstr(at, from)) != NULL; at += strlen(to)) {
        t->len = t->len - strlen(from) + strlen(to);
        assert_true(t->len < OUT_MAX);
        memmove(at + strlen(to), at + strlen(from), strlen(at + strlen(from)) + 1);
        memcpy(at, to, strlen(to));
    }
}

/* Each line behind a mark; a \ stands where the last newline is missing. */
static inline void text_lines(struct text *t, char mark, const char *lines)
{
    while (*lines != '\0') {
        int len = (int)strcspn(lines, "\n");

        text_add(t, "%c%s%.*s%s\n", mark, len > 0 ? " " : "", len, lines,
                 lines[len] == '\0' ? "\\" : "");
        lines += len + (lines[len] != '\0');
    }
}

/* ---- files ---- */

/* Makes the folders above it, too. */
static inline void file_write(const char *path, const char *text)
{
    FILE *file;

    for (const char *at = path; (at = strchr(at + 1, '/')) != NULL;) {
        (void)mkdir(textf("%.*s", (int)(at - path), path), 0700);
    }
    file = fopen(path, "we");
    assert_non_null(file);
    (void)fputs(text, file);
    assert_int_equal(fclose(file), 0);
}

static inline int entry_remove(const char *path, const struct stat *st, int kind,
                               struct FTW *at)
{
    (void)st, (void)kind, (void)at;
    return strcmp(path, ".") == 0 ? 0 : remove(path);
}

static inline void tree_remove(const char *path)
{
    assert_int_equal(nftw(path, entry_remove, 8, FTW_DEPTH | FTW_PHYS), 0);
}

static inline uint32_t ca_number(const uint8_t *hash)
{
    struct pem_table *s = &pems;
    uint32_t i = 0;

    memcpy(s->hashes[s->authorities], hash, TLS_HASH_BYTES);
    while (memcmp(s->hashes[i], hash, TLS_HASH_BYTES) != 0) {
        i++;
    }
    s->authorities += i == s->authorities;
    return i + 1;
}

static inline const char *pem_describe(const char *dir, const char *name)
{
    char why[TLS_WHY_BYTES], uri[TLS_URI_BYTES];
    const char *label = "authority";
    struct tls_signers signers;
    struct tls_order o;

    if (strcmp(name, "tls.crt") == 0) {
        assert_int_equal(tls_order_read(dir, &o, why), 0);
        tls_name_print(&o.name, uri);
        return textf("#%u by %u %s%s%.40s, %lld s + %.7g d", ++pems.certificates,
                     ca_number(o.signer), uri, o.hosts[0] != '\0' ? " " : "", o.hosts,
                     (long long)(o.name.from_ms - TRANSCRIPT_DATE_MS) / 1000,
                     (double)(o.name.until_ms - o.name.from_ms) / TLS_DAY_MS);
    }
    if (strcmp(name, "ca.crt") != 0) {
        return textf("key %u", ++pems.keys);
    }
    assert_int_equal(tls_signers_read(dir, NULL, &signers, why), 0);
    for (uint32_t i = 0; i < signers.count; i++) {
        label = textf("%s %u", label, ca_number(signers.all[i].hash));
    }
    return label;
}

/* What a file holds, in a line. */
static inline const char *file_describe(const char *dir, const char *name)
{
    static struct text t;
    struct pem_table *s = &pems;

    t.len = slurp(textf("%s/%s", dir, name), t.bytes);
    if (strncmp(t.bytes, "-----BEGIN", 10) != 0) {
        text_replace(&t, "\n", "\\n");
        return t.bytes;
    }
    while (t.bytes[t.len - 1] == '\n') {
        t.bytes[--t.len] = '\0';
    }
    for (uint32_t i = 0; i < s->count; i++) {
        if (strcmp(s->pem[i], t.bytes) == 0) {
            return s->label[i];
        }
    }
    assert_true(s->count < FILES_MAX && t.len < PEM_BYTES);
    memcpy(s->pem[s->count], t.bytes, t.len + 1);
    (void)snprintf(s->label[s->count], sizeof s->label[0], "%.200s",
                   pem_describe(dir, name));
    return s->label[s->count++];
}

static inline void file_list_read(const char *dir, struct file_list *out)
{
    struct dirent **names;
    int count = scandir(dir, &names, NULL, alphasort);

    for (int i = 0; i < count; i++) {
        const char *name = names[i]->d_name;
        char path[200];
        struct stat st;

        (void)snprintf(path, sizeof path, "%.120s/%.70s", dir, name);
        if (strstr(" . .. in out err ", textf(" %s ", name)) == NULL &&
            lstat(path, &st) == 0) {
            assert_true(out->count < FILES_MAX);
            (void)snprintf(out->lines[out->count++], LINE_BYTES, "%s %o %.280s",
                           path + 2, st.st_mode & 0777,
                           S_ISREG(st.st_mode) ? file_describe(dir, name) : "/");
            if (S_ISDIR(st.st_mode)) {
                file_list_read(path, out);
            }
        }
        free(names[i]);
    }
    if (count >= 0) {
        free(names);
    }
}

/* Adds the lines of `a` that `b` has not; with '-' only paths count. */
static inline void file_list_diff(const struct file_list *a, const struct file_list *b,
                                  char mark, struct text *out)
{
    for (size_t i = 0; i < a->count; i++) {
        size_t len = strcspn(a->lines[i], mark == '-' ? " " : "");
        bool has = false;

        for (size_t k = 0; k < b->count; k++) {
            has = has || strncmp(a->lines[i], b->lines[k], len + 1) == 0;
        }
        if (!has) {
            text_add(out, "%c %.*s\n", mark, (int)len, a->lines[i]);
        }
    }
}

/* ---- runs ---- */

/* Instead of the command that the words name. */
typedef int part_fn(struct ctl *ctl);

static inline int run_part(struct box *box, const char *words, part_fn *part)
{
    char *argv[64] = {(char *)"kvctl"}, *rest = textf("%s", words), line[OWN_MAX];
    struct ctl ctl = {0};
    int argc = 1, before[3], status;

    rest = memcpy(line, rest, strlen(rest) + 1);
    while ((argv[argc] = word_next(&rest)) != NULL) {
        argc++;
    }
    file_write("in", textf("%.*s", (int)box->in_len, box->in));
    (void)fflush(NULL);
    for (int i = 0; i < 3; i++) {
        int file = open(i == 0   ? "in"
                        : i == 1 ? "out"
                                 : "err",
                        i == 0 ? O_RDONLY : O_WRONLY | O_CREAT | O_TRUNC, 0600);

        before[i] = fcntl(i, F_DUPFD_CLOEXEC, 3);
        (void)dup2(file, i);
        (void)close(file);
    }
    arena_init(&ctl.arena, 16 * 1024, 0);
    status = ctl_args_parse(&ctl, argc, argv);
    status = status != CTL_OK ? status : part(&ctl);
    kv_free(ctl.client);
    ctl_loop_close(&ctl);
    arena_close(&ctl.arena);
    desk_raised = ctl.ended_by != 0 ? ctl.ended_by : desk_raised;
    (void)fflush(NULL);
    for (int i = 0; i < 3; i++) {
        (void)dup2(before[i], i);
        (void)close(before[i]);
    }
    box->out_len = slurp("out", box->out);
    (void)slurp("err", box->err);
    return status;
}

/* Runs a part of kvctl with these words; NULL: all of it. */
static inline struct text *transcript(struct box *box, const char *words, part_fn *part)
{
    static struct file_list before, after;
    static struct text t;
    char line[OWN_MAX];
    int status;

    (void)snprintf(line, sizeof line, "%s", words);
    before.count = after.count = 0;
    desk_raised = 0;
    if (transcript_has_files) {
        file_list_read(".", &before);
    }
    status = part != NULL ? run_part(box, line, part) : run(box, line);
    __fpurge(stdin);
    clearerr(stdin);
    box->in_len = 0;
    if (transcript_has_files) {
        file_list_read(".", &after);
    }
    text_clear(&t);
    text_lines(&t, '|', box->out);
    text_lines(&t, '!', box->err);
    file_list_diff(&after, &before, '+', &t);
    file_list_diff(&before, &after, '-', &t);
    if (desk_raised != 0) {
        text_add(&t, "= signal %d\n", desk_raised);
    } else if (status != 0) {
        text_add(&t, "= %d\n", status);
    }
    text_replace(&t, box->directory, "BOX");
    text_replace(&t, textf(":%u", fake_server_port(box->server)), ":PORT1");
    return &t;
}

#define says(box, words, all) \
    assert_string_equal(transcript(box, words, NULL)->bytes, all)
#define part_says(box, part, words, all) \
    assert_string_equal(transcript(box, words, part)->bytes, all)

/* For what a test needs before it begins. */
static inline void run_ok(struct box *box, const char *words)
{
    assert_int_equal(run(box, words), 0);
}

/* The stdin of the next run. */
static inline void stdin_set(struct box *box, const char *text)
{
    box->in_len = (size_t)snprintf(box->in, sizeof box->in, "%s", text);
}

/* NULL: it is removed. */
static inline void variable_set(const char *name, const char *value)
{
    assert_int_equal(value == NULL ? unsetenv(name) : setenv(name, value, 1), 0);
}

static inline int transcript_setup(void **state)
{
    struct box *box;

    (void)box_setup(state);
    box = *state;
    assert_non_null(getcwd(box->directory, sizeof box->directory)); /* Without links. */
    box->without_endpoints = true;
    box->runs_here = true;
    pems.count = pems.keys = 0;
    pems.certificates = pems.authorities = 0;
    desk_now_ms = TRANSCRIPT_DATE_MS;
    transcript_has_files = true;
    (void)umask(022);
    variable_set("XDG_CONFIG_HOME", textf("%s/config", box->directory));
    variable_set("HOME", textf("%s/home", box->directory));
    variable_set("KVD_CONF", NULL);
    variable_set("KVCTL_FENCE", NULL);
    return 0;
}

static inline int transcript_teardown(void **state)
{
    tree_remove(".");
    return box_teardown(state);
}

#define WITH_TRANSCRIPT(test) \
    cmocka_unit_test_setup_teardown(test, transcript_setup, transcript_teardown)

#endif
