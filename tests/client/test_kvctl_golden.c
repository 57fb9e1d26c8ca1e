/* tests/client/test_kvctl_golden.c - runs the golden files in tests/scenarios/kvctl.
 *
 * Each block has directives for the fake server, a kvctl command line, and the expected
 * requests, output and exit status. The README there describes the syntax. */
#include "tests/lib/kvctl_fixture.h"

#include <ctype.h>
#include <glob.h>
#include <limits.h>

#include "common/base/arena.h"
#include "rpc/pack.h"
#include "common/util/parse.h"
#include "tests/lib/golden.h"
#include "tests/lib/kvctl_fixture_golden.h"

enum {
    NODES_MAX = 3,
    TAILS_MAX = 256,
    DEADLINE_MS = 5000, /* Without --timeout. */
    LINE_BYTES = 4096,
    TEXT_BYTES = 1024 * 1024,
};

struct runner {
    struct box *box;
    struct golden file;
    struct fake_server *servers[NODES_MAX]; /* The first one is the box's. */
    uint16_t ports[NODES_MAX];              /* Kept after a server stops. */
    struct buf seen;                        /* Raw requests, in order. */
    struct buf tails[TAILS_MAX];            /* Scripted replies. */
    size_t tails_count;
    struct buf got;         /* The file with the actual output. */
    struct fake_server *on; /* The target of the next directives. */
    bool is_special;        /* The next command needs a process of its own. */
    bool is_blurred;  /* Mask numbers in the next output and drop repeated requests. */
    bool is_repeated; /* Omit the next command's requests. */
    size_t time_places; /* Decimals of the durations to mask; 0: none. */
    bool has_secret;    /* The next command generates a join secret. */
    bool has_jobs;      /* Leave watches unanswered and mask nonces. */
    bool shows_watches; /* List the next command's watches last. */
};

/* ---- bytes ---- */

/* Appends bytes with C escapes for unprintable characters. */
static void emit_escaped(struct buf *out, const void *bytes, size_t len)
{
    const uint8_t *p = bytes;
    size_t used;

    for (size_t i = 0; i < len; i += used) {
        used = parse_char_len(p + i, len - i);
        used = used == 2 && p[i] == 0xc2 ? 0 : used; /* Some are invisible. */
        if (p[i] == '\t') {
            emit(out, "\\t");
        } else if (p[i] == '\\') {
            emit(out, "\\\\");
        } else if (used == 0 || p[i] < ' ' || p[i] == 0x7f) {
            emit(out, "\\x%02x", p[i]);
            used = 1;
        } else {
            buf_append(out, p + i, used);
        }
    }
}

/* Expands C escapes in place and returns the length. */
static size_t unescape(char *text)
{
    size_t len = 0;

    for (const char *p = text; *p != '\0'; p++) {
        unsigned byte = 0;

        if (*p != '\\') {
            text[len++] = *p;
        } else if (*++p == 'x') {
            assert_int_equal(sscanf(p + 1, "%2x", &byte), 1);
            text[len++] = (char)byte;
            p += 2;
        } else {
            text[len++] = *p == 'n' ? '\n' : *p == 'r' ? '\r' : *p == 't' ? '\t' : *p;
        }
    }
    text[len] = '\0';
    return len;
}

/* ---- requests ---- */

static enum rpc_method method_of(const char *name)
{
    for (int i = 1; i < RPC_METHODS_COUNT; i++) {
        if (strcmp(name, rpc_method_name((enum rpc_method)i)) == 0) {
            return (enum rpc_method)i;
        }
    }
    fail_msg("no method %s", name);
    return RPC_UNKNOWN;
}

static void emit_object(struct buf *out, const msgpack_object *o)
{
    bool is_map = o->type == MSGPACK_OBJECT_MAP;

    switch (o->type) {
    case MSGPACK_OBJECT_NIL:
        emit(out, "nil");
        return;
    case MSGPACK_OBJECT_BOOLEAN:
        emit(out, o->via.boolean ? "true" : "false");
        return;
    case MSGPACK_OBJECT_POSITIVE_INTEGER:
        emit(out, "%llu", (unsigned long long)o->via.u64);
        return;
    case MSGPACK_OBJECT_NEGATIVE_INTEGER:
        emit(out, "%lld", (long long)o->via.i64);
        return;
    case MSGPACK_OBJECT_STR:
    case MSGPACK_OBJECT_BIN: /* Both have the same members. */
        emit(out, "'");
        emit_escaped(out, o->via.bin.ptr, o->via.bin.size);
        emit(out, "'");
        return;
    case MSGPACK_OBJECT_ARRAY:
        emit(out, "[");
        for (uint32_t i = 0; i < o->via.array.size; i++) {
            emit(out, i > 0 ? " " : "");
            emit_object(out, &o->via.array.ptr[i]);
        }
        emit(out, "]");
        return;
    default:
        assert_true(is_map);
        fail_msg("a map where none is expected");
    }
}

/* Rounds up to 2, 5, 10, 20, ..., because deadlines shrink while kvctl runs. */
static uint64_t round_up(uint64_t ms)
{
    static const uint64_t steps[] = {2, 5, 10};
    uint64_t unit = 1;

    if (ms == 0) {
        return 0;
    }
    while (ms > 10 * unit) {
        unit *= 10;
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(steps); i++) {
        if (ms <= steps[i] * unit) {
            return steps[i] * unit;
        }
    }
    return ms;
}

/* Matches "HOST:PID", a lock holder's default name. */
static bool is_own_name(const msgpack_object *o)
{
    char host[66] = "";
    size_t len;

    (void)gethostname(host, sizeof host - 2);
    len = strlen(host);
    host[len++] = ':';
    return o->type == MSGPACK_OBJECT_BIN && o->via.bin.size > len &&
           memcmp(o->via.bin.ptr, host, len) == 0;
}

/* Appends options as NAME=VALUE, omitting random values, the default deadline and the
 * session of a write. */
static void emit_options(struct buf *out, const msgpack_object *map, bool is_write)
{
    static const char *const left_out[] = {
        "session", "seq", "ack", "stamp", "leaders", "fail_fast", "ack_all", "attempt"};
    bool has_session = false;
    uint64_t ms = 0;

    for (uint32_t i = 0; i < map->via.map.size; i++) {
        const msgpack_object_kv *pair = &map->via.map.ptr[i];
        struct kv_bytes name = kv_bytes(pair->key.via.str.ptr, pair->key.via.str.size);
        bool is_shown = true;

        for (size_t k = 0; k < KV_ARRAY_COUNT(left_out); k++) {
            is_shown = is_shown && !kv_bytes_equal(name, kv_bytes_str(left_out[k]));
        }
        if (kv_bytes_equal(name, kv_bytes_str("deadline_ms"))) {
            ms = round_up(pair->val.via.u64);
            continue;
        }
        has_session = has_session || kv_bytes_equal(name, kv_bytes_str("session"));
        if (!is_shown || is_own_name(&pair->val)) {
            continue;
        }
        emit(out, " %.*s=", (int)name.len, (const char *)name.data);
        if (kv_bytes_equal(name, kv_bytes_str("wait_ms"))) {
            emit(out, "%llu", (unsigned long long)round_up(pair->val.via.u64));
        } else if (kv_bytes_equal(name, kv_bytes_str("owner"))) {
            emit(out, "%u bytes", pair->val.via.bin.size);
        } else {
            emit_object(out, &pair->val);
        }
    }
    if (is_write && !has_session) {
        emit(out, " without session");
    }
    if (ms != DEADLINE_MS) {
        emit(out, " deadline_ms=%llu", (unsigned long long)ms);
    }
}

/* [0, msgid, method, [params..., options]] */
static void emit_request(struct buf *out, const msgpack_object *message)
{
    const msgpack_object *parts = message->via.array.ptr;
    const msgpack_object *params = &parts[3];
    char method[64];

    (void)snprintf(method, sizeof method, "%.*s", (int)parts[2].via.str.size,
                   parts[2].via.str.ptr);
    if (strcmp(method, "hello") == 0 || strcmp(method, "cluster.map") == 0) {
        return; /* libkv's own. */
    }
    emit(out, "> %s", method);
    for (uint32_t i = 0; i < params->via.array.size; i++) {
        const msgpack_object *o = &params->via.array.ptr[i];

        if (o->type == MSGPACK_OBJECT_MAP) {
            emit_options(out, o, rpc_method_is_once(method_of(method)));
        } else {
            emit(out, " ");
            emit_object(out, o);
        }
    }
    emit(out, "\n");
}

/* Normalizes the requests from `begin` on. The order of watches, nonces, backoff times
 * and token renewals by `cache` differ between runs. */
static void job_requests_tidy(struct runner *runner, size_t begin, bool has_pid)
{
    struct nonces nonces = {0};
    char *text = kv_mem_zalloc(runner->got.len - begin + 1);
    const char *watches[2] = {NULL}; /* The least, and the greatest. */
    char *save = NULL;

    assert_non_null(text);
    memcpy(text, runner->got.data + begin, runner->got.len - begin);
    buf_rewind(&runner->got, begin);
    mask_proofs(text, &nonces, has_pid);
    for (char *line = strtok_r(text, "\n", &save); line != NULL;
         line = strtok_r(NULL, "\n", &save)) {
        char *later = strstr(line, "'later' ");
        char *end = NULL;
        uint64_t ms = later == NULL ? 0 : strtoull(later + 8, &end, 10);

        if (ms > 10) {
            emit(&runner->got, "%.*s~%llu%s\n", (int)(later + 8 - line), line,
                 (unsigned long long)round_up(ms), end);
        } else if (strncmp(line, "> kv.watch", 10) == 0) {
            bool is_first = watches[0] == NULL;

            watches[0] = is_first || strcmp(line, watches[0]) < 0 ? line : watches[0];
            watches[1] = is_first || strcmp(line, watches[1]) > 0 ? line : watches[1];
        } else if (strncmp(line, "> kv.unwatch", 12) != 0 &&
                   !(strstr(line, " fill=") != NULL &&
                     strstr(line, "fill_ms=5") != NULL)) {
            emit(&runner->got, "%s\n", line);
        }
    }
    for (size_t i = 0; runner->shows_watches && i < 2 && watches[i] != NULL; i++) {
        if (i == 0 || strcmp(watches[0], watches[1]) != 0) {
            emit(&runner->got, "%s\n", watches[i]);
        }
    }
    kv_mem_free(text);
}

static void emit_requests(struct runner *runner)
{
    msgpack_unpacked one;
    size_t at = 0;
    size_t last = 0; /* Where the newest line begins, and how long it is. */
    size_t last_len = 0;

    while (fake_server_open(runner->box->server) > 0) {
        (void)usleep(200); /* The server is still reading. */
    }
    if (runner->is_repeated) {
        buf_reset(&runner->seen);
    }
    msgpack_unpacked_init(&one);
    while (at < runner->seen.len) {
        size_t begin, len;

        assert_int_equal(msgpack_unpack_next(&one, (const char *)runner->seen.data,
                                             runner->seen.len, &at),
                         MSGPACK_UNPACK_SUCCESS);
        begin = runner->got.len;
        emit_request(&runner->got, &one.data);
        len = runner->got.len - begin;
        if (runner->is_blurred && len == last_len &&
            memcmp(runner->got.data + last, runner->got.data + begin, len) == 0) {
            buf_rewind(&runner->got, begin);
        } else if (len > 0) {
            last = begin;
            last_len = len;
        }
    }
    msgpack_unpacked_destroy(&one);
    buf_reset(&runner->seen);
}

/* ---- answers ---- */

static void pack_json(struct buf *b, json_t *json)
{
    const char *name;
    json_t *value;
    size_t i;

    switch (json_typeof(json)) {
    case JSON_OBJECT:
        pack_map(b, (uint32_t)json_object_size(json));
        json_object_foreach(json, name, value)
        {
            pack_str(b, name);
            pack_json(b, value);
        }
        return;
    case JSON_ARRAY:
        pack_array(b, (uint32_t)json_array_size(json));
        json_array_foreach(json, i, value)
        {
            pack_json(b, value);
        }
        return;
    case JSON_STRING:
        pack_str_bytes(b, kv_bytes(json_string_value(json), json_string_length(json)));
        return;
    case JSON_INTEGER:
        pack_int(b, json_integer_value(json));
        return;
    case JSON_REAL:
        fail_msg("no real numbers");
        return;
    case JSON_TRUE:
    case JSON_FALSE:
        pack_bool(b, json_is_true(json));
        return;
    case JSON_NULL:
        pack_nil(b);
        return;
    }
}

/* Encodes a JSON result, with a default `at`, and any messages after it. */
static struct kv_bytes tail_make(struct runner *runner, const char *text)
{
    struct buf *b = &runner->tails[runner->tails_count++];
    json_error_t error;

    assert_true(runner->tails_count < TAILS_MAX);
    buf_init(b, TEXT_BYTES);
    pack_nil(b);
    while (*text != '\0') {
        json_t *json =
            json_loads(text, JSON_DISABLE_EOF_CHECK | JSON_ALLOW_NUL, &error);

        if (json == NULL) {
            fail_msg("%s:%u: %s in %s", runner->file.path, runner->file.line_number,
                     error.text, text);
        }
        if (json_is_object(json) && json_object_get(json, "at") == NULL) {
            (void)json_object_set_new(
                json, "at", json_pack("[i,i,i,i,s,i]", 1, 70, 3, 1, "linearizable", 0));
        }
        pack_json(b, json);
        json_decref(json);
        text += error.position;
        text += strspn(text, " ");
    }
    return buf_bytes(b);
}

/* ---- directives ---- */

/* Terminates the first word and returns the rest. */
static char *cut(char *text)
{
    char *end = text + strcspn(text, " ");

    if (*end != '\0') {
        *end++ = '\0';
    }
    return end;
}

/* Handles `cluster NODES LEADER...`. */
static void cluster_make(struct runner *runner, char *text)
{
    uint32_t leaders[16] = {0};
    uint32_t nodes = (uint32_t)strtoul(text, &text, 10);
    uint32_t groups = 0;
    struct map *map;

    for (; *text != '\0'; groups++) {
        leaders[groups] = (uint32_t)strtoul(text, &text, 10);
    }
    for (uint32_t i = 1; i < nodes; i++) {
        runner->servers[i] = fake_server_start(i + 1, 0);
        runner->ports[i] = fake_server_port(runner->servers[i]);
    }
    map = fake_server_map(runner->servers, nodes, groups, 6);
    for (uint32_t i = 0; i < nodes; i++) {
        fake_server_set_map(runner->servers[i], map, leaders);
    }
    kv_mem_free(map);
}

/* Handles `leaders LEADER...`. */
static void leaders_set(struct runner *runner, char *text)
{
    uint32_t leaders[16] = {0};
    uint32_t groups = 0;
    struct map *map;

    for (; *text != '\0'; groups++) {
        leaders[groups] = (uint32_t)strtoul(text, &text, 10);
    }
    map = fake_server_map(runner->servers, NODES_MAX, groups, 6);
    fake_server_set_map(runner->on, map, leaders);
    kv_mem_free(map);
}

/* Handles `drained DIGITS LEADER...`. */
static void drained_set(struct runner *runner, char *text)
{
    uint32_t leaders[16] = {0};
    uint32_t groups = 0;
    struct map *map;

    for (char *at = cut(text); *at != '\0'; groups++) {
        leaders[groups] = (uint32_t)strtoul(at, &at, 10);
    }
    map = fake_server_map(runner->servers, NODES_MAX, groups, 6);
    map->level = LEVEL_AGE;
    for (uint32_t i = 0; i < NODES_MAX; i++) {
        map->nodes[i].is_drained = strchr(text, (int)('1' + i)) != NULL;
    }
    for (uint32_t i = 0; i < NODES_MAX; i++) {
        fake_server_set_map(runner->servers[i], map, leaders);
    }
    kv_mem_free(map);
}

/* Handles `far MS`. The hello also stands for the TCP handshake. */
static void replies_delay(struct fake_server *server, uint32_t ms)
{
    struct fake_step step = {.action = FAKE_OK_LATE, .ms = ms, .times = FAKE_FOREVER};

    fake_server_script(server, step);
    step.method = RPC_HELLO;
    step.ms = 2 * ms;
    fake_server_script(server, step);
}

/* Handles `groups JOB LAST ID...`. */
static void groups_make(struct runner *runner, char *text)
{
    static const uint32_t leaders[16] = {1, 1, 1, 1, 1, 1, 1, 1};
    char *last = cut(text), *ids = cut(last);
    struct map *map = fake_server_map(runner->servers, 1, 1, 6);

    fake_map_reshard(map,
                     strcmp(text, "running") == 0    ? MAP_JOB_RUNNING
                     : strcmp(text, "canceled") == 0 ? MAP_JOB_CANCELED
                                                     : MAP_JOB_NONE,
                     (uint32_t)strtoul(last, NULL, 10), ids);
    fake_server_set_map(runner->on, map, leaders);
    kv_mem_free(map);
}

/* Deletes the files that commands wrote into the box's directory. */
static void files_remove(void)
{
    glob_t found = {0};

    if (glob("*", 0, NULL, &found) == 0) {
        for (size_t i = 0; i < found.gl_pathc; i++) {
            (void)unlink(found.gl_pathv[i]);
        }
    }
    globfree(&found);
}

static void file_put(char *text)
{
    char *bytes = cut(text);
    FILE *file = fopen(text, "we");
    size_t len = unescape(bytes);

    assert_non_null(file);
    assert_int_equal(fwrite(bytes, 1, len, file), len);
    assert_int_equal(fclose(file), 0);
}

static int signal_of(const char *name)
{
    static const struct {
        const char *name;
        int number;
    } rows[] = {{"INT", SIGINT}, {"TERM", SIGTERM}, {"HUP", SIGHUP}};

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        if (strcmp(name, rows[i].name) == 0) {
            return rows[i].number;
        }
    }
    fail_msg("no signal %s", name);
    return 0;
}

/* Handles the directives that control how kvctl is started. Returns false for
 * others. */
static bool prepare_run(struct box *box, const char *line, char *rest)
{
    if (strcmp(line, "stdin") == 0) {
        box->in_len = unescape(rest);
        memcpy(box->in, rest, box->in_len);
    } else if (strcmp(line, "stdout") == 0) {
        box->stdout_path = strcmp(rest, "full") == 0 ? "/dev/full" : NULL;
        box->on_broken_pipe = strcmp(rest, "broken") == 0;
    } else if (strcmp(line, "room") == 0) {
        box->file_bytes_max = strtoul(rest, NULL, 10);
    } else if (strcmp(line, "close") == 0) {
        box->closed = (int)strtol(rest, NULL, 10) + 1;
    } else if (strcmp(line, "terminal") == 0) {
        box->on_terminal = true;
    } else if (strcmp(line, "ignore") == 0) {
        signal_set(signal_of(rest), SIG_IGN); /* Programs inherit that. */
    } else if (strcmp(line, "signal") == 0 || strcmp(line, "signals") == 0) {
        char *method = cut(rest);
        char *after = cut(method);

        box->signal_after = after[0] == '\0' ? 1 : (uint32_t)strtoul(after, NULL, 10);
        box->signal_at = method_of(method);
        box->signal = signal_of(rest);
        box->signals_again = line[6] == 's';
    } else {
        return false;
    }
    return true;
}

/* Undoes prepare_run(). */
static void unprepare(struct box *box)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP};

    for (size_t i = 0; i < KV_ARRAY_COUNT(signals); i++) {
        signal_set(signals[i], SIG_DFL);
    }
    box->in_len = 0;
    box->stdout_path = NULL;
    box->closed = 0;
    box->file_bytes_max = 0;
    box->on_terminal = false;
    box->on_broken_pipe = false;
    box->signal = 0;
    box->signals_again = false;
}

/* The next such request gets these bytes as its value. */
static void bytes_answer(struct runner *runner, enum rpc_method method,
                         struct buf *bytes, uint32_t times)
{
    struct buf *b = &runner->tails[runner->tails_count];

    (void)tail_make(runner, "");
    pack_map(b, 4);
    pack_str(b, "at");
    pack_array(b, 6);
    for (int i = 0; i < 4; i++) {
        pack_uint(b, 1);
    }
    pack_str(b, "linearizable");
    pack_uint(b, 0);
    pack_str(b, "found");
    pack_bool(b, true);
    pack_str(b, "rev");
    pack_uint(b, 0);
    pack_str(b, "value");
    pack_bin(b, buf_bytes(bytes));
    fake_server_script(runner->on, (struct fake_step){.method = method,
                                                      .action = FAKE_TAIL,
                                                      .tail = buf_bytes(b),
                                                      .times = times});
}

/* Handles the directives for jobs, reports and waits. Returns false for others. */
static bool prepare_more(struct runner *runner, const char *line, char *rest)
{
    char text[LINE_BYTES] = "";
    struct buf bytes;
    bool is_known = true;

    buf_init(&bytes, TEXT_BYTES);
    if (strcmp(line, "jobs") == 0) {
        runner->has_jobs = true;
    } else if (strcmp(line, "watches") == 0) {
        runner->shows_watches = true;
    } else if (strcmp(line, "txn") == 0) {
        for (const char *word; (word = word_next(&rest)) != NULL;) {
            (void)snprintf(text, sizeof text,
                           "{\"succeeded\":%s,\"rev\":300,\"results\":[]}", word);
            fake_server_script(runner->on,
                               (struct fake_step){.method = RPC_KV_TXN,
                                                  .action = FAKE_TAIL,
                                                  .tail = tail_make(runner, text)});
        }
    } else if (strcmp(line, "secrets") == 0) {
        runner->has_secret = true;
    } else if (strcmp(line, "times") == 0) {
        runner->time_places = number_next(&rest);
    } else if (strcmp(line, "endpoints") == 0) {
        while (*rest != '\0') {
            emit(&bytes, "127.0.0.1:%u,", runner->ports[number_next(&rest) - 1]);
        }
        bytes.data[bytes.len - 1] = '\0';
        assert_int_equal(setenv("KVCTL_ENDPOINTS", (const char *)bytes.data, 1), 0);
        runner->box->without_endpoints = true;
    } else if (strcmp(line, "leaders") == 0) {
        leaders_set(runner, rest);
    } else if (strcmp(line, "drained") == 0) {
        drained_set(runner, rest);
    } else if (strcmp(line, "far") == 0) {
        replies_delay(runner->on, (uint32_t)number_next(&rest));
    } else if (strcmp(line, "world") == 0) {
        report_reset(rest);
    } else if (strcmp(line, "facts") == 0) {
        diag_change(rest);
    } else if (strcmp(line, "report") == 0 || strcmp(line, "reports") == 0) {
        report_append(&bytes, rest);
        bytes_answer(runner, RPC_CLUSTER_FACTS, &bytes,
                     line[6] == 's' ? FAKE_FOREVER : 1);
    } else if (strcmp(line, "waits") == 0) {
        (void)unescape(rest);
        waits_append(&bytes, rest);
        bytes_answer(runner, RPC_CLUSTER_WAITS, &bytes, 1);
    } else {
        is_known = false;
    }
    buf_close(&bytes);
    return is_known;
}

/* Applies one directive. */
static void prepare(struct runner *runner, char *line)
{
    struct fake_server *server = runner->on;
    char *rest = cut(line);

    if (strcmp(line, "put") == 0) {
        char *value = cut(rest);

        (void)unescape(value);
        fake_server_put(server, rest, value);
    } else if (strcmp(line, "answer") == 0 || strcmp(line, "answers") == 0) {
        char *result = cut(rest);

        fake_server_script(
            server, (struct fake_step){.method = method_of(rest),
                                       .action = FAKE_TAIL,
                                       .tail = tail_make(runner, result),
                                       .times = line[6] == 's' ? FAKE_FOREVER : 1});
    } else if (strcmp(line, "error") == 0 || strcmp(line, "errors") == 0) {
        char *text = cut(rest);
        struct buf *b = &runner->tails[runner->tails_count++];

        buf_init(b, TEXT_BYTES);
        pack_str(b, text);
        pack_nil(b);
        fake_server_script(
            server, (struct fake_step){.method = method_of(rest),
                                       .action = FAKE_TAIL,
                                       .tail = buf_bytes(b),
                                       .times = line[5] == 's' ? FAKE_FOREVER : 1});
        runner->is_repeated = line[5] == 's';
    } else if (strcmp(line, "silent") == 0) {
        fake_server_script(server, (struct fake_step){.method = method_of(rest),
                                                      .action = FAKE_SILENT});
    } else if (strcmp(line, "ok") == 0) {
        fake_server_script(
            server, (struct fake_step){.method = method_of(rest), .action = FAKE_OK});
    } else if (strcmp(line, "node") == 0) {
        runner->on = runner->servers[strtoul(rest, NULL, 10) - 1];
    } else if (strcmp(line, "blur") == 0) {
        runner->is_blurred = true;
    } else if (strcmp(line, "term") == 0) {
        fake_server_term(server, strtoul(rest, NULL, 10));
    } else if (strcmp(line, "page") == 0) {
        fake_server_limit(server, (uint32_t)strtoul(rest, NULL, 10));
    } else if (strcmp(line, "cluster") == 0) {
        cluster_make(runner, rest);
    } else if (strcmp(line, "groups") == 0) {
        groups_make(runner, rest);
    } else if (strcmp(line, "stop") == 0) {
        struct fake_server **one = &runner->servers[strtoul(rest, NULL, 10) - 1];

        fake_server_stop(*one);
        *one = NULL;
    } else if (strcmp(line, "env") == 0) {
        char *value = strchr(rest, '=');

        if (value != NULL) {
            *value++ = '\0';
        }
        assert_int_equal(value == NULL ? unsetenv(rest) : setenv(rest, value, 1), 0);
    } else if (strcmp(line, "late") == 0) {
        char *ms = cut(rest);

        fake_server_script(server,
                           (struct fake_step){.method = method_of(rest),
                                              .action = FAKE_OK_LATE,
                                              .ms = (uint32_t)strtoul(ms, NULL, 10)});
    } else if (strcmp(line, "file") == 0) {
        file_put(rest);
    } else if (prepare_run(runner->box, line, rest)) {
        runner->is_special = runner->is_special || strcmp(line, "stdin") != 0;
    } else if (!prepare_more(runner, line, rest)) {
        fail_msg("%s:%u: what is \"%s\"?", runner->file.path, runner->file.line_number,
                 line);
    }
}

/* ---- output ---- */

/* Replaces numbers with N and collapses runs of spaces or dashes. Returns the new
 * length. */
static size_t blur(char *text, size_t len)
{
    size_t to = 0;

    for (size_t i = 0; i < len; i++) {
        char c = isdigit((unsigned char)text[i]) ? 'N' : text[i];
        bool is_again = to > 0 && c == text[to - 1] && strchr("N -", c) != NULL;

        if (!is_again) {
            text[to++] = c;
        }
    }
    text[to] = '\0';
    return to;
}

/* Prefixes each line with `mark`, and replaces the port of node N with PORTN. */
static void emit_output(struct runner *runner, char mark, char *text, size_t len)
{
    char port[8];

    for (int i = 0; i < NODES_MAX; i++) {
        (void)snprintf(port, sizeof port, ":%u", runner->ports[i]);
        for (char *at = text;
             runner->ports[i] != 0 && (at = strstr(at, port)) != NULL;) {
            (void)memcpy(at, ":PORT1", strlen(port));
            at[strlen(port) - 1] = (char)('1' + i);
        }
    }
    while (len > 0) {
        const char *end = memchr(text, '\n', len);
        size_t line = end == NULL ? len : (size_t)(end - text);

        emit(&runner->got, line > 0 ? "%c " : "%c", mark);
        emit_escaped(&runner->got, text, line);
        emit(&runner->got, end == NULL ? "\\\n" : "\n"); /* \: no newline there. */
        line += end != NULL;
        text += line;
        len -= line;
    }
}

/* Unlike FAKE_SILENT, which would begin the watch. */
static void send_noop(struct buf *b, const struct rpc_request *q)
{
    static const uint8_t note[] = {0x93, 0x02, 0xa1, '-', 0x90};

    (void)q;
    buf_append(b, note, sizeof note);
}

static void run_line(struct runner *runner, char *words)
{
    const char *filter = filter_cut(words);
    struct box *box = runner->box;
    size_t begin = runner->got.len;
    int status;

    if (runner->has_jobs) {
        fake_server_script(box->server, (struct fake_step){.method = RPC_KV_WATCH,
                                                           .action = FAKE_SAYS,
                                                           .says = send_noop,
                                                           .times = FAKE_FOREVER});
    }
    /* Commands that run others wait for all children. */
    box->runs_here = !runner->is_special && strstr(words, " -- ") == NULL;
    status = run(box, words);

    fake_server_forget_script(box->server);
    for (int i = 1; i < NODES_MAX; i++) {
        if (runner->servers[i] != NULL) {
            fake_server_forget_script(runner->servers[i]);
        }
    }
    if (runner->is_blurred) {
        box->out_len = blur(box->out, box->out_len);
    }
    if (runner->time_places > 0) {
        mask_times(box->out, runner->time_places);
        mask_times(box->err, runner->time_places);
        box->out_len = strlen(box->out);
    }
    if (strstr(words, "version") != NULL) {
        mask_version(box->out);
        box->out_len = strlen(box->out);
    }
    emit_requests(runner);
    if (runner->has_secret) {
        mask_secret(&runner->got, begin);
    }
    if (runner->has_jobs) {
        job_requests_tidy(runner, begin, strstr(words, "follow") != NULL);
    }
    emit_output(runner, '|', box->out, box->out_len);
    emit_output(runner, '!', box->err, strlen(box->err));
    filter_apply(&runner->got, begin, filter);
    if (status != 0) {
        emit(&runner->got, "= %d\n", status);
    }
    unprepare(box);
    (void)unlink("ahead");
    runner->is_special = false;
    runner->is_blurred = false;
    runner->is_repeated = false;
    runner->shows_watches = false;
    runner->has_secret = false;
    runner->time_places = 0;
    runner->on = box->server;
}

/* Runs the file's directives and rebuilds the file in runner->got. */
static void run_text(struct runner *runner)
{
    for (char *line; (line = golden_next_line(&runner->file)) != NULL;) {
        if (line[0] != '\0' && strchr(">|!=", line[0]) != NULL) {
            continue; /* Expected output. */
        }
        emit(&runner->got, "%s\n", line);
        if (strncmp(line, "kvctl", 5) == 0) {
            run_line(runner, line + 5);
        } else if (line[0] != '#' && line[0] != '\0') {
            prepare(runner, line);
        }
    }
}

static void run_file(void **state)
{
    struct runner *runner = kv_mem_zalloc(sizeof *runner);
    char own[PATH_MAX] = "";
    void *box = NULL;
    bool matches;

    assert_true(readlink("/proc/self/exe", own, sizeof own - 1) > 0);
    assert_int_equal(setenv("SELF", own, 1), 0);
    assert_non_null(runner);
    golden_open(&runner->file, *state);
    assert_int_equal(box_setup(&box), 0);
    runner->box = box;
    runner->servers[0] = runner->box->server;
    runner->on = runner->box->server;
    runner->ports[0] = fake_server_port(runner->box->server);
    buf_init(&runner->seen, TEXT_BYTES);
    buf_init(&runner->got, TEXT_BYTES);
    fake_server_record(runner->box->server, &runner->seen);
    run_text(runner);
    matches = golden_check(&runner->file, buf_bytes(&runner->got));
    for (int i = 1; i < NODES_MAX; i++) {
        fake_server_stop(runner->servers[i]);
    }
    files_remove();
    assert_int_equal(box_teardown(&box), 0);
    for (size_t i = 0; i < runner->tails_count; i++) {
        buf_close(&runner->tails[i]);
    }
    buf_close(&runner->seen);
    buf_close(&runner->got);
    golden_close(&runner->file);
    kv_mem_free(runner);
    assert_true(matches);
}

/* ---- all files ---- */

/* Each file runs in its own process, so that their waits overlap. */
struct worker {
    pid_t pid; /* 0: not started. */
    FILE *log;
};

static struct golden_files files;
static struct worker workers[GOLDEN_FILES_MAX];
static size_t files_at_once = 4;

static void worker_start(struct worker *a, char *path)
{
    char own[PATH_MAX] = "";
    char *argv[] = {own, (char *)"--file", path, NULL};
    posix_spawn_file_actions_t actions;

    a->log = tmpfile();
    assert_non_null(a->log);
    assert_true(readlink("/proc/self/exe", own, sizeof own - 1) > 0);
    (void)posix_spawn_file_actions_init(&actions);
    (void)posix_spawn_file_actions_adddup2(&actions, fileno(a->log), 1);
    (void)posix_spawn_file_actions_adddup2(&actions, fileno(a->log), 2);
    assert_int_equal(posix_spawn(&a->pid, own, &actions, NULL, argv, environ), 0);
    (void)posix_spawn_file_actions_destroy(&actions);
}

/* Starts the next few files and waits for this one. */
static void run_in_worker(void **state)
{
    size_t index = (size_t)((char(*)[PATH_MAX]) * state - files.paths);
    struct worker *a = &workers[index];
    char line[LINE_BYTES];
    int status = -1;

    for (size_t i = 0; i < files_at_once && index + i < files.count; i++) {
        if (a[i].pid == 0) {
            worker_start(&a[i], files.paths[index + i]);
        }
    }
    assert_int_equal(waitpid(a->pid, &status, 0), a->pid);
    rewind(a->log);
    while (status != 0 && fgets(line, sizeof line, a->log) != NULL) {
        print_message("%s", line);
    }
    (void)fclose(a->log);
    assert_int_equal(status, 0);
}

int main(int argc, char **argv)
{
    if (argc > 1 && strcmp(argv[1], "kvctl") == 0) {
        return kvctl_main(argc - 1, argv + 1);
    }
    if (argc > 2 && strcmp(argv[1], "sleep") == 0) {
        uv_sleep((unsigned)strtoul(argv[2], NULL, 10));
        return 0;
    }
    if (argc > 2 && strcmp(argv[1], "--file") == 0) {
        const struct CMUnitTest tests[] = {
            cmocka_unit_test_prestate(run_file, argv[2])};

        return cmocka_run_group_tests_name("file", tests, NULL, NULL);
    }
    (void)unsetenv("KV_PORTION"); /* The files expect the default page size. */
    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
        files_at_once = 1;
    }
    return golden_run("client/kvctl_golden", "tests/scenarios/kvctl/*.txt",
                      run_in_worker, &files);
}
