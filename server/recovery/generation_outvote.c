/* server/recovery/generation_outvote.c - finds the logs that contradict those of the
 * other founders (generation_rule.h). */
#include "server/recovery/generation_rule_internal.h"

bool generation_ends_differently(const struct generation_log *log,
                                 const struct generation_start *start)
{
    return log->last.index == start->last.index && log->last.term == start->last.term &&
           (start->node & GENERATION_HASH) != 0 &&
           ((start->node ^ log->flags) & GENERATION_HASH) != 0;
}

bool generation_contradicts(const struct generation_log *log,
                            const struct generation_start *start)
{
    return raft_pos_is_newer(log->last, start->last) ||
           log->commit > start->last.index || generation_ends_differently(log, start);
}

/* A stored commit index lags. A last entry is also committed if another founder knows
 * that, or if most voters have stored it in its own term. */
static bool is_last_committed(const struct generation_view *view,
                              const struct generation_report *of, uint32_t group)
{
    const uint64_t needed = GENERATION_LOG_VOTES | GENERATION_LOG_IN_TERM;
    int count = 0, voters = __builtin_popcountll(of->details[group].voters);

    for (uint32_t i = 0; i < view->count; i++) {
        const struct generation_log *log = log_find(view->others[i], group);

        if (log == NULL || !is_founder(view->own, view->others[i]) ||
            ((log->flags ^ of->logs[group].flags) & GENERATION_HASH) != 0) {
            continue;
        }
        if (log->commit == of->logs[group].last.index) {
            return true;
        }
        if ((log->flags & needed) == needed) {
            count++;
        }
    }
    return voters > 0 && count > voters / 2;
}

/* What is true of most founders with a copy of a group, for this node's log. */
struct comparison {
    bool lacks;       /* It lacks an entry that they have committed. */
    bool contradicts; /* It has committed another entry in its place. */
    bool is_unproved; /* It is not known to have their last entry. */
};

static struct comparison log_compare(const struct generation_view *view, uint32_t group,
                                     generation_match_fn *match, void *ctx)
{
    const struct generation_log *own = log_find(view->own, group);
    uint32_t copies = 1, lacks = 0, contradicts = 0, unproved = 0;

    for (uint32_t i = 0; own != NULL && i < view->count; i++) {
        const struct generation_report *r = view->others[i];
        const struct generation_log *log = log_find(r, group);
        const struct generation_detail *d = &r->details[group];
        enum generation_match commit, last;

        if (log == NULL || !is_founder(view->own, r)) {
            continue;
        }
        copies++;
        if (group >= r->details_count) {
            continue; /* Its report lacks the hash of the committed entry. */
        }
        commit = match(ctx, group,
                       (struct raft_base){
                           {.index = log->commit}, d->commit_hash, d->commit_time_ms});
        last = match(ctx, group,
                     (struct raft_base){log->last, log->flags & GENERATION_HASH, 0});
        if (commit >= GENERATION_MATCH_BEYOND) {
            lacks++;
        }
        if ((commit == GENERATION_MATCH_DIFFERS && log->commit <= own->commit) ||
            (last == GENERATION_MATCH_DIFFERS && log->last.index <= own->commit &&
             is_last_committed(view, r, group))) {
            contradicts++;
        }
        /* A newer map reaches all nodes, so the log of `meta` must have it. */
        if (last != GENERATION_MATCH_SAME &&
            (group != 0 || r->epoch >= view->own->epoch)) {
            unproved++;
        }
    }
    return (struct comparison){lacks > copies / 2, contradicts > copies / 2,
                               unproved > copies / 2};
}

bool generation_outvote(const struct generation_view *view, generation_match_fn *match,
                        void *ctx, struct generation_log *io_logs)
{
    uint64_t count =
        view->own->state == GENERATION_RESTORED ? view->own->logs_count : 0;
    bool is_apart = false, is_changed = false;

    for (uint32_t id = 0; id < count && !is_apart; id++) {
        is_apart = log_compare(view, id, match, ctx).contradicts;
    }
    for (uint32_t id = 0; id < count; id++) {
        struct comparison c = log_compare(view, id, match, ctx);

        if ((c.lacks || (is_apart && c.is_unproved)) !=
            ((io_logs[id].flags & GENERATION_LOG_OUTVOTED) != 0)) {
            io_logs[id].flags ^= GENERATION_LOG_OUTVOTED;
            is_changed = true;
        }
    }
    return is_changed;
}
