/* jepsen/nemesis/corrupt.c - the nemesis corrupt, which damages a node's files and
 * waits for the repair before it damages another's. */
#include <stdio.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/io/monotonic.h"
#include "jepsen/nemesis/nemesis_parts.h"

enum {
    DAMAGE_FILES = 3, /* The journal, the log's rows, the state: the largest. */
    STOP_MS = 30000,
    LAG_MS = 1500,   /* For the others to commit entries that a stopped node lacks. */
    LOSS_MS = 150,   /* For a few more commits, of which one is lost. */
    ALONE_MS = 2000, /* For a majority to elect leaders, if it is going to. */
    RETRY_MS = 3000, /* For a checkpoint to write a leaf of fillers. */
};

struct place {
    enum blocks_file file;
    enum block_kind kind;
};

/* `zero` and `lost-write` each visit these in turn. The files alternate, so that a
 * short run reaches all three. */
static const struct place places[] = {
    {BLOCKS_STATE, BLOCK_LEAF},   {BLOCKS_JOURNAL, BLOCK_COMMIT},
    {BLOCKS_LOG, BLOCK_LEAF},     {BLOCKS_STATE, BLOCK_BRANCH},
    {BLOCKS_LOG, BLOCK_BRANCH},   {BLOCKS_STATE, BLOCK_FREELIST},
    {BLOCKS_LOG, BLOCK_FREELIST}, {BLOCKS_STATE, BLOCK_META},
    {BLOCKS_LOG, BLOCK_META},     {BLOCKS_STATE, BLOCK_OVERFLOW},
    {BLOCKS_LOG, BLOCK_OVERFLOW}, {BLOCKS_STATE, BLOCK_CATALOG},
    {BLOCKS_LOG, BLOCK_CATALOG},
};

static bool is_word(const struct nemesis *n, const char *word)
{
    return strcmp(n->corrupt.word, word) == 0;
}

static bool file_read(struct nemesis *n, struct task *t, uint32_t node,
                      struct blocks *io_blocks)
{
    struct cluster_node_info info;

    cluster_node(n->c, node, &info);
    if (!blocks_read(io_blocks, info.data_dir, n->corrupt.file)) {
        return task_wait(t, "cannot read the %s of node %u",
                         blocks_file_name(n->corrupt.file), node);
    }
    return true;
}

/* ---- damage to a stopped node ---- */

static bool bytes_damage(struct nemesis *n, struct task *t)
{
    struct fault_damage_how how = {.kind = FAULT_BITFLIP,
                                   .amount = prng_between(&t->prng, 1, 64),
                                   .seed = prng_next(&t->prng)};
    char file[CLUSTER_PATH_BYTES];
    const char *name;

    if (is_word(n, "truncate")) {
        how.kind = FAULT_TRUNCATE;
        how.amount *= BLOCK_BYTES;
    } else if (is_word(n, "copy")) {
        how.kind = FAULT_COPY;
    }
    cluster_kill(n->c, CLUSTER_BIT(t->node));
    if (fault_damage(n->c, t->node, (uint32_t)prng_below(&t->prng, DAMAGE_FILES), &how,
                     file) != 0) {
        return task_break(t, "%s", cluster_error(n->c));
    }
    name = strstr(file, "/data/");
    snprintf(t->detail, sizeof t->detail, ", :file \"%.60s\", :%s %llu",
             name != NULL ? name + 6 : file, n->corrupt.word,
             (unsigned long long)how.amount);
    return supervisor_adopt(n, t, t->node, strstr(file, "/data/state/") != NULL);
}

/* Gives a random block of the fault's kind the bytes that it has in `from`, if those
 * differ. The node is down, and is started in any case. */
static bool block_replace(struct nemesis *n, struct task *t, uint32_t node,
                          const struct blocks *from)
{
    struct corrupt *c = &n->corrupt;
    size_t number = 0, candidates = 0;

    (void)file_read(n, t, node, &c->now);
    for (size_t i = 0; i < c->now.count; i++) {
        if (c->now.kinds[i] != c->kind ||
            memcmp(blocks_at(&c->now, i), blocks_at(from, i), BLOCK_BYTES) == 0) {
            continue;
        }
        /* Reservoir sampling gives each candidate the same chance. */
        candidates++;
        if (prng_below(&t->prng, candidates) == 0) {
            number = i;
        }
    }
    if (candidates == 0) {
        (void)task_wait(t, "node %u has no suitable %s block in its %s", node,
                        block_kind_name(c->kind), blocks_file_name(c->file));
        if (cluster_start(n->c, CLUSTER_BIT(node)) != 0) {
            return task_break(t, "%s", cluster_error(n->c));
        }
        return false;
    }
    if (fault_block(n->c, node, &c->now, number, blocks_at(from, number)) != 0) {
        return task_break(t, "%s", cluster_error(n->c));
    }
    snprintf(t->detail, sizeof t->detail, ", :block %zu", number);
    return supervisor_adopt(n, t, node, c->file == BLOCKS_STATE);
}

/* A clean stop moves the journal's entries into the log's LMDB file. */
static bool block_damage(struct nemesis *n, struct task *t, uint32_t node)
{
    static const struct blocks zeros;

    if (n->corrupt.file != BLOCKS_LOG) {
        cluster_kill(n->c, CLUSTER_BIT(node));
    } else if (cluster_stop(n->c, CLUSTER_BIT(node), STOP_MS) != 0) {
        return task_break(t, "%s", cluster_error(n->c));
    }
    return block_replace(n, t, node,
                         is_word(n, "lost-write") ? &n->corrupt.before : &zeros);
}

static bool states_damage(struct nemesis *n, struct task *t)
{
    const uint32_t second =
        targets_any(&t->prng, CLUSTER_ALL(n->nodes) & ~CLUSTER_BIT(t->node));

    if (!block_damage(n, t, t->node)) {
        return false;
    }
    if (block_damage(n, t, second)) {
        snprintf(t->detail, sizeof t->detail, ", :and-node %u", second);
    }
    return !t->broken;
}

/* The victim loses a commit that a minority never had, and those nodes start first. If
 * the victim takes the loss for the end of its log, they elect a leader without it. */
static bool commit_lose(struct nemesis *n, struct task *t)
{
    const uint32_t all = CLUSTER_ALL(n->nodes);
    uint32_t laggards = 0;
    bool is_lost;

    while (targets_count(laggards) < (n->nodes - 1) / 2) {
        laggards |=
            CLUSTER_BIT(targets_any(&t->prng, all & ~laggards & ~CLUSTER_BIT(t->node)));
    }
    cluster_kill(n->c, laggards);
    nemesis_sleep_ms(LAG_MS);
    /* A new journal is formatted only a little ahead of its commits. */
    (void)file_read(n, t, t->node, &n->corrupt.before);
    nemesis_sleep_ms(LOSS_MS);
    cluster_kill(n->c, all);
    is_lost = block_replace(n, t, t->node, &n->corrupt.before);
    if (cluster_start(n->c, laggards) != 0) {
        return task_break(t, "%s", cluster_error(n->c));
    }
    nemesis_sleep_ms(ALONE_MS);
    if (cluster_start(n->c, all) != 0) {
        return task_break(t, "%s", cluster_error(n->c));
    }
    return is_lost;
}

/* ---- damage to a running node ---- */

/* Loses the write of a leaf whose page held an older version of the same leaf. LMDB
 * seldom reuses a page like that, so the older version gets the new page number. */
static bool leaf_revert(struct nemesis *n, struct task *t)
{
    struct corrupt *c = &n->corrupt;
    const uint32_t group = cluster_group_id(n->c, 1);
    uint8_t leaf[BLOCK_BYTES];
    size_t old = 0, number = 0;
    bool is_found = false, is_reverted = false;

    if (cluster_is_stopped(n->c, t->node)) {
        return task_wait(t, "node %u is paused", t->node);
    }
    cluster_pause(n->c, CLUSTER_BIT(t->node));
    if (file_read(n, t, t->node, &c->now)) {
        is_found =
            fillers_find_stale(&c->fillers, &c->before, &c->now, group, &old, &number);
    }
    if (is_found) {
        memcpy(leaf, blocks_at(&c->before, old), sizeof leaf);
        kv_put_u64le(leaf, number);
        is_reverted = blocks_write(&c->now, number, leaf);
    }
    cluster_resume(n->c, CLUSTER_BIT(t->node));
    if (!is_reverted) {
        return task_wait(t, "node %u has not rewritten a leaf of fillers", t->node);
    }
    snprintf(t->detail, sizeof t->detail, ", :block %zu", number);
    if (!supervisor_adopt(n, t, t->node, true)) {
        return false;
    }
    return fillers_update(n, t, leaf);
}

/* ---- stages ---- */

static bool rows_write(struct nemesis *n, struct task *t)
{
    n->corrupt.written_ms = monotonic_ms();
    if (!supervisor_poll(n, t)) {
        return false;
    }
    return fillers_write(n, t);
}

static bool file_observe(struct nemesis *n, struct task *t)
{
    struct corrupt *c = &n->corrupt;

    if (!supervisor_poll(n, t)) {
        return false;
    }
    if (!file_read(n, t, t->node, &c->before)) {
        return false;
    }
    if (is_word(n, "stale-leaf") && monotonic_ms() < c->written_ms + RETRY_MS &&
        !fillers_are_stored(&c->fillers, &c->before)) {
        return task_wait(t, "node %u has not stored the fillers", t->node);
    }
    return true;
}

static bool harm_attempt(struct nemesis *n, struct task *t)
{
    if (is_word(n, "stale-leaf")) {
        return leaf_revert(n, t);
    }
    if (is_word(n, "lost-commit")) {
        return commit_lose(n, t);
    }
    if (is_word(n, "two-states")) {
        return states_damage(n, t);
    }
    if (is_word(n, "zero") || is_word(n, "lost-write")) {
        return block_damage(n, t, t->node);
    }
    return bytes_damage(n, t);
}

/* If the file has no suitable block yet, the task starts over with more writes. */
static bool node_harm(struct nemesis *n, struct task *t)
{
    if (!supervisor_poll(n, t)) {
        return false;
    }
    if ((cluster_up(n->c) & CLUSTER_BIT(t->node)) == 0) {
        return task_wait(t, "node %u is not running", t->node);
    }
    if (harm_attempt(n, t)) {
        return true;
    }
    if (!t->broken && (!is_word(n, "stale-leaf") ||
                       monotonic_ms() > n->corrupt.written_ms + RETRY_MS)) {
        t->stage = t->first_stage;
    }
    return false;
}

static bool fault_outlast(struct nemesis *n, struct task *t)
{
    if (!supervisor_poll(n, t)) {
        return false;
    }
    return task_is_over(n, t);
}

/* Some damage shows only when a node commits to both LMDB files, as in a clean stop, or
 * reads them at its start. It must not remain until another node is damaged. */
static bool node_restart(struct nemesis *n, struct task *t)
{
    struct cluster_node_info info;

    if (!supervisor_poll(n, t)) {
        return false;
    }
    if (cluster_stop(n->c, CLUSTER_BIT(t->node), STOP_MS) != 0) {
        return task_break(t, "%s", cluster_error(n->c));
    }
    cluster_node(n->c, t->node, &info);
    if (info.state != CLUSTER_NODE_DIED &&
        cluster_start(n->c, CLUSTER_BIT(t->node)) != 0) {
        return task_break(t, "%s", cluster_error(n->c));
    }
    return true;
}

static bool rows_verify(struct nemesis *n, struct task *t)
{
    if (!supervisor_poll(n, t)) {
        return false;
    }
    return fillers_verify(n, t);
}

static const struct task_stage corrupt_stages[] = {
    {"healthy", supervisor_settle},
    {"written", rows_write},
    {"observed", file_observe},
    {"rewritten", rows_write},
    {"damaged", node_harm},
    {"serving", supervisor_settle},
    {"due", fault_outlast},
    {"restarted", node_restart},
    {"repaired", supervisor_settle},
    {"verified", rows_verify},
    {NULL, NULL},
};

static const struct task_stage last_stages[] = {
    {"healthy", supervisor_settle},
    {NULL, NULL},
};

/* ---- the nemesis ---- */

static const char *corrupt_open(struct nemesis *n)
{
    for (uint32_t node = 1; node <= n->nodes; node++) {
        struct cluster_node_info info;

        cluster_node(n->c, node, &info);
        info.role.checkpoints_often = true;
        cluster_role_set(n->c, node, &info.role);
    }
    return n->replicas < NEMESIS_REPLICAS ? "at least 3 replicas" : NULL;
}

static struct place place_next(struct nemesis *n, struct prng *p)
{
    struct corrupt *c = &n->corrupt;
    struct place place = {BLOCKS_STATE, BLOCK_LEAF};

    if (is_word(n, "zero")) {
        place = places[c->zeros++ % KV_ARRAY_COUNT(places)];
    } else if (is_word(n, "lost-write")) {
        place = places[c->lost_writes++ % KV_ARRAY_COUNT(places)];
    } else if (is_word(n, "lost-commit")) {
        place = (struct place){BLOCKS_JOURNAL, BLOCK_COMMIT};
    } else if (is_word(n, "two-states")) {
        place.kind = (enum block_kind)prng_between(p, BLOCK_LEAF, BLOCK_META);
    }
    return place;
}

static bool corrupt_begin(struct nemesis *n, struct nemesis_fault *f,
                          struct nemesis_outcome *out)
{
    struct corrupt *c = &n->corrupt;
    uint32_t victims = 0;
    struct place place;

    if (!task_begin(n, f, corrupt_stages, out)) {
        return false;
    }
    memcpy(c->word, f->word, sizeof c->word);
    if (is_word(n, "stale-leaf")) {
        /* Only a leader's rows decide writes. */
        victims = cluster_leaders(n->c, cluster_group_id(n->c, 1));
    }
    n->task.node =
        targets_any(&n->task.prng, victims != 0 ? victims : CLUSTER_ALL(n->nodes));
    place = place_next(n, &n->task.prng);
    c->file = place.file;
    c->kind = place.kind;
    if (is_word(n, "bitflip") || is_word(n, "truncate") || is_word(n, "copy")) {
        nemesis_say(out, "{:node %u}", n->task.node);
    } else {
        nemesis_say(out, "{:node %u, :file :%s, :kind :%s}", n->task.node,
                    blocks_file_name(c->file), block_kind_name(c->kind));
    }
    return true;
}

/* A node may have met old damage since the last task. */
static void corrupt_last(struct nemesis *n)
{
    n->task = (struct task){
        .stage = last_stages, .action = &nemesis_corrupt, .prng = n->plan.prng};
}

const struct nemesis_action nemesis_corrupt = {
    .kind = {"corrupt",
             "bitflip truncate copy zero lost-write lost-commit stale-leaf two-states",
             "damage a node's files; it must repair them, or ask to be replaced", false,
             false, false},
    .f_begin = "corrupt",
    .f_end = "stop-corrupt",
    .begin = corrupt_begin,
    .end = task_end,
    .open = corrupt_open,
    .last = corrupt_last,
};
