/* client/kvctl/coord/service_join.c - `service join`: keeps an instance registered.
 *
 * Three times per TTL, the health check is started and the key is renewed, or put again
 * if it has disappeared. Every write after the first put is conditional on the key's
 * revision, so an exiting instance cannot deregister its successor at the same address.
 *
 * The key is leased to a lock that only this process uses, so it survives an outage of
 * the cluster. A renewal is then a keepalive and a get. Where the lock is not
 * available, the key has a TTL, and a renewal is a touch. */
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/coord/service.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cause.h"
#include "client/kvctl/core/child.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/fence.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "common/io/monotonic.h"
#include "common/util/text.h"
#include "rpc/limits.h"

enum {
    JOIN_TTL_MS = 15 * 1000,
    JOIN_TTL_MS_MIN = 300,
    JOIN_ADDRESS_BYTES_MAX = 300,
    JOIN_FAILURES = 3,         /* Consecutive health check failures. */
    JOIN_PAUSE_MS = 100,       /* After a failed request. */
    JOIN_DENIED_RENEWALS = 10, /* From a denied get to the next. */
};

struct join {
    struct ctl *ctl;
    const char *key;
    char since[24];
    uint32_t ttl_ms;
    uint64_t rev; /* Revision of our key; 0: not known to exist. */
    bool is_gone; /* Our key has disappeared; another instance may own the address. */
    const char *lock; /* The name and owner of the lease's lock; NULL: use a TTL. */
    uint64_t token;   /* 0: the lock is not held. */
    bool is_renewed;  /* The lease was renewed; the key's turn is next. */
    bool is_unbound;  /* Our key has lost its lease, to a touch for example. */
    bool was_fenced;  /* A request was fenced since the lock was acquired. */
    uint64_t read_at; /* Until then a conditional put replaces the get of our key. */
    bool is_asking, has_warned;
    uint64_t ask_at;
    const char *check; /* The --check command, or NULL. */
    pid_t checker;     /* 0 if no check is running. */
    uint64_t check_at;
    uint32_t failures;
    uint32_t first_failures; /* Failures before the first success, for one warning. */
    struct ctl_child child;
    bool is_ending; /* Deregister regardless of the health check. */
    int status;
};

static bool is_wanted(const struct join *j)
{
    return !j->is_ending && j->failures < JOIN_FAILURES;
}

/* ---- the key ---- */

static void key_lose(struct join *j)
{
    j->is_gone = j->is_gone || j->rev != 0;
    j->rev = 0;
}

/* Handles the answers that only an instance with a lease gets. Returns false for all
 * others. */
static bool lease_answered(struct join *j, const struct kv_result *r)
{
    bool is_lock = r->op == KV_OP_LOCK || r->op == KV_OP_LOCK_KEEPALIVE;

    if (r->op == KV_OP_LOCK_RELEASE) {
        j->token = 0; /* After a failure the lease expires. */
    } else if (is_lock && r->error == KV_ERR_DENIED) {
        j->lock = NULL;
        j->token = 0;
    } else if (is_lock && r->error == KV_ERR_FENCED) {
        j->token = 0;
        key_lose(j);
    } else if (is_lock && r->error == 0) {
        if (r->op == KV_OP_LOCK) {
            j->token = r->token;
            j->was_fenced = false;
        }
        j->is_renewed = j->token != 0;
        if (j->token == 0) {
            return true;
        }
    } else if (j->token != 0 && r->error == KV_ERR_FENCED && !j->was_fenced) {
        /* By the lease or by an enclosing lock: the next keepalive shows which. */
        j->was_fenced = true;
    } else if (r->op == KV_OP_GET && r->error == KV_ERR_DENIED) {
        j->is_renewed = true;
        j->read_at = monotonic_ms() + (uint64_t)JOIN_DENIED_RENEWALS * j->ttl_ms / 3;
    } else if (r->op == KV_OP_GET && r->error == 0) {
        if (r->found && r->rev == j->rev && r->leased) {
            return true;
        }
        j->is_renewed = j->is_unbound = true;
        if (!r->found || r->rev != j->rev) {
            key_lose(j);
        }
    } else {
        return false;
    }
    j->ask_at = 0;
    return true;
}

static void on_answer(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct join *j = ctx;
    bool is_first = r->op == KV_OP_PUT && !j->is_gone && j->rev == 0;

    (void)client;
    j->is_asking = j->is_renewed = false;
    if (j->lock != NULL && lease_answered(j, r)) {
        j->has_warned = j->has_warned && r->op != KV_OP_GET;
        return;
    }
    if (ctl_error_is_final(r->error) || r->error == KV_ERR_FENCED) {
        if (!j->is_ending) {
            j->ctl->has_effect = j->rev != 0; /* The instance has been registered. */
            j->status = ctl_result_fail(j->ctl, r);
        }
        j->is_ending = true;
    } else if (r->error != 0) {
        if (!j->has_warned && r->error != KV_ERR_CLOSED) {
            ctl_say_cause(r->text, "%s may not be registered; retrying", j->key);
        }
        /* After an unknown outcome, an existing key may be our own. */
        if (r->outcome == KV_UNKNOWN && r->op != KV_OP_LOCK) {
            j->is_gone = false;
            if (r->op == KV_OP_PUT) {
                j->rev = 0;
            }
        }
        j->ask_at = monotonic_ms() + JOIN_PAUSE_MS;
    } else if (r->op != KV_OP_DEL && (r->swapped || is_first)) {
        j->rev = r->rev;
        j->is_unbound = false;
    } else {
        if (r->op != KV_OP_PUT) {
            j->ask_at = 0;
        }
        j->rev = 0;
        j->is_gone = true;
    }
    j->has_warned = r->error != 0;
}

/* Returns the request for the lock that is due. */
static struct kv_request lock_request(const struct join *j)
{
    struct kv_view name = kv_str(j->lock);
    struct kv_request q = kv_lock(name, kv_str(strrchr(j->lock, '/') + 1));

    if (j->token != 0 && is_wanted(j)) {
        return kv_lock_keepalive(name, j->token);
    }
    if (j->token != 0) {
        return kv_lock_release(name, j->token);
    }
    q.ttl_ms = j->ttl_ms;
    q.value = kv_str(j->ctl->words[2]);
    return q;
}

/* Returns the request for the key that is due. It may borrow `extension`. */
static struct kv_request key_request(const struct join *j,
                                     struct kv_extension *extension)
{
    struct kv_view key = kv_str(j->key);
    struct kv_request q = kv_put(key, kv_str(j->since));

    if (!is_wanted(j)) {
        q = kv_del(key);
    } else if (j->lock == NULL && j->rev != 0) {
        q = kv_touch(key, j->ttl_ms);
    } else if (j->lock == NULL) {
        q.ttl_ms = j->ttl_ms;
    } else if (j->rev != 0 && !j->is_unbound && monotonic_ms() >= j->read_at) {
        q = kv_get(key);
        q.level = KV_LEVEL_LINEARIZABLE;
        return q;
    } else {
        *extension = (struct kv_extension){.lease_lock = kv_str(j->lock),
                                           .lease_token = j->token};
        q = kv_extend(q, extension, sizeof *extension);
    }
    q.has_if_rev = j->rev != 0 || j->is_gone;
    q.if_rev = j->rev;
    return q;
}

static void key_ask(struct join *j)
{
    bool is_lock = j->lock != NULL && (is_wanted(j) ? !j->is_renewed : j->rev == 0);
    struct kv_extension extension;
    struct kv_request q;

    if (is_lock) {
        q = lock_request(j);
    } else {
        q = key_request(j, &extension);
    }
    q.deadline_ms = KV_MIN(j->ttl_ms / 3, j->ctl->timeout_ms);
    j->ask_at = monotonic_ms() + j->ttl_ms / 3;
    if (!is_lock && ctl_fence(j->ctl, &q) != CTL_OK) {
        j->is_asking = false;
        return;
    }
    j->is_asking = kv_start(j->ctl->client, q, on_answer, j) == 0;
}

/* ---- the health check ---- */

static void check_record(struct join *j, bool is_healthy)
{
    bool was_wanted = is_wanted(j);

    if (!is_healthy && j->first_failures < JOIN_FAILURES) {
        j->first_failures++;
        if (j->first_failures == JOIN_FAILURES) {
            ctl_say("%s is not registered yet: its health check has failed three times",
                    j->key);
        }
    }
    if (is_healthy) {
        j->first_failures = JOIN_FAILURES;
        j->failures = 0;
    } else {
        j->failures = KV_MIN(j->failures + 1, (uint32_t)JOIN_FAILURES);
    }
    if (was_wanted != is_wanted(j)) {
        ctl_say(was_wanted ? "deregistering %s: its health check has failed three times"
                           : "registering %s: its health check succeeded",
                j->key);
        (void)snprintf(j->since, sizeof j->since, "%llu",
                       (unsigned long long)ctl_clock_ms());
        j->ask_at = 0;
    }
}

/* Kills the check and its descendants, which have their own process group. */
static void check_end(struct join *j)
{
    if (j->checker != 0) {
        (void)kill(-j->checker, SIGKILL);
        (void)waitpid(j->checker, NULL, 0);
        j->checker = 0;
    }
}

static void check_begin(struct join *j)
{
    const char *const words[] = {"sh", "-c", j->check, NULL};
    posix_spawn_file_actions_t files;
    posix_spawnattr_t how;
    sigset_t usual;

    if (j->checker != 0) { /* The previous check has timed out. */
        check_end(j);
        check_record(j, false);
    }
    j->check_at = monotonic_ms() + j->ttl_ms / 3;
    (void)sigemptyset(&usual);
    (void)sigaddset(&usual, SIGPIPE);
    (void)posix_spawnattr_init(&how);
    (void)posix_spawnattr_setsigdefault(&how, &usual);
    (void)posix_spawnattr_setflags(&how, POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGDEF);
    (void)posix_spawn_file_actions_init(&files);
    (void)posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY,
                                           0);
    (void)posix_spawn_file_actions_addopen(&files, STDOUT_FILENO, "/dev/null", O_WRONLY,
                                           0);
    if (posix_spawn(&j->checker, "/bin/sh", &files, &how,
                    (char *const *)(uintptr_t)words, environ) != 0) {
        j->checker = 0;
        check_record(j, false);
    }
    (void)posix_spawn_file_actions_destroy(&files);
    (void)posix_spawnattr_destroy(&how);
}

/* ---- the main loop ---- */

static void children_poll(struct join *j)
{
    int status = 0;

    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
        if (pid == j->checker) {
            j->checker = 0;
            check_record(j, status == 0);
        } else if (pid == j->child.supervisor) {
            ctl_child_reaped(&j->child);
            j->is_ending = true;
            if (j->status == CTL_OK) {
                j->status = j->child.status;
            }
        }
    }
}

/* Stays registered until a signal arrives, the command exits or the cluster rejects a
 * write. Returns the signal, or 0. */
static int stay_registered(struct join *j)
{
    int signal = 0;

    while (!j->is_ending) {
        uint64_t next = UINT64_MAX;
        bool has_work;

        signal = ctl_loop_signal(j->ctl);
        if (signal != 0) {
            break;
        }
        if (j->check != NULL && monotonic_ms() >= j->check_at) {
            check_begin(j);
        }
        has_work = !j->is_asking && (is_wanted(j) || j->rev != 0 || j->token != 0);
        if (has_work && monotonic_ms() >= j->ask_at) {
            key_ask(j);
        }
        if (has_work) {
            next = j->ask_at;
        }
        if (j->check != NULL) {
            next = KV_MIN(next, j->check_at);
        }
        ctl_loop_turn(j->ctl, KV_MIN(next - KV_MIN(next, monotonic_ms()),
                                     (uint64_t)j->ttl_ms / 3));
        children_poll(j);
    }
    j->is_ending = true;
    return signal;
}

/* Deletes the key before stopping the command, so that no client is sent to an instance
 * that is shutting down. One attempt suffices, because the key expires. The lock is
 * released only if the key is gone, so that an outage costs one timeout. */
static void leave(struct join *j, int signal)
{
    int asked = 0;

    check_end(j);
    while (j->is_asking || (j->rev != 0 ? asked == 0 : j->token != 0 && asked < 2)) {
        if (!j->is_asking) {
            key_ask(j);
            asked++;
        }
        (void)ctl_loop_signal(j->ctl);
        ctl_loop_turn(j->ctl, JOIN_PAUSE_MS);
    }
    j->ctl->ended_by = j->child.supervisor == 0 ? signal : 0;
    if (signal == 0) {
        ctl_child_stop(&j->child, UINT64_MAX);
    }
    for (int next = signal; j->child.supervisor != 0; next = ctl_loop_signal(j->ctl)) {
        if (next != 0) {
            ctl_child_signal(&j->child, next);
        }
        ctl_loop_turn(j->ctl, JOIN_PAUSE_MS);
        children_poll(j);
    }
    if (signal != 0 && j->status == CTL_CHILD_SIGNALED + signal) {
        j->ctl->ended_by = signal;
    }
}

static int words_read(struct join *j, const char *const **out_command)
{
    struct ctl *ctl = j->ctl;
    struct kv_bytes address = kv_bytes_str(ctl->words[2]);
    const char *prefix = "";
    int status = service_words(ctl, 3, &prefix, out_command);

    if (status != CTL_OK) {
        return status;
    }
    if (address.len == 0 || !text_is_name(address, JOIN_ADDRESS_BYTES_MAX)) {
        return ctl_fail(
            CTL_USAGE,
            "\"%s\" is not a valid address; use 1 to %d printable ASCII characters "
            "without spaces, such as 10.0.0.7:80",
            ctl_escape(ctl, kv_str(ctl->words[2])), JOIN_ADDRESS_BYTES_MAX);
    }
    j->ttl_ms = JOIN_TTL_MS;
    if (ctl_has(ctl, CTL_OPT_TTL)) {
        j->ttl_ms = ctl_time_parse(ctl->values[CTL_OPT_TTL]);
    }
    if (j->ttl_ms < JOIN_TTL_MS_MIN) {
        return ctl_fail(
            CTL_USAGE,
            "--ttl takes a duration from 300ms to 30d; for example: --ttl 15s");
    }
    j->key = ctl_text(ctl, "%s%s", prefix, ctl->words[2]);
    if (ctl_has(ctl, CTL_OPT_CHECK)) {
        j->check = ctl->values[CTL_OPT_CHECK];
        j->failures = JOIN_FAILURES; /* Register only after the first success. */
    }
    (void)snprintf(j->since, sizeof j->since, "%llu",
                   (unsigned long long)ctl_clock_ms());
    return CTL_OK;
}

/* Names the lock {svc/NAME}/RANDOM, unless the instance must use a TTL. */
static void lock_choose(struct join *j)
{
    int prefix_len = (int)(strlen(j->key) - strlen(j->ctl->words[2]));
    uint8_t id[16];

    if (j->ttl_ms <= KV_OPTION_MS_MAX &&
        uv_random(NULL, NULL, id, sizeof id, 0, NULL) == 0) {
        j->lock = ctl_text(j->ctl, "%.*s%s", prefix_len, j->key,
                           ctl_hex(j->ctl, id, sizeof id));
    }
}

int service_join(struct ctl *ctl)
{
    const char *variables[3] = {0};
    struct join j = {.ctl = ctl, .child = {.variables = variables, .input = -1}};
    struct kv_request put = kv_put(kv_nil(), kv_nil());
    int status = words_read(&j, &j.child.words);

    ctl->is_long_running = true;
    if (status != CTL_OK) {
        return status;
    }
    status = ctl_fence(ctl, &put); /* Checks the syntax. */
    if (status != CTL_OK) {
        return status;
    }
    status = service_open(ctl);
    if (status == CTL_OK && j.child.words != NULL) {
        ctl_variables(ctl, variables);
        status = ctl_child_start(&j.child, &ctl->arena);
    }
    if (status != CTL_OK) {
        return status;
    }
    lock_choose(&j);
    leave(&j, stay_registered(&j));
    return j.status;
}
