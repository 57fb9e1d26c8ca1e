/* server/group/group_bootstrap.c - the start of a group's history. The leader of a new
 * group first proposes its slots, and that of a restored or copied one a jump of its
 * revisions. Writes that were sent before that start are refused. */
#include "server/apply/initial_rev.h"
#include "server/feature/group_time.h"
#include "server/group/group_internal.h"

/* ---- the first command ---- */

static void jump_propose(struct group *g)
{
    struct env *env = g->node->env;
    struct command c = {.kind = COMMAND_RESCUE,
                        .rev_least = initial_rev_at(env->ops->wall_ms(env))};

    if (g->jump_term != g->term && group_propose(g, &c) == 0) {
        g->jump_term = g->term;
        group_log(g, LOG_WARN,
                  "revisions=jump why=\"the data directories were restored or copied; "
                  "earlier watch positions and session tokens become invalid\"");
    }
}

static void slots_propose(struct group *g)
{
    const struct node *n = g->node;
    uint8_t slots[COMMAND_SLOTS_BYTES] = {0};
    struct command c = {.kind = COMMAND_OWN_SLOTS,
                        .slots = kv_bytes(slots, sizeof slots)};

    if (g->slots_term == g->term || !n->map_known ||
        map_group_find(&n->map, (uint16_t)g->id) == NULL ||
        group_applied(g) < g->commit) {
        return;
    }
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        if (n->map.slots[slot] == g->id) {
            command_slot_set(slots, (uint16_t)slot);
        }
    }
    if (!n->config.counts_from_one) {
        c.rev_offset = KV_MAX(initial_rev_at(group_time_ms(g)), n->config.first_rev);
    }
    if (group_propose(g, &c) == 0) {
        g->slots_term = g->term;
    }
}

bool group_bootstrap_holds(struct group *g)
{
    if (group_wants_slots(g)) {
        slots_propose(g);
        return true;
    }
    if (group_owes_jump(g)) {
        jump_propose(g);
        return true;
    }
    return false;
}

enum request_verdict group_bootstrap_admit_jump(struct group *g, struct request *req)
{
    if (!group_owes_jump(g)) {
        return REQUEST_PASSED;
    }
    group_reroute_later(g, req);
    return REQUEST_TAKEN;
}

/* ---- writes from before ---- */

/* The data that the group began with may contain such a write, but not its receipt. It
 * must not be applied a second time. */
static bool is_from_before(const struct group *g, const struct request *req)
{
    const struct rpc_options *o = &req->rpc.options;
    struct part p;

    if (rpc_method_kind(req->rpc.method) == RPC_KIND_PART &&
        part_decode(req->rpc.value, &p) && (p.flags & PART_GUARD) != 0) {
        return false; /* The group with the receipt judges the stamp. */
    }
    return (o->session != 0 || o->idem.len > 0) && o->stamp < g->apply.created_ms &&
           group_time_ms(g) >= g->apply.created_ms;
}

static void refuse_from_before(struct group *g, struct request *req)
{
    struct rpc_error_detail detail = {RPC_CAUSE_STAMP_BEFORE_BOOTSTRAP,
                                      group_time_ms(g)};

    g->stats.not_done++;
    reply_detail(req, detail, 0);
}

enum request_verdict group_bootstrap_admit_stamp(struct group *g, struct request *req)
{
    if (!is_from_before(g, req)) {
        return REQUEST_PASSED;
    }
    refuse_from_before(g, req);
    return REQUEST_TAKEN;
}

void group_bootstrap_refuse_queued(struct group *g)
{
    struct request *next;

    for (struct request *req = g->queued.head; req != NULL; req = next) {
        next = req->next;
        if (is_from_before(g, req)) {
            request_list_remove(&g->queued, req);
            refuse_from_before(g, req);
        }
    }
}

void group_bootstrap_applied(struct group *g, struct applied_entry *a)
{
    if (!a->result->is_founded) {
        return;
    }
    /* A watch cannot continue from a position before this entry. The history of a new
     * group begins at its initial revision, which shows that nothing is missing. */
    history_reset(&g->history, a->result->is_slots ? g->apply.founded : group_rev(g));
    g->node->hooks->history_reset(g->node, g, !a->result->is_slots);
    group_bootstrap_refuse_queued(g);
    group_jumped(g, a->entry->pos.term);
}
