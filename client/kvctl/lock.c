/* client/kvctl/lock.c - the commands lock, sem and election: a command under a lock.
 *
 * The command runs while kvctl keeps the lease alive. When the lock is lost, or its
 * lease may have run out because no node answers, the command and all that it started
 * are told to end (SIGTERM), and ended 5 s later (SIGKILL). Time counts from before a
 * call was sent. A run that is ended while it waits gives its place back.
 *
 * KVCTL_UNDER tells a kvctl within the command which locks are held around it:
 * TOKEN:NAME in hex, with commas between.
 */
#include "client/kvctl/ctl.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>
#include <uv.h>

#include "rpc/waits.h"

enum {
    LOCK_TTL_MS_DEFAULT = 10000,
    LOCK_TTL_MS_MIN = 1000,
    LOCK_KILL_MS = 5000, /* Between SIGTERM and SIGKILL. */
    LOCK_LOOK_MS = 50,   /* While the command is being ended. */
    LOCK_PAUSE_MS = 200, /* Behind an answer that did not help. */
    LOCK_CALL_MS_MAX = 60000,
    LOCK_LEAVE_MS = 2000,  /* For giving back what a lease would end anyway. */
    LOCK_OWNER_BYTES = 33, /* 128 bits in hex. */
    NS_PER_MS = 1000 * 1000,
    EXIT_SIGNAL = 128, /* As a shell says it. */
};

/* One lock on its way. */
struct ctl_lock {
    struct ctl *ctl;
    const char *name;
    struct kv_request ask; /* What acquire says. */
    char owner[LOCK_OWNER_BYTES];
    struct kv_held under[RPC_UNDER_MAX]; /* The innermost first. */
    size_t under_count;
    bool must_ask;  /* Once more, whatever the time is. */
    bool is_victim; /* Of a deadlock; that was said. */
    uint32_t ttl_ms;
    uint64_t wait_until;  /* UINT64_MAX: as long as a node answers. */
    uint64_t answered_at; /* When one did last, or the waiting began. */
    bool has_told;        /* That no node answers. */
    uint64_t token;
    uint64_t oldest;      /* Token that is held beside it, of a semaphore. */
    uint64_t valid_until; /* The lease holds until then for certain. */
    uint64_t asked_at;    /* The last keepalive; */
    bool is_asking;       /* it is under way. */
    uint64_t keepalive_at;
    pid_t child;
    uint64_t kill_at; /* SIGKILL then; 0: it was not told to end. */
    bool is_lost;
    struct arena scratch;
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
        return ctl_fail(CTL_USAGE, "\"%s\" is not a time; write it like: 10s", text);
    }
    return CTL_OK;
}

static int owner_draw(struct ctl_lock *l)
{
    uint8_t bytes[(LOCK_OWNER_BYTES - 1) / 2];

    if (getrandom(bytes, sizeof bytes, 0) != (ssize_t)sizeof bytes) {
        return ctl_fail(CTL_DATA, "no random bytes: %s", strerror(errno));
    }
    for (size_t i = 0; i < sizeof bytes; i++) {
        (void)snprintf(l->owner + 2 * i, 3, "%02x", bytes[i]);
    }
    return CTL_OK;
}

/* Reads KVCTL_UNDER, as far as it is what kvctl writes. */
static void under_read(struct ctl_lock *l)
{
    const char *text = getenv("KVCTL_UNDER");

    while (text != NULL && *text >= '1' && *text <= '9' &&
           l->under_count < RPC_UNDER_MAX) {
        char *colon = NULL;
        uint64_t token = strtoull(text, &colon, 10);
        size_t digits = *colon == ':' ? strcspn(colon + 1, ",") : 0;
        uint8_t *name = arena_alloc(&l->ctl->arena, KV_LOCK_NAME_BYTES_MAX);

        if (name == NULL || digits == 0 || digits / 2 > KV_LOCK_NAME_BYTES_MAX ||
            ctl_hex_read(kv_mem(colon + 1, digits), name) == 0) {
            return;
        }
        l->under[l->under_count++] = (struct kv_held){kv_mem(name, digits / 2), token};
        text = colon[1 + digits] == ',' ? colon + digits + 2 : NULL;
    }
}

/* The same for the command, with this lock. */
static const char *under_variable(const struct ctl_lock *l)
{
    struct ctl *ctl = l->ctl;
    const char *text =
        ctl_text(ctl, "KVCTL_UNDER=%llu:%s", (unsigned long long)l->token,
                 ctl_hex(ctl, (const uint8_t *)l->name, strlen(l->name)));

    for (size_t i = 0; i < l->under_count && i + 1 < RPC_UNDER_MAX; i++) {
        const struct kv_held *h = &l->under[i];

        text = ctl_text(ctl, "%s,%llu:%s", text, (unsigned long long)h->token,
                        ctl_hex(ctl, (const uint8_t *)h->name.data, h->name.len));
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
        status = ctl_fail(CTL_USAGE, "the name is empty");
    }
    if (status == CTL_OK && ttl_ms < LOCK_TTL_MS_MIN) {
        status = ctl_fail(CTL_USAGE, "a lease of less than 1s is lost by accident");
    }
    if (status == CTL_OK) {
        status = owner_draw(l);
    }
    if (status == CTL_OK) {
        status = ctl_loop_open(ctl);
    }
    if (status == CTL_OK) {
        status = ctl_open(ctl);
    }
    if (status != CTL_OK) {
        return status;
    }
    l->ttl_ms = ttl_ms;
    l->wait_until = ctl_has(ctl, CTL_OPT_WAIT) ? now_ms() + wait_ms : UINT64_MAX;
    l->answered_at = now_ms();
    l->ask = kv_lock(kv_str(l->name), kv_str(l->owner));
    l->ask.ttl_ms = ttl_ms;
    l->ask.value = kv_str(who_am_i(ctl));
    under_read(l);
    l->ask = kv_under(l->ask, l->under, l->under_count);
    *out = l;
    return CTL_OK;
}

/* ---- getting it ---- */

/* Gives back whatever the owner has or waits for. */
static void lock_leave(struct ctl_lock *l)
{
    struct kv_request q = kv_lock_release(kv_str(l->name), l->token);
    const struct kv_result *r = NULL;
    int ended_by = l->ctl->ended_by;

    q.owner = l->token == 0 ? kv_str(l->owner) : kv_mem("", 0);
    q.deadline_ms =
        KV_MIN(KV_MIN(l->ctl->timeout_ms, l->ttl_ms), (uint32_t)LOCK_LEAVE_MS);
    (void)ctl_loop_call(l->ctl, q, &r);
    kv_result_free(r);
    l->ctl->ended_by = ended_by != 0 ? ended_by : l->ctl->ended_by;
}

/* Asking again does not help. */
static bool is_final(int error)
{
    return error == KV_ERR_BAD_REQUEST || error == KV_ERR_INVALID ||
           error == KV_ERR_TOO_LARGE || error == KV_ERR_DENIED;
}

/* It got an error instead of an answer. CTL_NO: ask again. Any other status ends the
 * command: the time is over, or asking again does not help. */
static int lock_unanswered(struct ctl_lock *l, const struct kv_result *r)
{
    uint64_t next = now_ms() + LOCK_PAUSE_MS; /* When it would be asked again. */
    bool is_over = l->wait_until == UINT64_MAX
                       ? next >= l->answered_at + l->ctl->timeout_ms
                       : next >= l->wait_until;

    if (l->ask.expected.len > 0 && is_final(r->error)) {
        /* An older cluster, or another user than around it: the lock works without. */
        l->ask = kv_under(l->ask, NULL, 0);
        l->must_ask = true;
        return CTL_NO;
    }
    if (is_over || is_final(r->error)) {
        return ctl_result_fail(l->ctl, r);
    }
    if (!l->has_told) {
        (void)ctl_fail(CTL_NO, "waiting for %s: %s", l->name, r->text);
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
    const struct kv_result *r;
    int status;

    l->ask.wait_ms = (uint32_t)KV_MIN(left, (uint64_t)2 * LOCK_CALL_MS_MAX);
    l->ask.deadline_ms = KV_MIN(l->ctl->timeout_ms, (uint32_t)LOCK_CALL_MS_MAX);
    if (left > l->ttl_ms / 2) {
        /* The lease counts from before the question, so a waiting client asks again
         * after half of it. The place in the queue is kept between questions. */
        l->ask.deadline_ms = KV_MIN(l->ask.deadline_ms, l->ttl_ms / 2);
    }
    l->must_ask = false;
    status = ctl_loop_call(l->ctl, l->ask, &r);
    if (status != CTL_OK) {
        return status;
    }
    if (r->error == 0) {
        l->answered_at = now_ms();
    }
    if (r->error == 0 && r->held) {
        l->token = r->token;
        l->oldest = r->oldest;
        l->valid_until = begin + r->ttl_ms;
        l->keepalive_at = begin + r->ttl_ms / 3;
    } else if (r->error == 0 && r->told.len > 0) {
        l->is_victim = true;
        status = ctl_fail(CTL_NO, "%s %s: deadlock: %s; gave up the place",
                          l->ctl->command->name, ctl_escape(l->ctl, kv_str(l->name)),
                          ctl_escape(l->ctl, r->told));
    } else {
        status = r->error == 0 ? CTL_NO : lock_unanswered(l, r);
    }
    kv_result_free(r);
    return status;
}

/* Gets it, or says why not. A grant that was slow is no grant: its time may be over. */
static int lock_get(struct ctl_lock *l)
{
    int status;

    do {
        status = lock_ask(l);
        if (status == CTL_OK && now_ms() >= l->valid_until) {
            lock_leave(l);
            l->token = 0;
            status = CTL_NO;
        }
    } while (status == CTL_NO && !l->is_victim &&
             (l->must_ask || now_ms() < l->wait_until));
    if (status == CTL_NO && !l->is_victim) {
        lock_leave(l);
        return ctl_fail(CTL_NO, "%s is held by somebody else. See: kvctl lock info %s",
                        l->name, l->name);
    }
    if (status != CTL_OK && status != CTL_CONNECT && status != CTL_USAGE) {
        lock_leave(l);
    }
    return status;
}

/* ---- keeping it ---- */

static void on_kept(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct ctl_lock *l = ctx;

    (void)client;
    l->is_asking = false;
    if (r->error == 0) {
        l->valid_until = l->asked_at + r->ttl_ms;
        l->keepalive_at = l->asked_at + r->ttl_ms / 3;
    } else if (r->error == KV_ERR_FENCED && !l->is_lost) {
        (void)ctl_fail(CTL_NO, "%s is lost: %s", l->name, r->text);
        l->is_lost = true;
    } else {
        l->keepalive_at = now_ms() + LOCK_PAUSE_MS;
    }
}

/* Does what is due; until when there is nothing more to do. */
static uint64_t lock_keep(struct ctl_lock *l)
{
    struct kv_request q = kv_lock_keepalive(kv_str(l->name), l->token);
    uint64_t now = now_ms();

    if (now >= l->valid_until) {
        (void)ctl_fail(CTL_UNKNOWN, "%s is lost: nobody confirmed its lease in time",
                       l->name);
        l->is_lost = true;
        return now;
    }
    if (!l->is_asking && now >= l->keepalive_at) {
        l->asked_at = now;
        q.deadline_ms = (uint32_t)KV_MIN((uint64_t)l->ttl_ms / 3, l->valid_until - now);
        l->is_asking = kv_start(l->ctl->client, q, on_kept, l) == 0;
        l->keepalive_at = now + LOCK_PAUSE_MS;
    }
    return l->is_asking ? l->valid_until : KV_MIN(l->keepalive_at, l->valid_until);
}

/* ---- the command ---- */

/* Starts the command with KVCTL_FENCE and KVCTL_UNDER. CTL_OK or an exit status. */
static int child_start(struct ctl_lock *l, const char *const *words)
{
    unsigned long long token = l->token;
    const char *variables[5] = {
        l->oldest == l->token ? ctl_text(l->ctl, "KVCTL_FENCE=%s:%llu", l->name, token)
                              : ctl_text(l->ctl, "KVCTL_FENCE=%s:%llu,%llu", l->name,
                                         token, (unsigned long long)l->oldest)};
    const struct ctl_child c = {
        .words = words, .variables = variables, .input = -1, .is_bound = true};

    variables[1] = under_variable(l);
    ctl_variables(l->ctl, variables + 2);
    return ctl_child_start(&c, &l->scratch, &l->child);
}

/* Ends the command and all that it started. Returns how many of them are left. */
static uint32_t child_end(struct ctl_lock *l)
{
    int signal = 0;

    if (l->kill_at == 0) {
        l->kill_at = now_ms() + LOCK_KILL_MS;
        signal = SIGTERM;
    } else if (now_ms() >= l->kill_at) {
        signal = SIGKILL;
    }
    arena_reset(&l->scratch);
    return ctl_child_signal(&l->scratch, signal, 0);
}

/* The process group that has got the signal already: ours, if it is in the foreground
 * of its terminal, which then sent the SIGINT to all of it. 0: none. */
static pid_t group_told(int signal)
{
    int terminal =
        signal == SIGINT ? open("/dev/tty", O_RDONLY | O_NOCTTY | O_CLOEXEC) : -1;
    pid_t group = terminal >= 0 ? tcgetpgrp(terminal) : 0;

    if (terminal >= 0) {
        (void)close(terminal);
    }
    return group == getpgrp() ? group : 0;
}

/* Runs the command to its end and returns its status. If the lock was lost, this waits
 * for all that the command started, too. */
static int child_run(struct ctl_lock *l, const char *const *words)
{
    int status = child_start(l, words);
    bool is_running = status == CTL_OK;
    uint32_t left = 0; /* Of what it started, once the lock is lost. */
    int signal, passed = 0;
    uint64_t until;

    while (is_running || left > 0) {
        signal = ctl_loop_signal(l->ctl);
        if (signal != 0) {
            passed = signal;
        }
        if (signal != 0) {
            arena_reset(&l->scratch);
            if (ctl_child_signal(&l->scratch, signal, group_told(signal)) == 0 &&
                is_running) {
                (void)kill(l->child, signal); /* There is no /proc. */
            }
        }
        until = l->is_lost ? now_ms() + LOCK_LOOK_MS : lock_keep(l);
        ctl_loop_turn(l->ctl, until - KV_MIN(until, now_ms()));
        left = l->is_lost ? child_end(l) : 0;
        is_running = !ctl_child_ended(l->child, false, &status) && is_running;
    }
    signal = ctl_loop_signal(l->ctl); /* One that came with the command's end. */
    passed = signal != 0 ? signal : passed;
    l->ctl->ended_by = passed != 0 && status == EXIT_SIGNAL + passed ? passed : 0;
    return status;
}

static int lock_run(struct ctl_lock *l, const char *const *words)
{
    int status = lock_get(l);

    if (status != CTL_OK) {
        return status;
    }
    arena_init(&l->scratch, 16 * 1024, 0);
    status = child_run(l, words);
    arena_close(&l->scratch);
    if (!l->is_lost) {
        lock_leave(l);
    }
    return status;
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

/* The command that stands behind `count` words, or behind "--" where that is given.
 * NULL: there are other words than those. */
static const char *const *command_of(const struct ctl *ctl, int count)
{
    bool fits = ctl->words_ended < 0 || ctl->words_ended == count;

    return fits && ctl->words_count > count ? ctl->words + count : NULL;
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
    if (command == NULL) {
        return ctl_fail(CTL_USAGE, "which command? Write it like: kvctl lock NAME -- "
                                   "COMMAND");
    }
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
        return ctl_fail(CTL_USAGE,
                        "write it like: kvctl sem NAME 3 -- COMMAND, with 1 to 512 "
                        "permits");
    }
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
        return ctl_fail(CTL_USAGE,
                        "write it like: kvctl election NAME VALUE -- COMMAND");
    }
    status = lock_begin(ctl, &l);
    if (status != CTL_OK) {
        return status;
    }
    l->ask.value = kv_str(ctl->words[1]);
    return lock_run(l, command);
}

/* Reads TOKEN, or TOKEN,OLDEST of a semaphore. */
static bool tokens_read(const char *text, struct kv_request *out)
{
    char *end = NULL;

    errno = 0;
    out->fence_token = strtoull(text, &end, 10);
    if (*end == ',' && end[1] >= '1' && end[1] <= '9') {
        out->fence_oldest = strtoull(end + 1, &end, 10);
    }
    return *end == '\0' && errno == 0 && text[0] >= '1' && text[0] <= '9' &&
           out->fence_oldest <= out->fence_token;
}

int ctl_fence(struct ctl *ctl, struct kv_request *request)
{
    const char *text = ctl_has(ctl, CTL_OPT_FENCE) ? ctl->values[CTL_OPT_FENCE]
                                                   : getenv("KVCTL_FENCE");
    const char *colon = text == NULL ? NULL : strrchr(text, ':');

    if (text == NULL || (text[0] == '\0' && !ctl_has(ctl, CTL_OPT_FENCE))) {
        return CTL_OK; /* An empty variable means no fence. An empty --fence is refused
                        * below: it comes from a lock that was not got. */
    }
    if (colon == NULL || colon == text || !tokens_read(colon + 1, request)) {
        return ctl_fail(CTL_USAGE, "\"%s\" is not a fence; write it like: NAME:TOKEN",
                        text);
    }
    request->fence_lock = kv_mem(text, (size_t)(colon - text));
    return CTL_OK;
}
