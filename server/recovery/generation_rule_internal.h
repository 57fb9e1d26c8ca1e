/* server/recovery/generation_rule_internal.h - what generation_rule.c,
 * generation_presence.c and generation_outvote.c share.
 *
 * Threads:  any; the functions are pure. */
#ifndef KV_SERVER_RECOVERY_GENERATION_RULE_INTERNAL_H
#define KV_SERVER_RECOVERY_GENERATION_RULE_INTERNAL_H

#include "server/recovery/generation_rule.h"

/* ---- looking into reports ---- */

static inline bool has_member(const struct generation_report *report,
                              struct generation_member m)
{
    for (uint32_t i = 0; i < report->members_count; i++) {
        if (report->members[i].node == m.node) {
            return report->members[i].incarnation == m.incarnation;
        }
    }
    return false;
}

/* Returns true if `other` comes from a member of `own`. */
static inline bool is_member(const struct generation_report *own,
                             const struct generation_report *other)
{
    return has_member(own, (struct generation_member){other->node, other->incarnation});
}

/* Returns the others' reports for i below view->count, and then the node's own. */
static inline const struct generation_report *report_at(
    const struct generation_view *view, uint32_t i)
{
    return i < view->count ? view->others[i] : view->own;
}

static inline const struct generation_log *log_find(
    const struct generation_report *report, uint32_t group)
{
    if (group >= report->logs_count || report->logs[group].last.index == 0) {
        return NULL;
    }
    return &report->logs[group];
}

static inline bool is_founder(const struct generation_report *own,
                              const struct generation_report *r)
{
    return generation_report_is_held(r) && r->generation.id == own->generation.id &&
           is_member(own, r);
}

static inline bool reaches(const struct generation_report *r,
                           struct generation_member m)
{
    for (uint32_t i = 0; i < r->members_count; i++) {
        if (r->members[i].node == m.node) {
            return r->members[i].incarnation == m.incarnation &&
                   (r->reached >> i & 1) != 0;
        }
    }
    return false;
}

/* ---- generation_presence.c ---- */

/* By the newest map of the node's generation, and by each group's newest log. */
struct presence {
    bool has_absent;      /* A member is absent, or a voter that is no member. */
    uint32_t absent_node; /* The first absent member, or 0. */
    bool only_outdated;   /* All are present, but a copy counts like an absent one. */
    bool has_unheard;     /* A present member of this node cannot report to it. */
    bool lacks_intact;    /* A group is not known to have an intact majority. */
    bool has_quorum;      /* The present nodes suffice for a generation. */
    bool is_needed;       /* As generation_is_needed(). */
    bool is_called;
    bool is_awaited; /* A caller has this node's report, and still calls. */
};

struct presence generation_presence_of(const struct generation_view *view);
/* Returns true if the member has not reported, and no reporting node reaches it. */
bool generation_member_is_absent(const struct generation_view *view,
                                 struct generation_member m);

#endif
