/* rpc/admin/reach.c - derives whether each node runs, and whom it reaches. */
#include "rpc/admin/reach.h"

#include <stdio.h>

#include "rpc/admin/fault_tolerance.h"
#include "rpc/map.h"

enum {
    IDS_SHOWN = 8,
};

_Static_assert(KV_NODES_MAX <= 64, "each node has a bit");

static uint64_t bit(uint32_t index)
{
    return index < KV_NODES_MAX ? UINT64_C(1) << index : 0;
}

static bool is_majority(uint64_t set, uint32_t of)
{
    return (uint32_t)__builtin_popcountll(set) > of / 2;
}

static void running_find(const struct diag_report *r, struct reach *out)
{
    uint64_t refusing = 0, voting = 0, unreachable = 0;
    uint32_t voters = 0;
    bool has_majority;

    for (uint32_t i = 0; i < out->count; i++) {
        const struct diag_node *n = &r->nodes[i];

        if (n->answer != DIAG_NONE) {
            out->running |= bit(i);
        }
        if (!n->is_reader && (n->state == MAP_HERE || n->state == MAP_LEAVING)) {
            voting |= bit(i);
            voters++;
        }
        for (uint32_t k = 0; k < out->count; k++) {
            const struct diag_peer *p = diag_peer_find(&n->diag, r->nodes[k].id);

            if (p == NULL) {
                continue;
            }
            if (diag_peer_is_up(p)) {
                out->running |= bit(k);
            }
            if (p->is_partitioned) {
                out->partitioned |= bit(i);
            }
            if (p->is_port_closed) {
                refusing |= bit(k);
            }
        }
    }
    has_majority = is_majority(out->running & voting, voters);
    KV_ASSERT(out->count <= KV_NODES_MAX);
    for (uint32_t i = 0; i < out->count; i++) {
        const struct diag_node *n = &r->nodes[i];

        if ((out->running & bit(i)) != 0) {
            continue;
        }
        /* A firewall can refuse connections too, so the refusals that peers see count
         * only if a majority is running. */
        if (n->is_port_closed || diag_is_waiting(&n->diag) ||
            (has_majority && (refusing & bit(i)) != 0)) {
            out->nodes[i].state = REACH_DOWN;
        } else {
            out->nodes[i].state = REACH_UNREACHABLE;
            unreachable |= bit(i);
        }
    }
    out->is_minority = is_majority(unreachable & voting, voters);
}

/* Returns the time for which `a` has not heard `b`, although `b` was running. */
static uint64_t missed_ms(const struct diag_node *a, const struct diag_node *b)
{
    const struct diag_peer *p = diag_peer_find(&a->diag, b->id);

    if (p == NULL || diag_peer_is_up(p)) {
        return 0;
    }
    if (p->is_partitioned) {
        return REACH_SILENT_MS;
    }
    if (b->answer == DIAG_RECEIVED) {
        return KV_MAX(1, KV_MIN(p->silent_ms, b->diag.uptime_ms));
    }
    return KV_MAX(1, p->silent_ms);
}

static void links_find(const struct diag_report *r, struct reach *out, uint32_t at)
{
    const struct diag_node *a = &r->nodes[at];
    struct reach_node *n = &out->nodes[at];

    for (uint32_t i = 0; i < out->count; i++) {
        const struct diag_node *b = &r->nodes[i];
        uint64_t ms = KV_MAX(missed_ms(a, b), missed_ms(b, a));

        /* A waiting node refuses links to nodes that serve. */
        if (i == at || (out->running & bit(i)) == 0 ||
            diag_is_waiting(&a->diag) != diag_is_waiting(&b->diag)) {
            continue;
        }
        if (ms >= REACH_SILENT_MS) {
            n->broken |= bit(i);
        }
        if (ms > 0) {
            continue;
        }
        if (diag_link_is_indirect(a, b)) {
            n->indirect |= bit(i);
        } else if (a->diag.peers_count > 0 || b->diag.peers_count > 0) {
            n->direct |= bit(i);
        }
        if (diag_link_is_impaired(a, b)) {
            n->impaired |= bit(i);
        }
    }
    n->state = n->broken != 0     ? REACH_PARTIAL
               : n->indirect != 0 ? REACH_INDIRECT
                                  : REACH_UP;
}

static void cut_off_find(const struct diag_report *r, struct diag_ids voters,
                         struct reach *out)
{
    uint64_t running = 0;

    for (uint32_t i = 0; i < out->count; i++) {
        if (diag_ids_have(voters, r->nodes[i].id)) {
            running |= out->running & bit(i);
        }
    }
    for (uint32_t i = 0; i < out->count && is_majority(running, voters.count); i++) {
        if (!is_majority(running & ~out->nodes[i].broken, voters.count)) {
            out->nodes[i].state = REACH_CUT_OFF;
        }
    }
}

void reach_find(const struct diag_report *r, struct reach *out)
{
    uint64_t broken = 0;

    *out = (struct reach){.count = KV_MIN(r->nodes_count, (uint32_t)KV_NODES_MAX)};
    running_find(r, out);
    for (uint32_t i = 0; i < out->count; i++) {
        if ((out->running & bit(i)) != 0) {
            links_find(r, out, i);
            broken |= out->nodes[i].broken;
        }
    }
    for (uint32_t i = 0; broken != 0 && i < r->groups_count; i++) {
        const struct diag_replica *view = fault_tolerance_view(r, r->groups[i].id);

        if (view != NULL && !diag_group_is_transient(r, &r->groups[i])) {
            cut_off_find(r, view->voters, out);
            cut_off_find(r, view->voters_old, out);
        }
    }
    for (uint32_t i = 0; i < out->count; i++) {
        out->nodes[i].is_impaired = out->nodes[i].state < REACH_CUT_OFF &&
                                    diag_node_is_impaired(r, &r->nodes[i]);
    }
}

bool reach_has(const struct reach *reach, enum reach_state state)
{
    for (uint32_t i = 0; i < reach->count; i++) {
        if (reach->nodes[i].state == state) {
            return true;
        }
    }
    return false;
}

struct reach_node reach_of(const struct reach *reach, const struct diag_report *r,
                           const struct diag_node *n)
{
    if (n == NULL || n >= r->nodes + reach->count) {
        return (struct reach_node){.state = REACH_UNREACHABLE};
    }
    return reach->nodes[n - r->nodes];
}

/* ---- text ---- */

static const struct {
    const char *word, *phrase;
} names[] = {
    [REACH_UP] = {"up", "up"},
    [REACH_INDIRECT] = {"indirect", "up, indirect link to"},
    [REACH_PARTIAL] = {"partial", "up, no link to"},
    [REACH_CUT_OFF] = {"cut-off", "up, cut off from"},
    [REACH_UNREACHABLE] = {"unreachable", "unreachable"},
    [REACH_DOWN] = {"down", "down"},
};

const char *reach_word(enum reach_state state)
{
    return names[state].word;
}

uint32_t reach_ids(const struct diag_report *r, uint64_t set,
                   uint32_t out[KV_NODES_MAX])
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < r->nodes_count; i++) {
        if ((set & bit(i)) != 0) {
            out[count++] = (uint32_t)r->nodes[i].id;
        }
    }
    return count;
}

/* Returns the phrase for the node's worst condition, and the nodes to list after it. */
static const char *phrase_of(struct reach_node n, uint64_t *out_nodes)
{
    if (n.is_impaired) {
        *out_nodes = 0;
        return "up, impaired";
    }
    if (n.state == REACH_UP && n.impaired != 0) {
        *out_nodes = n.impaired;
        return "up, impaired link to";
    }
    *out_nodes = n.broken != 0 ? n.broken : n.indirect;
    return names[n.state].phrase;
}

const char *reach_text(const struct diag_report *r, struct reach_node n,
                       char out[REACH_TEXT_BYTES])
{
    uint32_t ids[KV_NODES_MAX];
    uint64_t nodes;
    const char *phrase = phrase_of(n, &nodes);
    uint32_t count = reach_ids(r, nodes, ids);
    size_t len = (size_t)snprintf(out, REACH_TEXT_BYTES, "%s", phrase);

    for (uint32_t i = 0; i < count && i < IDS_SHOWN; i++) {
        len += (size_t)snprintf(out + len, REACH_TEXT_BYTES - len, " %u", ids[i]);
    }
    if (count > IDS_SHOWN) {
        (void)snprintf(out + len, REACH_TEXT_BYTES - len, " and %u more",
                       count - IDS_SHOWN);
    }
    return out;
}
