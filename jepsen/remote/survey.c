/* jepsen/remote/survey.c - examines an existing cluster before a run; see survey.h. */
#include "jepsen/remote/survey.h"

#include <stdio.h>
#include <uv.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"

enum {
    SURVEY_DEADLINE_MS = 10000,
    SURVEY_CONNECT_MS = 3000,
    SURVEY_CONNECT_ROUNDS = 2,
    SURVEY_LEADER_POLLS = 50,      /* OBSERVED_POLL_MS apart. */
    SURVEY_WATCH_GROUPS_MAX = 160, /* Their position fits into WORKLOAD_POS_BYTES. */
};

struct kv_client *survey_client_new(struct login *login, const char *hosts)
{
    struct kv_client *client = NULL;
    struct kv_options options;

    kv_options_init(&options);
    options.endpoints = hosts;
    options.deadline_ms = SURVEY_DEADLINE_MS;
    options.connect_ms = SURVEY_CONNECT_MS;
    options.connect_rounds = SURVEY_CONNECT_ROUNDS;
    options.routing = KV_ROUTE_ENDPOINTS;
    login_apply(login, &options);
    if (kv_new(&options, &client) != 0) {
        return NULL;
    }
    return client;
}

/* Returns the result, which the caller must free, or NULL after an error. */
static const struct kv_result *ask(struct login *login, const char *host,
                                   struct kv_request request, char *error)
{
    struct kv_client *client = survey_client_new(login, host);
    const struct kv_result *r = NULL;

    if (client != NULL) {
        r = kv_wait(client, request);
    }
    kv_free(client);
    if (r != NULL && r->error == 0) {
        return r;
    }
    snprintf(error, SURVEY_ERROR_BYTES,
             "every endpoint must answer before a run, but "
             "%.255s failed: %.400s",
             host, r != NULL ? r->text : "out of memory");
    kv_result_free(r);
    return NULL;
}

/* As ask(), but waits until the node knows the leaders of its groups. */
static const struct kv_result *status_ask(struct login *login, const char *host,
                                          char *error)
{
    for (uint32_t i = 0; i < SURVEY_LEADER_POLLS; i++) {
        const struct kv_result *r = ask(login, host, kv_status(), error);

        if (r == NULL || observed_state_of(r->cluster) == OBSERVED_SERVING) {
            return r;
        }
        kv_result_free(r);
        uv_sleep(OBSERVED_POLL_MS);
    }
    snprintf(error, SURVEY_ERROR_BYTES,
             "%.255s has a group without a leader before the run; heal any earlier "
             "fault, and see: kvctl status",
             host);
    return NULL;
}

static bool has_replica(const struct kv_cluster *status, uint32_t group)
{
    for (size_t i = 0; i < status->groups_count; i++) {
        if (status->groups[i].id == group) {
            return status->groups[i].applied != 0;
        }
    }
    return false;
}

static int node_take(const char *host, const struct kv_cluster *status,
                     const struct kv_cluster *map, struct observed *o, struct survey *s,
                     char *error)
{
    if (status->id != map->id) {
        snprintf(
            error, SURVEY_ERROR_BYTES,
            "%.255s and %.255s belong to different clusters; list the nodes of one",
            o->nodes[0].endpoint != NULL ? o->nodes[0].endpoint : host, host);
        return KV_EIO;
    }
    for (uint32_t i = 0; i < o->nodes_count; i++) {
        if (o->nodes[i].id == status->node) {
            snprintf(error, SURVEY_ERROR_BYTES,
                     "%.255s and %.255s are both node %u; list each node once",
                     o->nodes[i].endpoint, host, status->node);
            return KV_EIO;
        }
    }
    if (status->differing > 0) {
        snprintf(error, SURVEY_ERROR_BYTES,
                 "node %u already reports diverged replicas; see: kvctl check",
                 status->node);
        return KV_EIO;
    }
    for (size_t i = 0; i < map->groups_count; i++) {
        if (map->groups[i].slots_count > 0 && !has_replica(status, map->groups[i].id)) {
            s->partial = status->node;
        }
    }
    s->level = KV_MIN(s->level, status->level);
    o->nodes[o->nodes_count++] =
        (struct observed_node){.id = status->node, .endpoint = host};
    return 0;
}

int survey_take(struct login *login, struct observed *observed, struct survey *out,
                char out_error[SURVEY_ERROR_BYTES])
{
    const struct kv_result *map = ask(login, login_host(login, 0), kv_map(), out_error);
    struct survey s = {.level = UINT32_MAX};
    const char *host;
    int rc = 0;

    if (map == NULL) {
        return KV_EIO;
    }
    s.nodes = (uint32_t)map->cluster->nodes_count;
    for (size_t i = 0; i < map->cluster->groups_count; i++) {
        if (map->cluster->groups[i].slots_count > 0) {
            s.groups++;
        }
    }
    for (uint32_t i = 0; rc == 0 && (host = login_host(login, i)) != NULL; i++) {
        const struct kv_result *r = status_ask(login, host, out_error);

        if (r == NULL) {
            rc = KV_EIO;
            break;
        }
        rc = node_take(host, r->cluster, map->cluster, observed, &s, out_error);
        kv_result_free(r);
    }
    kv_result_free(map);
    if (rc == 0) {
        *out = s;
    }
    return rc;
}

int survey_admit(const struct survey *s, const struct workload *w,
                 char out_error[SURVEY_ERROR_BYTES])
{
    if (s->level != 0 && s->level < LEVEL_MIN) {
        snprintf(out_error, SURVEY_ERROR_BYTES,
                 "the checks need feature level %d, and the cluster has %u; run: kvctl "
                 "cluster upgrade",
                 LEVEL_MIN, s->level);
    } else if (w->spans_groups && s->groups < 2) {
        snprintf(out_error, SURVEY_ERROR_BYTES,
                 "the workload %s needs two groups, and the cluster has one; use the "
                 "workload txn or bank",
                 w->name);
    } else if (w->watch != NULL && w->speaks_http &&
               s->groups > SURVEY_WATCH_GROUPS_MAX) {
        snprintf(out_error, SURVEY_ERROR_BYTES,
                 "the workload %s supports %d groups, and the cluster has %u; use "
                 "another workload",
                 w->name, SURVEY_WATCH_GROUPS_MAX, s->groups);
    } else if (w == &workload_watch && s->partial != 0) {
        snprintf(
            out_error, SURVEY_ERROR_BYTES,
            "the workload watch needs every group on every node, and node %u lacks "
            "one; use the workload watch-ring",
            s->partial);
    } else {
        return 0;
    }
    return KV_EINVAL;
}
