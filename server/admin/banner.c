/* server/admin/banner.c - the start-up block and the status line. */
#include "server/admin/banner.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

#include "server/admin/readiness.h"
#include "server/group/group.h"
#include "server/node_parts.h"

void banner_state_get(const struct node *n, struct banner_state *out)
{
    struct readiness readiness;

    *out = (struct banner_state){.nodes = n->map_known ? n->map.nodes_count : 0,
                                 .groups = node_data_groups_count(n)};
    for (group_id id = 0; id < n->groups_cap; id++) {
        if (id != NODE_META_GROUP && n->groups[id] != NULL) {
            out->hosted++;
            out->led += group_is_leader(n->groups[id]);
        }
    }
    out->ready = readiness_get(n, &readiness);
    (void)snprintf(out->awaited, sizeof out->awaited, "%s",
                   readiness_awaited(&readiness));
}

void banner_status(const struct node *n, const struct banner_state *s, char *out,
                   size_t size)
{
    if (s->ready) {
        snprintf(out, size,
                 "node=%u ready: leads %u of %u groups, hosts %u; cluster=%016llx",
                 n->config.id, s->led, s->groups, s->hosted,
                 (unsigned long long)n->identity.cluster);
    } else {
        snprintf(out, size, "node=%u waiting: %s", n->config.id, s->awaited);
    }
}

/* The line on --tls, or "". */
static void tls_line(const struct config *c, const struct node *n, char *out,
                     size_t size)
{
    char uri[TLS_URI_BYTES], day[16] = "?";
    struct env_tls tls;
    time_t until;
    struct tm tm;

    out[0] = '\0';
    if (c->tls_dir[0] == '\0' || !n->env->ops->tls(n->env, &tls)) {
        return;
    }
    until = (time_t)(tls.own.until_ms / 1000);
    if (gmtime_r(&until, &tm) != NULL) {
        (void)strftime(day, sizeof day, "%Y-%m-%d", &tm);
    }
    tls_name_print(&tls.own, uri);
    snprintf(out, size, "  tls       %s: %s, expires %s\n", c->tls_dir, uri, day);
}

/* Until the node has a cluster map, only the settings for a new cluster are known. */
static void groups_line(const struct node *n, char *out, size_t size)
{
    if (n->map_known && n->map.copies != 0) {
        snprintf(out, size, "%u, %u replicas each", n->map.groups_count, n->map.copies);
    } else if (!n->config.auto_replicas) {
        snprintf(out, size, "%u, %u replicas each", n->config.groups,
                 n->config.replicas);
    } else if (n->identity.cluster == 0 && n->config.join == 0) {
        snprintf(out, size, "%u, %u replicas each if the cluster is new",
                 n->config.groups, map_copies_default(n->config.nodes_count));
    } else {
        snprintf(out, size, "as in the cluster map; see: kvctl ring");
    }
}

size_t banner_start(const struct config *c, const struct node *n, char *out,
                    size_t size)
{
    struct banner_state s;
    char cluster[64] = "not bootstrapped yet";
    char of[16] = ""; /* The flags name all nodes only in a new cluster. */
    char groups[64];
    char status[256];
    char listen[ADDRESS_TEXT_BYTES];
    char peer[ADDRESS_TEXT_BYTES];
    char http[ADDRESS_TEXT_BYTES];
    char tls[CONFIG_PATH_BYTES + TLS_URI_BYTES + 48];
    int len;

    tls_line(c, n, tls, sizeof tls);
    groups_line(n, groups, sizeof groups);
    banner_state_get(n, &s);
    banner_status(n, &s, status, sizeof status);
    if (n->identity.cluster != 0) {
        snprintf(cluster, sizeof cluster, "%016llx",
                 (unsigned long long)n->identity.cluster);
    }
    if (n->map_known || (n->config.join == 0 && n->identity.cluster == 0)) {
        snprintf(of, sizeof of, " of %u",
                 n->map_known ? s.nodes : n->config.nodes_count);
    }
    len =
        snprintf(out, size,
                 "kvd " KV_VERSION_STRING "\n"
                 "  node      %u%s%s%s\n"
                 "  data      %s (start %llu)\n"
                 "  clients   %s\n"
                 "  peers     %s\n"
                 "  http      %s://%s/readyz?verbose\n%s"
                 "  cluster   %s\n"
                 "  groups    %s\n"
                 "  %s%s\n",
                 n->config.id, of, c->node.zone[0] != '\0' ? ", zone " : "",
                 c->node.zone, c->data_dir, (unsigned long long)n->identity.boots,
                 address_print(c->listen.host, c->listen.port, listen),
                 address_print(c->peer.host, c->peer.port, peer),
                 tls[0] != '\0' ? "https" : "http",
                 address_print(c->http.host, c->http.port, http), tls, cluster, groups,
                 !c->insecure     ? ""
                 : tls[0] != '\0' ? "INSECURE: TLS and authentication are optional; "
                                  : "INSECURE: no TLS, no authentication; ",
                 status);
    KV_ASSERT(len > 0);
    return KV_MIN((size_t)len, size - 1);
}
