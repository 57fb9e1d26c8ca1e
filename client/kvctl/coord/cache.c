/* client/kvctl/coord/cache.c - `kvctl cache`: on a miss, one client runs the command.
 *
 * That client holds a fill token with a short TTL and renews it while the command runs.
 * The command may thus take any time, while a killed kvctl is replaced quickly. A stale
 * value is refreshed by a background process that keeps none of the caller's streams
 * open. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/coord/commands.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/child.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/fence.h"
#include "client/kvctl/core/out.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"
#include "common/util/parse.h"
#include "rpc/limits.h"

enum {
    CACHE_FILL_MS = 5000,
    CACHE_RENEW_MS = 1000,
    CACHE_RETRY_MS = 200,
    /* Divides --timeout, because libkv abandons a node that stays silent too long. */
    CACHE_WAIT_DIVISOR = 4,
    CACHE_OUTPUT_BYTES = KV_VALUE_BYTES_MAX + 1,
    CACHE_POLL_MS = 10, /* Polls a command that has closed its stdout. */
};

struct cache {
    struct ctl *ctl;
    struct kv_view key;
    uint32_t ttl_ms, stale_ms;
    uint64_t wait_until;
    uint64_t token;    /* The fill token; 0: none is held. */
    uint64_t renew_at; /* When to renew the token. */
    uint8_t *output;   /* Holds CACHE_OUTPUT_BYTES bytes. */
    size_t len;
    bool is_too_long;      /* The output is streamed instead of cached. */
    struct kv_request put; /* With the fences of enclosing locks. */
};

/* ---- arguments ---- */

static int time_take(const struct ctl *ctl, enum ctl_option option, uint32_t *out)
{
    uint64_t ms = 0;

    if (ctl_has(ctl, option) &&
        (!parse_time(ctl->values[option], MS_PER_S, &ms) || ms > KV_TTL_MS_MAX)) {
        return ctl_fail(CTL_USAGE,
                        "\"%s\" is not a duration of at most 30d; for example: --%s 5m",
                        ctl->values[option], ctl_option_syntax[option].name);
    }
    *out = (uint32_t)ms;
    return CTL_OK;
}

static int arguments_take(struct ctl *ctl, struct cache *c)
{
    uint32_t wait_ms;

    if (ctl->words_ended != 1 || ctl->words_count < 2) {
        return ctl_fail(
            CTL_USAGE,
            "the command must follow KEY and --; usage: kvctl cache KEY --ttl 5m -- "
            "COMMAND...");
    }
    if (time_take(ctl, CTL_OPT_TTL, &c->ttl_ms) != CTL_OK) {
        return CTL_USAGE;
    }
    if (time_take(ctl, CTL_OPT_STALE, &c->stale_ms) != CTL_OK) {
        return CTL_USAGE;
    }
    if (time_take(ctl, CTL_OPT_WAIT, &wait_ms) != CTL_OK) {
        return CTL_USAGE;
    }
    if (c->ttl_ms == 0) {
        return ctl_fail(CTL_USAGE,
                        "cache needs a --ttl above 0; for example: --ttl 5m");
    }
    if ((uint64_t)c->ttl_ms + c->stale_ms > KV_TTL_MS_MAX) {
        return ctl_fail(CTL_USAGE, "the sum of --ttl and --stale exceeds 30d");
    }
    c->key = kv_str(ctl->words[0]);
    c->wait_until = ctl_has(ctl, CTL_OPT_WAIT) ? monotonic_ms() + wait_ms : UINT64_MAX;
    c->put = kv_put_fill(c->key, kv_nil(), 0);
    return ctl_fence(ctl, &c->put);
}

/* ---- running the command ---- */

/* Renews the token, or releases it if `fill_ms` is 0. Keeps c->token after an error,
 * because the token may still be valid. */
static void token_renew(struct cache *c, uint32_t fill_ms)
{
    struct kv_request q = kv_keep_fill(c->key, c->token, fill_ms);
    const struct kv_result *r;

    if (c->token != 0) {
        q.deadline_ms = KV_MIN(c->ctl->timeout_ms, (uint32_t)CACHE_FILL_MS / 2);
        r = kv_wait(c->ctl->client, q);
        if (r->error == 0) {
            c->token = r->token;
        }
        kv_result_free(r);
    }
    c->renew_at = monotonic_ms() + CACHE_RENEW_MS;
}

/* Returns false at the end of the output. */
static bool output_read(struct cache *c, int fd)
{
    ssize_t count = read(fd, c->output + c->len, CACHE_OUTPUT_BYTES - c->len);

    if (count <= 0) {
        return count < 0 && errno == EINTR;
    }
    c->len += (size_t)count;
    if (c->len == CACHE_OUTPUT_BYTES) {
        c->is_too_long = true;
        token_renew(c, 0);
        c->token = 0;
        c->len = 0;
        return fwrite(c->output, 1, CACHE_OUTPUT_BYTES, stdout) == CACHE_OUTPUT_BYTES;
    }
    return true;
}

/* Starts the command with a pipe as its stdout. */
static int command_start(struct cache *c, struct ctl_child *child, int *out_fd)
{
    int ours = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0);
    int fds[2], status;

    if (ours < 0 || pipe2(fds, O_CLOEXEC) != 0) {
        return ctl_fail(CTL_DATA, "cannot create a pipe: %s", strerror(errno));
    }
    (void)dup2(fds[1], STDOUT_FILENO);
    status = ctl_child_start(child, &c->ctl->arena);
    (void)dup2(ours, STDOUT_FILENO);
    (void)close(ours);
    (void)close(fds[1]);
    *out_fd = fds[0];
    return status;
}

/* Collects the command's output in `c` and returns its exit status. */
static int command_run(struct cache *c)
{
    struct pollfd p = {.fd = -1, .events = POLLIN};
    const char *variables[3] = {NULL};
    struct ctl_child child = {
        .words = c->ctl->words + 1, .variables = variables, .input = -1};
    int status;

    ctl_variables(c->ctl, variables);
    c->output = arena_alloc(&c->ctl->arena, CACHE_OUTPUT_BYTES);
    if (c->output == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    status = command_start(c, &child, &p.fd);
    if (status != CTL_OK) {
        return status;
    }
    c->renew_at = monotonic_ms() + CACHE_RENEW_MS;
    while (p.fd >= 0 || !ctl_child_poll(&child, false)) {
        uint64_t now = monotonic_ms();
        int wait_ms;

        if (now >= c->renew_at) {
            token_renew(c, CACHE_FILL_MS);
            continue;
        }
        wait_ms = p.fd < 0 ? CACHE_POLL_MS : (int)(c->renew_at - now);
        if (poll(&p, 1, wait_ms) <= 0) {
            continue;
        }
        if (!output_read(c, p.fd)) {
            (void)close(p.fd);
            p.fd = -1;
        }
    }
    return child.status;
}

static void output_store(struct cache *c)
{
    struct kv_request q = c->put;
    const struct kv_result *r;

    q.value = kv_mem(c->output, c->len);
    q.lock_token = c->token;
    q.ttl_ms = c->ttl_ms + c->stale_ms;
    q.deadline_ms = c->ctl->timeout_ms;
    r = kv_wait(c->ctl->client, q);
    if (r->error != 0) {
        ctl_say("the output may not have been cached: %s", ctl_advice(c->ctl, r->text));
        token_renew(c, 0);
    }
    kv_result_free(r);
}

/* Unblocks the other clients before printing, because the reader of stdout may be
 * slow. */
static int fill(struct cache *c)
{
    int status = command_run(c);

    if (status == 0 && c->token != 0) {
        output_store(c);
    } else {
        token_renew(c, 0);
    }
    if (c->len > 0) {
        (void)fwrite(c->output, 1, c->len, stdout);
    }
    if (c->is_too_long) {
        ctl_say("the output exceeds 1 MiB and was not cached; compress it");
    }
    return status;
}

/* Refreshes the value in a forked process with a new client. Frees the caller's
 * client. */
static int refresh(struct cache *c)
{
    struct ctl *ctl = c->ctl;
    struct kv_options options;
    int nothing = open("/dev/null", O_RDWR | O_CLOEXEC);
    pid_t pid = -1;

    kv_free(ctl->client);
    ctl->client = NULL;
    if (nothing >= 0) {
        pid = fork();
    }
    if (pid < 0) {
        ctl_say("cannot start a process to refresh the value: %s", strerror(errno));
    }
    if (pid != 0) {
        (void)close(nothing);
        return CTL_OK;
    }
    (void)setsid();
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        (void)dup2(nothing, fd);
    }
    ctl_close_from(STDERR_FILENO + 1);
    ctl_options(ctl, ctl->endpoints, &options);
    if (kv_new(&options, &ctl->client) != 0) {
        _exit(CTL_DATA);
    }
    kv_keep_slow_connections(ctl->client, ctl->timeout_ms);
    _exit(fill(c));
}

/* ---- reading the key ---- */

/* Sends one get. Returns CTL_NO if another client is running the command. */
static int ask(struct cache *c, const struct kv_result **out)
{
    struct kv_request q = kv_get_fill(c->key, CACHE_FILL_MS, c->stale_ms);
    uint64_t left_ms = c->wait_until - KV_MIN(c->wait_until, monotonic_ms());
    const struct kv_result *r;
    int status = ctl_fence(c->ctl, &q);

    if (status != CTL_OK) {
        return status;
    }
    status = CTL_NO;
    q.deadline_ms = c->ctl->timeout_ms;
    q.wait_ms = (uint32_t)KV_MIN(left_ms, (uint64_t)q.deadline_ms / CACHE_WAIT_DIVISOR);
    r = kv_wait(c->ctl->client, q);
    if (r->error == 0 && (r->found || r->token != 0)) {
        *out = r;
        return CTL_OK;
    }
    if (r->error == 0) {
        c->ctl->has_answer = true;
    } else if (c->ctl->has_answer && !ctl_error_is_final(r->error) &&
               r->error != KV_ERR_FENCED &&
               monotonic_ms() + CACHE_RETRY_MS < c->wait_until) {
        uv_sleep(CACHE_RETRY_MS);
    } else {
        status = ctl_result_fail(c->ctl, r);
    }
    kv_result_free(r);
    return status;
}

int ctl_cache(struct ctl *ctl)
{
    struct cache c = {.ctl = ctl};
    const struct kv_result *r = NULL;
    int status = arguments_take(ctl, &c);

    ctl->is_long_running = true;
    if (status != CTL_OK) {
        return status;
    }
    status = ctl_open(ctl);
    if (status != CTL_OK) {
        return status;
    }
    do {
        status = ask(&c, &r);
    } while (status == CTL_NO && monotonic_ms() < c.wait_until);
    if (status == CTL_NO) {
        return ctl_fail(
            CTL_NO,
            "cache %s: another client is still running the command; use a longer "
            "--wait",
            ctl_escape(ctl, c.key));
    }
    if (r == NULL) {
        return status;
    }
    c.token = r->token;
    if (!r->found) {
        kv_result_free(r);
        return fill(&c);
    }
    /* A value that comes with a token is stale, and this client must refresh it. */
    if (c.token != 0) {
        status = refresh(&c);
    }
    (void)fwrite(r->value.data, 1, r->value.len, stdout);
    kv_result_free(r);
    return status;
}
