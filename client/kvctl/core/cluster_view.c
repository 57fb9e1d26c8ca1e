/* client/kvctl/core/cluster_view.c - queries all nodes in parallel and merges their
 * status. */
#include "client/kvctl/core/cluster_view.h"

#include <stdio.h>
#include <uv.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "common/io/monotonic.h"
#include "common/util/address.h"

enum {
    IDLE_ROUNDS_MAX = 3, /* Load balancer rounds that reach no new node. */
    RACE_GRACE_MS = 20,  /* For the scheduling of nodes on a fast network. */
};

/* Keeps only the cause, because libkv's whole log line is too long for a table cell. */
static void on_node_log(void *ctx, enum kv_log_level level, const char *line)
{
    struct node_view *view = ctx;
    const char *colon = strstr(line, ": ");

    if (level == KV_LOG_WARN && colon != NULL) {
        view->error = ctl_text(view->ctl, "%s", colon + 2);
    }
}

static const uint32_t *ids_copy(struct node_view *view, const uint32_t *ids,
                                size_t *io_count)
{
    struct kv_bytes copy = {0};

    if (*io_count > 0 &&
        arena_copy(&view->ctl->arena, kv_bytes(ids, *io_count * sizeof *ids), &copy) !=
            0) {
        *io_count = 0;
    }
    return (const uint32_t *)(const void *)copy.data;
}

static void on_node_auth(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct node_view *view = ctx;
    struct kv_bytes copy = {0};

    view->code = r->error;
    view->has_auth = r->door != NULL;
    if (view->has_auth && r->door->authorities_count > 0) {
        size_t bytes = r->door->authorities_count * sizeof *r->door->authorities;

        view->has_auth = arena_copy(&view->ctl->arena,
                                    kv_bytes(r->door->authorities, bytes), &copy) == 0;
    }
    if (view->has_auth) {
        view->auth = *r->door;
        view->auth.authorities = (const struct kv_authority *)(const void *)copy.data;
        view->auth.strangers = ctl_escape(view->ctl, kv_str(r->door->strangers));
    }
    kv_close(client, NULL, NULL);
}

static void on_node_status(struct kv_client *client, const struct kv_result *r,
                           void *ctx)
{
    struct node_view *view = ctx;
    struct arena *arena = &view->ctl->arena;
    size_t count;

    if (view->code != 0) {
        return; /* views_abandon() is freeing the client. */
    }
    view->code = r->error;
    if (r->error != 0) {
        if (view->error == NULL) {
            view->error = ctl_text(view->ctl, "%s", kv_strerror(r->error));
        }
        kv_close(client, NULL, NULL);
        return;
    }
    /* The result is freed when this callback returns, so its arrays are copied. */
    count = r->cluster->groups_count;
    view->groups = arena_zalloc(arena, (count + 1) * sizeof *view->groups);
    for (size_t i = 0; view->groups != NULL && i < count; i++) {
        const struct kv_group *from = &r->cluster->groups[i];
        struct kv_bytes nodes = {0};

        view->groups[i] = *from;
        view->groups[i].nodes = NULL;
        view->groups[i].nodes_count = 0;
        if (from->nodes_count > 0 &&
            arena_copy(arena,
                       kv_bytes(from->nodes, from->nodes_count * sizeof(uint32_t)),
                       &nodes) == 0) {
            view->groups[i].nodes = (const uint32_t *)(const void *)nodes.data;
            view->groups[i].nodes_count = from->nodes_count;
        }
        view->groups_count = i + 1;
    }
    view->is_up = true;
    view->is_minority = view_is_minority(r->cluster);
    view->id = r->cluster->node;
    view->cluster = r->cluster->id;
    view->epoch = r->cluster->epoch;
    view->level = r->cluster->level;
    view->level_max = r->cluster->level_max;
    view->differing = r->cluster->differing;
    view->moving = r->cluster->moving;
    view->joining_count = r->cluster->joining_count;
    view->joining = ids_copy(view, r->cluster->joining, &view->joining_count);
    view->leaving_count = r->cluster->leaving_count;
    view->leaving = ids_copy(view, r->cluster->leaving, &view->leaving_count);
    view->away_count = r->cluster->away_count;
    view->away = ids_copy(view, r->cluster->away, &view->away_count);
    view->readers_count = r->cluster->readers_count;
    view->readers = ids_copy(view, r->cluster->readers, &view->readers_count);
    view->silent_count = r->cluster->silent_count;
    view->silent = ids_copy(view, r->cluster->silent, &view->silent_count);
    view->silent_s = ids_copy(view, r->cluster->silent_s, &view->silent_count);
    view->heal_ms = r->cluster->heal_ms;
    /* With wants_auth, views_ask() sends a second request through this client. */
    if (!view->wants_auth) {
        kv_close(client, NULL, NULL);
    }
}

const char *view_address(struct ctl *ctl, const struct kv_node *node)
{
    char address[ADDRESS_TEXT_BYTES];

    return ctl_text(ctl, "%s", address_print(node->host, node->client_port, address));
}

/* Starts a status request to the view's address. */
static void view_ask(struct node_view *view, uv_loop_t *loop, uint32_t deadline_ms)
{
    struct kv_options options;
    int rc;

    view->reached_at = view->address;
    ctl_options(view->ctl, view->address, &options);
    options.loop = loop;
    options.deadline_ms = deadline_ms;
    options.connect_ms = options.deadline_ms;
    options.connect_rounds = 1;
    options.routing = KV_ROUTE_ENDPOINTS;
    options.log = on_node_log;
    options.log_ctx = view;
    rc = kv_new(&options, &view->client);
    if (rc == 0) {
        rc = kv_start(view->client, kv_status(), on_node_status, view);
    }
    if (rc != 0) {
        view->code = rc;
        view->error = kv_strerror(rc);
        kv_free(view->client);
    }
}

static bool views_wait(const struct node_view *views, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (!views[i].is_up && views[i].code == 0) {
            return true;
        }
    }
    return false;
}

static void auth_status_request(struct node_view *views, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct node_view *v = &views[i];

        if (v->is_up && kv_start(v->client, kv_auth_status(), on_node_auth, v) != 0) {
            kv_close(v->client, NULL, NULL);
        }
    }
}

/* Sends a request to the view's node alone. Returns NULL if out of memory. */
static const struct kv_result *view_call(const struct node_view *v,
                                         struct kv_request request)
{
    const struct kv_result *r;
    struct kv_options options;
    struct kv_client *client;

    ctl_options(v->ctl, v->reached_at, &options);
    options.deadline_ms = options.connect_ms = ctl_node_ms(v->ctl);
    options.connect_rounds = 1;
    options.routing = KV_ROUTE_ENDPOINTS;
    if (kv_new(&options, &client) != 0) {
        return NULL;
    }
    r = kv_wait(client, request);
    kv_free(client);
    return r;
}

const struct kv_result *view_diagnostics(const struct node_view *v, bool is_alone)
{
    struct kv_request request = kv_diagnostics();

    request.no_forward = is_alone;
    return view_call(v, request);
}

/* Asks a node without a cluster map for its reason. */
static void waiting_ask(struct node_view *v)
{
    static const struct diag_report none;
    const struct kv_result *r = view_diagnostics(v, true);
    struct diag_report *report = arena_zalloc(&v->ctl->arena, sizeof *report);
    const struct diag_node *own = NULL;

    v->report = &none;
    if (report != NULL && r != NULL && r->error == 0 &&
        diag_decode(kv_bytes(r->value.data, r->value.len), &v->ctl->arena, report) ==
            0) {
        v->report = report;
        own = diag_node_find(report, v->id);
    }
    kv_result_free(r);
    if (own != NULL && diag_is_waiting(&own->diag)) {
        v->waiting = own->diag.waiting;
    } else {
        v->waiting =
            ctl_text(v->ctl,
                     "for its cluster; see its log; if the cluster has lost its disk: "
                     "kvctl node replace %u",
                     v->id);
    }
}

/* Marks the node as down if the response came from a different node or cluster. */
static void view_verify(struct node_view *view, uint64_t cluster)
{
    if (view->is_up && (view->id != view->node->id || view->cluster != cluster)) {
        view->is_up = view->has_auth = false;
        view->groups_count = 0;
        view->is_empty = view->id == view->node->id && view->epoch == 0;
        if (view->is_empty) {
            view->error = ctl_text(
                view->ctl, "empty disk (mounted?): kvctl node replace %u", view->id);
        } else {
            view->error = "another node responds at this address";
        }
    }
}

/* Prefers a response through an endpoint, because from this machine the advertised
 * addresses may be unreachable or belong to another cluster. Returns true if the node
 * had not responded at its advertised address. */
static bool endpoint_view_take(struct status *s, const struct node_view *endpoint)
{
    for (size_t i = 0; endpoint->is_up && i < s->map->nodes_count; i++) {
        struct node_view *view = &s->views[i], before = *view;

        if (endpoint->id == view->node->id && endpoint->cluster == s->map->id) {
            *view = *endpoint;
            view->node = before.node;
            view->address = before.address;
            view->is_endpoint = true;
            return !before.is_up;
        }
    }
    return false;
}

static int loop_new(uv_loop_t **out)
{
    uv_loop_t *loop = kv_mem_zalloc(sizeof *loop);
    int rc = UV_ENOMEM;

    if (loop != NULL) {
        rc = uv_loop_init(loop);
    }
    if (rc != 0) {
        kv_mem_free(loop);
        return ctl_fail(CTL_DATA, "cannot create an event loop: %s", uv_strerror(rc));
    }
    *out = loop;
    return CTL_OK;
}

/* Waits for the requests in flight first. */
static void loop_free(uv_loop_t *loop)
{
    ctl_loop_drain(loop);
    (void)uv_loop_close(loop);
    kv_mem_free(loop);
}

static void reasons_ask(struct node_view *views, size_t count)
{
    for (struct node_view *v = views; v < views + count; v++) {
        /* A command that polls, and so has retry_until, prints no reasons. */
        if (v->is_up && v->epoch == 0 && v->ctl->retry_until == 0) {
            waiting_ask(v);
        }
    }
}

/* Queries the addresses of both arrays in parallel. */
static int views_ask(struct node_view *views, size_t count, struct node_view *endpoints,
                     size_t endpoints_count, bool wants_auth)
{
    uv_loop_t *loop = NULL;
    int status = loop_new(&loop);

    if (status != CTL_OK) {
        return status;
    }
    for (size_t i = 0; i < count + endpoints_count; i++) {
        struct node_view *view = i < count ? &views[i] : &endpoints[i - count];

        view->wants_auth = wants_auth;
        view_ask(view, loop, ctl_node_ms(view->ctl));
    }
    /* Requested last, so that the authentication status is as recent as possible. */
    if (wants_auth) {
        while (views_wait(views, count) || views_wait(endpoints, endpoints_count)) {
            (void)uv_run(loop, UV_RUN_ONCE);
        }
        auth_status_request(views, count);
        auth_status_request(endpoints, endpoints_count);
    }
    loop_free(loop);
    reasons_ask(views, count);
    reasons_ask(endpoints, endpoints_count);
    return CTL_OK;
}

/* ---- racing ---- */

static void on_race_timer(uv_timer_t *timer)
{
    uv_stop(timer->loop);
}

/* Returns for how long after its start a race goes on, given the responses so far. */
static uint64_t race_limit_ms(const struct node_view *views, size_t count,
                              view_test *wins, const void *ctx, uint64_t took_ms)
{
    struct ctl *ctl = views[0].ctl;
    uint64_t limit_ms = UINT32_MAX;

    for (size_t i = 0; i < count; i++) {
        if (!views[i].is_up) {
            continue;
        }
        if (ctl->reach_ms == 0) {
            ctl->reach_ms = (uint32_t)took_ms;
        }
        limit_ms = ctl_node_ms(ctl);
        if (wins(&views[i], ctx)) {
            /* Nodes that are about equally near take part, so that the user's order
             * counts and the client has others to fail over to. */
            return KV_MIN(limit_ms, took_ms + took_ms / 2 + RACE_GRACE_MS);
        }
    }
    return limit_ms;
}

static void views_abandon(struct node_view *views, size_t count)
{
    for (struct node_view *v = views; v < views + count; v++) {
        if (views_wait(v, 1)) {
            v->code = KV_ERR_TIMEOUT;
            v->error = "no response in time";
            kv_free(v->client);
        }
    }
}

int view_race(struct node_view *views, size_t count, view_test *wins, const void *ctx)
{
    uint64_t began_ms = monotonic_ms(), took_ms = 0, limit_ms = UINT32_MAX;
    uv_loop_t *loop = NULL;
    uv_timer_t timer;
    int status = loop_new(&loop);

    if (status != CTL_OK) {
        return status;
    }
    (void)uv_timer_init(loop, &timer);
    for (size_t i = 0; i < count; i++) {
        view_ask(&views[i], loop, ctl_left_ms(views[i].ctl) / 4 * 3 + 1);
    }
    while (views_wait(views, count) && took_ms < limit_ms) {
        (void)uv_timer_start(&timer, on_race_timer, limit_ms - took_ms, 0);
        (void)uv_run(loop, UV_RUN_ONCE);
        took_ms = monotonic_ms() - began_ms;
        limit_ms =
            KV_MIN(limit_ms, race_limit_ms(views, count, wins, ctx, took_ms + 1));
    }
    views_abandon(views, count);
    uv_close((uv_handle_t *)&timer, NULL);
    loop_free(loop);
    reasons_ask(views, count);
    return CTL_OK;
}

/* ---- who is cut off ---- */

bool view_is_minority(const struct kv_cluster *c)
{
    /* A node reports being cut off only after a delay. */
    return c->is_cut_off || view_leaders_count(c->groups, c->groups_count) == 0;
}

size_t view_leaders_count(const struct kv_group *groups, size_t count)
{
    size_t known = 0;

    for (size_t i = 0; i < count; i++) {
        if (groups[i].leader != 0) {
            known++;
        }
    }
    return known;
}

bool view_is_in_majority(const struct node_view *v)
{
    return v->is_up && !v->is_minority;
}

static bool finds_silent(const struct node_view *v, uint32_t node)
{
    for (size_t i = 0; i < v->silent_count; i++) {
        if (v->silent[i] == node) {
            return true;
        }
    }
    return false;
}

bool view_is_cut_off(const struct status *s, const struct node_view *v)
{
    const struct node_view *newest = view_newest(s);

    /* During an election, a connected node knows no leader either. */
    return !view_is_in_majority(v) && view_is_in_majority(newest) &&
           finds_silent(newest, v->node->id);
}

/* ---- all nodes ---- */

bool view_is_running(const struct status *s, uint32_t node)
{
    const struct node_view *v = view_node(s, node);

    if (v == NULL || v->is_up) {
        return v != NULL && !view_is_cut_off(s, v);
    }
    return s->is_indirect && !v->is_empty && !finds_silent(view_newest(s), node);
}

static bool misses_a_node(const struct status *s)
{
    for (size_t i = 0; i < s->map->nodes_count; i++) {
        if (!s->views[i].is_up && view_is_running(s, s->views[i].node->id)) {
            return true;
        }
    }
    return false;
}

/* Connects repeatedly to an endpoint that may be a load balancer. */
static int balancer_ask(struct ctl *ctl, struct status *s, const char *address,
                        bool wants_auth)
{
    size_t count = KV_MIN(s->map->nodes_count, (size_t)CTL_ENDPOINTS_MAX);
    struct node_view endpoints[CTL_ENDPOINTS_MAX];
    int status = CTL_OK;

    for (uint32_t idle = 0; status == CTL_OK && idle < IDLE_ROUNDS_MAX &&
                            misses_a_node(s) && ctl_left_ms(ctl) > 1;) {
        for (size_t i = 0; i < count; i++) {
            endpoints[i] = (struct node_view){.ctl = ctl, .address = address};
        }
        status = views_ask(NULL, 0, endpoints, count, wants_auth);
        idle++;
        for (size_t i = 0; i < count; i++) {
            if (endpoint_view_take(s, &endpoints[i])) {
                idle = 0;
            }
        }
    }
    return status;
}

/* Queries every node of the map and every endpoint in parallel. */
static int ask_nodes(struct ctl *ctl, struct status *s, bool wants_auth)
{
    struct kv_bytes list = kv_bytes_str(ctl->endpoints);
    struct node_view endpoints[CTL_ENDPOINTS_MAX];
    bool is_indirect[CTL_ENDPOINTS_MAX];
    struct kv_bytes item;
    size_t endpoints_count = 0;
    int status;

    for (size_t i = 0; i < s->map->nodes_count; i++) {
        s->views[i] =
            (struct node_view){.ctl = ctl,
                               .node = &s->map->nodes[i],
                               .address = view_address(ctl, &s->map->nodes[i])};
    }
    while (endpoints_count < CTL_ENDPOINTS_MAX && address_next(&list, &item)) {
        endpoints[endpoints_count++] = (struct node_view){
            .ctl = ctl,
            .address = ctl_text(ctl, "%.*s", (int)item.len, (const char *)item.data)};
    }
    status = views_ask(s->views, s->map->nodes_count, endpoints, endpoints_count,
                       wants_auth);
    for (size_t i = 0; i < s->map->nodes_count; i++) {
        view_verify(&s->views[i], s->map->id);
    }
    s->is_indirect = false;
    s->waiting_count = 0;
    s->foreign = NULL;
    for (size_t i = 0; i < endpoints_count; i++) {
        if (endpoints[i].waiting != NULL) {
            s->waiting[s->waiting_count++] =
                (struct waiting_node){endpoints[i].id, endpoints[i].waiting};
        }
        if (endpoints[i].is_up && endpoints[i].epoch != 0 &&
            endpoints[i].cluster != s->map->id) {
            s->foreign = endpoints[i].address;
        }
        is_indirect[i] = endpoint_view_take(s, &endpoints[i]);
        s->is_indirect = s->is_indirect || is_indirect[i];
    }
    /* An endpoint that has reached an otherwise unreachable node may be a load
     * balancer, which can reach the other nodes too. */
    for (size_t i = 0; status == CTL_OK && i < endpoints_count; i++) {
        if (is_indirect[i]) {
            status = balancer_ask(ctl, s, endpoints[i].address, wants_auth);
        }
    }
    return status;
}

/* ---- merging ---- */

/* Returns true if `node`'s view of a group should replace `have`. The higher term wins,
 * and within a term the leader's own view. */
static bool is_better(const struct kv_group *view, uint32_t node,
                      const struct kv_group *have, bool have_is_leaders)
{
    bool is_leaders = view->leader == node && node != 0;

    if (view->term != have->term) {
        return view->term > have->term;
    }
    return is_leaders && !have_is_leaders;
}

static void merge_group(struct status *s, bool *is_leaders, const struct kv_group *view,
                        uint32_t node)
{
    size_t i = 0;

    while (i < s->groups_count && s->groups[i].id != view->id) {
        i++;
    }
    if (i == s->groups_count) {
        if (i == s->groups_max) {
            return;
        }
        s->groups_count++;
        s->groups[i] = *view;
        is_leaders[i] = view->leader == node;
    } else if (is_better(view, node, &s->groups[i], is_leaders[i])) {
        s->groups[i] = *view;
        is_leaders[i] = view->leader == node;
    }
}

static int by_id(const void *a, const void *b)
{
    const struct kv_group *x = a;
    const struct kv_group *y = b;

    return (x->id > y->id) - (x->id < y->id);
}

/* A node with an older map may still report a group that was removed. */
static bool is_retired(const struct status *s, uint32_t id)
{
    return s->sharding != NULL && id != 0 && id <= s->sharding->last_group &&
           view_group(s->map->groups, s->map->groups_count, id) == NULL;
}

static void merge_node(struct status *s, bool *is_leaders, const struct node_view *v)
{
    for (size_t i = 0; i < v->groups_count; i++) {
        if (!is_retired(s, v->groups[i].id)) {
            merge_group(s, is_leaders, &v->groups[i], v->node->id);
        }
    }
}

/* Fills s->groups with the best view of each group. */
static int merge(struct ctl *ctl, struct status *s)
{
    bool *is_leaders;

    for (size_t i = 0; i < s->map->nodes_count; i++) {
        s->groups_max += s->views[i].groups_count;
    }
    s->groups = arena_zalloc(&ctl->arena, (s->groups_max + 1) * sizeof *s->groups);
    is_leaders = arena_zalloc(&ctl->arena, s->groups_max + 1);
    if (s->groups == NULL || is_leaders == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    /* The first of equal views stays, and a cut-off node keeps its term. */
    for (size_t i = 0; i < s->map->nodes_count; i++) {
        if (view_is_in_majority(&s->views[i])) {
            merge_node(s, is_leaders, &s->views[i]);
        }
    }
    for (size_t i = 0; i < s->map->nodes_count; i++) {
        if (!view_is_in_majority(&s->views[i])) {
            merge_node(s, is_leaders, &s->views[i]);
        }
    }
    qsort(s->groups, s->groups_count, sizeof *s->groups, by_id);
    return CTL_OK;
}

bool view_has(const struct kv_group *g, uint32_t node)
{
    for (size_t i = 0; i < g->nodes_count; i++) {
        if (g->nodes[i] == node) {
            return true;
        }
    }
    return false;
}

const struct kv_group *view_group(const struct kv_group *groups, size_t count,
                                  uint32_t id)
{
    for (size_t i = 0; i < count; i++) {
        if (groups[i].id == id) {
            return &groups[i];
        }
    }
    return NULL;
}

static int view_of_map(struct ctl *ctl, struct status *s, bool wants_auth,
                       const struct kv_result *map)
{
    int status;

    *s = (struct status){.map = map->cluster, .sharding = kv_result_sharding(map)};
    s->views = arena_zalloc(&ctl->arena, (s->map->nodes_count + 1) * sizeof *s->views);
    if (s->views == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    status = ask_nodes(ctl, s, wants_auth);
    if (status != CTL_OK) {
        return status;
    }
    return merge(ctl, s);
}

/* Returns a newer map than s->map if that came from a node that has missed a change,
 * or NULL. */
static const struct kv_result *newer_map_ask(const struct status *s)
{
    const struct node_view *newest = view_newest(s);
    const struct kv_result *r;

    if (!newest->is_up || newest->epoch <= s->map->epoch) {
        return NULL;
    }
    r = view_call(newest, kv_map());
    if (r != NULL && r->error == 0 && r->cluster->id == s->map->id &&
        r->cluster->epoch > s->map->epoch) {
        return r;
    }
    kv_result_free(r);
    return NULL;
}

static int view_collect(struct ctl *ctl, struct status *s, bool wants_auth,
                        const struct kv_result **out)
{
    const struct kv_result *newer = NULL;
    int status = ctl_call(ctl, kv_map(), out);

    if (status != CTL_OK) {
        return status;
    }
    status = view_of_map(ctl, s, wants_auth, *out);
    if (status == CTL_OK) {
        newer = newer_map_ask(s);
    }
    if (newer != NULL) {
        kv_result_free(*out);
        *out = newer;
        status = view_of_map(ctl, s, wants_auth, newer);
    }
    if (status != CTL_OK) {
        kv_result_free(*out);
    }
    return status;
}

int view_all(struct ctl *ctl, struct status *s, const struct kv_result **out)
{
    return view_collect(ctl, s, false, out);
}

int view_auth(struct ctl *ctl, struct status *s, const struct kv_result **out)
{
    return view_collect(ctl, s, true, out);
}

int view_auth_again(struct ctl *ctl, struct status *s)
{
    return ask_nodes(ctl, s, true);
}

/* True if `a` has a newer map than `b`, or the same map and a better reason to trust
 * it. `b` may be NULL. */
static bool is_newer(const struct node_view *a, const struct node_view *b)
{
    if (b == NULL || !a->is_up || !b->is_up) {
        return a->is_up;
    }
    if (a->epoch != b->epoch) {
        return a->epoch > b->epoch;
    }
    return view_is_in_majority(a) && !view_is_in_majority(b);
}

const struct kv_result *view_moves(struct status *s)
{
    const struct node_view *asked = NULL;
    const struct kv_result *r;

    for (const struct node_view *v = s->views; v < s->views + s->map->nodes_count;
         v++) {
        if ((v->moving > 0 || view_has_job(s->sharding)) && !view_is_cut_off(s, v) &&
            is_newer(v, asked)) {
            asked = v;
        }
    }
    if (asked == NULL) {
        return NULL;
    }
    r = view_call(asked, kv_moves());
    if (r != NULL) {
        s->moves = r->moves;
        s->moves_count = r->moves_count;
        s->job = kv_result_job(r);
    }
    return r;
}

const struct node_view *view_newest(const struct status *s)
{
    const struct node_view *newest = &s->views[0]; /* The map is never empty. */

    for (size_t i = 0; i < s->map->nodes_count; i++) {
        if (is_newer(&s->views[i], newest)) {
            newest = &s->views[i];
        }
    }
    return newest;
}

const struct node_view *view_node(const struct status *s, uint32_t node)
{
    for (size_t i = 0; i < s->map->nodes_count; i++) {
        if (s->views[i].node->id == node) {
            return &s->views[i];
        }
    }
    return NULL;
}

const char *view_job_left(struct ctl *ctl, const struct kv_sharding *sharding)
{
    if (sharding->moves_left == 0) {
        return "no slots left to move, finishing";
    }
    return ctl_text(ctl, "%u move%s (%u slots) to go", sharding->moves_left,
                    sharding->moves_left == 1 ? "" : "s", sharding->slots_left);
}
