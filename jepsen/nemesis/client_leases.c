/* jepsen/nemesis/client_leases.c - client-partition and client-pause, which keep a copy
 * of a user's program from renewing its leases, and make its writes late. */
#include <inttypes.h>
#include <string.h>

#include "common/io/monotonic.h"
#include "jepsen/env/descendants.h"
#include "jepsen/nemesis/clients.h"
#include "jepsen/text.h"

enum {
    HOLDER_WAIT_MS = 12000,  /* A lock may be granted only after another lease. */
    LOCKLESS_CUT_MS = 11000, /* Outlasts the clients' default timeouts. */
    HOLDS_MS_MAX = 10000,    /* After that, no further write is held. */
    HOLDS_IDLE_MS = 2000,    /* Without a hold, in which rarer writes can occur. */
};

/* What a fault of a lock's holder becomes if there is none. */
#define LOCKLESS_CUT   " of a copy from all nodes"
#define LOCKLESS_PAUSE " of a copy"

static bool is_aimed(const struct nemesis *n, const struct nemesis_fault *f)
{
    return n->reads_requests &&
           (strcmp(f->word, "holder") == 0 || strcmp(f->word, "writer") == 0);
}

/* ---- holders ---- */

static bool holds_lock(struct nemesis *n, uint32_t number)
{
    struct copies *copies = cluster_copies(n->c);
    const struct copy *copy = clients_copy(n, number);
    bool holds;

    copies_lock(copies);
    holds = copy->root != 0 && claims_hold(&copy->claims, monotonic_ms());
    copies_unlock(copies);
    return holds;
}

/* Returns the next copy in turn that holds a lock, or 0. */
static uint32_t holder_find(struct nemesis *n, uint32_t *turn)
{
    for (uint32_t i = 0; i < n->copies; i++) {
        const uint32_t number = (*turn)++ % n->copies + 1;

        if (holds_lock(n, number)) {
            return number;
        }
    }
    return 0;
}

static bool uses_locks(struct nemesis *n)
{
    struct copies *copies = cluster_copies(n->c);
    bool has_acquired;

    copies_lock(copies);
    has_acquired = trigger_knows(&copies->trigger, WIRE_ACQUIRE);
    copies_unlock(copies);
    return has_acquired;
}

static bool awaits_holder(struct nemesis *n, const struct nemesis_fault *f)
{
    return uses_locks(n) && monotonic_ms() - f->begin_ms < HOLDER_WAIT_MS;
}

/* ---- leases ---- */

/* Without the copy's claims, any lease may be one of its own. */
static bool may_hold(struct nemesis *n, const struct nemesis_fault *f,
                     struct kv_bytes name, uint64_t token)
{
    struct copies *copies = cluster_copies(n->c);
    bool is_own;

    if (!is_aimed(n, f)) {
        return true;
    }
    copies_lock(copies);
    is_own = claims_include(&clients_copy(n, f->effect.copy)->claims, name, token);
    copies_unlock(copies);
    return is_own;
}

/* Reports the holders of one lock. Returns false if the node did not answer. */
static bool holders_see(struct nemesis *n, const struct nemesis_fault *f,
                        struct kv_client *client, struct kv_view lock)
{
    const struct kv_result *info = kv_wait(client, kv_lock_info(lock));
    const struct kv_bytes name = kv_bytes(lock.data, lock.len);
    const bool has_answered = info->error == 0;

    for (size_t i = 0; has_answered && i < info->items_count; i++) {
        if (may_hold(n, f, name, info->items[i].rev)) {
            lease_wait_see(&n->leases, name, info->items[i].rev, info->items[i].ttl_ms,
                           monotonic_ms());
        }
    }
    kv_result_free(info);
    return has_answered;
}

/* Reports the holders of all locks. Returns false if the node did not answer. */
static bool locks_see(struct nemesis *n, const struct nemesis_fault *f, uint32_t node)
{
    struct kv_request request = kv_lock_list(kv_str(""), kv_nil());
    struct kv_client *client = auth_client(n->c, node, NULL, CLIENTS_ASK_MS);
    const struct kv_result *locks;
    bool is_complete;

    if (client == NULL) {
        return false;
    }
    request.limit = LEASE_WAIT_LEASES_MAX;
    locks = kv_wait(client, request);
    is_complete = locks->error == 0;
    for (size_t i = 0; is_complete && i < locks->items_count; i++) {
        is_complete = holders_see(n, f, client, locks->items[i].key);
    }
    kv_result_free(locks);
    kv_free(client);
    return is_complete;
}

/* Looks at the leases once, and releases the schedule when they have expired. */
static void leases_work(struct nemesis *n, struct nemesis_fault *f)
{
    const struct lease_wait *leases = &n->leases;
    const bool is_complete = locks_see(n, f, 1 + n->leases_node % n->nodes);

    lease_wait_round_end(&n->leases, is_complete, monotonic_ms());
    if (!is_complete) {
        n->leases_node++;
    }
    if (leases->expired > 0) {
        f->effect.count = 1;
        clients_tell(f, "%u lease%s of copy %u expired", leases->expired,
                     leases->expired == 1 ? "" : "s", f->effect.copy);
    } else if (leases->rounds > 0 && lease_wait_pending(leases) == 0) {
        clients_tell(f, "no lease of copy %u expired", f->effect.copy);
    }
    if (!lease_wait_continues(leases, monotonic_ms())) {
        clients_hold(n, f, NULL);
    }
}

static void leases_await(struct nemesis *n, struct nemesis_fault *f, uint32_t number)
{
    f->effect.copy = number;
    clients_tell(f, "copy %u may have kept its leases", number);
    lease_wait_init(&n->leases, monotonic_ms());
    clients_hold(n, f, leases_work);
}

/* ---- client-partition ---- */

static void lockless_cut_work(struct nemesis *n, struct nemesis_fault *f)
{
    if (monotonic_ms() - f->progress_ms >= LOCKLESS_CUT_MS) {
        clients_hold(n, f, NULL);
    }
}

static void holder_cut_work(struct nemesis *n, struct nemesis_fault *f)
{
    const uint32_t holder = holder_find(n, &n->cut_turn);

    if (holder != 0) {
        clients_copy(n, holder)->cut |= f->mask;
        /* A release that has just passed the proxy leaves no lease to expire. */
        if (holds_lock(n, holder)) {
            leases_await(n, f, holder);
            return;
        }
        clients_copy(n, holder)->cut &= ~f->mask;
        cluster_copies_changed(n->c);
    }
    if (awaits_holder(n, f)) {
        return;
    }
    if (!clients_choose(n, f, &n->cut_turn)) {
        clients_hold(n, f, NULL);
        return;
    }
    clients_copy(n, f->effect.copy)->cut |= f->mask;
    f->effect.name = "client-partition" LOCKLESS_CUT;
    clients_tell(f, "copy %u held no lock, and was cut off", f->effect.copy);
    f->progress_ms = monotonic_ms();
    clients_hold(n, f, lockless_cut_work);
}

static bool cut_begin(struct nemesis *n, struct nemesis_fault *f,
                      struct nemesis_outcome *out)
{
    const bool has_locks = uses_locks(n);
    char set[64];

    f->effect.symptom = NEMESIS_LOST_LOCK;
    f->counted_before = cluster_copies(n->c)->held;
    if (strcmp(f->word, "holder") == 0) {
        clients_begin(f, out,
                      has_locks ? " of a lock's holder until its lease has expired"
                                : LOCKLESS_CUT);
        clients_tell(f, "no copy held a lock");
        f->mask = CLUSTER_ALL(n->nodes);
        clients_hold(n, f, holder_cut_work);
        return true;
    }
    if (!clients_choose(n, f, &n->cut_turn)) {
        return nemesis_blame(out, "no copy of the program is running");
    }
    f->mask = nemesis_targets(n, f);
    if (f->mask == 0) {
        return nemesis_blame(out, "no node matches the target %s", f->word);
    }
    clients_copy(n, f->effect.copy)->cut |= f->mask;
    clients_begin(f, out, ": ");
    nemesis_say(out, "{:copy %u, :nodes %s}", f->effect.copy,
                nemesis_set(f->mask, set));
    text_add(out->text, sizeof out->text, "copy %u | node%s", f->effect.copy,
             targets_count(f->mask) > 1 ? "s" : "");
    text_add_nodes(out->text, sizeof out->text, f->mask);
    return true;
}

static bool cut_end(struct nemesis *n, struct nemesis_fault *f,
                    struct nemesis_outcome *out)
{
    const bool has_held = cluster_copies(n->c)->held > f->counted_before;

    (void)out;
    clients_hold(n, f, NULL);
    if (f->effect.text[0] == '\0') {
        clients_tell(f, "it held %s traffic of the copy back",
                     has_held ? "some" : "no");
    }
    if (f->effect.copy != 0) {
        clients_copy(n, f->effect.copy)->cut &= ~f->mask;
        cluster_copies_changed(n->c);
    }
    return true;
}

const struct nemesis_action nemesis_client_partition = {
    .kind = {"client-partition", "one minority majority all leaders holder",
             "cut one copy of a program off from nodes that stay connected", false,
             false, false},
    .f_begin = "start-client-partition",
    .f_end = "stop-client-partition",
    .begin = cut_begin,
    .end = cut_end,
    .open = clients_proxy_open,
};

/* ---- client-pause ---- */

static bool copy_stop(struct nemesis *n, struct nemesis_fault *f, uint32_t number)
{
    f->root = clients_copy(n, number)->root;
    return f->root != 0 && descendants_stop(f->root) > 0;
}

static void copy_continue(struct nemesis_fault *f)
{
    if (f->root != 0) {
        descendants_signal(f->root, SIGCONT);
    }
    f->root = 0;
}

static void holder_pause_work(struct nemesis *n, struct nemesis_fault *f)
{
    const uint32_t holder = holder_find(n, &n->pause_turn);

    if (holder != 0) {
        /* It may have released the lock just before it stopped. */
        if (copy_stop(n, f, holder) && holds_lock(n, holder)) {
            leases_await(n, f, holder);
            return;
        }
        copy_continue(f);
    }
    if (awaits_holder(n, f)) {
        return;
    }
    clients_hold(n, f, NULL);
    if (clients_choose(n, f, &n->pause_turn) && copy_stop(n, f, f->effect.copy)) {
        f->effect.name = "client-pause" LOCKLESS_PAUSE;
        leases_await(n, f, f->effect.copy);
    }
}

/* The write waits in the proxy, as if the copy had stopped just before sending it. */
static void writer_pause_work(struct nemesis *n, struct nemesis_fault *f)
{
    const struct clients_aim aim = clients_aim(n);
    struct trigger_shot shot;

    if (aim.shot.copy == 0 && aim.has_target && !clients_give_up(f, &aim)) {
        return;
    }
    shot = clients_disarm(n, f);
    if (shot.copy == 0) {
        f->begin_ms = monotonic_ms();
        clients_hold(n, f, holder_pause_work);
        return;
    }
    f->has_frozen = true;
    (void)copy_stop(n, f, shot.copy); /* A frozen copy cannot renew in any case. */
    leases_await(n, f, shot.copy);
}

/* Lets the trigger hold the writes that follow a read, and then turns to the locks. */
static void writes_hold_work(struct nemesis *n, struct nemesis_fault *f)
{
    const struct clients_aim aim = clients_aim(n);
    const uint64_t now_ms = monotonic_ms();
    const uint64_t held = aim.held - f->counted_before;

    if (held > 0) {
        clients_tell(f, "%" PRIu64 " %s held after a read", held,
                     held == 1 ? "write was" : "writes were");
    }
    if (aim.is_holding) {
        f->progress_ms = now_ms;
    }
    if (now_ms - f->begin_ms >= HOLDS_MS_MAX) {
        (void)clients_disarm(n, f);
    } else if (aim.has_target &&
               (!aim.has_looped || now_ms - f->progress_ms < HOLDS_IDLE_MS)) {
        return;
    }
    if (aim.is_holding) {
        return;
    }
    if (held > 0 && !uses_locks(n)) {
        (void)clients_disarm(n, f);
        clients_hold(n, f, NULL);
        return;
    }
    f->progress_ms = 0;
    f->order.kind = TRIGGER_PAUSE;
    clients_arm(n, f);
    clients_hold(n, f, writer_pause_work);
}

/* Passes on the write at which the copy was frozen, while the copy is still stopped. It
 * would find its call timed out, and close the connection first. */
static void late_write_pass(struct nemesis *n, const struct nemesis_fault *f)
{
    struct copies *copies = cluster_copies(n->c);

    copies_lock(copies);
    race_release(&copies->trigger.race, n->leases.expired > 0, monotonic_ms());
    copies_unlock(copies);
    clients_thaw(n, f->effect.copy);
    while (clients_aim(n).is_holding) {
        nemesis_sleep_ms(NEMESIS_WORK_MS);
    }
}

static bool pause_begin(struct nemesis *n, struct nemesis_fault *f,
                        struct nemesis_outcome *out)
{
    const bool has_locks = uses_locks(n);

    f->effect.symptom = NEMESIS_LONG_PAUSE;
    clients_tell(f, "no copy was paused");
    if (is_aimed(n, f) && strcmp(f->word, "writer") == 0) {
        clients_begin(f, out, " of a copy at its writes");
        f->counted_before = clients_aim(n).held;
        f->progress_ms = f->begin_ms;
        f->order.kind = TRIGGER_RACE;
        clients_arm(n, f);
        clients_hold(n, f, writes_hold_work);
        return true;
    }
    if (is_aimed(n, f)) {
        clients_begin(f, out, has_locks ? " of a lock's holder" : LOCKLESS_PAUSE);
        clients_hold(n, f, holder_pause_work);
        return true;
    }
    if (!clients_choose(n, f, &n->pause_turn)) {
        return nemesis_blame(out, "no copy of the program is running");
    }
    clients_begin(f, out, " of ");
    text_add(out->text, sizeof out->text, "copy %u", f->effect.copy);
    nemesis_say(out, "{:copy %u}", f->effect.copy);
    if (!copy_stop(n, f, f->effect.copy)) {
        return nemesis_blame(out, "the copy has exited, or did not stop");
    }
    leases_await(n, f, f->effect.copy);
    return true;
}

static bool pause_end(struct nemesis *n, struct nemesis_fault *f,
                      struct nemesis_outcome *out)
{
    const struct trigger_shot shot = clients_disarm(n, f);

    (void)out;
    clients_hold(n, f, NULL);
    if (shot.copy != 0) {
        clients_thaw(n, shot.copy);
    }
    if (f->has_frozen) {
        late_write_pass(n, f);
    }
    copy_continue(f);
    return true;
}

const struct nemesis_action nemesis_client_pause = {
    .kind = {"client-pause", "one holder writer",
             "stop one copy of a program with SIGSTOP until its leases have expired",
             false, false, false},
    .f_begin = "pause-client",
    .f_end = "resume-client",
    .begin = pause_begin,
    .end = pause_end,
    .open = clients_open,
};
