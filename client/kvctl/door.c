/* client/kvctl/door.c - what `status` says of the context, doors and certificates. */
#include <stdio.h>

#include "client/kvctl/context.h"
#include "client/kvctl/look.h"
#include "tls/make.h"

enum {
    WARNING_DAYS = 60,
};

/* Of the context; all zeroes if it has none. */
static struct tls_name own_certificate(const struct ctl *ctl)
{
    char why[TLS_WHY_BYTES];
    struct tls_order o;

    return ctl->tls_dir != NULL && tls_order_read(ctl->tls_dir, &o, why) == 0
               ? o.name
               : (struct tls_name){0};
}

void door_head_print(struct ctl *ctl)
{
    const char *user = ctl_escape(ctl, kv_str(kv_user(ctl->client)));
    uint64_t until_ms = own_certificate(ctl).until_ms;

    if (ctl->context != NULL) {
        printf("context %s%s", ctl_escape(ctl, kv_str(ctl->context)),
               user[0] != '\0' ? ", " : "\n\n");
    }
    if (user[0] != '\0') {
        printf("as %s%s%s\n\n", user, until_ms != 0 ? " until " : "",
               until_ms != 0 ? ctl_date(ctl, until_ms) : "");
    }
}

/* "" if it is far away. */
static const char *end_line(struct ctl *ctl, const char *what, uint64_t until_ms,
                            const char *verb)
{
    struct tls_name own = own_certificate(ctl);
    uint64_t now_ms = ctl_clock_ms();

    if (until_ms == 0 || until_ms > now_ms + WARNING_DAYS * TLS_DAY_MS) {
        return "";
    }
    return ctl_text(ctl, "%s %s %s: kvctl cert %s %s\n", what,
                    until_ms < now_ms ? "has ended," : "ends", ctl_date(ctl, until_ms),
                    verb, own.cluster[0] != '\0' ? own.cluster : "DIR");
}

static const char *node_lines(struct ctl *ctl, const struct node_view *v)
{
    uint32_t id = v->node->id;
    const char *open = "";

    if (v->door.state != KV_DOOR_LOCKED) {
        open = ctl_text(ctl, "door open at node %u%s%s\n", id,
                        v->door.state == KV_DOOR_OPEN  ? ": it runs without --tls"
                        : v->door.strangers[0] != '\0' ? "; without a login come: "
                                                       : "; all that come log in",
                        v->door.strangers);
    }
    return ctl_text(ctl, "%s%s", open,
                    end_line(ctl, ctl_text(ctl, "the certificate of node %u", id),
                             v->door.until_ms, "renew"));
}

/* It answers, and most of the others do not hear it. */
static const char *outcast_line(struct ctl *ctl, const struct status *s, uint32_t id)
{
    size_t deaf = 0;

    for (size_t i = 0; i < s->map->nodes_count; i++) {
        for (size_t k = 0; k < s->views[i].silent_count; k++) {
            deaf += s->views[i].silent[k] == id;
        }
    }
    return 2 * deaf < s->map->nodes_count
               ? ""
               : ctl_text(ctl,
                          "the others do not hear node %u: its certificate may be cut "
                          "or of another authority; see their logs\n",
                          id);
}

void door_lines_print(struct ctl *ctl, const struct status *s)
{
    uint64_t authority_ms = UINT64_MAX;
    const char *lines = "";
    bool has_tls = false;

    for (size_t i = 0; i < s->map->nodes_count; i++) {
        const struct node_view *v = &s->views[i];

        if (!v->has_door) {
            continue;
        }
        has_tls = has_tls || v->door.state != KV_DOOR_OPEN;
        lines = ctl_text(ctl, "%s%s%s", lines, node_lines(ctl, v),
                         outcast_line(ctl, s, v->node->id));
        for (size_t k = 0; k < v->door.authorities_count; k++) {
            if (v->door.authorities[k].signs_node) {
                authority_ms = KV_MIN(authority_ms, v->door.authorities[k].until_ms);
            }
        }
    }
    lines = ctl_text(ctl, "%s%s", lines,
                     end_line(ctl, "the authority", authority_ms, "rotate"));
    if (has_tls && lines[0] != '\0') {
        printf("\n%s", lines);
    }
}

void door_json_add(struct ctl *ctl, json_t *out)
{
    if (ctl->context != NULL) {
        ctl_json_bytes(out, "context", kv_str(ctl->context));
    }
    if (kv_user(ctl->client)[0] != '\0') {
        ctl_json_bytes(out, "user", kv_str(kv_user(ctl->client)));
    }
}

void door_json_node_add(const struct node_view *v, json_t *out)
{
    json_t *authorities;

    if (!v->has_door) {
        return;
    }
    ctl_json_set(out, "door",
                 json_string(v->door.state == KV_DOOR_OPEN     ? "open"
                             : v->door.state == KV_DOOR_MOVING ? "moving"
                                                               : "locked"));
    if (v->door.state == KV_DOOR_OPEN) {
        return;
    }
    authorities = json_array();
    for (size_t i = 0; i < v->door.authorities_count; i++) {
        const struct kv_authority *a = &v->door.authorities[i];
        json_t *one = json_object();

        ctl_json_set(one, "hash",
                     json_string(ctl_hex(v->ctl, a->hash, sizeof a->hash)));
        ctl_json_set(one, "until_ms", json_integer((json_int_t)a->until_ms));
        ctl_json_set(one, "connections", json_integer(a->connections));
        ctl_json_set(one, "signs_node", json_boolean(a->signs_node));
        (void)json_array_append_new(authorities, one);
    }
    ctl_json_set(out, "strangers", json_string(v->door.strangers));
    ctl_json_set(out, "certificate_until_ms",
                 json_integer((json_int_t)v->door.until_ms));
    ctl_json_set(out, "authorities", authorities);
}
