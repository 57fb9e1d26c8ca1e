/* jepsen/nemesis/clients.c - faults between a user's program and a healthy cluster:
 * lost-response, client-partition and client-pause. */
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "jepsen/env/descendants.h"
#include "jepsen/nemesis/nemesis_parts.h"
#include "jepsen/text.h"
#include "common/io/monotonic.h"

enum {
    ASK_MS = 500,
};

static const char *program_open(struct nemesis *n)
{
    return n->copies > 0 ? NULL : "a program to test; add: -- PROGRAM";
}

static const char *proxy_open(struct nemesis *n)
{
    if (n->copies > 0 && cluster_env(n->c) != CLUSTER_PROXY) {
        return "--env proxy";
    }
    return program_open(n);
}

/* Sets f->copy to the next copy that runs. The copies take turns, so that a few faults
 * reach the one that leads an election. */
static bool copy_choose(struct nemesis *n, struct nemesis_fault *f, uint32_t *turn,
                        struct nemesis_outcome *out)
{
    const struct copies *copies = cluster_copies(n->c);

    for (uint32_t i = 0; i < n->copies; i++) {
        uint32_t at = (*turn)++ % n->copies;

        if (copies->list[at].root != 0) {
            f->copy = out->copy = at + 1;
            return true;
        }
    }
    return nemesis_blame(out, "no copy of the program is running");
}

static struct copy *copy_of(struct nemesis *n, const struct nemesis_fault *f)
{
    return &cluster_copies(n->c)->list[f->copy - 1];
}

/* ---- lost-response ---- */

static bool loss_begin(struct nemesis *n, struct nemesis_fault *f,
                       struct nemesis_outcome *out)
{
    const bool is_silent = strcmp(f->word, "silent") == 0;

    (void)out;
    cluster_copies(n->c)->loss = is_silent ? COPIES_LOSS_SILENT : COPIES_LOSS_RESET;
    return true;
}

static bool loss_end(struct nemesis *n, struct nemesis_fault *f,
                     struct nemesis_outcome *out)
{
    (void)f, (void)out;
    cluster_copies(n->c)->loss = COPIES_LOSS_NONE;
    cluster_copies_changed(n->c);
    return true;
}

const struct nemesis_action nemesis_lost_response = {
    .kind = {NEMESIS_LOST_RESPONSE, "reset silent",
             "drop a third of the responses to a program, after the node has acted",
             false, false, false},
    .f_begin = "start-lost-response",
    .f_end = "stop-lost-response",
    .begin = loss_begin,
    .end = loss_end,
    .open = proxy_open,
};

/* ---- client-partition ---- */

static bool cut_begin(struct nemesis *n, struct nemesis_fault *f,
                      struct nemesis_outcome *out)
{
    char set[64];

    if (!copy_choose(n, f, &n->cut_turn, out)) {
        return false;
    }
    f->mask = nemesis_targets(n, f);
    if (f->mask == 0) {
        return nemesis_blame(out, "no node matches the target %s", f->word);
    }
    copy_of(n, f)->cut |= f->mask;
    nemesis_say(out, "{:copy %u, :nodes %s}", f->copy, nemesis_set(f->mask, set));
    text_add(out->text, sizeof out->text, "client-partition: copy %u | node%s", f->copy,
             targets_count(f->mask) > 1 ? "s" : "");
    text_add_nodes(out->text, sizeof out->text, f->mask);
    return true;
}

static bool cut_end(struct nemesis *n, struct nemesis_fault *f,
                    struct nemesis_outcome *out)
{
    (void)out;
    if (f->copy != 0) {
        copy_of(n, f)->cut &= ~f->mask;
        cluster_copies_changed(n->c);
    }
    return true;
}

const struct nemesis_action nemesis_client_partition = {
    .kind = {NEMESIS_CLIENT_PARTITION, "one minority majority all leaders",
             "cut one copy of a program off from nodes that stay connected", false,
             false, false},
    .f_begin = "start-client-partition",
    .f_end = "stop-client-partition",
    .begin = cut_begin,
    .end = cut_end,
    .open = proxy_open,
};

/* ---- client-pause ---- */

static bool pause_begin(struct nemesis *n, struct nemesis_fault *f,
                        struct nemesis_outcome *out)
{
    if (!copy_choose(n, f, &n->pause_turn, out)) {
        return false;
    }
    nemesis_say(out, "{:copy %u}", f->copy);
    text_add(out->text, sizeof out->text, "client-pause of copy %u", f->copy);
    f->root = copy_of(n, f)->root;
    if (f->root == 0 || descendants_stop(f->root) == 0) {
        return nemesis_blame(out, "the copy has exited, or did not stop");
    }
    lease_wait_init(&n->leases, monotonic_ms());
    n->leases_fault = f->number;
    return true;
}

static bool pause_end(struct nemesis *n, struct nemesis_fault *f,
                      struct nemesis_outcome *out)
{
    (void)out;
    n->leases_fault = 0;
    if (f->root != 0) {
        descendants_signal(f->root, SIGCONT);
    }
    return true;
}

const struct nemesis_action nemesis_client_pause = {
    .kind = {NEMESIS_CLIENT_PAUSE, "one",
             "stop one copy of a program with SIGSTOP until its leases have expired",
             false, false, false},
    .f_begin = "pause-client",
    .f_end = "resume-client",
    .begin = pause_begin,
    .end = pause_end,
    .open = program_open,
};

/* Reports the holders of one lock. Returns false if the node did not answer. */
static bool holders_see(struct nemesis *n, struct kv_client *client,
                        struct kv_view name)
{
    const struct kv_result *info = kv_wait(client, kv_lock_info(name));
    const bool has_answered = info->error == 0;

    for (size_t i = 0; has_answered && i < info->items_count; i++) {
        lease_wait_see(&n->leases, kv_bytes(name.data, name.len), info->items[i].rev,
                       info->items[i].ttl_ms, monotonic_ms());
    }
    kv_result_free(info);
    return has_answered;
}

/* Reports the holders of all locks. Returns false if the node did not answer. */
static bool locks_see(struct nemesis *n, uint32_t node)
{
    struct kv_request request = kv_lock_list(kv_str(""), kv_nil());
    struct kv_client *client = auth_client(n->c, node, NULL, ASK_MS);
    const struct kv_result *locks;
    bool is_complete;

    if (client == NULL) {
        return false;
    }
    request.limit = LEASE_WAIT_LEASES_MAX;
    locks = kv_wait(client, request);
    is_complete = locks->error == 0;
    for (size_t i = 0; is_complete && i < locks->items_count; i++) {
        is_complete = holders_see(n, client, locks->items[i].key);
    }
    kv_result_free(locks);
    kv_free(client);
    return is_complete;
}

void client_pause_work(struct nemesis *n, struct nemesis_outcome *out)
{
    const bool is_complete = locks_see(n, 1 + n->leases_node % n->nodes);

    lease_wait_round_end(&n->leases, is_complete, monotonic_ms());
    if (!is_complete) {
        n->leases_node++;
    }
    out->leases = (struct nemesis_leases){
        .fault = n->leases_fault,
        .expired = n->leases.expired,
        .is_unknown = n->leases.rounds == 0 || lease_wait_pending(&n->leases) > 0,
    };
    if (!lease_wait_continues(&n->leases, monotonic_ms())) {
        nemesis_say(out, "{:kind :client-pause, :expired-leases %u}",
                    n->leases.expired);
        n->leases_fault = 0;
    }
}
