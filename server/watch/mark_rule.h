/* server/watch/mark_rule.h - when a consistent watch may send a mark.
 *
 * A cut is the token of a snapshot: one revision per group, at which the snapshot's
 * keys had one state. A watch that has delivered exactly the events up to a cut has
 * given its client that state. It therefore takes a cut only if it has delivered
 * nothing beyond it, withholds later events, and sends the mark when every group has
 * reached it.
 *
 * A snapshot reads all groups at the versions of one cluster map, so a cut has both
 * sides of each handoff of slots or neither. A position that is limited to a cut thus
 * never passes an ACQUIRE without its RELEASE. The cut must name exactly the groups
 * that the watch follows: otherwise one of the two may lack a group that has keys.
 *
 * Each rule compares the revisions of one group; 0 means that a token omits the group.
 * tests/server/watch/test_mark_model.c checks every order of events.
 *
 * Threads: any. */
#ifndef KV_SERVER_WATCH_MARK_RULE_H
#define KV_SERVER_WATCH_MARK_RULE_H

#include <stdbool.h>
#include <stdint.h>

/* May a watch at `pos` in one group take a cut that is at `cut` there? `is_followed`:
 * the group is in the node's map. A retired group's events all precede the cut. */
static inline bool mark_rule_fits(bool is_followed, uint64_t pos, uint64_t cut)
{
    if (!is_followed) {
        return cut == 0;
    }
    return cut != 0 && pos <= cut;
}

/* May a watch that has taken the cut deliver an event with this revision? */
static inline bool mark_rule_delivers(uint64_t rev, uint64_t cut)
{
    return cut == 0 || rev <= cut;
}

/* The position of that watch after it has seen the group's changes up to `rev`. */
static inline uint64_t mark_rule_advance(uint64_t pos, uint64_t rev, uint64_t cut)
{
    uint64_t next = mark_rule_delivers(rev, cut) ? rev : cut;

    return next > pos ? next : pos;
}

/* May a replica omit a change at `rev` because the key changes again at `later_rev`? */
static inline bool mark_rule_may_omit(uint64_t rev, uint64_t later_rev, uint64_t cut)
{
    return mark_rule_delivers(rev, cut) == mark_rule_delivers(later_rev, cut);
}

/* May a watch use an answer from which a replica has omitted changes for `asked_cut`? A
 * feed serves watches with any cuts, so its answers omit nothing. */
static inline bool mark_rule_takes_answer(uint64_t asked_cut, uint64_t cut)
{
    return cut == 0 || cut == asked_cut;
}

/* Is a snapshot later than a request? Snapshots are numbered as they begin, and
 * `begun_count` had begun when the request arrived. One in flight is not later. */
static inline bool mark_rule_is_later(uint64_t number, uint64_t begun_count)
{
    return number > begun_count;
}

#endif
