/* client/kvctl/core/cluster_find.c - searches for nodes that have a cluster map. */
#include "client/kvctl/core/cluster_find.h"

#include <stdlib.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/out.h"
#include "common/util/address.h"

enum {
    PROBE_MS = 250, /* libkv repeats a refused request until its deadline. */
    VIEWS_MAX = CTL_ENDPOINTS_MAX + KV_NODES_MAX,
};

struct search {
    struct node_view *views; /* The endpoints, then the peers of `waiting`. */
    size_t count;
    const struct node_view *waiting; /* The first endpoint without a map, or NULL. */
    const char *members;             /* The addresses of nodes with a map, or "". */
};

/* Queries the views from `first` on. */
static int search_ask(struct ctl *ctl, struct search *s, size_t first)
{
    int status = view_each(s->views + first, s->count - first);
    size_t members_count = 0;

    for (const struct node_view *v = s->views + first; v < s->views + s->count; v++) {
        if (v->waiting != NULL) {
            s->waiting = s->waiting != NULL ? s->waiting : v;
        } else if (v->is_up && members_count++ < CTL_ENDPOINTS_MAX) {
            s->members = ctl_text(ctl, "%s%s%s", s->members,
                                  members_count > 1 ? "," : "", v->address);
        }
    }
    return status;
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
    return search_ask(ctl, s, first);
}

/* ctl->endpoints stays as it is, so that views include the waiting nodes. */
static int client_reopen(struct ctl *ctl, const char *hosts)
{
    const char *endpoints = ctl->endpoints;
    int status;

    kv_free(ctl->client);
    ctl->client = NULL;
    ctl->endpoints = hosts;
    status = ctl_open(ctl);
    ctl->endpoints = endpoints;
    return status;
}

/* Sets *out_is_done if an endpoint promptly returns a map or a final error. */
static int probe(struct ctl *ctl, bool *out_is_done)
{
    struct kv_request request = kv_map();
    const struct kv_result *r;
    int status = ctl->client == NULL ? ctl_open(ctl) : CTL_OK;

    if (status != CTL_OK) {
        return status;
    }
    request.deadline_ms = KV_MIN(ctl_left_ms(ctl) / 4 + 1, (uint32_t)PROBE_MS);
    r = kv_wait(ctl->client, request);
    *out_is_done =
        r->error == 0 ? r->cluster->epoch != 0 : ctl_error_is_final(r->error);
    status = r->error == KV_ERR_DENIED ? ctl_result_fail(ctl, r) : CTL_OK;
    kv_result_free(r);
    return status;
}

static int search_run(struct ctl *ctl, bool is_change, struct search *s)
{
    struct kv_bytes list, item;
    bool is_done = false;
    int status = probe(ctl, &is_done);

    *s = (struct search){.members = ""};
    if (status != CTL_OK || is_done) {
        return status;
    }
    s->views = arena_zalloc(&ctl->arena, VIEWS_MAX * sizeof *s->views);
    if (s->views == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    list = kv_bytes_str(ctl->endpoints);
    while (s->count < CTL_ENDPOINTS_MAX && address_next(&list, &item)) {
        s->views[s->count++] = (struct node_view){
            .ctl = ctl,
            .address = ctl_text(ctl, "%.*s", (int)item.len, (const char *)item.data)};
    }
    status = search_ask(ctl, s, 0);
    if (status == CTL_OK && s->waiting != NULL && s->members[0] == '\0' &&
        (!is_change || s->waiting->report->awaits_admission)) {
        status = peers_ask(ctl, s);
        if (s->members[0] != '\0') {
            ctl_say("node %u is waiting for its cluster; using %s", s->waiting->id,
                    s->members);
        }
    }
    if (status != CTL_OK || s->members[0] == '\0') {
        return status; /* If no node responds, the caller's request reports why. */
    }
    return client_reopen(ctl, s->members);
}

int cluster_find_for_change(struct ctl *ctl)
{
    struct search s;
    int status = search_run(ctl, true, &s);

    /* A node that has a cluster id is about to receive its map. */
    if (status == CTL_OK && s.waiting != NULL && s.members[0] == '\0' &&
        s.waiting->report->cluster == 0) {
        return ctl_fail(CTL_REFUSED,
                        "node %u is not in a cluster yet; run this command on a node "
                        "that is, or see: kvctl check",
                        s.waiting->id);
    }
    return status;
}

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
    struct search found;
    int status = search_run(ctl, false, &found);

    if (status != CTL_OK) {
        return status;
    }
    if (found.waiting != NULL && found.members[0] == '\0') {
        *out = NULL;
        return unformed_view(ctl, &found, s);
    }
    return wants_auth ? view_auth(ctl, s, out) : view_all(ctl, s, out);
}
