/* tests/sim/faults_copy.c - rolls a data directory back to an older copy. */
#include "server/cluster/generation_store.h"
#include "server/cluster/rollback_detect.h"
#include "tests/lib/mem_store.h"
#include "tests/sim/sim.h"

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

static uint64_t generation_number(const struct sim_node *n)
{
    struct generation_report *note = kv_mem_zalloc(sizeof *note);
    uint64_t number;

    KV_ASSERT(note != NULL);
    KV_ASSERT(generation_store_load(mem_store_base(n->disk), note) == 0);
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
        generation_number(n) > n->image_generation + 1) {
        n->image_generation = generation_number(n);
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
