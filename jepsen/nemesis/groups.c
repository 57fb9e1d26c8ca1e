/* jepsen/nemesis/groups.c - the nemesis groups, which starts and cancels resharding
 * jobs.
 *
 * A job that retires a group ends with ten seconds in which no slot moves. A removal
 * that is canceled has no such wait, and moves slots in both directions. So jobs that
 * retire groups are spaced out, and a canceled removal takes their place in between. */
#include <stdio.h>
#include <string.h>

#include "jepsen/nemesis/nemesis_parts.h"
#include "rpc/limits.h"

enum {
    GROUPS_MIN = 3, /* After a removal, so that transactions still span groups. */
    GROUPS_MAX = 8,
    GROUPS_ADDED_MAX = 2,
    GROUPS_RETIRE_MS = 10000,
    GROUPS_SPACING_MS = 12000, /* Without a retirement, from the start or the last. */
    GROUPS_TEXT_BYTES = 5 * KV_GROUPS_MAX,
};

/* ---- planning ---- */

/* Writes the ids that the cluster is to have. Returns the highest id used so far. */
static uint32_t ids_plan(struct task *t, const struct kv_result *map, char *out_text)
{
    const struct kv_sharding *sharding = kv_result_sharding(map);
    uint32_t last = sharding != NULL ? sharding->last_group : 0;
    uint32_t ids[KV_GROUPS_MAX];
    uint32_t count = 0, added = 0;
    size_t at = 0;

    for (size_t i = 0; i < map->cluster->groups_count; i++) {
        ids[count] = map->cluster->groups[i].id;
        last = KV_MAX(last, ids[count]);
        if (ids[count] != 0) {
            count++;
        }
    }
    if (t->adds || count == 1) {
        added = (uint32_t)prng_between(&t->prng, 1, GROUPS_ADDED_MAX);
    } else {
        for (uint32_t kept = count - count / 2; count > kept; count--) {
            ids[prng_below(&t->prng, count)] = ids[count - 1];
        }
        if (t->retires && count < GROUPS_MIN) {
            added = GROUPS_MIN - count;
        }
    }
    for (uint32_t id = last + 1; id <= last + added && id < KV_GROUPS_MAX; id++) {
        ids[count++] = id;
    }
    for (uint32_t i = 0; i < count; i++) {
        at += (size_t)snprintf(out_text + at, GROUPS_TEXT_BYTES - at, "%s%u",
                               i > 0 ? "," : "", ids[i]);
    }
    return last;
}

/* ---- stages ---- */

/* The cluster refuses a job while a node is down. If a response was lost, the map shows
 * whether the job has started. */
static bool job_start(struct nemesis *n, struct task *t)
{
    const struct kv_result *r = task_map(n, t);
    char ids[GROUPS_TEXT_BYTES];
    uint32_t last;

    if (r == NULL) {
        return false;
    }
    if (r->more) {
        kv_result_free(r);
        if (!t->is_requested) {
            return task_wait(t, "another job is in progress");
        }
        return true;
    }
    last = ids_plan(t, r, ids);
    kv_result_free(r);
    t->is_requested = true;
    return task_change(n, t, kv_set_groups(kv_str(ids), last));
}

/* Waits until at most `percent` of the job's moves are left; with a negative value,
 * until the job has ended. Completes once for each new layout that it sees. */
static bool job_follow(struct nemesis *n, struct task *t, int percent)
{
    const struct kv_result *r = task_map(n, t);
    const struct kv_sharding *s;
    bool is_done;

    if (r == NULL) {
        return false;
    }
    s = kv_result_sharding(r);
    if (s == NULL) {
        kv_result_free(r);
        return task_break(t, "the job was accepted, but the map does not show it");
    }
    t->moves = KV_MAX(t->moves, s->moves_left);
    t->groups = (uint32_t)r->cluster->groups_count;
    is_done = !s->has_job ||
              (percent >= 0 && s->moves_left * 100 <= t->moves * (uint32_t)percent);
    t->again = !is_done && s->layout != t->layout;
    t->layout = s->layout;
    (void)task_wait(t, "the job has %u moves left at layout %llu", s->moves_left,
                    (unsigned long long)s->layout);
    kv_result_free(r);
    return is_done || t->again;
}

static bool job_advance(struct nemesis *n, struct task *t)
{
    return job_follow(n, t, (int)t->cancel_percent);
}

static bool job_cancel(struct nemesis *n, struct task *t)
{
    return task_change(n, t, kv_cancel_groups());
}

static bool job_end(struct nemesis *n, struct task *t)
{
    return job_follow(n, t, -1);
}

static const struct task_stage complete_stages[] = {
    {"started", job_start},
    {"moved", job_end},
    {NULL, NULL},
};

static const struct task_stage cancel_stages[] = {
    {"started", job_start},  {"moved", job_advance}, {"canceled", job_cancel},
    {"moved-back", job_end}, {NULL, NULL},
};

/* ---- the nemesis ---- */

/* Keeps what the previous task last saw of the cluster map. */
static void job_begin(struct nemesis *n, const struct task_stage *stages,
                      uint32_t number, struct prng prng)
{
    n->job = (struct task){.stage = stages,
                           .action = &nemesis_groups,
                           .number = number,
                           .prng = prng,
                           .epoch = n->job.epoch,
                           .layout = n->job.layout,
                           .groups = n->job.groups};
}

static bool groups_begin(struct nemesis *n, struct nemesis_fault *f,
                         struct nemesis_outcome *out)
{
    bool may_retire = f->at_ms >= n->retired_ms + GROUPS_SPACING_MS;
    struct task *t = &n->job;
    bool adds = strcmp(f->word, "add") == 0 && t->groups < GROUPS_MAX;
    bool retires = strcmp(f->word, "remove") == 0 && may_retire;
    bool cancels = !adds && !retires;

    if (n->level_low) {
        return nemesis_blame(out, "the feature level has not been raised yet");
    }
    if (t->stage != NULL) {
        return nemesis_blame(out, "the previous job is still in progress");
    }
    if (strcmp(f->word, "cancel") == 0 && may_retire && prng_below(&f->prng, 2) == 0) {
        adds = retires = true; /* A canceled addition retires the new groups. */
    }
    job_begin(n, cancels ? cancel_stages : complete_stages, f->number, f->prng);
    t->adds = adds;
    t->retires = retires;
    if (prng_below(&t->prng, 2) != 0) {
        t->cancel_percent = (uint32_t)prng_below(&t->prng, 100);
    }
    if (retires) {
        n->retired_ms = f->at_ms + GROUPS_RETIRE_MS;
    }
    nemesis_say(out, "[:%s%s]", adds ? "add" : "remove", cancels ? " :cancel" : "");
    out->pending = true;
    (void)nemesis_blame(out, "the job did not finish");
    return true;
}

/* A run that may remove groups retires at least one, after the faults if necessary. */
static void groups_last(struct nemesis *n)
{
    for (uint32_t i = 0; i < n->plan.items_count; i++) {
        const struct plan_item *item = &n->plan.items[i];

        if (n->retired_ms == 0 && !n->level_low &&
            nemesis_kind(item->kind) == &nemesis_groups.kind &&
            (item->word[0] == '\0' || strcmp(item->word, "remove") == 0)) {
            struct prng prng;

            prng_init(&prng, prng_next(&n->plan.prng));
            job_begin(n, complete_stages, 0, prng);
            n->job.retires = true;
            n->retired_ms = GROUPS_RETIRE_MS;
        }
    }
}

const struct nemesis_action nemesis_groups = {
    .kind = {"groups", "add remove cancel",
             "add or remove Raft groups, or cancel such a resharding job", false, false,
             false},
    .f_begin = "start-groups",
    .f_end = "stop-groups",
    .begin = groups_begin,
    .end = task_end,
    .last = groups_last,
};
