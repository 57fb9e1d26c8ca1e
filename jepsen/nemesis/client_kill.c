/* jepsen/nemesis/client_kill.c - client-kill, which crashes the copies of a user's
 * program between their requests, and starts them again. */
#include <stdio.h>
#include <string.h>

#include "common/io/monotonic.h"
#include "jepsen/env/descendants.h"
#include "jepsen/nemesis/clients.h"

enum {
    FIRST_PASS_MS_MAX = 25000,
    LATER_PASS_MS_MAX = 6000,
    TIMED_MS = 12000,
    IDLE_MS = 1000, /* Without a crash, in which the program reveals rarer sites. */
    TIMED_GAP_MS = 1500, /* The mean time between crashes that are not aimed. */
};

/* The successor of a dead holder waits for its lease, which would leave time for only a
 * few crashes. A release has the same effect as that expiry. */
static void claims_release(struct nemesis *n, const struct claims *claims)
{
    const uint32_t up = cluster_up(n->c);
    struct kv_client *client;

    if (claims->count == 0 || up == 0) {
        return;
    }
    client = auth_client(n->c, (uint32_t)__builtin_ctz(up) + 1, NULL, CLIENTS_ASK_MS);
    for (uint32_t i = 0; client != NULL && i < claims->count; i++) {
        const struct lock_claim *claim = &claims->list[i];
        struct kv_request release =
            kv_lock_release(kv_mem(claim->acquire.key, claim->acquire.key_len), 0);

        release.owner = kv_mem(claim->acquire.owner, claim->acquire.owner_len);
        kv_result_free(kv_wait(client, release)); /* Otherwise the lease expires. */
    }
    kv_free(client);
}

/* `where` follows the words "was killed". */
static void copy_crash(struct nemesis *n, struct nemesis_fault *f, uint32_t number,
                       const char *where)
{
    struct copies *copies = cluster_copies(n->c);
    struct copy *copy = clients_copy(n, number);
    const pid_t root = copy->root;
    struct claims claims;

    if (root == 0) {
        clients_arm(n, f);
        clients_thaw(n, number);
        return;
    }
    /* Otherwise a shell would notice the death of its child, and go on. */
    (void)descendants_stop(root);
    snprintf(copy->crash_text, sizeof copy->crash_text, "%s", where);
    copy->crash_ns = monotonic_ns();
    copy->crashes++;
    cluster_copies_changed(n->c);
    copies_lock(copies);
    claims = copy->claims;
    copy->claims.count = 0;
    copy->past = (struct trigger_past){0};
    copies_unlock(copies);
    copy->is_frozen = false;
    claims_release(n, &claims);
    clients_arm(n, f);
    (void)kill(root, COPIES_CRASH_SIGNAL); /* It is reaped only after the run. */
    f->effect.count++;
    f->progress_ms = monotonic_ms();
}

static void shot_crash(struct nemesis *n, struct nemesis_fault *f,
                       const struct trigger_shot *shot)
{
    char where[WIRE_TEXT_BYTES + 16];

    snprintf(where, sizeof where, " %s %s", shot->is_after ? "after" : "before",
             shot->request.text);
    copy_crash(n, f, shot->copy, where);
}

static void crashes_end(struct nemesis *n, struct nemesis_fault *f)
{
    const struct trigger_shot shot = clients_disarm(n, f);

    if (shot.copy != 0) {
        shot_crash(n, f, &shot);
    }
    clients_hold(n, f, NULL);
    clients_tell(f, "%u crash%s", f->effect.count, f->effect.count == 1 ? "" : "es");
}

static void aimed_work(struct nemesis *n, struct nemesis_fault *f)
{
    const struct clients_aim aim = clients_aim(n);
    const uint64_t now_ms = monotonic_ms();
    const bool is_first = f->number == 1;

    if (aim.shot.copy != 0) {
        shot_crash(n, f, &aim.shot);
    } else if (!aim.has_requests) {
        f->begin_ms = f->progress_ms = now_ms; /* The program may still be compiling. */
    } else if (aim.has_looped && now_ms - f->progress_ms >= IDLE_MS) {
        /* After a pass that has run out of time, the next one continues it. */
        n->crashes_each = KV_MAX(n->crashes_each, f->order.crashes_max);
        crashes_end(n, f);
        return;
    }
    if (now_ms - f->begin_ms >= (is_first ? FIRST_PASS_MS_MAX : LATER_PASS_MS_MAX)) {
        crashes_end(n, f);
    }
}

static void timed_work(struct nemesis *n, struct nemesis_fault *f)
{
    if (monotonic_ms() - f->begin_ms >= TIMED_MS) {
        crashes_end(n, f);
        return;
    }
    if (prng_below(&f->prng, TIMED_GAP_MS / NEMESIS_WORK_MS) != 0) {
        return;
    }
    if (clients_choose(n, f, &n->kill_turn)) {
        copy_crash(n, f, f->effect.copy, "");
        f->effect.copy = 0;
    }
}

/* The target `new`, which only the round uses, is for shapes that have had no crash. */
static bool kill_begin(struct nemesis *n, struct nemesis_fault *f,
                       struct nemesis_outcome *out)
{
    const bool is_new = strcmp(f->word, "new") == 0;

    f->effect.symptom = NEMESIS_CRASH;
    if (!n->reads_requests) {
        clients_begin(f, out, " at random times");
        clients_hold(n, f, timed_work);
        return true;
    }
    f->order = (struct trigger_order){.kind = TRIGGER_CRASH,
                                      .crashes_max = is_new ? 0 : n->crashes_each + 1};
    clients_begin(f, out, is_new ? " at each new request" : " at each request");
    f->progress_ms = f->begin_ms;
    clients_arm(n, f);
    clients_hold(n, f, aimed_work);
    return true;
}

static bool kill_end(struct nemesis *n, struct nemesis_fault *f,
                     struct nemesis_outcome *out)
{
    (void)out;
    crashes_end(n, f);
    return true;
}

const struct nemesis_action nemesis_client_kill = {
    .kind = {"client-kill", "each",
             "kill and restart a program before and after each of its requests", false,
             false, false},
    .f_begin = "start-client-kill",
    .f_end = "stop-client-kill",
    .begin = kill_begin,
    .end = kill_end,
    .open = clients_open,
};
