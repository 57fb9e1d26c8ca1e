/* tests/client/test_kvctl_care.c - runs the golden files in tests/scenarios/kvctl_care.
 *
 * They cover the commands that need a stateful cluster, files and a clock: backup,
 * restore, drill, user and audit. The README there describes the directives.
 * Tier: ci */
#include "tests/lib/kvctl_fixture.h"
#include "tests/lib/kvctl_fixture_model.h"
#include "tests/lib/kvctl_fixture_transcript.h"

#include <ftw.h>
#include <glob.h>
#include <linux/magic.h>
#include <sys/file.h>
#include <sys/syscall.h>
#include <sys/vfs.h>

#include "client/kvctl/backup/backup_file.h"
#include "client/watch_parts.h"
#include "common/base/step_size.h"
#include "common/tls/make.h"
#include "common/tls/secret.h"
#include "tests/lib/golden.h"

#define ANNS_SECRET "kvd_hush"

enum {
    AUDIT_LINES_MAX = 256,
    AUDIT_NODE = 3,
    AUDIT_OF = 0xf01d,
    BACKUP_AGE_MS = 3600 * 1000 + 456,
    /* Tolerated growth: how many calls libkv pools depends on the timing of replies. */
    STEADY_OBJECTS = 8,
    STEADY_BYTES = 4096,
};

struct runner {
    struct box *box;
    struct fake_server *second;
    int third; /* A socket that has the port of node 3, and does not listen. */
    int held;  /* A pipe, terminal or locked file of the next command; or -1. */
    char stdin_path[64];
    size_t room;
    bool counts_only;
    char secret[SECRET_TEXT_BYTES]; /* The secret printed last. */
    struct audit_head heads[AUDIT_CHAINS][AUDIT_LINES_MAX];
    struct buf got;
};

/* The memory of a continuous backup while it is idle: the peaks up to its recovery
 * point number `points`, and after that. */
static struct steady {
    uint32_t points; /* 0: not measured. */
    size_t objects[2], bytes[2], arena[2];
} steady;

static const struct fake_os usual_os = {.traps_raise = true, .is_enabled = true};
static char temporary[PATH_MAX] = "/tmp"; /* The original TMPDIR. */

/* ---- files ---- */

static bool is_on_fuse; /* The file system is FUSE, and has no locks. */

int flock(int fd, int operation)
{
    errno = ENOLCK;
    return is_on_fuse ? -1 : (int)syscall(SYS_flock, fd, operation);
}

int fstatfs(int fildes, struct statfs *buf)
{
    (void)fildes;
    *buf = (struct statfs){.f_type = is_on_fuse ? FUSE_SUPER_MAGIC : EXT4_SUPER_MAGIC};
    return 0;
}

static struct kv_bytes file_get(const char *path)
{
    FILE *file = fopen(path, "re");
    struct stat st = {0};
    uint8_t *bytes;

    assert_true(file != NULL && fstat(fileno(file), &st) == 0);
    bytes = model_alloc((size_t)st.st_size);
    assert_int_equal(fread(bytes, 1, (size_t)st.st_size, file), st.st_size);
    (void)fclose(file);
    return kv_bytes(bytes, (size_t)st.st_size);
}

static void file_set(const char *path, const char *mode, struct kv_bytes bytes)
{
    FILE *file = fopen(path, mode);

    assert_non_null(file);
    assert_int_equal(fwrite(bytes.data, 1, bytes.len, file), bytes.len);
    assert_int_equal(fclose(file), 0);
}

static struct kv_view view_of(struct kv_bytes bytes)
{
    return kv_mem(bytes.data, bytes.len);
}

/* Handles one argument of the `backup` directive. */
static void backup_add(struct backup_writer *w, char *word)
{
    char *second = word + strcspn(word, "=");
    struct backup_line l = {.kind = BACKUP_KEY, .rev = 5};
    char *left = strchr(second, '~');
    uint64_t count = 1;

    if (*second != '\0') {
        *second++ = '\0';
    }
    if (left != NULL) {
        *left++ = '\0';
        l.until_ms = MODEL_DATE_MS - BACKUP_AGE_MS + number_of(left);
    }
    l.key = view_of(bytes_of(word + (strchr("-@#*", word[0]) != NULL)));
    l.value =
        view_of(word[0] == '@' ? row_parse(model_text(second)) : bytes_of(second));
    l.kind = word[0] == '-'   ? BACKUP_GONE
             : word[0] == '!' ? BACKUP_AGAIN
             : word[0] == '@' ? BACKUP_USER
             : word[0] == '#' ? BACKUP_FILTER
                              : BACKUP_KEY;
    count = word[0] == '#' || word[0] == '*' ? number_of(second) : count;
    for (uint64_t i = 0; i < count; i++) {
        if (word[0] == '#') {
            l.part = 3 * i;
            l.value = view_of(
                bytes_of(ctl_text(&model.ctl, "<4096*%c>", 'a' + (int)(i % 26))));
        } else if (word[0] == '*') {
            l.kind = word[1] == '@' ? BACKUP_USER : BACKUP_KEY;
            l.key = kv_str(
                ctl_text(&model.ctl, "%s%04" PRIu64, word + 1 + (word[1] == '@'), i));
            l.value = word[1] == '@' ? view_of(row_parse(model_text(""))) : l.value;
        }
        backup_write_line(w, &l);
    }
}

static void backup_make(const char *path, char *rest)
{
    const struct backup_header header = {.level = LEVEL_NOTES,
                                         .id = 0xbac1,
                                         .cluster = number_of(word_next(&rest)),
                                         .began_ms = MODEL_DATE_MS -
                                                     2 * (uint64_t)BACKUP_AGE_MS};
    const struct backup_end end = {.moment_ms = MODEL_DATE_MS - BACKUP_AGE_MS,
                                   .took_us = 2345,
                                   .rev = number_of(word_next(&rest)),
                                   .w = "4 of 5"};
    struct backup_writer w;
    struct buf b;

    buf_init(&b, MODEL_BYTES);
    backup_write_header(&w, &b, &header);
    for (char *word = word_next(&rest); word != NULL; word = word_next(&rest)) {
        backup_add(&w, word);
    }
    backup_write_end(&w, &end);
    file_set(path, "we", buf_bytes(&b));
    buf_close(&b);
}

/* Files FIRST to LAST of a chain, with three lines each. */
static void audit_make(struct runner *s, const char *directory, char *rest)
{
    enum audit_chain chain =
        is_word(word_next(&rest), "admin") ? AUDIT_ADMIN : AUDIT_USE;
    uint64_t first = number_of(word_next(&rest)), last = number_of(word_next(&rest));
    struct audit_head head = {0};
    char name[AUDIT_NAME_BYTES];
    struct buf b;

    buf_init(&b, MODEL_BYTES);
    for (uint64_t number = 1; number <= last; number++) {
        buf_reset(&b);
        for (int i = 0; i < 3; i++) {
            size_t mark = audit_line_begin(&b, &head);

            if (i == 0) {
                audit_put_opening(&b,
                                  &(struct audit_opening){AUDIT_NODE, AUDIT_OF, head});
            }
            audit_put_string(&b, "what", bytes_of(i == 1 ? "<70000*x>" : "y"));
            audit_line_end(&b, mark, secret_hash, &head);
            s->heads[chain][head.n] = head;
        }
        if (number >= first) {
            file_set(ctl_text(&model.ctl, "%s/%s", directory,
                              audit_file_name(chain, number, name)),
                     "we", buf_bytes(&b));
        }
    }
    buf_close(&b);
}

static void seal_make(const struct runner *s, const char *use, char *rest)
{
    struct audit_seal seal = {.node = AUDIT_NODE};

    seal.heads[AUDIT_USE] = s->heads[AUDIT_USE][number_of(use)];
    seal.heads[AUDIT_ADMIN] = s->heads[AUDIT_ADMIN][number_of(word_next(&rest))];
    seal.directory = AUDIT_OF + is_word(word_next(&rest), "other");
    audit_seal_encode(&seal, buf_reserve(&model.seals, AUDIT_SEAL_BYTES));
}

/* An export of so many keys, with 32 bytes in each line. */
static void lines_make(const char *path, uint64_t count)
{
    struct buf b;

    buf_init(&b, MODEL_BYTES);
    for (uint64_t i = 0; i < count; i++) {
        emit(&b, "{\"key\":\"k%04" PRIu64 "\",\"value\":\"1234\"}\r\n", i);
    }
    file_set(path, "we", buf_bytes(&b));
    buf_close(&b);
}

/* Replaces the first occurrence of a text. */
static void file_edit(const char *path, char *rest)
{
    struct kv_bytes all = file_get(path), old = bytes_of(word_next(&rest));
    const uint8_t *at = memmem(all.data, all.len, old.data, old.len);

    assert_non_null(at);
    file_set(path, "we", kv_bytes(all.data, (size_t)(at - all.data)));
    file_set(path, "ae", bytes_of(word_next(&rest)));
    file_set(path, "ae",
             kv_bytes(at + old.len, all.len - old.len - (size_t)(at - all.data)));
}

static bool files_change(struct runner *s, const char *verb, const char *path,
                         char *rest)
{
    if (is_word(verb, "file") || is_word(verb, "append")) {
        file_set(path, verb[0] == 'f' ? "we" : "ae", bytes_of(rest));
    } else if (is_word(verb, "lines")) {
        lines_make(path, number_of(rest));
    } else if (is_word(verb, "edit")) {
        file_edit(path, rest);
    } else if (is_word(verb, "copy")) {
        file_set(rest, "we", file_get(path));
    } else if (is_word(verb, "mkdir")) {
        assert_int_equal(mkdir(path, 0750), 0);
    } else if (is_word(verb, "link")) {
        assert_int_equal(symlink(rest, path), 0);
    } else if (is_word(verb, "backup")) {
        backup_make(path, rest);
    } else if (is_word(verb, "audit")) {
        audit_make(s, path, rest);
    } else if (is_word(verb, "seal")) {
        seal_make(s, path, rest);
    } else {
        return false;
    }
    return true;
}

/* ---- output ---- */

/* Replaces values that differ between runs with placeholders. */
static void emit_line(struct runner *s, char mark, struct kv_bytes line)
{
    const char *const names[][2] = {
        {s->box->directory, "."},
        {fake_server_endpoint(s->box->server), "NODE"},
        {s->secret, "SECRET"},
    };
    struct buf b;

    buf_init(&b, MODEL_BYTES);
    for (size_t at = 0; at < line.len; at++) {
        struct kv_bytes part = kv_bytes(line.data + at, 1);

        for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
            size_t len = strlen(names[i][0]);

            if (len > 0 && len <= line.len - at &&
                memcmp(line.data + at, names[i][0], len) == 0) {
                part = kv_bytes_str(names[i][1]);
                at += len - 1;
                break;
            }
        }
        buf_append_bytes(&b, part);
        if (b.len >= 10 && memcmp(b.data + b.len - 10, "kvd-drill.", 10) == 0) {
            at += 6;
        } else if (line.data[at] == '\r') { /* As a terminal shows it. */
            buf_reset(&b);
        }
    }
    while (b.len > 0 && b.data[b.len - 1] == ' ') {
        b.len--;
    }
    emit(&s->got, b.len > 0 ? "%c " : "%c", mark);
    emit_bytes(&s->got, buf_bytes(&b), 480);
    buf_close(&b);
}

static void emit_lines(struct runner *s, char mark, struct kv_bytes text)
{
    while (text.len > 0) {
        const uint8_t *end = memchr(text.data, '\n', text.len);
        size_t len = end == NULL ? text.len : (size_t)(end - text.data);

        emit_line(s, mark, kv_bytes(text.data, len));
        emit(&s->got, end == NULL ? "\\\n" : "\n");
        len += end != NULL;
        text = kv_bytes(text.data + len, text.len - len);
    }
}

static void emit_dir(struct runner *s, const char *pattern)
{
    glob_t found = {0};

    (void)glob(pattern, 0, NULL, &found);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        struct stat st;

        assert_int_equal(lstat(found.gl_pathv[i], &st), 0);
        emit(&s->got, "| %s %o\n", found.gl_pathv[i], (unsigned)st.st_mode);
    }
    globfree(&found);
}

/* Prints whether `typed` matches the user's newest secret. */
static void emit_login(struct runner *s, const char *name, const char *typed)
{
    const struct user_item *item = model_user_find(kv_bytes_str(name));
    const struct user_secret *last;
    uint8_t hash[SECRET_HASH_BYTES];
    struct user u = {0};

    assert_true(item != NULL && user_decode(item->row, &u) && u.secrets_count > 0);
    last = &u.secrets[u.secrets_count - 1];
    assert_memory_not_equal(last->salt, (uint8_t[USER_SALT_BYTES]){0}, USER_SALT_BYTES);
    if (is_word(typed, "SECRET")) {
        secret_hash(kv_bytes(last->salt, USER_SALT_BYTES), kv_bytes_str(s->secret),
                    hash);
    } else {
        assert_true(secret_hash_password(last->salt, bytes_of(typed), hash));
    }
    emit(&s->got, "| %s\n",
         secret_equal(hash, last->hash) ? "it fits" : "it does not fit");
}

static bool files_inspect(struct runner *s, const char *verb, const char *first,
                          const char *rest)
{
    if (is_word(verb, "show")) {
        emit_lines(s, '|', file_get(first));
    } else if (is_word(verb, "ls")) {
        emit_dir(s, first);
    } else if (is_word(verb, "login")) {
        emit_login(s, first, rest);
    } else {
        return false;
    }
    return true;
}

/* ---- running kvctl ---- */

static void hook_add(char *which, const char *line)
{
    struct model_hook *h = &model.hooks[model.hooks_count++];
    char *numbers = which + strcspn(which, "@");

    assert_true(model.hooks_count < MODEL_HOOKS);
    *h = (struct model_hook){.first = 1, .last = ULONG_MAX, .line = line};
    if (*numbers != '\0') {
        *numbers++ = '\0';
        h->first = strtoul(numbers, &numbers, 10);
        h->last = *numbers == '-' ? strtoul(numbers + 1, NULL, 10) - 1 : h->first - 1;
        h->last += h->last != ULONG_MAX;
    }
    while (!is_word(which, rpc_method_name(h->method))) {
        h->method++;
        assert_true(h->method < RPC_METHODS_COUNT);
    }
}

/* Node 2 answers, and node 3 is down. */
static void nodes_add(struct runner *s)
{
    struct sockaddr_in a = {.sin_family = AF_INET,
                            .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t len = sizeof a;

    s->second = fake_server_start(2, 0);
    fake_server_script(s->second, (struct fake_step){.action = FAKE_SAYS,
                                                     .says = model_second_says,
                                                     .times = FAKE_FOREVER});
    s->third = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(s->third, (struct sockaddr *)&a, len), 0);
    assert_int_equal(getsockname(s->third, (struct sockaddr *)&a, &len), 0);
    for (uint32_t i = 1; i < 3; i++) {
        model.map->nodes[i] = model.map->nodes[0];
        model.map->nodes[i].id = i + 1;
        model.map->nodes[i].peer_port = (uint16_t)(i + 1);
        model.map->nodes[i].client_port =
            i == 1 ? fake_server_port(s->second) : ntohs(a.sin_port);
    }
    model.map->nodes_count = 3;
}

/* Makes later commands connect over TLS, as root or as ann. */
static void login_set(struct runner *s, const char *who)
{
    const char *node = fake_server_endpoint(s->box->server);
    char why[TLS_WHY_BYTES];

    if (!s->box->without_endpoints) {
        assert_int_equal(
            tls_make_cluster("prod", "prod", NULL, 1, MODEL_DATE_MS - TLS_DAY_MS, why),
            0);
        fake_server_lock(s->box->server,
                         (struct fake_lock){"prod/node1", "ann", ANNS_SECRET});
        file_set("prod/root/url", "we",
                 kv_bytes_str(ctl_text(&model.ctl, "kvds://%s\n", node)));
    }
    s->box->without_endpoints = true;
    (void)unsetenv("KVCTL_ENDPOINTS");
    (void)unsetenv("KVCTL_CONTEXT");
    if (is_word(who, "root")) {
        (void)setenv("KVCTL_CONTEXT", "prod/root", 1);
    } else {
        (void)setenv(
            "KVCTL_ENDPOINTS",
            ctl_text(&model.ctl, "kvds://ann:" ANNS_SECRET "@%s/?ca=prod/ca.crt", node),
            1);
    }
}

/* Makes stdin a pipe or terminal that holds these bytes. */
static void input_set(struct runner *s, bool is_typed, struct kv_bytes bytes)
{
    int ends[2];

    if (is_typed) {
        s->held = ends[1] = terminal_open(s->stdin_path, sizeof s->stdin_path);
    } else {
        assert_int_equal(pipe2(ends, O_CLOEXEC), 0);
        s->held = ends[0];
        (void)snprintf(s->stdin_path, sizeof s->stdin_path, "/proc/self/fd/%d",
                       ends[0]);
    }
    assert_int_equal(write(ends[1], bytes.data, bytes.len), bytes.len);
    if (!is_typed) {
        (void)close(ends[1]);
    }
    s->box->stdin_path = s->stdin_path;
}

static bool run_prepare(struct runner *s, const char *verb, char *first, char *rest)
{
    if (is_word(verb, "on")) {
        hook_add(first, rest);
    } else if (is_word(verb, "nodes")) {
        nodes_add(s);
    } else if (is_word(verb, "as")) {
        login_set(s, first);
    } else if (is_word(verb, "stdin")) {
        s->box->stdin_path = first;
    } else if (is_word(verb, "pipe") || is_word(verb, "type")) {
        input_set(s, verb[0] == 't',
                  verb[0] == 't' ? bytes_of(first) : file_get(first));
    } else if (is_word(verb, "lock")) {
        s->held = open(first, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
        assert_int_equal(flock(s->held, LOCK_EX), 0);
    } else if (is_word(verb, "env")) {
        assert_int_equal(setenv(first, rest, 1), 0);
    } else if (is_word(verb, "room")) {
        s->room = number_of(first);
    } else if (is_word(verb, "unsynced")) {
        fake_os.sync_fails = (int)number_of(first);
        fake_os.sync_error = is_word(rest, "EINVAL") ? EINVAL : EIO;
    } else if (is_word(verb, "free")) {
        fake_os.free_blocks = number_of(first);
    } else if (is_word(verb, "terminal")) {
        fake_os.has_terminal = true;
    } else if (is_word(verb, "steps")) {
        step_size_set((uint32_t)number_of(first));
    } else if (is_word(verb, "steady")) {
        steady.points = (uint32_t)number_of(first);
    } else if (is_word(verb, "fuse")) {
        is_on_fuse = true;
    } else if (is_word(verb, "hush")) {
        s->counts_only = true;
    } else {
        return false;
    }
    return true;
}

static void emit_requests(struct runner *s)
{
    size_t begin = s->got.len;

    if (!s->counts_only) {
        buf_append_bytes(&s->got, buf_bytes(&model.log));
    }
    for (int i = 0; s->counts_only && i < RPC_METHODS_COUNT; i++) {
        if (model.requests[i] > 0 && i != RPC_CLUSTER_MAP && i != RPC_KV_UNWATCH) {
            emit(&s->got, "%s %u of %s", s->got.len == begin ? ">" : ",",
                 model.requests[i], rpc_method_name((enum rpc_method)i));
        }
    }
    EMIT_IF(s->counts_only && s->got.len > begin, &s->got, "\n");
}

/* Masks the duration of a drill, which depends on the machine. */
static void seconds_blur(struct box *box, const char *before)
{
    char *at = strstr(box->out, before);
    size_t digits = at == NULL ? 0 : strspn(at + strlen(before), "0123456789");

    if (digits > 0) {
        at += strlen(before);
        at[0] = 'N';
        memmove(at + 1, at + digits, strlen(at + digits) + 1);
        box->out_len -= digits - 1;
    }
}

static void steady_measure(void)
{
    struct kv_mem_held held;
    bool is_late;

    (void)pthread_mutex_lock(&model_lock);
    buf_close(&model.log);
    held = kv_mem_held();
    is_late = model.requests[RPC_CLUSTER_POINT] > steady.points;
    steady.objects[is_late] = KV_MAX(steady.objects[is_late], held.objects);
    steady.bytes[is_late] = KV_MAX(steady.bytes[is_late], held.bytes);
    steady.arena[is_late] = loop_hooks.ctl->arena.used_bytes;
    (void)pthread_mutex_unlock(&model_lock);
}

static size_t growth_of(const size_t peaks[2])
{
    assert_true(peaks[0] > 0 && peaks[1] > 0);
    return peaks[1] - KV_MIN(peaks[0], peaks[1]);
}

static void emit_growth(struct runner *s)
{
    size_t objects = growth_of(steady.objects), bytes = growth_of(steady.bytes);
    size_t arena = growth_of(steady.arena);

    if (objects <= STEADY_OBJECTS && bytes <= STEADY_BYTES && arena == 0) {
        emit(&s->got, "~ memory is steady\n");
    } else {
        emit(&s->got, "~ memory grew by %zu objects and %zu bytes, the arena by %zu\n",
             objects, bytes, arena);
    }
}

/* A continuous backup waits in real time for its watch to open, and otherwise skips its
 * waits. The clock therefore never advances while a mark is on its way. */
static bool follow_waits(uint64_t ms)
{
    const struct kv_watch *watch = loop_hooks.ctl->client->watches;

    if (watch != NULL && watch->state != WATCH_OPEN) {
        return true;
    }
    if (steady.points > 0 && ms > 0) { /* 0 while pruning has a file open. */
        steady_measure();
    }
    fake_clock.elapsed_ms += ms;
    return false;
}

static int follow_run(struct box *box, const char *words)
{
    int status;

    loop_hooks.on_wait = follow_waits;
    status = run_part(
        box, textf("--endpoints %s %s", fake_server_endpoint(box->server), words),
        run_hooked);
    loop_hooks.on_wait = NULL;
    return status;
}

/* Releases model_lock while kvctl runs. */
static void run_line(struct runner *s, const char *words, const char *filter)
{
    struct box *box = s->box;
    size_t begin = s->got.len;
    bool is_drill = strstr(words, " drill ") != NULL;
    const char *secret;
    int status;

    fake_os.synced[0] = '\0';
    fake_os.syncs_count = fake_os.raised = 0;
    fake_os.is_following = strstr(words, " --follow") != NULL;
    fake_clock.timers = fake_os.is_following ? TIMERS_HOLD
                        : is_drill           ? TIMERS_WAIT
                                             : TIMERS_SKIP;
    (void)pthread_mutex_unlock(&model_lock);
    files_limit(s->room);
    status = fake_os.is_following ? follow_run(box, words) : run(box, words);
    files_limit(0);
    while (fake_server_open(box->server) > 0) {
        (void)usleep(100); /* The server is still reading. */
    }
    (void)pthread_mutex_lock(&model_lock);
    secret = strstr(box->out, SECRET_PREFIX);
    if (secret != NULL) {
        (void)snprintf(s->secret, sizeof s->secret, "%s", secret);
    }
    if (is_drill) {
        seconds_blur(box, " keys in ");
        seconds_blur(box, "\"took_ms\":");
    }
    emit_requests(s);
    emit_lines(s, '~', kv_bytes_str(is_drill ? "" : fake_os.synced));
    emit_lines(s, '|', kv_bytes(box->out, box->out_len));
    emit_lines(s, '!', kv_bytes_str(box->err));
    EMIT_IF(fake_clock.elapsed_ms != 0 && !is_drill, &s->got, "~ %" PRIu64 " ms\n",
            (uint64_t)fake_clock.elapsed_ms);
    filter_apply(&s->got, begin, filter);
    if (steady.points > 0) {
        emit_growth(s);
    }
    EMIT_IF(status != 0, &s->got, "= %d\n",
            fake_os.raised != 0 ? -fake_os.raised : status);

    if (s->held >= 0) {
        (void)close(s->held);
    }
    s->held = -1;
    s->room = 0;
    s->counts_only = is_on_fuse = false;
    box->stdin_path = NULL;
    fake_os = usual_os;
    steady = (struct steady){0};
    step_size_set(UINT32_MAX);
    fake_clock.elapsed_ms = 0;
    fake_clock.date_ms = MODEL_DATE_MS;
    model.is_interrupted = false;
    model.hooks_count = 0;
    model.watch = 0;
    memset(model.requests, 0, sizeof model.requests);
    buf_reset(&model.log);
    buf_reset(&model.events);
}

/* Runs the file's directives and rebuilds the file in s->got. */
static void run_text(struct runner *s, struct golden *file)
{
    for (char *line; (line = golden_next_line(file)) != NULL;) {
        char *rest = model_text(line);
        const char *verb = word_next(&rest);
        char *first;

        if (line[0] != '\0' && strchr(">|!=~", line[0]) != NULL) {
            continue; /* Expected output. */
        }
        emit(&s->got, "%s\n", line);
        if (verb == NULL || verb[0] == '#' || model_change(line)) {
            continue;
        }
        if (is_word(verb, "kvctl")) {
            const char *filter = filter_cut(rest);

            run_line(s, (const char *)bytes_of(rest).data, filter);
            continue;
        }
        first = word_next(&rest);
        if (!files_change(s, verb, first, rest) &&
            !files_inspect(s, verb, first, rest) &&
            !run_prepare(s, verb, first, rest)) {
            fail_msg("what is \"%s\"?", line);
        }
    }
}

/* ---- the files ---- */

static int entry_remove(const char *path, const struct stat *st, int kind,
                        struct FTW *at)
{
    (void)st;
    (void)kind;
    return at->level == 0 ? 0 : remove(path);
}

static void run_file(void **state)
{
    static struct runner s;
    struct golden file;
    char own[PATH_MAX] = "";
    void *box = NULL;
    bool matches;

    (void)alarm(4 * RUN_SECONDS_MAX);
    assert_int_equal(setenv("TMPDIR", temporary, 1), 0);
    assert_int_equal(box_setup(&box), 0);
    s = (struct runner){.box = box, .third = -1, .held = -1};
    s.box->runs_here = true;
    assert_non_null(getcwd(s.box->directory, sizeof s.box->directory));
    assert_int_equal(setenv("TMPDIR", s.box->directory, 1), 0);
    assert_true(readlink("/proc/self/exe", own, sizeof own - 1) > 0);
    assert_true(mkdir("bin", 0700) == 0 && symlink(own, "bin/kvd") == 0);
    assert_int_equal(setenv("PATH", "bin", 1), 0);
    buf_init(&s.got, MODEL_BYTES);
    model_start(s.box->server);

    (void)pthread_mutex_lock(&model_lock);
    golden_open(&file, *state);
    run_text(&s, &file);
    matches = golden_check(&file, buf_bytes(&s.got));
    golden_close(&file);
    (void)pthread_mutex_unlock(&model_lock);

    if (s.second != NULL) {
        fake_server_stop(s.second);
        (void)close(s.third);
    }
    assert_int_equal(nftw(".", entry_remove, 8, FTW_DEPTH | FTW_PHYS), 0);
    assert_int_equal(box_teardown(&box), 0);
    model_stop();
    buf_close(&s.got);
    assert_true(matches);
}

static void kvd_says(struct buf *b, const struct rpc_request *q)
{
    model_says(b, q);
    if (model.log.len > 0) {
        file_set("drilled", "we", buf_bytes(&model.log));
    }
}

/* Stands in for a drill's node: kvd --id 1 --data-dir DIR --initial-cluster
 * 1=HOST:PORT:PEER. Applies the directive in $DRILL, logs its requests to the file
 * "drilled" and reports ready until it is killed. */
static int kvd_main(char **argv)
{
    static const char ready[] = "HTTP/1.1 200 OK\r\n\r\n";
    uint16_t port = (uint16_t)strtoul(strchr(argv[6], ':') + 1, NULL, 10);
    struct sockaddr_in a = {
        AF_INET, htons((uint16_t)(port + 2)), {htonl(INADDR_LOOPBACK)}, {0}};
    int http = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    const char *order = getenv("DRILL");
    struct fake_server *server;
    char asked[256];

    if (is_word(order, "ends")) {
        return puts("no way") > 0;
    }
    server = fake_server_start(1, port);
    for (char **word = argv; word[0] != NULL; word++) {
        if (strcmp(word[0], "--tls") == 0) {
            fake_server_lock(server, (struct fake_lock){.dir = word[1]});
        }
    }
    model_start(server);
    fake_server_forget_script(server);
    fake_server_script(server, (struct fake_step){.action = FAKE_SAYS,
                                                  .says = kvd_says,
                                                  .times = FAKE_FOREVER});
    (void)pthread_mutex_lock(&model_lock);
    if (order != NULL && order[0] != '\0') {
        (void)model_change(order);
    }
    (void)pthread_mutex_unlock(&model_lock);
    if (setsockopt(http, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
        bind(http, (struct sockaddr *)&a, sizeof a) != 0 || listen(http, 16) != 0) {
        return 1;
    }
    for (;;) {
        int fd = accept(http, NULL, NULL);

        if (fd >= 0) {
            (void)recv(fd, asked, sizeof asked, 0);
            (void)send(fd, ready, sizeof ready - 1, MSG_NOSIGNAL);
            (void)close(fd);
        }
    }
}

int main(int argc, char **argv)
{
    static struct golden_files files;

    fake_os = usual_os;
    fake_clock.date_ms = MODEL_DATE_MS;
    fake_clock.is_frozen = true;
    fake_clock.timers = TIMERS_SKIP;
    if (argc > 6 && strcmp(argv[1], "--id") == 0) {
        return kvd_main(argv);
    }
    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    if (getenv("TMPDIR") != NULL) {
        (void)snprintf(temporary, sizeof temporary, "%s", getenv("TMPDIR"));
    }
    step_size_set(UINT32_MAX); /* The files expect the default page size. */
    signal_set(SIGINT, SIG_DFL);
    signal_set(SIGPIPE, SIG_IGN); /* As kvctl does. */
    signal_set(SIGHUP, SIG_IGN); /* A `type` terminal may become the controlling one. */
    (void)umask(0);
    (void)setvbuf(stdout, NULL, _IOFBF, 0); /* Even if stdout is a terminal. */
    json_set_alloc_funcs(kv_mem_zalloc, kv_mem_free); /* Detects JSON leaks. */
    return golden_run("client/kvctl_care", "tests/scenarios/kvctl_care/*.txt", run_file,
                      &files);
}
