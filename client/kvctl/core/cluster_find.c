/* client/kvctl/core/cluster_find.c - searches the endpoints for the majority. */
#include "client/kvctl/core/cluster_find.h"

#include <stdlib.h>

#include "client/kvctl/core/call.h"
#include "common/util/address.h"

enum {
    /* The first endpoint's head start. A slower one still takes part in the race. */
    PROBE_MS = 250,
    VIEWS_MAX = CTL_ENDPOINTS_MAX + KV_NODES_MAX,
};

struct search {
    bool wants_all_leaders;
    bool wants_peers;     /* Of any waiting node, if no endpoint has a map. */
    bool may_be_admitted; /* The same, but only of a node that awaits admission. */
    uint64_t cluster;     /* Of the first endpoint that has responded, or 0. */
    const struct kv_result *map; /* From ctl->client's node; may be NULL. */
    struct node_view *views;     /* The endpoints, then the peers of `waiting`. */
    size_t count;
    const struct node_view *waiting; /* The first endpoint without a map, or NULL. */
    const struct node_view *best;    /* NULL if no view has a map. */
};

/* ---- searching ---- */

static bool map_suffices(const struct search *s, const struct kv_cluster *map)
{
    /* What a node says of a group without a replica there is hearsay, and may be
     * old. */
    for (size_t i = 0; s->wants_all_leaders && i < map->groups_count; i++) {
        if (map->groups[i].leader == 0 || !view_has(&map->groups[i], map->node)) {
            return false;
        }
    }
    return !view_is_minority(map);
}

static bool is_member(const struct search *s, const struct node_view *v)
{
    return v->is_up && v->epoch != 0 && (s->cluster == 0 || v->cluster == s->cluster);
}

/* Returns the best view of a group among the endpoints that have a replica: the one
 * with a leader and the highest term. Returns NULL if none of them has responded. */
static const struct kv_group *replica_view(const struct search *s, uint32_t group)
{
    const struct kv_group *best = NULL;

    for (size_t i = 0; i < s->count; i++) {
        const struct node_view *v = &s->views[i];
        const struct kv_group *g = view_group(v->groups, v->groups_count, group);

        if (!is_member(s, v) || g == NULL || g->term == 0) {
            continue;
        }
        if (best == NULL || best->leader == 0 ||
            (g->leader != 0 && g->term > best->term)) {
            best = g;
        }
    }
    return best;
}

static bool wins(const struct node_view *v, const void *search)
{
    const struct search *s = search;

    if (!is_member(s, v) || v->is_minority) {
        return false;
    }
    for (size_t i = 0; s->wants_all_leaders && i < v->groups_count; i++) {
        const struct kv_group *g = replica_view(s, v->groups[i].id);

        if (g == NULL || g->leader == 0) {
            return false;
        }
    }
    return true;
}

static bool is_better(const struct node_view *a, const struct node_view *b)
{
    if (a->is_minority != b->is_minority) {
        return b->is_minority;
    }
    if (a->epoch != b->epoch) {
        return a->epoch > b->epoch;
    }
    return view_leaders_count(a->groups, a->groups_count) >
           view_leaders_count(b->groups, b->groups_count);
}

/* Queries the views from `first` on. */
static int search_ask(struct search *s, size_t first)
{
    int status = view_race(s->views + first, s->count - first, wins, s);

    for (const struct node_view *v = s->views + first; v < s->views + s->count; v++) {
        if (v->code == KV_ERR_DENIED) {
            /* The caller's request needs time to report the denial. */
            ctl_deadline_renew(v->ctl);
        }
        if (v->waiting != NULL && s->waiting == NULL) {
            s->waiting = v;
        }
        if (is_member(s, v) && (s->best == NULL || is_better(v, s->best))) {
            s->best = v;
            s->cluster = v->cluster;
        }
    }
    return status;
}

/* Lists the best node, then the members on its side of a partition. With `has_others`,
 * the remaining members and the silent addresses follow, for failover. */
static const char *hosts_list(struct ctl *ctl, const struct search *s, bool has_others)
{
    const char *hosts = s->best->address, *others = "";
    size_t count = 1;

    for (const struct node_view *v = s->views; v < s->views + s->count; v++) {
        if (v == s->best || count == CTL_ENDPOINTS_MAX) {
            continue;
        }
        if (is_member(s, v) && v->is_minority == s->best->is_minority) {
            hosts = ctl_text(ctl, "%s,%s", hosts, v->address);
            count++;
        } else if (has_others && (is_member(s, v) || !v->is_up)) {
            others = ctl_text(ctl, "%s,%s", others, v->address);
            count++;
        }
    }
    return ctl_text(ctl, "%s%s", hosts, others);
}

static const struct node_view *view_of(const struct node_view *views, size_t count,
                                       uint64_t id)
{
    for (size_t i = 0; i < count; i++) {
        if (views[i].id == id) {
            return &views[i];
        }
    }
    return NULL;
}

static int peers_ask(struct ctl *ctl, struct search *s)
{
    const struct diag_report *r = s->waiting->report;
    char address[ADDRESS_TEXT_BYTES];
    size_t first = s->count;
    int status;

    for (uint32_t i = 0; i < r->nodes_count; i++) {
        const struct diag_node *n = &r->nodes[i];

        if (view_of(s->views, first, n->id) == NULL) {
            (void)address_print(n->host, (uint16_t)n->client_port, address);
            s->views[s->count++] =
                (struct node_view){.ctl = ctl,
                                   .id = (uint32_t)n->id,
                                   .address = ctl_text(ctl, "%s", address)};
        }
    }
    status = search_ask(s, first);
    if (s->best != NULL) {
        ctl->preferred = hosts_list(ctl, s, false);
        ctl_say("node %u is waiting for its cluster; using %s", s->waiting->id,
                ctl->preferred);
    }
    return status;
}

/* Sets s->map if an endpoint returns it promptly, and *out_is_done if asking the other
 * endpoints cannot help. The deadline is short also because libkv repeats a request
 * that a waiting node refuses. */
static int probe(struct ctl *ctl, struct search *s, bool *out_is_done)
{
    struct kv_request request = kv_map();
    const struct kv_result *r;
    int status = CTL_OK;

    if (ctl->client == NULL) {
        status = ctl_open(ctl);
        if (status != CTL_OK) {
            return status;
        }
    }
    request.deadline_ms = KV_MIN(ctl_left_ms(ctl) / 4 + 1, (uint32_t)PROBE_MS);
    status = ctl_wait(ctl, request, &r);
    if (status != CTL_OK) {
        return status;
    }
    if (r->error == 0 && r->cluster->epoch != 0) {
        s->map = r;
        s->cluster = r->cluster->id;
        ctl->has_answer = true;
        *out_is_done =
            map_suffices(s, r->cluster) || strchr(ctl->endpoints, ',') == NULL;
        return CTL_OK;
    }
    *out_is_done = ctl_error_is_final(r->error);
    if (r->error == KV_ERR_DENIED) {
        status = ctl_result_fail(ctl, r);
    }
    kv_result_free(r);
    return status;
}

static int endpoints_ask(struct ctl *ctl, struct search *s)
{
    struct kv_bytes list = kv_bytes_str(ctl->endpoints), item;
    int status;

    s->views = arena_zalloc(&ctl->arena, VIEWS_MAX * sizeof *s->views);
    if (s->views == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    while (s->count < CTL_ENDPOINTS_MAX && address_next(&list, &item)) {
        s->views[s->count++] = (struct node_view){
            .ctl = ctl,
            .address = ctl_text(ctl, "%.*s", (int)item.len, (const char *)item.data)};
    }
    status = search_ask(s, 0);
    if (s->best != NULL) {
        /* A long-running client starts at any endpoint, and knows the map's nodes. */
        ctl->preferred = hosts_list(ctl, s, !ctl_is_long_running(ctl));
    } else if (status == CTL_OK && s->waiting != NULL &&
               (s->wants_peers ||
                (s->may_be_admitted && s->waiting->report->awaits_admission))) {
        status = peers_ask(ctl, s);
    }
    return status;
}

/* Connects ctl->client to the best node. s->map is NULL after a failure. */
static int search_run(struct ctl *ctl, struct search *s)
{
    bool is_done = false;
    int status = probe(ctl, s, &is_done);

    if (status != CTL_OK || is_done) {
        return status;
    }
    status = endpoints_ask(ctl, s);
    kv_result_free(s->map);
    s->map = NULL;
    if (status != CTL_OK || s->best == NULL) {
        return status; /* If no node responds, the caller's request reports why. */
    }
    kv_free(ctl->client);
    ctl->client = NULL;
    return ctl_open(ctl);
}

static int map_take(struct ctl *ctl, const struct search *s,
                    const struct kv_result **out)
{
    if (s->map == NULL) {
        return ctl_call(ctl, kv_map(), out);
    }
    *out = s->map;
    return CTL_OK;
}

/* Returns the chosen node if it may be in a minority, and otherwise 0. */
static uint32_t minority_node(const struct search *s)
{
    if (s->map != NULL) {
        /* A node that waits for its first map knows no leader either. */
        if (s->map->cluster->epoch != 0 && view_is_minority(s->map->cluster)) {
            return s->map->cluster->node;
        }
        return 0;
    }
    return s->best != NULL && s->best->is_minority ? s->best->id : 0;
}

/* A node that was too slow for the search may still answer the command, and be cut off.
 * Sets s->map if one responds. Otherwise the command's own request reports why not. */
static int late_map_ask(struct ctl *ctl, struct search *s)
{
    struct kv_request request = kv_map();
    const struct kv_result *r;
    int status;

    request.deadline_ms = KV_MIN(ctl_left_ms(ctl) / 2 + 1, ctl_node_ms(ctl));
    status = ctl_wait(ctl, request, &r);
    if (status != CTL_OK) {
        return status;
    }
    if (r->error == 0) {
        s->map = r;
        ctl_deadline_renew(ctl);
    } else {
        kv_result_free(r);
    }
    return CTL_OK;
}

int cluster_find(struct ctl *ctl, enum find_purpose purpose,
                 const struct kv_result **out_map)
{
    struct search s = {.may_be_admitted = purpose == FIND_MEMBERSHIP};
    int status = search_run(ctl, &s);

    if (status != CTL_OK) {
        return status;
    }
    /* A node that has a cluster id is about to receive its map. */
    if (purpose == FIND_MEMBERSHIP && s.waiting != NULL && s.best == NULL &&
        s.waiting->report->cluster == 0) {
        return ctl_fail(CTL_REFUSED,
                        "node %u is not in a cluster yet; run this command on a node "
                        "that is, or see: kvctl check",
                        s.waiting->id);
    }
    if (out_map != NULL) {
        status = map_take(ctl, &s, &s.map);
    } else if (purpose != FIND_QUIET && s.count > 0 && s.best == NULL &&
               s.waiting == NULL) {
        status = late_map_ask(ctl, &s);
    }
    ctl->view_of = purpose == FIND_QUIET ? 0 : minority_node(&s);
    ctl->is_change = purpose == FIND_CHANGE || purpose == FIND_MEMBERSHIP;
    if (out_map != NULL) {
        *out_map = s.map;
    } else {
        kv_result_free(s.map);
    }
    return status;
}

/* ---- leaders ---- */

int cluster_find_leaders(struct ctl *ctl, const char *key, struct status *s,
                         const struct kv_result **out)
{
    struct search found = {.wants_all_leaders = true};
    struct kv_cluster *map;
    struct kv_group *groups;
    int status = search_run(ctl, &found);

    if (status != CTL_OK) {
        return status;
    }
    status = map_take(ctl, &found, out);
    if (status != CTL_OK) {
        return status;
    }
    map = arena_alloc(&ctl->arena, sizeof *map);
    groups =
        arena_alloc(&ctl->arena, ((*out)->cluster->groups_count + 1) * sizeof *groups);
    if (map == NULL || groups == NULL) {
        kv_result_free(*out);
        return ctl_fail(CTL_DATA, "out of memory");
    }
    *map = *(*out)->cluster;
    ctl->view_of = minority_node(&found);
    for (size_t i = 0; i < map->groups_count; i++) {
        uint32_t id = map->groups[i].id;
        const struct kv_group *known = replica_view(&found, id);
        bool is_shown = key == NULL || id == map->slots[kv_slot(kv_str(key))];

        groups[i] = map->groups[i];
        if (known != NULL) {
            groups[i].leader = known->leader;
        }
        /* The leader may exist on the other side of a partition. */
        if (groups[i].leader == 0 && ctl->view_of == 0 && is_shown) {
            ctl->view_of = map->node;
            ctl->view_group = id;
        }
    }
    map->groups = groups;
    *s = (struct status){.map = map, .sharding = kv_result_sharding(*out)};
    return CTL_OK;
}

/* ---- all nodes ---- */

static int by_id(const void *a, const void *b)
{
    const struct node_view *x = a, *y = b;

    return (x->id > y->id) - (x->id < y->id);
}

static int unformed_view(struct ctl *ctl, const struct search *found, struct status *s)
{
    struct kv_cluster *map = arena_zalloc(&ctl->arena, sizeof *map);
    struct kv_node *nodes = arena_zalloc(&ctl->arena, found->count * sizeof *nodes);
    size_t count = 0;

    if (map == NULL || nodes == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    map->id = found->waiting->report->cluster;
    *s = (struct status){.map = map, .views = found->views, .is_unformed = true};
    for (size_t i = 0; i < found->count; i++) {
        if (s->views[i].id != 0 && view_of(s->views, count, s->views[i].id) == NULL) {
            s->views[count++] = s->views[i];
        }
    }
    qsort(s->views, count, sizeof *s->views, by_id);
    for (size_t i = 0; i < count; i++) {
        char host[ADDRESS_HOST_BYTES] = "";
        uint16_t port = 0;

        if (address_parse(kv_bytes_str(s->views[i].address), host, &port) != NULL) {
            host[0] = '\0';
        }
        nodes[i] = (struct kv_node){.id = s->views[i].id,
                                    .host = ctl_text(ctl, "%s", host),
                                    .client_port = port,
                                    .zone = ""};
        s->views[i].node = &nodes[i];
    }
    map->nodes = nodes;
    map->nodes_count = count;
    return CTL_OK;
}

int cluster_find_view(struct ctl *ctl, bool wants_auth, struct status *s,
                      const struct kv_result **out)
{
    struct search found = {.wants_peers = true};
    int status = search_run(ctl, &found);

    kv_result_free(found.map);
    if (status != CTL_OK) {
        return status;
    }
    if (found.waiting != NULL && found.best == NULL) {
        *out = NULL;
        return unformed_view(ctl, &found, s);
    }
    if (wants_auth) {
        return view_auth(ctl, s, out);
    }
    return view_all(ctl, s, out);
}

/* ---- saying whose view it is ---- */

void cluster_find_doubt(struct ctl *ctl, const struct status *s)
{
    const struct node_view *newest = view_newest(s);

    for (size_t i = 0;
         newest->is_minority && !s->is_unformed && i < s->map->nodes_count; i++) {
        if (!s->views[i].is_up) {
            ctl->view_of = newest->id;
        }
    }
    for (size_t i = 0; i < s->groups_count && ctl->view_of == 0; i++) {
        const struct kv_group *g = &s->groups[i];
        size_t responses = 0;

        for (size_t k = 0; k < g->nodes_count; k++) {
            const struct node_view *v = view_node(s, g->nodes[k]);

            if (v != NULL && v->is_up) {
                responses++;
            }
        }
        if (g->leader == 0 && g->nodes_count > 0 && 2 * responses <= g->nodes_count) {
            ctl->view_of = newest->id;
            ctl->view_group = g->id;
        }
    }
}

void cluster_find_json_print(const struct ctl *ctl, json_t *object)
{
    if (ctl->view_of != 0) {
        ctl_json_set(object, "view_of", json_integer(ctl->view_of));
    }
    ctl_json_print(object);
}

void cluster_find_report(struct ctl *ctl, int status)
{
    bool is_refusal = status == CTL_NO || status == CTL_USAGE || status == CTL_REFUSED;
    const char *group = "";

    if (ctl->view_of == 0 || !(is_refusal || (status == CTL_OK && !ctl->is_change))) {
        return;
    }
    if (ctl->view_group != 0) {
        group = ctl_text(ctl, " of group %u", ctl->view_group);
    }
    ctl_say("this is the view of node %u, which may be cut off from the majority%s",
            ctl->view_of, group);
}
