/* client/kvctl/cluster/ring.c - `kvctl ring`: shows the groups, or that of one key. */
#include <stdio.h>

#include "client/kvctl/cluster/commands.h"
#include "client/kvctl/cluster/map_show.h"
#include "client/kvctl/core/cluster_find.h"

static const char *address_of_id(struct ctl *ctl, const struct kv_cluster *map,
                                 uint32_t node)
{
    for (size_t i = 0; i < map->nodes_count; i++) {
        if (map->nodes[i].id == node) {
            return view_address(ctl, &map->nodes[i]);
        }
    }
    return "?";
}

static const char *role_of(const struct kv_group *g, uint32_t node)
{
    return g->leader == 0 ? "replica" : g->leader == node ? "leader" : "follower";
}

static void ring_key_json(struct ctl *ctl, const struct status *s,
                          const struct kv_group *g, uint32_t slot)
{
    const struct kv_cluster *map = s->map;
    json_t *out = json_object();
    json_t *replicas = json_array();

    for (size_t i = 0; i < g->nodes_count; i++) {
        json_t *one = json_object();

        ctl_json_set(one, "node", json_integer(g->nodes[i]));
        ctl_json_set(one, "address", json_string(address_of_id(ctl, map, g->nodes[i])));
        ctl_json_set(one, "leader", json_boolean(g->leader == g->nodes[i]));
        (void)json_array_append_new(replicas, one);
    }
    ctl_json_bytes(out, "key", kv_str(ctl->words[0]));
    ctl_json_set(out, "slot", json_integer(slot));
    ctl_json_set(out, "group", json_integer(g->id));
    if (view_has_job(s->sharding)) {
        ctl_json_set(out, "target", json_integer(s->sharding->targets[slot]));
    }
    ctl_json_set(out, "leader", json_integer(g->leader));
    ctl_json_set(out, "replicas", replicas);
    ctl_json_set(out, "epoch", json_integer((json_int_t)map->epoch));
    cluster_find_json_print(ctl, out);
}

static int ring_key(struct ctl *ctl, const struct status *s)
{
    static const char *const heads[] = {"NODE", "ADDRESS", "ROLE"};
    const struct kv_cluster *map = s->map;
    uint32_t slot = kv_slot(kv_str(ctl->words[0]));
    const struct kv_group *g = NULL;
    struct ctl_table t;

    for (size_t i = 0; i < map->groups_count; i++) {
        if (map->groups[i].id == map->slots[slot]) {
            g = &map->groups[i];
        }
    }
    if (g == NULL) {
        return ctl_fail(
            CTL_NO, "slot %u is not assigned to a group yet. Try: kvctl status", slot);
    }
    if (ctl->format == CTL_JSON) {
        ring_key_json(ctl, s, g, slot);
        return CTL_OK;
    }
    printf("key %s: slot %u, group %u%s\n", ctl_escape(ctl, kv_str(ctl->words[0])),
           slot, g->id,
           view_has_job(s->sharding) && s->sharding->targets[slot] != g->id
               ? ctl_text(ctl, ", moving to group %u", s->sharding->targets[slot])
               : "");
    ctl_table_begin(&t, ctl, (uint32_t)g->nodes_count, heads, 3);
    for (size_t i = 0; i < g->nodes_count; i++) {
        ctl_table_row(&t, (const char *[]){map_show_number(ctl, g->nodes[i]),
                                           address_of_id(ctl, map, g->nodes[i]),
                                           role_of(g, g->nodes[i])});
    }
    ctl_table_print(&t);
    return CTL_OK;
}

static double share_of(const struct kv_group *g)
{
    return (double)g->slots_count / (double)KV_SLOTS_COUNT;
}

/* Returns the number of slots that the group owns at the end of the job. */
static uint32_t target_of(const struct kv_sharding *sharding, uint32_t id)
{
    uint32_t count = 0;

    for (uint32_t slot = 0; slot < KV_SLOTS_COUNT; slot++) {
        count += sharding->targets[slot] == id;
    }
    return count;
}

static void ring_all_json(const struct ctl *ctl, const struct status *s)
{
    const struct kv_cluster *map = s->map;
    json_t *out = json_object();
    json_t *groups = json_array();

    for (size_t i = 0; i < map->groups_count; i++) {
        const struct kv_group *g = &map->groups[i];
        json_t *one = json_object();

        if (g->id == 0) {
            json_decref(one);
            continue;
        }
        ctl_json_set(one, "id", json_integer(g->id));
        ctl_json_set(one, "slots", json_integer(g->slots_count));
        ctl_json_set(one, "share", json_real(share_of(g)));
        ctl_json_set(one, "leader", json_integer(g->leader));
        ctl_json_set(one, "replicas", ctl_json_ids(g->nodes, g->nodes_count));
        if (view_has_job(s->sharding)) {
            ctl_json_set(one, "target", json_integer(target_of(s->sharding, g->id)));
            ctl_json_set(one, "state",
                         json_string(map_show_group_state(s->sharding, g->id)));
        }
        (void)json_array_append_new(groups, one);
    }
    ctl_json_set(out, "epoch", json_integer((json_int_t)map->epoch));
    ctl_json_set(out, "slots", json_integer(KV_SLOTS_COUNT));
    ctl_json_set(out, "groups", groups);
    map_show_json_add(s, out);
    cluster_find_json_print(ctl, out);
}

/* The last two columns appear only during a resharding job. */
static void ring_all(struct ctl *ctl, const struct status *s)
{
    static const char *const heads[] = {"GROUP",    "SLOTS",  "SHARE", "LEADER",
                                        "REPLICAS", "TARGET", "STATE"};
    bool has_job = view_has_job(s->sharding);
    struct ctl_table t;

    if (ctl->format == CTL_JSON) {
        ring_all_json(ctl, s);
        return;
    }
    ctl_table_begin(&t, ctl, (uint32_t)s->map->groups_count, heads, has_job ? 7 : 5);
    for (size_t i = 0; i < s->map->groups_count; i++) {
        const struct kv_group *g = &s->map->groups[i];

        if (g->id != 0) { /* `meta` owns no slots. */
            ctl_table_row(
                &t,
                (const char *[]){
                    map_show_number(ctl, g->id), map_show_number(ctl, g->slots_count),
                    ctl_text(ctl, "%.1f %%", 100 * share_of(g)),
                    map_show_node(ctl, g->leader), map_show_voters(ctl, s, g),
                    has_job ? map_show_number(ctl, target_of(s->sharding, g->id)) : "",
                    has_job ? map_show_group_state(s->sharding, g->id) : ""});
        }
    }
    ctl_table_print(&t);
    map_show_job_print(ctl, s);
}

int ctl_ring(struct ctl *ctl)
{
    const struct kv_result *r;
    struct status s;
    int status;

    if (ctl->words_count == 1 && ctl->words[0][0] == '\0') {
        return ctl_fail(CTL_USAGE, "the key is empty");
    }
    status = cluster_find_leaders(ctl, ctl->words[0], &s, &r);
    if (status != CTL_OK) {
        return status;
    }
    if (ctl->words_count == 1) {
        status = ring_key(ctl, &s);
    } else {
        ring_all(ctl, &s);
    }
    kv_result_free(r);
    return status;
}
