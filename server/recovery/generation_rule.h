/* server/recovery/generation_rule.h - decides which history a data directory continues.
 *
 * A restore, a clone or a rescue continues from older copies, so two histories exist
 * whose logs contradict each other. Each history is a generation, and only nodes of one
 * generation exchange Raft messages and maps.
 *
 * A node with such a copy is held until the reports of its members decide the matter.
 * Its members are the possible voters in its own map. Other nodes have no say, and so a
 * node that was added after the copies cannot impose its history. The exceptions are
 * an undeclared or trusted copy whose members have all left, and a node whose map is
 * damaged. They follow any node that knows their directory.
 *
 *   held ──all members are held──► the one with the newest map founds a generation
 *     ├────a member's generation lists this node's ticket──► enters it
 *     ├────the members are running──► enters their generation, as a single old copy
 *     └────otherwise──► waits, and says for which node
 *
 * A voter is absent if no reporting node reaches it, or if it is a disk that the map no
 * longer names. While a voter is absent, a copy votes only in a new generation. In its
 * own, nothing but raft/rollback.h ends its suspicion, whether it is trusted or not.
 *
 * A generation is needed if a voter is absent and some group has no majority of intact
 * voters. In such a group, a copy that predates a change of the voters counts like an
 * absent one; so it does if its old voters all run, have missed that change and lack an
 * intact majority. Unless a generation is needed, the copy runs and catches up, and the
 * intact voters keep serving. Otherwise it stays held, even if all voters that it knows
 * of are present: together they may have forgotten that the absent node is a voter.
 *
 * A copy that predates a group also counts like an absent voter, because its suspicion
 * could end before it opens that replica. An open replica with an empty log does not.
 *
 * Only a trusted copy begins that generation. It calls the running members, they become
 * held, and all found it together. They must be a majority of the members and of the
 * voters of `meta`, and half of each other group's voters. A trusted copy that already
 * runs is held again, and decides anew, if one of its groups stays without a leader.
 *
 * A called node resumes its old generation if it stops hearing the call. If a majority
 * does so after the founding, the founder is abandoned, and keeps its data.
 *
 * A generation records the newest log of each group among its founders, except for logs
 * that most of them contradict. Only a replica with that log can be elected (struct
 * raft_floor), so the copies may be of different moments. Any other directory of the
 * parent generation may enter later if it has nothing beyond those logs. A directory
 * that has more, or ends at a chosen position with another entry, is abandoned. Other
 * conflicts show only to Raft, and halt the replica.
 *
 * A founder that was declared restored discards a replica that conflicts with the
 * chosen log, if it is unchanged since it entered. It has then promised nothing in the
 * generation. So does one that has resumed its old generation in between, with the logs
 * that have not changed since; but its logs can no longer be outvoted.
 *
 * If the only copy of such a log is lost before the first election, its group waits.
 * The other replicas cannot tell whether the entries that they lack were acknowledged,
 * and replacing a disk must lose no write. Only another restore gives those entries up.
 *
 * The models are test_generation_model.c and test_generation_voters_model.c in
 * tests/server/recovery.
 *
 * Threads:  any; the functions are pure. */
#ifndef KV_SERVER_RECOVERY_GENERATION_RULE_H
#define KV_SERVER_RECOVERY_GENERATION_RULE_H

#include "rpc/peer/peer_generation.h"

struct generation_view {
    const struct generation_report *own;
    uint32_t count;
    const struct generation_report *others[KV_NODES_MAX]; /* Of distinct nodes. */
    bool has_waited; /* Nodes that were started together have had time to report. */
    bool is_stalled; /* It runs, and a suspected replica has long had no leader. */
};

enum generation_step {
    GENERATION_STAY,    /* A running node continues. */
    GENERATION_FOUND,   /* Store the result of generation_found(), and run. */
    GENERATION_ENTER,   /* Store the generation of `report`, and run. */
    GENERATION_ADVANCE, /* Store the generation of `report`, and remain held. */
    GENERATION_ABANDON, /* Stop, because `report` is of the cluster's history. */
    GENERATION_HOLD,    /* Stop serving, and then report the logs. */
    /* A held node waits, because `node`: */
    GENERATION_MISSING,  /* is absent, and no node is trusted; */
    GENERATION_NEEDED,   /* is absent, and the others are too few to continue; */
    GENERATION_HIDDEN,   /* is reached only by other nodes; */
    GENERATION_PENDING,  /* still has time to report; */
    GENERATION_UNMARKED, /* is running; */
    GENERATION_MISMATCH, /* has a copy that cannot be combined with this one; */
    GENERATION_DEFERRED, /* is the one to found the generation; */
};

struct generation_decision {
    enum generation_step step;
    uint32_t node; /* With NEEDED and PENDING, 0 is a disk that no map names. */
    const struct generation_report *report;
};

/* Returns the report of a member, which may be the node itself, or NULL. */
const struct generation_report *generation_report_find(
    const struct generation_view *view, struct generation_member m);
bool generation_report_is_held(const struct generation_report *report);
/* Returns false if generation_decide() would ignore `other` at any time. */
bool generation_has_say(const struct generation_report *own,
                        const struct generation_report *other);
/* Returns true if the two nodes may have a link. Held nodes use it only to learn each
 * other's addresses and to answer kvctl. */
bool generation_may_link(const struct generation_report *own,
                         const struct generation_report *other);

/* Returns true if a log ends at the chosen position, but with another entry. */
bool generation_ends_differently(const struct generation_log *log,
                                 const struct generation_start *start);
/* Returns true if a founder's log is certainly no prefix of the chosen one. Raft finds
 * the other conflicts. */
bool generation_contradicts(const struct generation_log *log,
                            const struct generation_start *start);

enum generation_match {
    GENERATION_MATCH_SAME,
    GENERATION_MATCH_UNKNOWN, /* The entry is compacted or damaged. */
    GENERATION_MATCH_BEYOND,  /* The log ends before it. */
    GENERATION_MATCH_DIFFERS,
};

/* Looks for another node's entry in this node's log. Its hash and time may be 0. */
typedef enum generation_match generation_match_fn(void *ctx, uint32_t group,
                                                  struct raft_base entry);
/* Updates GENERATION_LOG_OUTVOTED in the node's own logs; returns true if one changes.
 * A directory whose committed entries most founders contradict in one group is of
 * another history. Its other logs then count only if they provably continue theirs. */
bool generation_outvote(const struct generation_view *view, generation_match_fn *match,
                        void *ctx, struct generation_log *io_logs);
/* Returns true if a member or a voter is absent. *out_node is 0 if no map names it. */
bool generation_absent_find(const struct generation_view *view, uint32_t *out_node);
/* Returns true if one is absent, and a group has no majority of intact voters. */
bool generation_is_needed(const struct generation_view *view);
/* Returns true if all are present, but a copy predates a group or its voters. */
bool generation_is_only_outdated(const struct generation_view *view);
/* Computes `is_calling` for the node's own report. */
bool generation_is_calling(const struct generation_view *view);

struct generation_decision generation_decide(const struct generation_view *view);
/* Builds the generation after GENERATION_FOUND. `id` must be random and not 0. */
void generation_found(const struct generation_view *view, uint64_t id,
                      struct generation *out);

#endif
