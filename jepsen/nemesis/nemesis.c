/* jepsen/nemesis/nemesis.c - the registry, and the life of a nemesis. */
#include "jepsen/nemesis/nemesis.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "jepsen/nemesis/nemesis_parts.h"
#include "jepsen/text.h"
#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/io/monotonic.h"
#include "rpc/map.h"

enum {
    METRICS_MS = 1000,
    RECOVERED_MS = 10000, /* The longest wait before a fault of a list. */
};

static const struct nemesis_action *const actions[] = {
    &nemesis_partition,
    &nemesis_kill,
    &nemesis_term,
    &nemesis_pause,
    &nemesis_power,
    &nemesis_storm,
    &nemesis_packet,
    &nemesis_slow_link,
    &nemesis_slow_cpu,
    &nemesis_slow_disk,
    &nemesis_full_disk,
    &nemesis_clock,
    &nemesis_corrupt,
    &nemesis_rollback,
    &nemesis_wipe,
    &nemesis_clone,
    &nemesis_panic,
    &nemesis_member,
    &nemesis_away,
    &nemesis_upgrade,
    &nemesis_certs,
    &nemesis_users,
    &nemesis_groups,
    &nemesis_wan,
    &nemesis_sick,
    &nemesis_slow_dns,
    &nemesis_twin,
    &nemesis_revert,
    &nemesis_partial,
    &nemesis_tunnel,
    &nemesis_deposed,
    &nemesis_lossy,
    &nemesis_narrow,
    &nemesis_mtu,
    &nemesis_far,
    &nemesis_lost_response,
    &nemesis_client_partition,
    &nemesis_client_pause,
    &nemesis_burst,
    &nemesis_client_kill,
    &nemesis_refusal,
};

const struct nemesis_kind *nemesis_kind(uint32_t i)
{
    return i < KV_ARRAY_COUNT(actions) ? &actions[i]->kind : NULL;
}

/* ---- for the actions ---- */

static uint32_t leaders_find(struct nemesis *n, struct nemesis_fault *f)
{
    uint32_t groups;
    uint32_t mask = 0;

    if (f->group != 0) {
        mask = cluster_leaders(n->c, f->group);
    }
    /* During an election in that group, any other will do. */
    groups = mask == 0 ? cluster_groups(n->c) : 0;
    if (groups != 0) {
        uint32_t at = 1 + (uint32_t)prng_below(&f->prng, groups);

        mask = cluster_leaders(n->c, cluster_group_id(n->c, at));
    }
    return mask;
}

uint32_t nemesis_targets(struct nemesis *n, struct nemesis_fault *f)
{
    if (strcmp(f->word, "leaders") == 0) {
        return leaders_find(n, f);
    }
    return targets_nodes(&f->prng, n->nodes, f->word);
}

uint32_t nemesis_leader(struct nemesis *n, struct nemesis_fault *f)
{
    const uint32_t leaders = leaders_find(n, f);

    return targets_any(&f->prng, leaders != 0 ? leaders : CLUSTER_ALL(n->nodes));
}

uint32_t nemesis_exchanged(const struct nemesis *n)
{
    uint32_t mask = 0;

    for (const struct nemesis_fault *f = n->faults; f < n->faults + PLAN_ITEMS_MAX;
         f++) {
        if (f->begun && (f->action == &nemesis_wipe || f->action == &nemesis_clone)) {
            mask |= f->mask;
        }
    }
    return mask;
}

bool nemesis_victim(struct nemesis *n, struct nemesis_fault *f,
                    struct nemesis_outcome *out)
{
    /* A node has one saved copy of its files, which a second fault would replace. */
    uint32_t mask = n->victims & cluster_up(n->c) & ~nemesis_exchanged(n);

    f->mask = 0;
    if (mask == 0) {
        return nemesis_blame(
            out, "no node of the minority that may be damaged runs with its own files");
    }
    f->mask = CLUSTER_BIT(targets_any(&f->prng, mask));
    return true;
}

void nemesis_say(struct nemesis_outcome *out, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(out->value, sizeof out->value, format, args);
    va_end(args);
}

bool nemesis_blame(struct nemesis_outcome *out, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(out->why, sizeof out->why, format, args);
    va_end(args);
    return false;
}

const char *nemesis_set(uint32_t mask, char text[64])
{
    size_t at = 0;

    text[at++] = '[';
    for (uint32_t i = 1; i <= CLUSTER_NODES_MAX; i++) {
        if ((mask & CLUSTER_BIT(i)) != 0) {
            at += (size_t)snprintf(text + at, 64 - at, "%s%u", at > 1 ? " " : "", i);
        }
    }
    snprintf(text + at, 64 - at, "]");
    return text;
}

bool nemesis_start(struct nemesis *n, uint32_t mask, struct nemesis_outcome *out)
{
    char set[64];
    uint32_t down;

    if (cluster_start(n->c, mask) != 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    down = mask & ~cluster_up(n->c) & ~task_excused(n);
    if (down != 0) {
        return nemesis_blame(out, "nodes %s did not stay up", nemesis_set(down, set));
    }
    return true;
}

void nemesis_sleep_ms(uint32_t ms)
{
    struct timespec t = {.tv_sec = ms / 1000, .tv_nsec = (long)(ms % 1000) * 1000000};

    while (nanosleep(&t, &t) != 0 && errno == EINTR) {
    }
}

uint64_t nemesis_metric(struct nemesis *n, uint32_t node, const char *name)
{
    const char *line = NULL;
    char head[64];

    snprintf(head, sizeof head, "\n%s ", name);
    if (cluster_http(n->c, node, "/metrics", n->report, sizeof n->report, METRICS_MS) ==
        200) {
        line = strstr(n->report, head);
    }
    return line == NULL ? 0 : strtoull(line + strlen(head), NULL, 10);
}

/* ---- life ---- */

/* Returns what a kind needs of the write quorum but lacks, or NULL. */
static const char *quorum_lack(const struct nemesis *n, const struct nemesis_action *a)
{
    /* These change the voters or the groups, or rely on a bare majority's writes. */
    const bool needs_majority = a == &nemesis_member || a == &nemesis_away ||
                                a == &nemesis_groups || a == &nemesis_tunnel ||
                                a == &nemesis_corrupt || a == &nemesis_rollback ||
                                a == &nemesis_revert || a == &nemesis_deposed;
    /* These expect writes to succeed without one node. */
    const bool needs_spare = a == &nemesis_sick || a == &nemesis_slow_dns ||
                             a == &nemesis_twin || a == &nemesis_wipe ||
                             a == &nemesis_clone;

    if (n->write_quorum <= n->replicas / 2 + 1) {
        return NULL;
    }
    if (needs_majority) {
        return "the majority as the write quorum; remove --write-quorum";
    }
    if (needs_spare && n->write_quorum == n->replicas) {
        return "a --write-quorum below the number of replicas";
    }
    return NULL;
}

/* Can the cluster's environment do what the text asks for? */
static int kinds_check(struct nemesis *n, char *error)
{
    struct fault_disk_seen seen;
    bool layer = fault_disk_seen(n->c, 1, &seen) == 0;

    for (uint32_t i = 0; i < n->plan.items_count; i++) {
        const struct nemesis_action *a = actions[n->plan.items[i].kind];
        const struct nemesis_kind *k = &a->kind;
        const char *lack = quorum_lack(n, a);

        if (lack == NULL && a->open != NULL) {
            lack = a->open(n);
        }
        if (lack != NULL) {
            snprintf(error, CLUSTER_ERROR_BYTES, "%s needs %s", k->name, lack);
            return KV_EINVAL;
        }
        if (k->needs_shape && cluster_env(n->c) == CLUSTER_VETH) {
            snprintf(error, CLUSTER_ERROR_BYTES,
                     "%s degrades links, which needs --env netns or --env proxy",
                     k->name);
            return KV_EINVAL;
        }
        if (k->needs_disk && !layer) {
            snprintf(error, CLUSTER_ERROR_BYTES,
                     "%s needs the disk layer; remove --bare-disk", k->name);
            return KV_EINVAL;
        }
    }
    return 0;
}

int nemesis_open(struct cluster *c, const struct nemesis_options *o,
                 struct nemesis **out_n, char *error)
{
    struct nemesis *n = kv_mem_zalloc(sizeof *n);
    struct prng p;
    int rc;

    if (n == NULL) {
        snprintf(error, CLUSTER_ERROR_BYTES, "out of memory");
        return KV_ENOMEM;
    }
    n->c = c;
    n->copies = o->copies;
    n->reads_requests = !o->is_encrypted && !o->lacks_proxy;
    n->has_indirect = o->has_indirect;
    n->has_bottleneck = o->has_bottleneck;
    n->nodes = cluster_size(c);
    n->replicas = o->replicas != 0 ? o->replicas : map_copies_default(n->nodes);
    n->write_quorum = o->write_quorum;
    n->lead = KV_MAX(o->lead, 1u);
    n->late_ms = o->late_ms != 0 ? o->late_ms : UINT64_MAX;
    rc = plan_init(&n->plan, o, error);
    if (rc == 0) {
        rc = kinds_check(n, error);
    }
    if (rc != 0) {
        kv_mem_free(n);
        return rc;
    }
    if (n->plan.guarantees.has_deposed) {
        (void)nemesis_deposed.open(n); /* The list has checked what it needs. */
    }
    if (n->plan.is_round) {
        cluster_copies(c)->reads_requests = n->reads_requests;
    }
    prng_init(&p, o->seed ^ 0x76696374696d73ull);
    n->victims = targets_draw(&p, n->nodes, KV_MAX((n->nodes - 1) / 2, 1u));
    n->cut_turn = (uint32_t)prng_below(&p, COPIES_MAX);
    n->pause_turn = (uint32_t)prng_below(&p, COPIES_MAX);
    n->kill_turn = n->pause_turn;
    n->sum.kinds = n->plan.items_count;
    *out_n = n;
    return 0;
}

void nemesis_close(struct nemesis *n)
{
    if (n != NULL) {
        (void)bulk_stop(n->bulk, NULL);
        (void)bulk_stop(n->burst, NULL);
        blocks_close(&n->corrupt.before);
        blocks_close(&n->corrupt.now);
    }
    kv_mem_free(n);
}

/* ---- work ---- */

void nemesis_capacity_set(struct nemesis *n, uint32_t bytes_per_s)
{
    n->capacity_bytes_per_s = bytes_per_s;
}

bool nemesis_next(struct nemesis *n, struct nemesis_step *out)
{
    bool begins;
    int slot = plan_next(&n->plan, &begins);
    const struct plan_fault *f;
    const struct nemesis_action *a;

    if (slot < 0) {
        return false;
    }
    f = &n->plan.faults[slot];
    a = actions[f->kind];
    *out = (struct nemesis_step){
        .at_ms = begins ? f->begin_ms : f->end_ms,
        .f = begins ? a->f_begin : a->f_end,
        .kind = a->kind.name,
        .begins = begins,
        .fault = f->number,
        .is_listed = begins && f->is_listed,
        .is_required = f->is_required,
        .slot = (uint32_t)slot,
    };
    snprintf(out->value, sizeof out->value, ":%s", f->word);
    if (begins) {
        n->faults[slot] = (struct nemesis_fault){
            .action = a,
            .number = f->number,
            .at_ms = f->begin_ms,
            .effect.fault = f->number,
        };
        memcpy(n->faults[slot].word, f->word, sizeof f->word);
        prng_init(&n->faults[slot].prng, f->seed);
    }
    return true;
}

/* Items of the text that this kind stands for were proven. */
static void proven_note(struct nemesis *n, const struct nemesis_action *a)
{
    for (uint32_t i = 0; i < n->plan.items_count; i++) {
        if (actions[n->plan.items[i].kind] == a) {
            n->kinds_proven |= 1ull << i;
        }
    }
}

static void wrong_note(struct nemesis *n, const struct nemesis_outcome *out)
{
    if (out->wrong && n->sum.wrongs++ == 0) {
        memcpy(n->sum.wrong, out->why, sizeof n->sum.wrong);
    }
}

/* Adds the kind and the nodes to out->text, which already describes any partition. */
static void fault_describe(const struct nemesis *n, const struct nemesis_fault *f,
                           struct nemesis_outcome *out)
{
    bool has_cut = out->text[0] != '\0';
    uint32_t mask = f->mask;

    if (has_cut && (f->action->end == partition_end || f->action == &nemesis_deposed ||
                    f->begin_ms != 0)) {
        return;
    }
    if (f->action == &nemesis_rollback || mask == CLUSTER_ALL(n->nodes)) {
        mask = 0; /* Such a mask also has nodes that the fault only involves. */
    } else if (mask == 0 && n->task.number == f->number && n->task.node != 0 &&
               strcmp(f->word, "replicas") != 0) {
        mask = CLUSTER_BIT(n->task.node);
    }
    text_add(out->text, sizeof out->text, "%s%s:%s", has_cut ? ", " : "",
             f->action->kind.name, f->word);
    if (mask != 0) {
        text_add(out->text, sizeof out->text, " on node%s",
                 targets_count(mask) > 1 ? "s" : "");
        text_add_nodes(out->text, sizeof out->text, mask);
    }
}

/* Waits until the cluster has recovered from earlier faults, and returns how long that
 * took. If it does not recover, the verdicts on the next fault say so. */
static uint32_t recovery_wait_ms(struct nemesis *n)
{
    const uint64_t begin_ms = monotonic_ms();
    const int rc = cluster_wait_ready(n->c, CLUSTER_ALL(n->nodes), RECOVERED_MS);

    (void)rc;
    return (uint32_t)(monotonic_ms() - begin_ms);
}

void nemesis_do(struct nemesis *n, const struct nemesis_step *step,
                struct nemesis_outcome *out)
{
    struct nemesis_fault *f = &n->faults[step->slot];

    *out = (struct nemesis_outcome){.effective = false};
    KV_ASSERT(step->slot < PLAN_ITEMS_MAX && f->action != NULL);
    if (step->begins) {
        uint32_t waited_ms = 0;

        /* A power failure needs no leader, and a slow node recovers for seconds. */
        if (step->is_listed && f->action != &nemesis_power) {
            waited_ms = recovery_wait_ms(n);
        } else if (step->is_listed) {
            n->has_degraded = false; /* A restart ends each hold-down. */
        }
        n->sum.begun++;
        f->begun = true;
        f->group = step->group;
        out->effective = f->action->begin(n, f, out) && !out->pending;
        out->prepared_ms += waited_ms;
        fault_describe(n, f, out);
        if (out->effective) {
            n->sum.effective++;
            proven_note(n, f->action);
        }
    } else {
        f->begun = false;
        out->effective = f->action->end(n, f, out);
    }
    n->sum.failed += !out->effective && !out->pending;
    wrong_note(n, out);
    if (out->value[0] == '\0') {
        nemesis_say(out, "nil");
    }
}

static bool is_active(const struct task *t)
{
    return t->stage != NULL && !t->broken;
}

bool nemesis_has_task(const struct nemesis *n)
{
    return is_active(&n->task) || is_active(&n->job) || nemesis_holds_schedule(n);
}

bool nemesis_holds_schedule(const struct nemesis *n)
{
    return n->holding != NULL;
}

void nemesis_work(struct nemesis *n, struct nemesis_outcome *out)
{
    bool is_job = is_active(&n->job) && (n->is_job_next || !is_active(&n->task));
    struct task *t = is_job ? &n->job : &n->task;

    *out = (struct nemesis_outcome){.effective = false};
    if (nemesis_holds_schedule(n)) {
        n->holding->work(n, n->holding);
        return;
    }
    if (!is_active(t)) {
        return;
    }
    n->is_job_next = !is_job;
    task_step(n, t, out);
    if (t->stage == NULL && t->number != 0) {
        out->effective = true;
        *(is_job ? &out->finished_job : &out->finished) = t->number;
        n->sum.effective++;
        proven_note(n, t->action);
    }
}

/* With no fault in its way each stage of a task must end. */
static bool task_finish(struct nemesis *n, uint32_t timeout_ms,
                        struct nemesis_outcome *out)
{
    struct patience patience = patience_begin(timeout_ms);
    const struct task *t;
    struct nemesis_outcome turn;

    while (nemesis_has_task(n) && patience_spend(&patience)) {
        nemesis_work(n, &turn);
        if (turn.value[0] == '\0') {
            nemesis_sleep_ms(NEMESIS_WORK_MS);
        } else {
            patience = patience_begin(timeout_ms);
        }
        out->finished = turn.finished != 0 ? turn.finished : out->finished;
        out->finished_job = KV_MAX(out->finished_job, turn.finished_job);
    }
    t = n->task.stage != NULL ? &n->task : &n->job;
    return t->stage == NULL ||
           nemesis_blame(out, "%s of node %u never reached the stage \"%s\": %s",
                         t->action->kind.name, t->node, t->stage->name, t->why);
}

/* The task under way, then those that kinds have for the end. */
static bool tasks_finish(struct nemesis *n, uint32_t timeout_ms,
                         struct nemesis_outcome *out)
{
    bool done = task_finish(n, timeout_ms, out);

    for (uint32_t i = 0; done && i < n->plan.items_count; i++) {
        const struct nemesis_action *a = actions[n->plan.items[i].kind];

        if (a->last != NULL) {
            a->last(n);
            done = task_finish(n, timeout_ms, out);
        }
    }
    return done;
}

/* A damaged node may go on for long before it meets the damage and ends: it gets the
 * files that it had before. Is there one? */
static bool damaged_restore(struct nemesis *n)
{
    uint32_t down = n->damaged & ~cluster_up(n->c);

    for (uint32_t i = 1; i <= n->nodes; i++) {
        if ((down & CLUSTER_BIT(i)) != 0 && fault_restore(n->c, i) != 0) {
            return false;
        }
    }
    return down != 0;
}

void nemesis_heal(struct nemesis *n, uint32_t timeout_ms, struct nemesis_outcome *out)
{
    *out = (struct nemesis_outcome){.effective = true};
    for (uint32_t i = 0; i < PLAN_ITEMS_MAX; i++) {
        struct nemesis_fault *f = &n->faults[i];

        if (f->begun) {
            f->begun = false;
            out->effective = f->action->end(n, f, out) && out->effective;
            wrong_note(n, out);
            out->wrong = false;
        }
    }
    fault_heal_all(n->c);
    out->value[0] = '\0';
    if (nemesis_start(n, CLUSTER_ALL(n->nodes), out) &&
        tasks_finish(n, timeout_ms, out)) {
        uint32_t ready_ms = timeout_ms + (n->has_degraded ? NEMESIS_HOLD_DOWN_MS : 0);
        int rc = cluster_wait_ready(n->c, CLUSTER_ALL(n->nodes), ready_ms);

        if (rc != 0 && damaged_restore(n) &&
            nemesis_start(n, CLUSTER_ALL(n->nodes), out)) {
            rc = cluster_wait_ready(n->c, CLUSTER_ALL(n->nodes), timeout_ms);
        }
        out->effective = rc == 0;
        if (rc != 0) {
            (void)nemesis_blame(out, "%s", cluster_error(n->c));
        }
    } else {
        out->effective = false;
    }
    if (out->effective) {
        out->why[0] = '\0';
    }
    nemesis_say(out, out->effective ? ":ready" : ":not-ready");
}

/* ---- looking in ---- */

void nemesis_summary(const struct nemesis *n, struct nemesis_summary *out)
{
    *out = n->sum;
    out->kinds_unproven =
        n->sum.kinds - (uint32_t)__builtin_popcountll(n->kinds_proven);
}

const struct nemesis_effect *nemesis_effect(const struct nemesis *n, uint32_t slot)
{
    return slot < PLAN_ITEMS_MAX ? &n->faults[slot].effect : NULL;
}

uint32_t nemesis_damaged(const struct nemesis *n)
{
    return n->damaged;
}
