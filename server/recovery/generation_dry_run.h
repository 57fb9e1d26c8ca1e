/* server/recovery/generation_dry_run.h - what --restored or --trusted would do.
 *
 * A dry run changes copies of the nodes' reports as the command would, and lets every
 * node follow generation_rule.h until none takes a further step. It then compares each
 * node's logs with those that the new generation has chosen.
 *
 * Both steps look for entries in logs, and a node can read only its own. Each node
 * therefore reports how its logs compare with the reports that it hears. Where that
 * leaves an answer open, the nodes are run with the best and with the worst answers,
 * and the result counts only if both runs choose the same logs.
 *
 * Threads:  any; the functions are pure. */
#ifndef KV_SERVER_RECOVERY_GENERATION_DRY_RUN_H
#define KV_SERVER_RECOVERY_GENERATION_DRY_RUN_H

#include "server/recovery/generation_rule.h"

/* What a held node knows. Unlike for a decision, `view` has the reports without a say
 * too. `match` looks into the node's own logs. */
struct generation_evidence {
    struct generation_view view;
    generation_match_fn *match;
    void *ctx;
};

enum generation_command {
    GENERATION_COMMAND_NONE,
    GENERATION_COMMAND_RESTORED, /* On the running members. */
    GENERATION_COMMAND_TRUSTED,  /* On the held nodes. */
};

struct generation_nodes {
    uint32_t count;
    uint32_t ids[3 * KV_NODES_MAX]; /* Ascending. */
};

struct generation_outcome {
    /* Before the command: */
    struct generation_nodes absent; /* Members under whose ID no node reports. */
    /* Running nodes, and nodes without a say, that have committed entries which the
     * held members lack. */
    struct generation_nodes later;
    bool later_lack_group; /* None of `later` has a replica of some group. */
    struct generation_nodes commanded;
    /* After the command, each node is in at most one of these: */
    struct generation_nodes staying;  /* The chosen logs have all its entries. */
    struct generation_nodes given_up; /* What only it has is lost. */
    struct generation_nodes undetermined;
    bool only_follows; /* This node joins an intact quorum, without a generation. */
};

/* Updates GENERATION_LOG_COMPARED, _UNPROVED and _DIFFERS in the node's own logs, for
 * the dry runs of the other nodes. Returns true if one changes. */
bool generation_dry_run_prepare(const struct generation_view *view,
                                generation_match_fn *match, void *ctx,
                                struct generation_log *io_logs);

/* Copies each report once. Without memory for that, the result is undetermined. */
void generation_dry_run(const struct generation_evidence *evidence,
                        enum generation_command command,
                        struct generation_outcome *out);

bool generation_nodes_have(const struct generation_nodes *nodes, uint64_t id);

#endif
