/* server/recovery/generation_advice.c - words a decision to wait, and a dry run. */
#include "server/recovery/generation_advice.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum {
    NAMED_MAX = 7,       /* The IDs in one list. */
    NAMED_BYTES_MAX = 40 /* After so many bytes, a list names no further ID. */
};

static const char comparing[] = "the nodes are comparing their logs";

struct text {
    char *data;
    size_t size;
};

static void say(struct text t, const char *format, ...) KV_PRINTF(2, 3);
static void say(struct text t, const char *format, ...)
{
    size_t used = strlen(t.data);
    va_list args;

    va_start(args, format);
    (void)vsnprintf(t.data + used, t.size - used, format, args);
    va_end(args);
}

/* Appends `before`, "nodes 1, 2 and 4", and the ending for one or for several nodes.
 * Without nodes it appends nothing. */
static void say_nodes(struct text t, const char *before,
                      const struct generation_nodes *nodes, const char *one,
                      const char *several)
{
    size_t end = strlen(t.data) + strlen(before) + NAMED_BYTES_MAX;
    uint32_t i = 1;

    if (nodes->count == 0) {
        return;
    }
    say(t, "%snode%s %u", before, nodes->count == 1 ? "" : "s", nodes->ids[0]);
    for (; i < nodes->count && i < NAMED_MAX && strlen(t.data) < end; i++) {
        say(t, "%s%u", i + 1 < nodes->count ? ", " : " and ", nodes->ids[i]);
    }
    if (i < nodes->count) {
        say(t, " and %u more", nodes->count - i);
    }
    say(t, "%s", nodes->count == 1 ? one : several);
}

/* Returns true if the wait is for no node, so that starting one cannot end it. */
static bool awaits_nobody(const struct generation_view *view,
                          struct generation_decision d)
{
    return d.node == 0 && d.step != GENERATION_NEEDED &&
           generation_is_only_outdated(view);
}

static void condition_say(struct text t, const struct generation_view *view,
                          struct generation_decision d, bool is_blank,
                          const struct generation_outcome *o)
{
    const struct generation_report *own = view->own;
    const char *subject = "this node";

    if (own->state == GENERATION_RESCUED) {
        subject = "the rescue";
    } else if (own->state == GENERATION_RESTORED) {
        subject = "this restored node";
    } else if (own->is_suspected != 0 && own->is_trusted == 0) {
        subject = "this node suspects a rollback and";
    }
    if (d.step == GENERATION_MISMATCH) {
        say(t,
            "the cluster was changed or restored between the copies of nodes %u and %u",
            (uint32_t)own->node, d.node);
    } else if (own->state == GENERATION_RESCUED) {
        say(t, "%s waits for node %u", subject, d.node);
    } else if (d.step == GENERATION_UNMARKED) {
        say(t, "node %u was not declared restored", d.node);
    } else if (d.step == GENERATION_HIDDEN) {
        say(t, "only other nodes reach node %u", d.node);
    } else if (d.step == GENERATION_DEFERRED) {
        say(t, "node %u has yet to start the restored cluster", d.node);
    } else if (awaits_nobody(view, d)) {
        say(t, "a copy predates a group or a change of its voters");
    } else if (d.node == 0) { /* The absent voter is no member of the newest map. */
        say(t, "%s waits for a voter whose disk was replaced or removed", subject);
    } else if (is_blank) {
        say(t, "%s waits for node %u, whose disk is empty", subject, d.node);
    } else if (d.report == NULL && !generation_nodes_have(&o->absent, d.node)) {
        /* A node with this ID reports, but not from the awaited directory. */
        say(t, "%s waits for another disk of node %u", subject, d.node);
    } else {
        say(t, "%s waits for node %u", subject, d.node);
    }
    say_nodes(t, ", and ", &o->later, " runs with later data", " run with later data");
}

static enum generation_command command_for(const struct generation_view *view,
                                           enum generation_step step)
{
    /* A node that has yet to report may change the result. */
    if (!view->has_waited || view->own->state == GENERATION_RESCUED) {
        return GENERATION_COMMAND_NONE;
    }
    if (step == GENERATION_UNMARKED) {
        return GENERATION_COMMAND_RESTORED;
    }
    if (step == GENERATION_MISSING) {
        return GENERATION_COMMAND_TRUSTED;
    }
    return GENERATION_COMMAND_NONE;
}

/* Offers the rescue unless all later data stays, and returns true if it does so. */
static bool rescue_say(struct text t, const char *before,
                       const struct generation_outcome *o)
{
    for (uint32_t i = 0; i < o->later.count; i++) {
        if (!generation_nodes_have(&o->staying, o->later.ids[i])) {
            say(t, "%s", before);
            say_nodes(t, "rescue the cluster from ", &o->later, "", "");
            say(t, ": kvctl help rescue");
            if (o->later_lack_group) {
                say(t, ". That empties the groups that %s",
                    o->later.count == 1 ? "it lacks" : "they lack");
            }
            return true;
        }
    }
    return false;
}

static void command_say(struct text t, enum generation_command command,
                        const struct generation_outcome *o)
{
    if (command == GENERATION_COMMAND_TRUSTED) {
        say(t, "stop each waiting node, run kvd --trusted on it, and start it");
    } else {
        say_nodes(t, "stop ", &o->commanded,
                  ", run kvd --restored on its present directory, and start it",
                  ", run kvd --restored on their present directories, and start them");
    }
    say_nodes(t, ". The writes that only ", &o->given_up, " has are given up",
              " have are given up");
    say_nodes(t, ". For ", &o->undetermined, " the result is not determined",
              " the result is not determined");
    say_nodes(t, ". The writes of ", &o->staying, " stay", " stay");
}

/* For a wait that a member's report, or a command, would end. */
static void remedies_say(struct text t, const struct generation_view *view,
                         struct generation_decision d, bool is_blank,
                         const struct generation_outcome *o)
{
    enum generation_step step = d.step;
    enum generation_command command = command_for(view, step);
    const char *next = "";

    if (step != GENERATION_UNMARKED && !awaits_nobody(view, d) &&
        (is_blank || o->absent.count > 0 || o->later.count == 0)) {
        say(t, "%sstart all nodes", is_blank ? "mount its old disk, and " : "");
        next = ". If a disk is lost, ";
    }
    if (command == GENERATION_COMMAND_TRUSTED && o->only_follows && *next != '\0') {
        say(t, ". The other nodes serve, and this node does not vote until the absent "
               "node returns or is replaced");
    } else if (command == GENERATION_COMMAND_TRUSTED && o->only_follows) {
        /* The awaited disk was replaced, so the wait would never end. */
        say(t, "the other nodes serve. To catch up with them, stop each waiting node, "
               "run kvd --trusted on it, and start it");
    } else if (command != GENERATION_COMMAND_NONE) {
        if (rescue_say(t, next, o)) {
            next = ". Otherwise ";
        }
        say(t, "%s", next);
        command_say(t, command, o);
    } else if (step == GENERATION_NEEDED) {
        if (!rescue_say(t, next, o)) {
            say(t, ". The present nodes are too few to continue alone. If the others "
                   "are lost, see: kvctl help rescue");
        }
    } else if (step == GENERATION_PENDING) {
        say(t, "%sthe present nodes continue in a few seconds",
            *next != '\0' ? ". Otherwise " : "");
    } else if (*next == '\0') {
        say(t, "%s", comparing);
    }
}

void generation_advice(const struct generation_evidence *evidence,
                       struct generation_decision d, bool is_blank, char *out,
                       size_t size)
{
    const struct generation_report *own = evidence->view.own;
    enum generation_command command = command_for(&evidence->view, d.step);
    struct text t = {out, size};
    struct generation_outcome o;

    out[0] = '\0';
    if (d.step == GENERATION_PENDING && d.report == own) {
        /* Such a wait ends by itself, so it needs no remedy. */
        say(t, "%s", comparing);
        return;
    }
    generation_dry_run(evidence, command, &o);
    condition_say(t, &evidence->view, d, is_blank, &o);
    say(t, "; ");
    if (d.step == GENERATION_MISMATCH) {
        bool has_rescue = rescue_say(t, "", &o);

        say(t,
            "%sstop all nodes, restore copies of one moment, and run kvd --restored on "
            "each. Without such copies, see: kvctl rescue plan",
            has_rescue ? ". Otherwise " : "");
    } else if (own->state == GENERATION_RESCUED) {
        say(t, "apply the plan there with kvd --rescue, and start it. If it is lost "
               "too, make a new plan: kvctl help rescue");
    } else if (d.step == GENERATION_HIDDEN && !evidence->view.has_waited) {
        say(t, "%s", comparing);
    } else if (d.step == GENERATION_HIDDEN) {
        say(t,
            "repair the link between nodes %u and %u. Stopping node %u instead can "
            "give up the writes that only it has",
            (uint32_t)own->node, d.node, d.node);
    } else if (d.step == GENERATION_DEFERRED) {
        say(t, "see what it waits for with: kvctl check");
    } else {
        remedies_say(t, &evidence->view, d, is_blank, &o);
    }
}
