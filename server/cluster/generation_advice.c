/* server/cluster/generation_advice.c - one text for each reason to wait. */
#include "server/cluster/generation_advice.h"

#include <stdio.h>

static const char *if_never(const struct generation_report *own,
                            enum generation_step step)
{
    if (own->state == GENERATION_RESCUED) {
        return "If it is lost too, make a new plan: kvctl help rescue";
    }
    if (step == GENERATION_NEEDED) {
        return "The present nodes are too few to continue alone. If the others "
               "are lost, see: kvctl help rescue";
    }
    if (step == GENERATION_PENDING) {
        return "Otherwise the present nodes continue in a few seconds";
    }
    return "To continue without a lost node and the writes that only it has, "
           "stop each waiting node, run kvd --trusted on it, and start it";
}

void generation_advice(const struct generation_report *own,
                       struct generation_decision d, bool is_blank, char *out,
                       size_t size)
{
    uint32_t id = d.node;

    if (d.step == GENERATION_MISMATCH) {
        (void)snprintf(
            out, size,
            "the cluster was changed or restored between the copies of nodes %u and "
            "%u; stop all nodes, restore copies of one moment, and run kvd --restored "
            "on each. Without such copies, see: kvctl rescue plan",
            (uint32_t)own->node, id);
    } else if (own->state == GENERATION_RESCUED) {
        (void)snprintf(
            out, size,
            "the rescue waits for node %u; apply the plan there with kvd --rescue, "
            "and start it. %s",
            id, if_never(own, d.step));
    } else if (d.step == GENERATION_UNMARKED && generation_is_later(d.report, own)) {
        (void)snprintf(
            out, size,
            "node %u was not restored, and has later data; to keep that, stop node "
            "%u, run kvd --restored on its present directory, and start it. Only to "
            "give that data up, restore its volume before the command",
            id, id);
    } else if (d.step == GENERATION_UNMARKED) {
        (void)snprintf(
            out, size,
            "node %u was not declared restored; stop node %u, run kvd --restored on "
            "its present directory, and start it. That keeps its data",
            id, id);
    } else if (d.step == GENERATION_HIDDEN) {
        (void)snprintf(
            out, size,
            "only other nodes reach node %u; repair the link between nodes %u and %u. "
            "Stopping node %u instead can give up the writes that only it has",
            id, (uint32_t)own->node, id, id);
    } else if (d.step == GENERATION_DEFERRED) {
        (void)snprintf(
            out, size,
            "node %u has yet to start the restored cluster; see what it waits for "
            "with: kvctl check",
            id);
    } else {
        (void)snprintf(
            out, size, "this %s waits for node %u%s start all nodes. %s",
            own->state == GENERATION_RESTORED ? "restored node"
            : own->is_suspected != 0 && own->is_trusted == 0
                ? "node suspects a rollback and"
                : "node",
            id, is_blank ? ", whose disk is empty; mount its old disk, and" : ";",
            if_never(own, d.step));
    }
}
