/* jepsen/nemesis/supervisor.c - restarts and replaces nodes with damaged files. */
#include "jepsen/nemesis/supervisor.h"

#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "jepsen/nemesis/nemesis_parts.h"

enum {
    EXITS_MAX = 6,
    ADVICES_MIN = 2,
    EXIT_DATA = 7,
    EXIT_REPLACE = 8, /* systemd does not restart the node. */
    LINE_BYTES = 2048,
    ASK_MS = 700,
};

static bool node_start(struct nemesis *n, struct task *t, uint32_t node)
{
    if (cluster_start(n->c, CLUSTER_BIT(node)) != 0) {
        return task_break(t, "%s", cluster_error(n->c));
    }
    return true;
}

bool supervisor_adopt(struct nemesis *n, struct task *t, uint32_t node, bool is_state)
{
    struct supervised *s = &n->supervisor.nodes[node];
    struct cluster_node_info info;
    char path[2 * CLUSTER_PATH_BYTES];

    n->supervisor.mask |= CLUSTER_BIT(node);
    /* A node that remembers its rebuilds soon gives up on its disk. */
    cluster_node(n->c, node, &info);
    snprintf(path, sizeof path, "%s/REPAIRED", info.data_dir);
    (void)unlink(path);
    s->has_log_fault = s->has_log_fault || !is_state;
    s->exits = s->advices = 0;
    return node_start(n, t, node);
}

static void last_line_read(const char *path, char out[LINE_BYTES])
{
    FILE *log = fopen(path, "re");

    out[0] = '\0';
    if (log == NULL) {
        return;
    }
    (void)fseek(log, -LINE_BYTES, SEEK_END); /* Fails if the log is shorter. */
    while (fgets(out, LINE_BYTES, log) != NULL) {
    }
    out[strcspn(out, "\n")] = '\0';
    (void)fclose(log);
}

static void exit_handle(struct nemesis *n, struct task *t, uint32_t node,
                        const struct cluster_node_info *info)
{
    struct supervised *s = &n->supervisor.nodes[node];
    const int status =
        WIFEXITED(info->exit_status) ? WEXITSTATUS(info->exit_status) : 0;
    char line[LINE_BYTES];
    bool has_advice;

    last_line_read(info->log_path, line);
    has_advice = (status == EXIT_DATA || status == EXIT_REPLACE) &&
                 strstr(line, "kvctl node replace") != NULL;
    if (has_advice) {
        s->advices++;
    } else {
        s->advices = 0;
    }
    s->exits++;
    t->seen &= ~CLUSTER_BIT(node);
    if (s->exits > EXITS_MAX) {
        (void)task_break(t, "node %u is in a restart loop: %s", node, line);
    } else if (status != EXIT_REPLACE && s->advices < ADVICES_MIN) {
        (void)node_start(n, t, node);
    } else if (!has_advice) {
        (void)task_break(t, "node %u has stopped without advice: %s", node, line);
    } else if (!s->has_log_fault || strstr(line, "/data/state") != NULL) {
        (void)task_break(t, "node %u does not repair its state: %s", node, line);
    } else {
        *s = (struct supervised){0};
        n->sum.replacements++;
        n->supervisor.replacement = (struct task){.stage = member_replace_stages,
                                                  .action = t->action,
                                                  .prng = t->prng,
                                                  .node = node,
                                                  .over = true};
    }
}

bool supervisor_poll(struct nemesis *n, struct task *t)
{
    struct task *replacement = &n->supervisor.replacement;
    struct nemesis_outcome unused;
    bool is_quiet = replacement->stage == NULL;

    if (!is_quiet) {
        task_step(n, replacement, &unused);
        t->broken = replacement->broken;
        (void)task_wait(t, "replacing node %u: %s", replacement->node,
                        replacement->why);
    }
    for (uint32_t node = 1; node <= n->nodes && !t->broken; node++) {
        struct cluster_node_info info;

        if ((n->supervisor.mask & CLUSTER_BIT(node)) == 0 ||
            (replacement->stage != NULL && replacement->node == node)) {
            continue;
        }
        cluster_node(n->c, node, &info);
        n->sum.supervised_exits[node - 1] = info.deaths;
        if (info.state == CLUSTER_NODE_DIED) {
            (void)task_wait(t, "node %u has exited", node);
            exit_handle(n, t, node, &info);
            is_quiet = false;
        }
    }
    return is_quiet;
}

static bool is_repaired(struct nemesis *n, struct task *t, uint32_t node)
{
    if (cluster_http(n->c, node, "/readyz", n->report, sizeof n->report, ASK_MS) !=
        200) {
        return task_wait(t, "node %u is not ready", node);
    }
    if (nemesis_metric(n, node, "kvd_scrub_rounds_total") == 0) {
        return task_wait(t, "node %u has not completed a pass of the scrubber", node);
    }
    /* The same response, so that a node that has just exited does not pass. */
    if (strstr(n->report, "\nkvd_replicas_damaged 0\n") == NULL) {
        return task_wait(t, "node %u has a damaged replica", node);
    }
    return true;
}

bool supervisor_settle(struct nemesis *n, struct task *t)
{
    if (!supervisor_poll(n, t)) {
        return false;
    }
    for (uint32_t node = 1; node <= n->nodes; node++) {
        if ((n->supervisor.mask & ~t->seen & CLUSTER_BIT(node)) != 0 &&
            is_repaired(n, t, node)) {
            t->seen |= CLUSTER_BIT(node);
        }
    }
    return t->seen == n->supervisor.mask;
}
