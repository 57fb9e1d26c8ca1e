/* tests/lib/kvctl_fixture_transcript.c - records the effects of a kvctl run. */
#include "tests/lib/kvctl_fixture_transcript.h"

#include <dirent.h>
#include <ftw.h>
#include <stdio_ext.h>

bool transcript_has_files;

enum {
    FILES_MAX = 512,
    LINE_BYTES = 512,
    PEM_BYTES = 4096,
};

struct file_list {
    char lines[FILES_MAX][LINE_BYTES];
    size_t count;
};

/* The PEM files and CAs seen so far. */
struct pem_table {
    char pem[FILES_MAX][PEM_BYTES];
    char label[FILES_MAX][LINE_BYTES / 2];
    uint8_t hashes[FILES_MAX][TLS_HASH_BYTES];
    uint32_t count, keys, certificates, authorities;
};

static struct pem_table pems;

/* ---- texts ---- */

void text_add(struct text *t, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    t->len += (size_t)vsnprintf(t->bytes + t->len, OUT_MAX - t->len, format, args);
    va_end(args);
    KV_ASSERT(t->len < OUT_MAX);
}

void text_clear(struct text *t)
{
    t->len = 0;
    t->bytes[0] = '\0';
}

char *textf(const char *format, ...)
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

const char *repeated(char c, size_t count)
{
    return memset(textf("%*s", (int)count, ""), c, count);
}

void text_replace(struct text *t, const char *from, const char *to)
{
    for (char *at = t->bytes; (at = strstr(at, from)) != NULL; at += strlen(to)) {
        t->len = t->len - strlen(from) + strlen(to);
        assert_true(t->len < OUT_MAX);
        memmove(at + strlen(to), at + strlen(from), strlen(at + strlen(from)) + 1);
        memcpy(at, to, strlen(to));
    }
}

/* Prefixes each line with `mark`. A backslash marks a missing final newline. */
static void text_lines(struct text *t, char mark, const char *lines)
{
    while (*lines != '\0') {
        int len = (int)strcspn(lines, "\n");

        text_add(t, "%c%s%.*s%s\n", mark, len > 0 ? " " : "", len, lines,
                 lines[len] == '\0' ? "\\" : "");
        lines += len + (lines[len] != '\0');
    }
}

/* ---- files ---- */

void file_create(const char *path, const char *text)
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

static int entry_remove(const char *path, const struct stat *st, int kind,
                        struct FTW *at)
{
    (void)st, (void)kind, (void)at;
    return strcmp(path, ".") == 0 ? 0 : remove(path);
}

void tree_remove(const char *path)
{
    assert_int_equal(nftw(path, entry_remove, 8, FTW_DEPTH | FTW_PHYS), 0);
}

static uint32_t ca_number(const uint8_t *hash)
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

static const char *pem_describe(const char *dir, const char *name)
{
    char why[TLS_WHY_BYTES], uri[TLS_URI_BYTES];
    const char *label = "authority";
    struct tls_signers signers;
    struct tls_cert_params o;

    if (strcmp(name, "tls.crt") == 0) {
        assert_int_equal(tls_cert_params_read(dir, &o, why), 0);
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

/* Summarizes a file in one line. */
static const char *file_describe(const char *dir, const char *name)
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

static void file_list_read(const char *dir, struct file_list *out)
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

/* Appends the lines of `a` that are not in `b`. For '-', compares only paths. */
static void file_list_diff(const struct file_list *a, const struct file_list *b,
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

int run_part(struct box *box, const char *words, part_fn *part)
{
    char *argv[64] = {(char *)"kvctl"}, *rest = textf("%s", words), line[OWN_MAX];
    struct ctl ctl = {0};
    int argc = 1, before[3], status;

    rest = memcpy(line, rest, strlen(rest) + 1);
    while ((argv[argc] = word_next(&rest)) != NULL) {
        argc++;
    }
    file_create("in", textf("%.*s", (int)box->in_len, box->in));
    streams_redirect("in", before);
    arena_init(&ctl.arena, 16 * 1024, 0);
    status = ctl_args_parse(&ctl, argc, argv);
    status = status != CTL_OK ? status : part(&ctl);
    kv_free(ctl.client);
    ctl_loop_close(&ctl);
    arena_close(&ctl.arena);
    fake_os.raised = ctl.ended_by != 0 ? ctl.ended_by : fake_os.raised;
    streams_restore(before);
    box->out_len = slurp("out", box->out);
    (void)slurp("err", box->err);
    return status;
}

struct text *transcript(struct box *box, const char *words, part_fn *part)
{
    static struct file_list before, after;
    static struct text t;
    char line[OWN_MAX];
    int status;

    (void)snprintf(line, sizeof line, "%s", words);
    before.count = after.count = 0;
    fake_os.raised = 0;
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
    if (fake_os.raised != 0) {
        text_add(&t, "= signal %d\n", fake_os.raised);
    } else if (status != 0) {
        text_add(&t, "= %d\n", status);
    }
    text_replace(&t, box->directory, "BOX");
    text_replace(&t, textf(":%u", fake_server_port(box->server)), ":PORT1");
    return &t;
}

void run_ok(struct box *box, const char *words)
{
    assert_int_equal(run(box, words), 0);
}

void stdin_set(struct box *box, const char *text)
{
    box->in_len = (size_t)snprintf(box->in, sizeof box->in, "%s", text);
}

void variable_set(const char *name, const char *value)
{
    assert_int_equal(value == NULL ? unsetenv(name) : setenv(name, value, 1), 0);
}

int transcript_setup(void **state)
{
    struct box *box;

    (void)box_setup(state);
    box = *state;
    /* Resolves symlinks. */
    assert_non_null(getcwd(box->directory, sizeof box->directory));
    box->without_endpoints = true;
    box->runs_here = true;
    pems.count = pems.keys = 0;
    pems.certificates = pems.authorities = 0;
    fake_clock.date_ms = TRANSCRIPT_DATE_MS;
    fake_clock.elapsed_ms = 0;
    fake_os.traps_raise = true;
    transcript_has_files = true;
    (void)umask(022);
    variable_set("XDG_CONFIG_HOME", textf("%s/config", box->directory));
    variable_set("HOME", textf("%s/home", box->directory));
    variable_set("KV_TEST_DATE_MS",
                 textf("%llu", (unsigned long long)TRANSCRIPT_DATE_MS));
    return 0;
}

int transcript_teardown(void **state)
{
    tree_remove(".");
    return box_teardown(state);
}

void signal_self(int number)
{
    assert_int_equal(pthread_kill(pthread_self(), number), 0);
}

bool child_await(void)
{
    siginfo_t info;
    int rc;

    do {
        rc = waitid(P_ALL, 0, &info, WEXITED | WNOWAIT);
    } while (rc != 0 && errno == EINTR);
    return rc == 0;
}

int run_hooked(struct ctl *ctl)
{
    int status;

    loop_hooks.ctl = ctl;
    status = ctl->command->run(ctl);
    loop_hooks.ctl = NULL;
    return status;
}

int frozen_setup(void **state)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP};

    for (size_t i = 0; i < KV_ARRAY_COUNT(signals); i++) {
        signal_set(signals[i], SIG_DFL);
    }
    signal_set(SIGPIPE, SIG_IGN); /* As kvctl does. */
    (void)alarm(RUN_SECONDS_MAX); /* Nothing else times out on a frozen clock. */
    loop_hooks = (struct loop_hooks){0};
    fake_clock.is_frozen = true;
    (void)transcript_setup(state);
    transcript_has_files = false;
    return 0;
}
