/* jepsen/nemesis/client_errors.c - lost-response and refusal, which make a call of a
 * user's program fail. */
#include <inttypes.h>
#include <string.h>

#include "common/io/monotonic.h"
#include "jepsen/nemesis/clients.h"

/* Ends an aimed fault, and notes whether the call has failed by now. */
static void call_judge(struct nemesis *n, struct nemesis_fault *f)
{
    const bool is_loss = f->order.kind == TRIGGER_LOSS;
    const struct trigger_shot shot = clients_disarm(n, f);

    clients_hold(n, f, NULL);
    f->effect.copy = shot.copy;
    f->effect.symptom = is_loss ? NEMESIS_UNKNOWN : NEMESIS_NOT_APPLIED;
    if (shot.copy == 0) {
        clients_tell(f, "the program sent no %s",
                     is_loss ? "write that changed a key" : "suitable request");
    } else if (shot.is_hidden) {
        clients_tell(f, "the timeout of %s is above 30 s, so a retry hid the fault",
                     shot.request.text);
    } else if (monotonic_ms() < shot.deadline_ms &&
               clients_copy(n, shot.copy)->root != 0) {
        clients_tell(f, "%s had not timed out yet", shot.request.text);
    } else {
        f->effect.count = 1;
        clients_tell(f, "copy %u's %s was %s", shot.copy, shot.request.text,
                     is_loss ? "applied, but kvjepsen dropped the responses"
                             : "not applied, because kvjepsen refused it");
    }
    cluster_copies_changed(n->c);
}

static void call_work(struct nemesis *n, struct nemesis_fault *f)
{
    const struct clients_aim aim = clients_aim(n);
    bool is_over = monotonic_ms() >= aim.shot.end_ms;

    if (aim.shot.copy == 0) {
        is_over = clients_give_up(f, &aim);
    }
    if (is_over) {
        call_judge(n, f);
    }
}

/* ---- lost-response ---- */

static bool loss_begin(struct nemesis *n, struct nemesis_fault *f,
                       struct nemesis_outcome *out)
{
    struct copies *copies = cluster_copies(n->c);

    if (strcmp(f->word, "all") == 0 && n->reads_requests) {
        clients_begin(f, out, ":all, to the next write until it times out");
        f->order.kind = TRIGGER_LOSS;
        clients_arm(n, f);
        clients_hold(n, f, call_work);
        return true;
    }
    /* Without a request to aim at, `all` is like `silent`. */
    f->counted_before = copies->lost;
    copies->loss =
        strcmp(f->word, "reset") == 0 ? COPIES_LOSS_RESET : COPIES_LOSS_SILENT;
    return true;
}

static bool loss_end(struct nemesis *n, struct nemesis_fault *f,
                     struct nemesis_outcome *out)
{
    struct copies *copies = cluster_copies(n->c);
    const uint64_t lost = copies->lost - f->counted_before;

    (void)out;
    if (f->work != NULL) {
        call_judge(n, f);
    } else if (f->begin_ms == 0) {
        clients_tell(f, "%" PRIu64 " %s lost", lost,
                     lost == 1 ? "response was" : "responses were");
        copies->loss = COPIES_LOSS_NONE;
        cluster_copies_changed(n->c);
    }
    return true;
}

const struct nemesis_action nemesis_lost_response = {
    .kind = {"lost-response", "reset silent all",
             "drop a third of the responses to a program, or all to one applied write",
             false, false, false},
    .f_begin = "start-lost-response",
    .f_end = "stop-lost-response",
    .begin = loss_begin,
    .end = loss_end,
    .open = clients_proxy_open,
};

/* ---- refusal ---- */

static const char *refusal_open(struct nemesis *n)
{
    if (n->copies > 0 && !n->reads_requests) {
        return "requests that it can read; use --env proxy without --secure";
    }
    return clients_open(n);
}

static bool refusal_begin(struct nemesis *n, struct nemesis_fault *f,
                          struct nemesis_outcome *out)
{
    f->order = (struct trigger_order){.kind = TRIGGER_REFUSAL,
                                      .prefers_writes = strcmp(f->word, "write") == 0};
    clients_begin(f, out, " of one request until it times out");
    clients_arm(n, f);
    clients_hold(n, f, call_work);
    return true;
}

static bool refusal_end(struct nemesis *n, struct nemesis_fault *f,
                        struct nemesis_outcome *out)
{
    (void)out;
    if (f->work != NULL) {
        call_judge(n, f);
    }
    return true;
}

const struct nemesis_action nemesis_refusal = {
    .kind = {"refusal", "write any",
             "answer one request of a program with NO_LEADER until it times out", false,
             false, false},
    .f_begin = "start-refusal",
    .f_end = "stop-refusal",
    .begin = refusal_begin,
    .end = refusal_end,
    .open = refusal_open,
};
