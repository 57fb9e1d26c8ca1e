/* tests/sim/faults_copy.c - rolls a data directory back to an older copy. */
#include <string.h>

#include "server/recovery/generation.h"
#include "server/recovery/generation_store.h"
#include "server/recovery/rollback_detect.h"
#include "server/group/group.h"
#include "tests/lib/mem_store.h"
#include "tests/sim/disks.h"
#include "tests/sim/sim.h"

enum {
    NEWEST_SAMPLE_MS = 20,
    NEWEST_PATIENCE_MS = 1000, /* Until the operator follows the advice. */
};

bool faults_is_old(struct sim *s, uint32_t node)
{
    struct sim_node *n = &s->nodes[node];

    if (n->is_old && n->node != NULL && !rollback_detect_is_suspected(n->node) &&
        !rollback_detect_would_suspect(mem_store_base(n->disk))) {
        n->is_old = false;
    }
    return n->is_old;
}

bool faults_any_old(struct sim *s)
{
    bool any = false;

    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        any = faults_is_old(s, i) || any;
    }
    return any;
}

uint32_t faults_majority_draw(struct sim *s)
{
    uint32_t nodes = ((1u << s->swarm.nodes) - 1) << 1;

    for (uint32_t i = faults_draw_between(s, 0, (s->swarm.nodes - 1) / 2); i > 0; i--) {
        nodes &= ~(1u << faults_draw_between(s, 1, s->swarm.nodes));
    }
    return nodes;
}

/* Stops a majority, and replaces their directories with current copies. Revisions jump,
 * but no write is lost, so all invariants still hold. */
static void majority_copy(struct sim *s)
{
    uint32_t nodes = faults_majority_draw(s);

    s->counts.majorities_copied++;
    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        struct sim_node *n = &s->nodes[id];
        struct mem_image *image;

        if ((nodes >> id & 1) == 0) {
            continue;
        }
        sim_note(s, id, "its data directory is replaced with a current copy");
        faults_crash_idle(s, id);
        image = mem_store_image(n->disk);
        mem_store_put_back(n->disk, image, false);
        mem_image_free(image);
        n->is_old = true;
    }
}

uint64_t faults_generation(const struct sim *s, uint32_t node)
{
    struct generation_report *note = kv_mem_zalloc(sizeof *note);
    uint64_t number;

    KV_ASSERT(note != NULL);
    KV_ASSERT(generation_store_load(mem_store_base(s->nodes[node].disk), note) == 0);
    number = note->generation.number;
    kv_mem_free(note);
    return number;
}

/* Takes a copy of the directory, or restores the copy. A restore often also crashes
 * another node, which may be the only node with newer data. */
void faults_copy(struct sim *s, uint32_t node)
{
    struct sim_node *n = &s->nodes[node];
    uint32_t other = faults_draw_between(s, 1, s->swarm.nodes);
    bool copies_again = faults_draw_between(s, 0, 2) == 0;

    if (n->disk == NULL || !faults_may_lose(s, node)) {
        return;
    }
    if (s->swarm.f.restore != 0 && faults_draw_between(s, 0, 3) == 0) {
        majority_copy(s);
        return;
    }
    /* A copy from before the parent generation would be refused. */
    if (n->image == NULL || copies_again ||
        faults_generation(s, node) > n->image_generation + 1) {
        n->image_generation = faults_generation(s, node);
        mem_image_free(n->image);
        n->image = mem_store_image(n->disk);
        sim_note(s, node, "its data directory is copied");
        return;
    }
    s->counts.older_copies++;
    sim_note(s, node, "its data directory is rolled back");
    if (world_is_up(s, node)) {
        faults_node_died(s, node);
    }
    mem_store_put_back(n->disk, n->image, false);
    n->is_old = true;
    /* Copies of other nodes remember the starts that this node has now forgotten. Such
     * a copy makes both nodes suspect a rollback, and revisions jump. */
    for (uint32_t i = 1; s->swarm.f.restore == 0 && i <= s->swarm.nodes; i++) {
        if (i != node) {
            mem_image_free(s->nodes[i].image);
            s->nodes[i].image = NULL;
        }
    }
    judge_forget(&s->judge, n->replica);
    if (other != node && faults_coin(s)) {
        faults_crash_idle(s, other);
    }
}

/* ---- copies that wait although all nodes run ---- */

static bool is_held(const struct sim *s, uint32_t id)
{
    return s->nodes[id].node != NULL &&
           serving_waits_for(s->nodes[id].node, SERVING_GENERATION);
}

/* Returns true if a copy is from before a group or a change of its voters, or waits for
 * a disk that is being replaced, and --trusted gives up no node's writes. */
static bool is_harmless_advice(const char *advice)
{
    if (strstr(advice, "run kvd --trusted") == NULL) {
        return false;
    }
    return strstr(advice, "a copy predates") != NULL ||
           (strstr(advice, "a voter whose disk was replaced") != NULL &&
            strstr(advice, "given up") == NULL);
}

/* Returns true if all nodes run, and one gives such advice. */
static bool trust_is_advised(const struct sim *s)
{
    bool is_reported = false;

    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        const struct node *n = s->nodes[id].node;

        if (n == NULL) {
            return false;
        }
        is_reported |= serving_waits_for(n, SERVING_GENERATION) &&
                       is_harmless_advice(serving_text(n));
    }
    return is_reported;
}

/* Every node is present, so no acknowledged write is lost. */
static void waiting_nodes_trust(struct sim *s)
{
    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        if (!is_held(s, id)) {
            continue;
        }
        sim_note(s, id, "the operator runs --trusted");
        s->counts.copies_trusted++;
        faults_node_died(s, id);
        faults_disk_heal(s, id);
        if (rollback_detect_trust(store_of(&s->nodes[id])) != 0) {
            sim_fail(s, "node %u: --trusted fails", id);
        }
    }
}

/* ---- the loss of a group's newest copy ---- */

/* Returns the node whose copy the group's replicas lack, or 0. Counts the undamaged
 * replicas that have that copy. */
static uint32_t awaited_node(const struct sim *s, group_id group, uint32_t *out_copies)
{
    uint32_t awaited = 0;

    *out_copies = 0;
    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        const struct node *n = s->nodes[id].node;
        const struct group *g = n == NULL ? NULL : node_group(n, group);
        struct raft_status status;

        if (g != NULL && generation_awaited_node(n, group) != 0) {
            awaited = generation_awaited_node(n, group);
        } else if (g != NULL) {
            group_raft_status(g, &status);
            *out_copies += status.last.index > 0 && !status.impaired;
        }
    }
    return awaited;
}

static bool all_have_entered(const struct sim *s)
{
    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        const struct sim_node *n = &s->nodes[id];

        if (!n->is_lost &&
            (n->node == NULL || serving_waits_for(n->node, SERVING_GENERATION))) {
            return false;
        }
    }
    return true;
}

static void newest_copy_lose(struct sim *s, uint32_t node, group_id group)
{
    struct sim_node *n = &s->nodes[node];
    raft_index last = generation_floor(n->node, group).last.index;

    s->counts.newest_copies_lost++;
    if (n->image != NULL && faults_coin(s)) {
        faults_copy(s, node);
    } else if (faults_coin(s)) {
        faults_lose_node(s, node);
    } else {
        sim_note(s, node, "bit rot: the last entry of a newest copy");
        faults_node_died(s, node);
        (void)mem_store_flip_entry(n->disk, group, last, faults_draw(s));
    }
}

/* The copies were current, so no acknowledged write is lost. */
static void newest_copy_give_up(struct sim *s, uint32_t node)
{
    s->counts.newest_copies_given_up++;
    sim_note(s, node, "the operator gives up its copies");
    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        struct sim_node *n = &s->nodes[id];

        faults_node_died(s, id);
        faults_disk_heal(s, id);
        mem_image_free(n->image);
        n->image = NULL;
        if (id == node) {
            n->is_lost = true;
            n->is_old = false;
            mem_store_wipe(n->disk, faults_draw(s) | 1);
            disks_wiped(s, id);
        } else if (rollback_detect_declare(store_of(n), s->now_us) != 0 ||
                   rollback_detect_trust(store_of(n)) != 0) {
            sim_fail(s, "node %u: --restored or --trusted fails", id);
        }
    }
}

void faults_newest_copy_event(struct sim *s)
{
    struct sim_newest_copy *c = &s->newest_copy;
    uint32_t lost = 0;

    if (s->counts.majorities_copied + s->counts.older_copies == 0 || s->is_rescued ||
        s->now_us < c->due_us || sim_failed(s)) {
        return;
    }
    c->due_us = s->now_us + (uint64_t)NEWEST_SAMPLE_MS * 1000;
    if (s->healed && trust_is_advised(s)) {
        waiting_nodes_trust(s);
    }
    if (s->counts.newest_copies_lost + s->counts.newest_copies_given_up > 0 &&
        s->now_us >= c->replace_us) {
        c->replace_us = s->now_us + (uint64_t)NEWEST_PATIENCE_MS * 1000;
        disks_replace(s, 0);
    }
    for (group_id group = 0; group <= s->last_group && all_have_entered(s); group++) {
        uint32_t copies, node = awaited_node(s, group, &copies);

        if (node == 0 || operator_leader(s, group) != 0) {
            continue;
        }
        if (copies == 0) {
            lost = node;
        } else if (copies == 1 && !s->healed && s->counts.newest_copies_lost == 0 &&
                   faults_may_lose(s, node)) {
            newest_copy_lose(s, node, group);
        }
    }
    c->waited_ms = lost == 0 ? 0 : c->waited_ms + NEWEST_SAMPLE_MS;
    if (c->waited_ms >= NEWEST_PATIENCE_MS) {
        newest_copy_give_up(s, lost);
    }
}
