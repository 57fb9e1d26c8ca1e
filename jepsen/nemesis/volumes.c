/* jepsen/nemesis/volumes.c - the nemeses twin and revert, which copy whole volumes. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "jepsen/nemesis/nemesis_parts.h"

enum {
    TWIN_MS = 1500, /* Enough for a twin to start, and to take a free place. */
    LOSE_MS = 1000, /* Of writes that a revert loses. */
    STOP_MS = 10000,
    READY_MS = 15000,
    FILE_BYTES = 4096,
};

/* ---- twin ---- */

static bool twin_has_started(struct nemesis *n, uint32_t node)
{
    struct cluster_node_info info;
    char text[FILE_BYTES] = "";
    char path[CLUSTER_PATH_BYTES + 16];
    FILE *file;

    cluster_node(n->c, node, &info);
    snprintf(path, sizeof path, "%s/../twin.log", info.data_dir);
    file = fopen(path, "re");
    if (file != NULL) {
        text[fread(text, 1, sizeof text - 1, file)] = '\0';
        (void)fclose(file);
    }
    return strstr(text, "data=copied") != NULL;
}

/* The node with the highest id dials all others, and so does its twin. */
static bool twin_begin(struct nemesis *n, struct nemesis_fault *f,
                       struct nemesis_outcome *out)
{
    const bool has_moved = strcmp(f->word, "moved") == 0;
    const uint32_t node = n->nodes;

    f->mask = CLUSTER_BIT(node);
    nemesis_say(out, "{:node %u}", node);
    tolerated_begin(n, node);
    if (fault_save(n->c, node) != 0 ||
        fault_twin(n->c, node, has_moved ? FAULT_TWIN_MOVED : FAULT_TWIN_SAME) != 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    for (uint32_t ms = 0; !twin_has_started(n, node); ms += TWIN_MS) {
        if (ms > READY_MS) {
            return nemesis_blame(out, "the twin did not start; see n%u/twin.log", node);
        }
        nemesis_sleep_ms(TWIN_MS);
    }
    if (has_moved) { /* It must not take the place of the node meanwhile. */
        if (cluster_stop(n->c, f->mask, STOP_MS) != 0) {
            return nemesis_blame(out, "%s", cluster_error(n->c));
        }
        nemesis_sleep_ms(TWIN_MS);
        if (!nemesis_start(n, f->mask, out)) {
            return false;
        }
    }
    tolerated_observe(n, has_moved ? 0 : node, out);
    return true;
}

static bool twin_end(struct nemesis *n, struct nemesis_fault *f,
                     struct nemesis_outcome *out)
{
    nemesis_say(out, "{:node %u}", n->nodes);
    if (fault_twin(n->c, n->nodes, FAULT_TWIN_NONE) != 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    if (!nemesis_start(n, f->mask, out)) {
        return false;
    }
    tolerated_end(n);
    return true;
}

const struct nemesis_action nemesis_twin = {
    .kind = {"twin", "same moved",
             "start a copy of a running node, with the same peers or at new addresses; "
             "it must be reported or stay away",
             false, false, false},
    .f_begin = "start-twin",
    .f_end = "stop-twin",
    .begin = twin_begin,
    .end = twin_end,
    .open = tolerated_open,
};

/* ---- revert ---- */

static bool revert_begin(struct nemesis *n, struct nemesis_fault *f,
                         struct nemesis_outcome *out)
{
    uint64_t saved, lost;
    int rc = 0;

    f->mask = CLUSTER_ALL(n->nodes);
    tolerated_begin(n, 0);
    for (uint32_t node = 1; rc == 0 && node <= n->nodes; node++) {
        rc = fault_save(n->c, node);
    }
    saved = cluster_applied(n->c, 1);
    nemesis_sleep_ms(LOSE_MS);
    lost = cluster_applied(n->c, 1);
    cluster_kill(n->c, f->mask);
    for (uint32_t node = 1; rc == 0 && node <= n->nodes; node++) {
        rc = fault_restore(n->c, node);
    }
    if (rc != 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    if (!nemesis_start(n, f->mask, out)) {
        return false;
    }
    if (saved == 0 || lost <= saved) {
        return nemesis_blame(out, "nothing was written after the copies were taken");
    }
    nemesis_say(out, "{:forgot %" PRIu64 "}", lost - saved);
    tolerated_observe(n, 0, out);
    return true;
}

static bool revert_end(struct nemesis *n, struct nemesis_fault *f,
                       struct nemesis_outcome *out)
{
    if (!nemesis_start(n, f->mask, out)) {
        return false;
    }
    tolerated_end(n);
    return true;
}

const struct nemesis_action nemesis_revert = {
    .kind = {"revert", "all",
             "put all data directories back from older copies, which loses writes; for "
             "the workload revisions",
             false, false, false},
    .f_begin = "revert",
    .f_end = "start",
    .begin = revert_begin,
    .end = revert_end,
    .open = tolerated_open,
};
