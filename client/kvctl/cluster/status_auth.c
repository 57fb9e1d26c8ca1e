/* client/kvctl/cluster/status_auth.c - the TLS and authentication parts of `status`. */
#include "client/kvctl/cluster/status_auth.h"

#include <stdio.h>

#include "client/kvctl/core/cluster_view.h"
#include "client/kvctl/core/context.h"
#include "client/kvctl/core/out.h"
#include "common/tls/make.h"

/* The context's certificate, with the earliest expiry of its intermediate CAs; all
 * zeroes if it has none. */
static struct tls_name own_certificate(const struct ctl *ctl)
{
    struct tls_name name = {0};
    char why[TLS_WHY_BYTES];
    struct tls_context *c;

    if (ctl->tls_dir != NULL &&
        tls_context_new(&(struct tls_source){.dir = ctl->tls_dir}, &c, why) == 0) {
        name = tls_context_info(c)->own;
        tls_context_free(c);
    }
    return name;
}

void auth_head_print(struct ctl *ctl)
{
    const char *user = ctl_escape(ctl, kv_str(kv_user(ctl->client)));
    uint64_t until_ms = own_certificate(ctl).until_ms;

    if (ctl->context != NULL) {
        printf("context %s%s", ctl_escape(ctl, kv_str(ctl->context)),
               user[0] != '\0' ? ", " : "\n\n");
    }
    if (user[0] != '\0') {
        printf("as %s", user);
        if (until_ms != 0) {
            printf(" until %s", ctl_date(ctl, until_ms));
        }
        printf("\n\n");
    }
}

/* Returns a warning about a certificate's expiry, or "" if that is more than warn_ms
 * away. `subcommand` is that of `kvctl cert` which renews it, or NULL if there is
 * none. */
static const char *expiry_line(struct ctl *ctl, const char *what, uint64_t until_ms,
                               uint64_t warn_ms, const char *subcommand)
{
    uint64_t now_ms = ctl_clock_ms();
    const char *remedy = "put the renewed CA certificate into tls.crt";
    struct tls_name own;

    if (until_ms == 0 || until_ms > now_ms + warn_ms) {
        return "";
    }
    own = own_certificate(ctl);
    if (subcommand != NULL) {
        remedy = ctl_text(ctl, "kvctl cert %s %s", subcommand,
                          own.cluster[0] != '\0' ? own.cluster : "DIR");
    }
    return ctl_text(ctl, "%s %s %s: %s\n", what,
                    until_ms < now_ms ? "expired" : "expires", ctl_date(ctl, until_ms),
                    remedy);
}

static const char *node_lines(struct ctl *ctl, const struct node_view *v)
{
    uint32_t id = v->node->id;
    bool is_ca = v->auth.is_intermediate_first;
    const char *what = ctl_text(ctl, "%s certificate of node %u",
                                is_ca ? "an intermediate CA" : "the", id);
    const char *open = "";

    if (v->auth.state != KV_DOOR_LOCKED) {
        const char *detail = "; all clients log in";

        if (v->auth.state == KV_DOOR_OPEN) {
            detail = ": it runs without --tls";
        } else if (v->auth.strangers[0] != '\0') {
            detail = "; unauthenticated clients: ";
        }
        open = ctl_text(ctl, "authentication is not required at node %u%s%s\n", id,
                        detail, v->auth.strangers);
    }
    return ctl_text(ctl, "%s%s", open,
                    expiry_line(ctl, what, v->auth.until_ms, v->auth.warn_ms,
                                is_ca ? NULL : "renew"));
}

void auth_lines_print(struct ctl *ctl, const struct status *s)
{
    uint64_t ca_until_ms = UINT64_MAX, warn_ms = 0;
    const char *lines = "";
    bool has_tls = false;

    for (size_t i = 0; i < s->map->nodes_count; i++) {
        const struct node_view *v = &s->views[i];

        if (!v->has_auth) {
            continue;
        }
        has_tls = has_tls || v->auth.state != KV_DOOR_OPEN;
        lines = ctl_text(ctl, "%s%s", lines, node_lines(ctl, v));
        for (size_t k = 0; k < v->auth.authorities_count; k++) {
            if (v->auth.authorities[k].signs_node &&
                v->auth.authorities[k].until_ms < ca_until_ms) {
                ca_until_ms = v->auth.authorities[k].until_ms;
                warn_ms = v->auth.authority_warn_ms;
            }
        }
    }
    lines = ctl_text(
        ctl, "%s%s", lines,
        expiry_line(ctl, "the CA certificate", ca_until_ms, warn_ms, "rotate"));
    if (has_tls && lines[0] != '\0') {
        printf("\n%s", lines);
    }
}

void auth_json_add(struct ctl *ctl, json_t *out)
{
    if (ctl->context != NULL) {
        ctl_json_bytes(out, "context", kv_str(ctl->context));
    }
    if (kv_user(ctl->client)[0] != '\0') {
        ctl_json_bytes(out, "user", kv_str(kv_user(ctl->client)));
    }
}

void auth_json_node_add(const struct node_view *v, json_t *out)
{
    json_t *authorities;

    if (!v->has_auth) {
        return;
    }
    ctl_json_set(out, "door",
                 json_string(v->auth.state == KV_DOOR_OPEN     ? "open"
                             : v->auth.state == KV_DOOR_MOVING ? "moving"
                                                               : "locked"));
    if (v->auth.state == KV_DOOR_OPEN) {
        return;
    }
    authorities = json_array();
    for (size_t i = 0; i < v->auth.authorities_count; i++) {
        const struct kv_authority *a = &v->auth.authorities[i];
        json_t *one = json_object();

        ctl_json_set(one, "hash",
                     json_string(ctl_hex(v->ctl, a->hash, sizeof a->hash)));
        ctl_json_set(one, "until_ms", json_integer((json_int_t)a->until_ms));
        ctl_json_set(one, "connections", json_integer(a->connections));
        ctl_json_set(one, "signs_node", json_boolean(a->signs_node));
        (void)json_array_append_new(authorities, one);
    }
    ctl_json_set(out, "strangers", json_string(v->auth.strangers));
    ctl_json_set(out, "certificate_until_ms",
                 json_integer((json_int_t)v->auth.until_ms));
    ctl_json_set(out, "authorities", authorities);
}
