/* jepsen/nemesis/volumes.c - the nemeses twin and revert, which copy whole volumes. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "jepsen/checker/health.h"
#include "jepsen/nemesis/nemesis_parts.h"

enum {
    TWIN_MS = 1500, /* Enough for a twin to start, and to take a free place. */
    LOSE_MS = 1000, /* Of writes that a revert loses. */
    STOP_MS = 10000,
    READY_MS = 15000,
    HEAD_START_MS = 2000, /* Of a later node that starts first. */
    LINE_BYTES = 4096,
    MARKERS = 32, /* Keys that show which history a node serves, in all groups. */
    MARKER_BYTES = 32,
};

/* Returns true if a line of the file after `offset` contains `text`. */
static bool log_has(const char *path, long offset, const char *text)
{
    FILE *file = fopen(path, "re");
    char line[LINE_BYTES];
    bool has = false;

    if (file == NULL) {
        return false;
    }
    if (fseek(file, offset, SEEK_SET) == 0) {
        while (!has && fgets(line, sizeof line, file) != NULL) {
            has = strstr(line, text) != NULL;
        }
    }
    (void)fclose(file);
    return has;
}

/* ---- twin ---- */

static bool twin_has_started(struct nemesis *n, uint32_t node)
{
    struct cluster_node_info info;
    char path[CLUSTER_PATH_BYTES + 16];

    cluster_node(n->c, node, &info);
    snprintf(path, sizeof path, "%s/../twin.log", info.data_dir);
    return log_has(path, 0, "data=copied");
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
    if (fault_save(n->c, node) != 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    if (fault_twin(n->c, node, has_moved ? FAULT_TWIN_MOVED : FAULT_TWIN_SAME) != 0) {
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

/* ---- revert, to copies from before a node was added ---- */

/* The later node has the highest id, so nodes 1 to t->node - 1 are restored. The stages
 * for markers count their progress in t->seen. */

static struct kv_view marker_key(uint32_t number, char out[MARKER_BYTES])
{
    snprintf(out, MARKER_BYTES, "revert/%u", number % MARKERS);
    return kv_str(out);
}

static bool markers_put(struct nemesis *n, struct task *t, const char *value)
{
    char key[MARKER_BYTES];

    for (; t->seen < MARKERS; t->seen++) {
        const struct kv_result *r =
            task_ask(n, t, 1 + t->seen % (t->node - 1),
                     kv_put(marker_key(t->seen, key), kv_str(value)));

        if (r == NULL) {
            return false;
        }
        kv_result_free(r);
    }
    return true;
}

static bool markers_put_kept(struct nemesis *n, struct task *t)
{
    return markers_put(n, t, "kept");
}

static bool markers_put_lost(struct nemesis *n, struct task *t)
{
    return markers_put(n, t, "lost");
}

static bool markers_are_kept(struct nemesis *n, struct task *t)
{
    char key[MARKER_BYTES];

    for (; t->seen < MARKERS * (t->node - 1); t->seen++) {
        const uint32_t node = 1 + t->seen / MARKERS;
        const struct kv_result *r =
            task_ask(n, t, node, kv_get(marker_key(t->seen, key)));
        bool is_kept;

        if (r == NULL) {
            return false;
        }
        is_kept = r->value.len == strlen("kept") &&
                  memcmp(r->value.data, "kept", r->value.len) == 0;
        kv_result_free(r);
        if (!is_kept) {
            return task_break(t, "node %u does not serve the restored value of %s",
                              node, key);
        }
    }
    return true;
}

static bool volumes_save(struct nemesis *n, struct task *t)
{
    for (uint32_t node = 1; node < t->node; node++) {
        if (fault_save(n->c, node) != 0) {
            return task_break(t, "%s", cluster_error(n->c));
        }
    }
    t->before = t->epoch;
    return true;
}

static bool volumes_restore(struct nemesis *n, struct task *t)
{
    const uint32_t restored = CLUSTER_ALL(t->node - 1);
    struct cluster_node_info info;
    struct stat log;
    int rc = 0;

    cluster_kill(n->c, CLUSTER_ALL(n->nodes));
    for (uint32_t node = 1; rc == 0 && node < t->node; node++) {
        rc = fault_restore(n->c, node);
        if (rc == 0) {
            rc = fault_offline(n->c, node, "--restored");
        }
    }
    if (rc == 0 && t->is_marked) {
        rc = fault_offline(n->c, t->node, "--restored");
    }
    cluster_node(n->c, t->node, &info);
    t->log_bytes = 0;
    if (stat(info.log_path, &log) == 0) {
        t->log_bytes = log.st_size;
    }
    t->epoch = t->before;
    info.role.is_refused = true;
    info.role.held = !t->starts_first;
    cluster_role_set(n->c, t->node, &info.role);
    if (rc == 0 && t->starts_first) {
        rc = cluster_start(n->c, CLUSTER_BIT(t->node));
        nemesis_sleep_ms(HEAD_START_MS);
    }
    if (rc == 0) {
        rc = cluster_start(n->c, restored);
    }
    if (rc != 0) {
        return task_break(t, "%s", cluster_error(n->c));
    }
    return true;
}

/* A node that started first is not restarted: its first advice must be right. */
static bool later_start(struct nemesis *n, struct task *t)
{
    if (t->starts_first) {
        return true;
    }
    return task_release(n, t);
}

static bool later_is_refused(struct nemesis *n, struct task *t)
{
    struct cluster_node_info info;
    char key[MARKER_BYTES];

    cluster_node(n->c, t->node, &info);
    if (!log_has(info.log_path, t->log_bytes, "kvctl node add")) {
        return task_wait(t, "its log does not say to add the node again");
    }
    for (uint32_t i = 0; i < MARKERS; i++) {
        struct kv_request request = kv_get(marker_key(i, key));
        const struct kv_result *r;

        request.level = KV_LEVEL_STALE;
        r = task_ask(n, t, t->node, request);
        if (r != NULL) {
            kv_result_free(r);
            return task_wait(t, "it still serves stale reads");
        }
    }
    return true;
}

/* tolerated_end() alone would accept damage that has been repaired. */
static bool replicas_are_intact(struct nemesis *n, struct task *t)
{
    tolerated_end(n);
    for (uint32_t node = 1; node <= n->nodes; node++) {
        if (health_names(n->baseline, n->report, node)) {
            return task_break(t, "kvctl check has a new finding about node %u", node);
        }
    }
    return true;
}

static const struct task_stage later_stages[] = {
    {"chosen", member_mark_leaving},
    {"removed", member_remove},
    {"ended", member_leave},
    {"shrunk", task_settle},
    {"written", markers_put_kept},
    {"copied", volumes_save},
    {"added", member_add},
    {"given-work", task_has_work},
    {"joined", task_settle},
    {"overwritten", markers_put_lost},
    {"restored", volumes_restore},
    {"serving", markers_are_kept},
    {"started", later_start},
    {"refused", later_is_refused},
    {"still-serving", markers_are_kept},
    {"writable", markers_put_kept},
    {"emptied", member_empty},
    {"added-again", member_add},
    {"given-work-again", task_has_work},
    {"settled", task_settle},
    {"intact", replicas_are_intact},
    {NULL, NULL},
};

static bool later_begin(struct nemesis *n, struct nemesis_fault *f,
                        struct nemesis_outcome *out)
{
    if (!task_begin(n, f, later_stages, out)) {
        return false;
    }
    tolerated_begin(n, 0);
    n->task.node = n->nodes;
    n->task.starts_first = strstr(f->word, "first") != NULL;
    n->task.is_marked = strstr(f->word, "marked") != NULL;
    nemesis_say(out, "{:node %u}", n->nodes);
    return true;
}

/* ---- revert ---- */

static const char *revert_open(struct nemesis *n)
{
    char *word = n->plan.items[0].word;

    if (n->plan.swarm || n->plan.items_count > 1) {
        return tolerated_open(n);
    }
    if (word[0] == '\0') { /* No cluster suits all targets, so none is drawn. */
        snprintf(word, PLAN_WORD_BYTES, "all");
    }
    if (strcmp(word, "all") == 0 || auth_is_required(n->c)) {
        return tolerated_open(n);
    }
    if (n->replicas < NEMESIS_REPLICAS || n->replicas >= n->nodes) {
        return "at least 3 replicas and one node more, as with --nodes 4 --replicas 3";
    }
    return NULL;
}

static bool revert_begin(struct nemesis *n, struct nemesis_fault *f,
                         struct nemesis_outcome *out)
{
    uint64_t saved, lost;
    int rc = 0;

    if (strcmp(f->word, "all") != 0) {
        return later_begin(n, f, out);
    }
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
    if (strcmp(f->word, "all") != 0) {
        return task_end(n, f, out);
    }
    if (!nemesis_start(n, f->mask, out)) {
        return false;
    }
    tolerated_end(n);
    return true;
}

const struct nemesis_action nemesis_revert = {
    .kind = {"revert",
             "all later-first later-last later-first-marked later-last-marked",
             "put all data directories back from older copies, which loses writes; for "
             "the workload revisions",
             false, false, false},
    .f_begin = "revert",
    .f_end = "start",
    .begin = revert_begin,
    .end = revert_end,
    .open = revert_open,
};
