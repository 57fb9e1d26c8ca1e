/* client/kvctl/coord/lock.c - the commands lock, sem and election: a command under a
 * lock.
 *
 * The command runs while kvctl keeps the lease alive. If no node confirms the lease,
 * the command is stopped early enough to be gone when the lease ends (child.h). The
 * lease counts from before a call was sent. A run that is ended while it waits gives
 * its place back, after SIGKILL through its guard (lock_guard.h).
 *
 * KVCTL_UNDER tells a kvctl within the command which locks are held around it:
 * TOKEN:NAME in hex, with commas between. */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/coord/commands.h"
#include "client/kvctl/coord/lock_guard.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cause.h"
#include "client/kvctl/core/child.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/fence.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/level.h"
#include "client/kvctl/core/out.h"
#include "common/util/suggest.h"
#include "rpc/waits.h"

enum {
    LOCK_TTL_MS_DEFAULT = 10000,
    LOCK_TTL_MS_MIN = 1000,
    LOCK_PAUSE_MS = 200, /* Behind an answer that did not help. */
    LOCK_CALL_MS_MAX = 60000,
    LOCK_OWNER_BYTES = 33, /* 128 bits in hex. */
    NS_PER_MS = 1000 * 1000,
};

/* One lock on its way. */
struct ctl_lock {
    struct ctl *ctl;
    const char *name;
    struct kv_request ask; /* What acquire says. */
    char owner[LOCK_OWNER_BYTES];
    struct kv_held under[RPC_UNDER_MAX]; /* The innermost first. */
    size_t under_count;
    bool must_ask;    /* Once more, whatever the time is. */
    bool is_victim;   /* Of a deadlock; that was said. */
    uint64_t attempt; /* Of the last result, if that had a place in the queue. */
    uint32_t ttl_ms;
    uint64_t wait_until; /* UINT64_MAX: no --wait was given. */
    uint64_t give_up_at; /* Without --wait; UINT64_MAX after the first answer. */
    bool has_told;       /* That no node answers. */
    uint64_t token;
    uint64_t oldest;      /* Token that is held beside it, of a semaphore. */
    uint64_t valid_until; /* The lease holds until then for certain. */
    uint64_t asked_at;    /* The last keepalive; */
    bool is_asking;       /* it is under way. */
    uint64_t keepalive_at;
    struct lock_guard guard; /* While it waits. */
    struct ctl_child child;
    bool is_lost;
};

static uint64_t now_ms(void)
{
    return uv_hrtime() / NS_PER_MS;
}

/* ---- options ---- */

/* Reads a time option; *out stays as it was if it is not given. */
static int time_option(const struct ctl *ctl, enum ctl_option option, uint32_t *out)
{
    const char *text = ctl->values[option];

    if (!ctl_has(ctl, option)) {
        return CTL_OK;
    }
    *out = ctl_time_parse(text);
    if (*out == 0 && (text[0] != '0' || text[strspn(text, "0ms")] != '\0')) {
        return ctl_fail(CTL_USAGE, "\"%s\" is not a valid duration; for example: 10s",
                        text);
    }
    return CTL_OK;
}

static int owner_draw(struct ctl_lock *l)
{
    uint8_t bytes[(LOCK_OWNER_BYTES - 1) / 2];

    if (getrandom(bytes, sizeof bytes, 0) != (ssize_t)sizeof bytes) {
        return ctl_fail(CTL_DATA, "cannot get random bytes: %s", strerror(errno));
    }
    for (size_t i = 0; i < sizeof bytes; i++) {
        (void)snprintf(l->owner + 2 * i, 3, "%02x", bytes[i]);
    }
    return CTL_OK;
}

/* Returns KVCTL_UNDER for the command: this lock, then those around it. */
static const char *under_variable(const struct ctl_lock *l)
{
    struct ctl *ctl = l->ctl;
    const char *text =
        ctl_text(ctl, "KVCTL_UNDER=%s",
                 ctl_held_format(ctl, (struct kv_held){kv_str(l->name), l->token}));

    for (size_t i = 0; i < l->under_count && i + 1 < RPC_UNDER_MAX; i++) {
        text = ctl_text(ctl, "%s,%s", text, ctl_held_format(ctl, l->under[i]));
    }
    return text;
}

/* What others are shown of this run: "host:pid". */
static const char *who_am_i(struct ctl *ctl)
{
    char host[64 + 1] = "";

    (void)gethostname(host, sizeof host - 1);
    return ctl_text(ctl, "%s:%ld", host, (long)getpid());
}

static int lock_open(struct ctl_lock *l, bool may_wait)
{
    struct ctl *ctl = l->ctl;
    int status = ctl_endpoints(ctl);

    if (status != CTL_OK) {
        return status;
    }
    ctl->is_long_running = true;
    if (may_wait) {
        lock_guard_start(&l->guard, ctl, l->name, l->owner);
    }
    status = ctl_loop_open(ctl);
    if (status == CTL_OK) {
        status = ctl_open(ctl);
    }
    if (status != CTL_OK) {
        lock_guard_stop(&l->guard);
    }
    return status;
}

/* The lock is in the arena: a keepalive may still be answered when its command is over.
 * CTL_OK, or a status after a message. */
static int lock_begin(struct ctl *ctl, struct ctl_lock **out)
{
    struct ctl_lock *l = arena_zalloc(&ctl->arena, sizeof *l);
    uint32_t ttl_ms = LOCK_TTL_MS_DEFAULT;
    uint32_t wait_ms = 0;
    int status = time_option(ctl, CTL_OPT_TTL, &ttl_ms);

    if (l == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    l->ctl = ctl;
    l->name = ctl->words[0];
    if (status == CTL_OK) {
        status = time_option(ctl, CTL_OPT_WAIT, &wait_ms);
    }
    if (status == CTL_OK && l->name[0] == '\0') {
        status = ctl_fail(CTL_USAGE, "NAME must not be empty");
    }
    if (status == CTL_OK && ttl_ms < LOCK_TTL_MS_MIN) {
        status = ctl_fail(
            CTL_USAGE,
            "--ttl must be at least 1s, because a shorter lease cannot be renewed "
            "reliably");
    }
    if (status == CTL_OK) {
        status = owner_draw(l);
    }
    if (status == CTL_OK) {
        status = lock_open(l, wait_ms > 0 || !ctl_has(ctl, CTL_OPT_WAIT));
    }
    if (status != CTL_OK) {
        return status;
    }
    l->ttl_ms = ttl_ms;
    l->wait_until = ctl_has(ctl, CTL_OPT_WAIT) ? now_ms() + wait_ms : UINT64_MAX;
    l->give_up_at = now_ms() + ctl->timeout_ms;
    l->ask = kv_lock(kv_str(l->name), kv_str(l->owner));
    l->ask.ttl_ms = ttl_ms;
    l->ask.value = kv_str(who_am_i(ctl));
    (void)ctl_held_parse(ctl, getenv("KVCTL_UNDER"), l->under, &l->under_count);
    l->ask = kv_under(l->ask, l->under, l->under_count);
    *out = l;
    return CTL_OK;
}

/* ---- getting it ---- */

/* Gives back whatever the owner has or waits for. Returns false if the cluster says
 * that the owner had nothing. */
static bool lock_leave(struct ctl_lock *l)
{
    struct kv_request q = kv_lock_release(kv_str(l->name), l->token);
    const struct kv_result *r = NULL;
    int ended_by = l->ctl->ended_by;
    bool had_nothing;

    q.owner = l->token == 0 ? kv_str(l->owner) : kv_mem("", 0);
    q.deadline_ms = KV_MIN(l->ctl->timeout_ms, l->ttl_ms);
    if (l->token == 0) {
        q.deadline_ms = KV_MIN(q.deadline_ms, ctl_node_ms(l->ctl));
    }
    (void)ctl_loop_call(l->ctl, q, &r);
    if (l->token != 0 && r != NULL && r->error != 0) {
        ctl_say("warning: the lock %s may stay held until its lease expires: %s",
                l->name, ctl_advice(l->ctl, r->text));
    }
    had_nothing = r != NULL && r->error == 0 && !r->released && r->sendings == 1;
    kv_result_free(r);
    l->ctl->ended_by = ended_by != 0 ? ended_by : l->ctl->ended_by;
    return !had_nothing;
}

/* When the command must be told to stop, unless the lease is renewed before. */
static uint64_t stop_at(const struct ctl_lock *l)
{
    return l->valid_until - ctl_child_grace_ms(l->child.lease_ms);
}

/* It got an error instead of an answer. CTL_NO: ask again. Any other status ends the
 * command: the time is over, or asking again does not help. */
static int lock_unanswered(struct ctl_lock *l, const struct kv_result *r)
{
    uint64_t next = now_ms() + LOCK_PAUSE_MS; /* When it would be asked again. */
    bool is_over =
        next >= (l->wait_until == UINT64_MAX ? l->give_up_at : l->wait_until);
    bool is_final = ctl_error_is_final(r->error);

    if (l->ask.expected.len > 0 && is_final && r->error != KV_ERR_OTHER_CLUSTER) {
        /* The enclosing lock may be another user's. The lock works without it. */
        l->ask = kv_under(l->ask, NULL, 0);
        l->must_ask = true;
        return CTL_NO;
    }
    if (is_over || is_final) {
        return ctl_result_fail(l->ctl, r);
    }
    if (!l->has_told) {
        ctl_say_cause(r->text, "waiting for %s", l->name);
        l->has_told = true;
    }
    ctl_loop_turn(l->ctl, LOCK_PAUSE_MS);
    return CTL_NO;
}

/* Asks once. CTL_NO: not yet, ask again; another status is the end. */
static int lock_ask(struct ctl_lock *l)
{
    uint64_t begin = now_ms();
    uint64_t left = l->wait_until > begin ? l->wait_until - begin : 0;
    struct kv_extension repeat = {0};
    const struct kv_result *r;
    int status;

    l->ask.wait_ms = (uint32_t)KV_MIN(left, (uint64_t)2 * LOCK_CALL_MS_MAX);
    l->ask.deadline_ms = KV_MIN(l->ctl->timeout_ms, (uint32_t)LOCK_CALL_MS_MAX);
    if (left > l->ttl_ms / 2) {
        /* The lease counts from before the question, so a waiting client asks again
         * after half of it. The place in the queue is kept between questions. */
        l->ask.deadline_ms = KV_MIN(l->ask.deadline_ms, l->ttl_ms / 2);
        repeat.attempt = l->attempt; /* The leader then writes no log entry. */
    }
    if (l->wait_until == UINT64_MAX && l->give_up_at != UINT64_MAX) {
        /* A queued request is answered late, and until then looks like an outage. */
        l->ask.wait_ms = 0;
    }
    l->must_ask = false;
    status = ctl_loop_call(
        l->ctl,
        repeat.attempt == 0 ? l->ask : kv_extend(l->ask, &repeat, sizeof repeat), &r);
    if (status != CTL_OK) {
        return status;
    }
    if (r->error == 0 || r->error == KV_ERR_SESSION_EXPIRED) {
        l->attempt = (uint64_t)r->number;
    }
    if (r->error == 0) {
        l->give_up_at = UINT64_MAX;
    }
    l->has_told = l->has_told && r->error != 0;
    if (r->error == 0 && r->held) {
        l->token = r->token;
        l->oldest = r->oldest;
        l->child.lease_ms = r->ttl_ms;
        l->valid_until = begin + r->ttl_ms;
        l->keepalive_at = begin + r->ttl_ms / 3;
    } else if (r->error == 0 && r->told.len > 0) {
        l->is_victim = true;
        status = ctl_fail(CTL_NO, "%s %s: deadlock: %s; stopped waiting",
                          l->ctl->command->name, ctl_escape(l->ctl, kv_str(l->name)),
                          ctl_escape(l->ctl, r->told));
    } else if (r->error == KV_ERR_SESSION_EXPIRED && repeat.attempt != 0) {
        status = CTL_NO; /* The group has forgotten the attempt; ask with a new one. */
    } else {
        status = r->error == 0 ? CTL_NO : lock_unanswered(l, r);
    }
    kv_result_free(r);
    return status;
}

static int held_fail(const struct ctl_lock *l)
{
    const char *operand = ctl_operand(l->ctl, l->name);

    /* Such a name needs --, after which `lock info` would take it for a command. */
    if (l->name[0] == '-') {
        return ctl_fail(CTL_NO, "%s is held by another client; see: kvctl locks %s",
                        l->name, operand);
    }
    return ctl_fail(CTL_NO, "%s is held by another client; see: kvctl lock info %s",
                    l->name, operand);
}

/* Gets it, or says why not. A grant that was slow is no grant: its time may be over. */
static int lock_get(struct ctl_lock *l)
{
    int status;

    do {
        status = lock_ask(l);
        if (status == CTL_OK && now_ms() >= stop_at(l)) {
            (void)lock_leave(l);
            l->token = 0;
            status = CTL_NO;
        }
    } while (status == CTL_NO && !l->is_victim &&
             (l->must_ask || now_ms() < l->wait_until));
    if (status == CTL_NO && !l->is_victim) {
        (void)lock_leave(l);
        return held_fail(l);
    }
    if (status != CTL_OK && status != CTL_CONNECT && status != CTL_USAGE) {
        (void)lock_leave(l);
    }
    return status;
}

/* ---- keeping it ---- */

static void lock_lose(struct ctl_lock *l, const char *why)
{
    if (!l->is_lost) {
        ctl_say_cause(why, "lost the lock %s", l->name);
        ctl_child_stop(&l->child, l->valid_until);
        l->is_lost = true;
    }
}

static void on_kept(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct ctl_lock *l = ctx;

    (void)client;
    l->is_asking = false;
    if (r->error == 0) {
        l->valid_until = l->asked_at + r->ttl_ms;
        l->keepalive_at = l->asked_at + r->ttl_ms / 3;
    } else if ((r->error == KV_ERR_FENCED || r->error == KV_ERR_OTHER_CLUSTER) &&
               l->child.supervisor != 0) {
        lock_lose(l, r->text);
    } else {
        l->keepalive_at = now_ms() + LOCK_PAUSE_MS;
    }
}

/* Renews the lease if that is due, or gives the lock up. Returns the ms until the next
 * call. */
static uint64_t lock_keep(struct ctl_lock *l)
{
    struct kv_request q = kv_lock_keepalive(kv_str(l->name), l->token);
    uint64_t now = now_ms();

    if (now >= stop_at(l)) {
        lock_lose(l, "the lease could not be renewed in time");
    }
    if (l->is_lost) {
        return LOCK_CALL_MS_MAX;
    }
    if (!l->is_asking && now >= l->keepalive_at) {
        l->asked_at = now;
        q.deadline_ms = (uint32_t)KV_MIN((uint64_t)l->ttl_ms / 3, stop_at(l) - now);
        l->is_asking = kv_start(l->ctl->client, q, on_kept, l) == 0;
        l->keepalive_at = now + LOCK_PAUSE_MS;
    }
    return (l->is_asking ? stop_at(l) : KV_MIN(l->keepalive_at, stop_at(l))) - now;
}

/* ---- the command ---- */

/* Starts the command with the variables that describe its locks. Returns CTL_OK or an
 * exit status. */
static int child_start(struct ctl_lock *l, const char *const *words)
{
    unsigned long long token = l->token;
    const char *variables[6] = {
        l->oldest == l->token ? ctl_text(l->ctl, "KVCTL_FENCE=%s:%llu", l->name, token)
                              : ctl_text(l->ctl, "KVCTL_FENCE=%s:%llu,%llu", l->name,
                                         token, (unsigned long long)l->oldest),
        ctl_outer_fences_variable(l->ctl), under_variable(l)};
    int status;

    ctl_variables(l->ctl, variables + 3);
    l->child.words = words;
    l->child.variables = variables;
    l->child.input = -1;
    status = ctl_child_start(&l->child, &l->ctl->arena);
    l->child.variables = NULL;
    return status;
}

/* Keeps the lock and passes signals on until the command has ended. */
static void child_wait(struct ctl_lock *l)
{
    int passed = 0;
    bool has_ended;

    do {
        int signal;

        ctl_loop_turn(l->ctl, lock_keep(l));
        has_ended = ctl_child_poll(&l->child, false);
        signal = ctl_loop_signal(l->ctl);
        passed = signal != 0 ? signal : passed;
        if (signal == SIGHUP) {
            ctl_child_reload(&l->child);
        } else if (signal != 0) {
            ctl_child_signal(&l->child, signal);
        }
    } while (!has_ended);
    if (now_ms() >= l->valid_until) { /* kvctl was paused. */
        lock_lose(l, "the lease could not be renewed in time");
    }
    l->ctl->ended_by = l->child.status == CTL_CHILD_SIGNALED + passed ? passed : 0;
}

static int lock_run(struct ctl_lock *l, const char *const *words)
{
    int status = lock_get(l);

    lock_guard_stop(&l->guard);
    if (status != CTL_OK) {
        return status;
    }
    status = child_start(l, words);
    if (status == CTL_OK) {
        child_wait(l);
        status = l->child.status;
    }
    if (!l->is_lost && !lock_leave(l)) {
        lock_lose(l, "it was released while the command was running");
    }
    /* The command may have written before the loss made its last request fail. */
    l->ctl->has_effect = l->is_lost;
    return l->is_lost && status == 0 ? CTL_CHILD_SIGNALED + SIGTERM : status;
}

/* ---- looking ---- */

static int info_print(struct ctl *ctl, const char *name)
{
    const char *const heads[] = {"TOKEN", "OWNER", "VALUE"};
    const struct kv_result *r;
    struct ctl_table t;
    int status = ctl_call(ctl, kv_lock_info(kv_str(name)), &r);

    if (status != CTL_OK) {
        return status;
    }
    if (ctl->format == CTL_JSON) {
        json_t *out = json_object();
        json_t *holders = json_array();

        for (size_t i = 0; i < r->items_count; i++) {
            json_t *holder = json_object();

            ctl_json_set(holder, "token", json_integer((json_int_t)r->items[i].rev));
            ctl_json_bytes(holder, "owner", r->items[i].key);
            ctl_json_bytes(holder, "value", r->items[i].value);
            (void)json_array_append_new(holders, holder);
        }
        ctl_json_set(out, "holders", holders);
        ctl_json_set(out, "permits", json_integer(r->permits));
        ctl_json_set(out, "waiting", json_integer(r->waiting));
        ctl_json_set(out, "at", ctl_json_at(&r->at));
        ctl_json_print(out);
    } else {
        ctl_table_begin(&t, ctl, (uint32_t)r->items_count, heads, 3);
        for (size_t i = 0; i < r->items_count; i++) {
            const char *const cells[] = {
                ctl_text(ctl, "%llu", (unsigned long long)r->items[i].rev),
                ctl_escape(ctl, r->items[i].key), ctl_escape(ctl, r->items[i].value)};

            ctl_table_row(&t, cells);
        }
        ctl_table_print(&t);
        printf("%zu of %u permits held, %u waiting\n", r->items_count, r->permits,
               r->waiting);
    }
    status = r->items_count > 0 ? CTL_OK : CTL_NO;
    kv_result_free(r);
    return status;
}

/* ---- commands ---- */

static const char subcommand_guesses[] = " release unlock break status list ls ";

/* The command that stands behind `count` words, or behind "--" where that is given.
 * NULL: there are other words than those. */
static const char *const *command_of(const struct ctl *ctl, int count)
{
    bool fits = ctl->words_ended < 0 || ctl->words_ended == count;

    return fits && ctl->words_count > count ? ctl->words + count : NULL;
}

/* Without "--", a guessed subcommand runs a program: `kvctl lock release deploy` runs
 * deploy under a lock named release. Released scripts rely on that form, so it
 * stays. */
static void separator_warn(const struct ctl *ctl, const char *const *command)
{
    if (ctl->words_ended >= 0) {
        return;
    }
    if (suggest_one_of(ctl->words[0], subcommand_guesses)) {
        ctl_say(
            "warning: running the program \"%s\" under a lock named \"%s\"; to list "
            "or release locks, use: kvctl locks",
            command[0], ctl->words[0]);
    } else {
        ctl_say("warning: write -- before the command \"%s\", or kvctl takes the "
                "command's options as its own",
                command[0]);
    }
}

/* Is it `info NAME`? Behind "--" stands a command, also for a lock named info. */
static bool is_info(const struct ctl *ctl)
{
    return ctl->words_count == 2 && ctl->words_ended < 0 &&
           strcmp(ctl->words[0], "info") == 0;
}

int ctl_lock(struct ctl *ctl)
{
    const char *const *command = command_of(ctl, 1);
    struct ctl_lock *l;
    int status;

    if (is_info(ctl)) {
        return info_print(ctl, ctl->words[1]);
    }
    if (command == NULL && suggest_one_of(ctl->words[0], subcommand_guesses)) {
        return ctl_fail(CTL_USAGE,
                        "lock has no subcommand \"%s\"; to list or release locks, use: "
                        "kvctl locks",
                        ctl->words[0]);
    }
    if (command == NULL) {
        return ctl_fail(
            CTL_USAGE,
            "the command is missing or misplaced; usage: kvctl lock NAME -- COMMAND");
    }
    separator_warn(ctl, command);
    status = lock_begin(ctl, &l);
    return status != CTL_OK ? status : lock_run(l, command);
}

int ctl_sem(struct ctl *ctl)
{
    const char *const *command = command_of(ctl, 2);
    struct ctl_lock *l;
    uint64_t permits = 0;
    int status;

    if (is_info(ctl)) {
        return info_print(ctl, ctl->words[1]);
    }
    if (command == NULL || !ctl_number_parse(ctl->words[1], 512, &permits) ||
        permits == 0) {
        return ctl_fail(
            CTL_USAGE,
            "usage: kvctl sem NAME N -- COMMAND, where N is 1 to 512 permits");
    }
    separator_warn(ctl, command);
    status = lock_begin(ctl, &l);
    if (status != CTL_OK) {
        return status;
    }
    l->ask.permits = (uint32_t)permits;
    return lock_run(l, command);
}

int ctl_election(struct ctl *ctl)
{
    const char *const *command = command_of(ctl, 2);
    struct ctl_lock *l;
    int status;

    if (ctl_has(ctl, CTL_OPT_FOLLOW) || ctl_has(ctl, CTL_OPT_COUNT)) {
        return ctl_election_follow(ctl);
    }
    if (ctl->words_count == 1 && ctl->words_ended < 0) {
        return info_print(ctl, ctl->words[0]);
    }
    if (command == NULL) {
        return ctl_fail(CTL_USAGE, "usage: kvctl election NAME VALUE -- COMMAND");
    }
    separator_warn(ctl, command);
    status = lock_begin(ctl, &l);
    if (status != CTL_OK) {
        return status;
    }
    l->ask.value = kv_str(ctl->words[1]);
    return lock_run(l, command);
}
