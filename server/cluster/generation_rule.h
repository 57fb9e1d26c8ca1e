/* server/cluster/generation_rule.h - decides which history a data directory continues.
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
 * A generation records the newest log of each group among its founders. Only a replica
 * with that log can be elected (struct raft_floor), so the copies may be of different
 * moments. Any other directory of the parent generation may enter later if it has
 * nothing beyond those logs. A directory that has more is abandoned.
 *
 * If the only copy of such a log is lost before the first election, its group waits.
 * The other replicas cannot tell whether the entries that they lack were acknowledged,
 * and replacing a disk must lose no write. Only another restore gives those entries up.
 *
 * tests/server/cluster/test_generation_model.c has the model.
 *
 * Threads:  any; the functions are pure. */
#ifndef KV_SERVER_CLUSTER_GENERATION_RULE_H
#define KV_SERVER_CLUSTER_GENERATION_RULE_H

#include "rpc/peer/peer_generation.h"

struct generation_view {
    const struct generation_report *own;
    uint32_t count;
    const struct generation_report *others[KV_NODES_MAX]; /* Of distinct nodes. */
    bool has_waited; /* Nodes that were started together have had time to report. */
};

enum generation_step {
    GENERATION_STAY,    /* A running node continues. */
    GENERATION_FOUND,   /* Store the result of generation_found(), and run. */
    GENERATION_ENTER,   /* Store the generation of `report`, and run. */
    GENERATION_ADVANCE, /* Store the generation of `report`, and remain held. */
    GENERATION_ABANDON, /* Stop, because `report` is of the cluster's history. */
    /* A held node waits, because `node`: */
    GENERATION_MISSING,  /* has not reported; */
    GENERATION_UNMARKED, /* is running; */
    GENERATION_MISMATCH, /* has a copy that cannot be combined with this one; */
    GENERATION_DEFERRED, /* is the one to found the generation. */
};

struct generation_decision {
    enum generation_step step;
    uint32_t node;
    const struct generation_report *report;
};

bool generation_report_is_held(const struct generation_report *report);
/* Returns false if generation_decide() would ignore `other` at any time. */
bool generation_has_say(const struct generation_report *own,
                        const struct generation_report *other);
/* Returns true if the two nodes may have a link. Held nodes use it only to learn each
 * other's addresses and to answer kvctl. */
bool generation_may_link(const struct generation_report *own,
                         const struct generation_report *other);

struct generation_decision generation_decide(const struct generation_view *view);
/* Builds the generation after GENERATION_FOUND. `id` must be random and not 0. */
void generation_found(const struct generation_view *view, uint64_t id,
                      struct generation *out);

#endif
