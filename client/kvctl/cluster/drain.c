/* client/kvctl/cluster/drain.c - kvctl node drain: marks a node, and waits until other
 * nodes lead its groups. */
#include <stdio.h>
#include <uv.h>

#include "client/kvctl/cluster/commands.h"
#include "client/kvctl/cluster/membership.h"
#include "client/kvctl/cluster/view_pending.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_find.h"
#include "common/base/err.h"
#include "common/io/monotonic.h"
#include "rpc/map.h"

enum {
    POLL_MS = 100,
};

/* Why the node is not rid of a group. */
enum cause {
    CAUSE_ALONE,
    CAUSE_DRAINED,
    CAUSE_DOWN,
    CAUSE_UNAWARE,
    CAUSE_NOT_READY,
    CAUSE_NO_LEADER,
    CAUSES_COUNT,
};

static const struct {
    const char *word; /* For JSON. */
    const char *text;
    bool is_final; /* Waiting does not help. */
} causes[CAUSES_COUNT] = {
    [CAUSE_ALONE] = {"only-voter", "there is no other voter", true},
    [CAUSE_DRAINED] = {"all-drained", "all other voters are drained", true},
    [CAUSE_DOWN] = {"others-down", "the other voters are down or drained", false},
    [CAUSE_UNAWARE] = {"old-map", "the node has not received the new cluster map",
                       false},
    [CAUSE_NOT_READY] = {"not-ready",
                         "no other voter has taken over yet; they may be behind, "
                         "impaired or out of space",
                         false},
    [CAUSE_NO_LEADER] = {"no-leader", "no leader is elected", false},
};

/* The result of one look at the cluster. */
struct progress {
    const char *doubt; /* Why the nodes' views cannot be relied on yet, or "". */
    uint32_t count;
    struct {
        uint32_t id;
        enum cause cause;
    } groups[KV_GROUPS_MAX]; /* Ascending ids, so `meta` is first. */
};

static enum cause cause_find(const struct status *s, const struct kv_group *g)
{
    const struct node_view *leader = view_node(s, g->leader);
    uint32_t others = 0, allowed = 0, running = 0;

    if (g->leader == 0) {
        return CAUSE_NO_LEADER;
    }
    /* A node that is cut off from `meta` may still reach the group's majority. */
    if (leader != NULL && leader->is_up && leader->epoch < s->map->epoch) {
        return CAUSE_UNAWARE;
    }
    for (size_t i = 0; i < g->nodes_count; i++) {
        const struct node_view *v = view_node(s, g->nodes[i]);

        if (v == NULL || v->node->id == g->leader) {
            continue;
        }
        others++;
        if (v->node->is_drained) {
            continue;
        }
        allowed++;
        if (view_is_running(s, v->node->id)) {
            running++;
        }
    }
    if (others == 0) {
        return CAUSE_ALONE;
    }
    if (allowed == 0) {
        return CAUSE_DRAINED;
    }
    return running == 0 ? CAUSE_DOWN : CAUSE_NOT_READY;
}

static void group_note(const struct status *s, uint32_t node, const struct kv_group *g,
                       struct progress *p)
{
    /* An election may need the node's vote, or end with the node as leader. */
    if (p->count < KV_GROUPS_MAX &&
        (g->leader == node || (g->leader == 0 && view_has(g, node)))) {
        p->groups[p->count].id = g->id;
        p->groups[p->count].cause = cause_find(s, g);
        p->count++;
    }
}

/* Returns the node's own diagnostics in `arena`, or NULL. */
static const struct diag_node *diagnostics_read(const struct node_view *v,
                                                struct arena *arena)
{
    const struct kv_result *r = view_diagnostics(v, true);
    struct diag_report report;
    int rc = KV_EPROTO;

    if (r != NULL && r->error == 0) {
        rc = diag_decode(kv_bytes(r->value.data, r->value.len), arena, &report);
    }
    kv_result_free(r);
    return rc == 0 ? diag_node_find(&report, v->id) : NULL;
}

/* A node's status omits `meta`, so its diagnostics are read. */
static void meta_note(struct ctl *ctl, const struct status *s, uint32_t node,
                      struct progress *p)
{
    const struct node_view *v = view_node(s, node);
    const struct diag_replica *meta = NULL;
    const struct diag_node *own;
    struct arena scratch;

    if (v == NULL || !v->is_up || v->is_minority) {
        v = view_newest(s);
    }
    arena_init(&scratch, 64 * 1024, 0);
    own = diagnostics_read(v, &scratch);
    if (own == NULL) {
        p->doubt = ctl_text(ctl, "node %u does not report the leader of meta", v->id);
    } else {
        meta = diag_replica_find(&own->diag, MAP_GROUP_META);
    }
    if (meta != NULL) {
        const struct kv_group g = {.id = MAP_GROUP_META,
                                   .leader = (uint32_t)meta->leader,
                                   .nodes = meta->voters.ids,
                                   .nodes_count = meta->voters.count};

        group_note(s, node, &g, p);
    }
    arena_close(&scratch);
}

static int progress_find(struct ctl *ctl, uint32_t node, uint64_t epoch,
                         struct progress *out)
{
    const struct kv_result *r;
    struct status s;
    int status = view_all(ctl, &s, &r);

    if (status != CTL_OK) {
        return status;
    }
    /* A leader with an older map may still hand its group to the node. */
    if (view_newest(&s)->is_up) {
        out->doubt = view_pending_epoch(ctl, &s, epoch);
    } else {
        out->doubt = "no node reports its groups";
    }
    out->count = 0;
    if (out->doubt[0] == '\0') {
        meta_note(ctl, &s, node, out);
    }
    for (size_t i = 0; i < s.groups_count; i++) {
        group_note(&s, node, &s.groups[i], out);
    }
    kv_result_free(r);
    return CTL_OK;
}

static bool is_final(const struct progress *p)
{
    for (uint32_t i = 0; i < p->count; i++) {
        if (!causes[p->groups[i].cause].is_final) {
            return false;
        }
    }
    return p->doubt[0] == '\0';
}

/* Polls until nothing is left to wait for, or until `until_ms`. */
static int progress_wait(struct ctl *ctl, uint32_t node, uint64_t epoch,
                         uint64_t until_ms, struct progress *out)
{
    ctl->retry_until = until_ms;
    for (;;) {
        int status;

        ctl_deadline_renew(ctl);
        status = progress_find(ctl, node, epoch, out);
        if (status != CTL_OK || is_final(out) || monotonic_ms() >= until_ms) {
            return status;
        }
        uv_sleep(POLL_MS);
    }
}

static json_t *remaining_json(const struct progress *p)
{
    json_t *list = json_array();

    for (uint32_t i = 0; i < p->count; i++) {
        json_t *one = json_object();

        ctl_json_set(one, "group", json_integer(p->groups[i].id));
        ctl_json_set(one, "why", json_string(causes[p->groups[i].cause].word));
        (void)json_array_append_new(list, one);
    }
    return list;
}

/* Prints one line per cause, such as "groups meta 1 4: there is no other voter". */
static void remaining_print(struct ctl *ctl, const struct progress *p)
{
    for (enum cause cause = 0; cause < CAUSES_COUNT; cause++) {
        const char *names = "";
        uint32_t count = 0;

        for (uint32_t i = 0; i < p->count; i++) {
            uint32_t id = p->groups[i].id;

            if (p->groups[i].cause == cause) {
                names = id == 0 ? " meta" : ctl_text(ctl, "%s %u", names, id);
                count++;
            }
        }
        if (count > 0) {
            printf("group%s%s: %s\n", count == 1 ? "" : "s", names, causes[cause].text);
        }
    }
}

/* Waits and reports the outcome. Adds "remaining" to `json`. */
static int drain_wait(struct ctl *ctl, uint32_t node, uint64_t epoch, uint32_t wait_ms,
                      json_t *json)
{
    uint64_t until_ms = monotonic_ms() + wait_ms;
    struct progress p;
    int status = progress_wait(ctl, node, epoch, until_ms, &p);

    if (status != CTL_OK) {
        return status;
    }
    ctl_json_set(json, "remaining", remaining_json(&p));
    if (ctl->format != CTL_JSON) {
        remaining_print(ctl, &p);
        (void)fflush(stdout);
    }
    if (p.doubt[0] != '\0') {
        return ctl_fail(CTL_UNKNOWN, "%s; repeat the command, or see: kvctl status",
                        p.doubt);
    }
    if (p.count > 0) {
        return ctl_fail(
            is_final(&p) ? CTL_NO : CTL_UNKNOWN,
            "node %u stays drained, but has not handed over all of its groups; "
            "see: kvctl status",
            node);
    }
    if (ctl->format != CTL_JSON) {
        printf("node %u leads no group\n", node);
    }
    return CTL_OK;
}

static int drain_ask(struct ctl *ctl, struct kv_request request,
                     const struct kv_result **out)
{
    int status = cluster_find(ctl, FIND_MEMBERSHIP, NULL);

    if (status != CTL_OK) {
        return status;
    }
    return ctl_call(ctl, request, out);
}

int ctl_node_drain(struct ctl *ctl)
{
    struct kv_request request = kv_node_drain(0);
    const struct kv_result *r;
    uint32_t wait_ms;
    json_t *json;
    int status = membership_node_take(ctl->words[1], &request.node);

    if (status != CTL_OK) {
        return status;
    }
    status = membership_wait_take(ctl, &wait_ms);
    if (status != CTL_OK) {
        return status;
    }
    request.dry_run = ctl_has(ctl, CTL_OPT_DRY_RUN);
    status = drain_ask(ctl, request, &r);
    if (status != CTL_OK) {
        return status;
    }
    /* Without --wait, the command waits for what is left of its timeout. */
    if (!ctl_has(ctl, CTL_OPT_WAIT)) {
        wait_ms = KV_MAX(ctl_left_ms(ctl), 1u);
    }
    json = membership_json(r);
    if (ctl->format != CTL_JSON) {
        printf("%s\n", ctl_advice(ctl, ctl_escape(ctl, r->told)));
        (void)fflush(stdout);
    }
    if (r->value.len > 0) {
        ctl_say("warning: %s", ctl_advice(ctl, ctl_escape(ctl, r->value)));
    }
    if (wait_ms > 0 && !request.dry_run) {
        status = drain_wait(ctl, request.node, r->epoch, wait_ms, json);
    }
    if (ctl->format == CTL_JSON) {
        ctl_json_print(json);
    } else {
        json_decref(json);
    }
    kv_result_free(r);
    return status;
}
