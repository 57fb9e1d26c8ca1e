/* client/kvctl/cluster/map_show.c - formats the groups and the resharding job. */
#include "client/kvctl/cluster/map_show.h"

#include <stdio.h>

const char *map_show_node(struct ctl *ctl, uint32_t node)
{
    return node == 0 ? "none" : ctl_text(ctl, "%u", node);
}

/* "(98 %)" of a group that is being copied, else "". */
static const char *percent_text(struct ctl *ctl, const struct status *s, uint32_t group)
{
    for (size_t i = 0; i < s->moves_count; i++) {
        const struct kv_move *m = &s->moves[i];

        if (m->group == group && m->copied > 0 && m->copied <= m->bytes) {
            return ctl_text(ctl, "(%u %%)",
                            (unsigned)(100 * (double)m->copied / (double)m->bytes));
        }
    }
    return "";
}

const char *map_show_voters(struct ctl *ctl, const struct status *s,
                            const struct kv_group *g)
{
    const struct kv_group *wanted =
        view_group(s->map->groups, s->map->groups_count, g->id);
    const char *text = "";

    for (size_t i = 0; i < g->nodes_count; i++) {
        text = ctl_text(ctl, "%s%s%u", text, i > 0 ? " " : "", g->nodes[i]);
    }
    for (size_t i = 0; wanted != NULL && i < wanted->nodes_count; i++) {
        if (!view_has(g, wanted->nodes[i])) {
            text = ctl_text(ctl, "%s +%u%s", text, wanted->nodes[i],
                            percent_text(ctl, s, g->id));
        }
    }
    return text;
}

const char *map_show_number(struct ctl *ctl, uint64_t n)
{
    return ctl_text(ctl, "%llu", (unsigned long long)n);
}

/* ---- the resharding job ---- */

const char *map_show_group_state(const struct kv_sharding *sharding, uint32_t id)
{
    return sharding->states[id] == KV_GROUP_JOINING   ? "joining"
           : sharding->states[id] == KV_GROUP_LEAVING ? "leaving"
                                                      : "active";
}

/* Returns "; groups joining: 9 10", or "" if no group is in this state. */
static const char *state_groups_text(struct ctl *ctl, const struct status *s,
                                     enum kv_group_state state)
{
    const char *text = "";

    for (size_t i = 0; i < s->map->groups_count; i++) {
        uint32_t id = s->map->groups[i].id;

        if (s->sharding->states[id] == state) {
            text = text[0] == '\0' ? ctl_text(ctl, "; groups %s: %u",
                                              map_show_group_state(s->sharding, id), id)
                                   : ctl_text(ctl, "%s %u", text, id);
        }
    }
    return text;
}

void map_show_job_print(struct ctl *ctl, const struct status *s)
{
    if (view_has_job(s->sharding)) {
        printf("\nresharding%s: %s%s%s. See: %s\n",
               s->sharding->is_canceled ? " (canceled)" : "",
               view_job_left(ctl, s->sharding),
               state_groups_text(ctl, s, KV_GROUP_JOINING),
               state_groups_text(ctl, s, KV_GROUP_LEAVING),
               ctl_text(ctl, "kvctl moves"));
    }
}

static json_t *state_groups_json(const struct status *s, enum kv_group_state state)
{
    json_t *list = json_array();

    for (size_t i = 0; i < s->map->groups_count; i++) {
        if (s->sharding->states[s->map->groups[i].id] == state) {
            (void)json_array_append_new(list, json_integer(s->map->groups[i].id));
        }
    }
    return list;
}

void map_show_json_add(const struct status *s, json_t *out)
{
    json_t *job;

    if (s->sharding == NULL) {
        return;
    }
    ctl_json_set(out, "layout", json_integer((json_int_t)s->sharding->layout));
    ctl_json_set(out, "last_group", json_integer(s->sharding->last_group));
    if (!s->sharding->has_job) {
        return;
    }
    job = json_object();
    ctl_json_set(job, "moves_left", json_integer(s->sharding->moves_left));
    ctl_json_set(job, "slots_left", json_integer(s->sharding->slots_left));
    ctl_json_set(job, "canceled", json_boolean(s->sharding->is_canceled));
    ctl_json_set(job, "joining", state_groups_json(s, KV_GROUP_JOINING));
    ctl_json_set(job, "leaving", state_groups_json(s, KV_GROUP_LEAVING));
    ctl_json_set(out, "job", job);
}
