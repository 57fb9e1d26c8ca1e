/* server/recovery/rescue_report.c - reads a stopped node's logs and map, and prints
 * them as JSON. */
#include "server/recovery/rescue_report.h"

#include "common/base/err.h"
#include "common/util/encoding.h"
#include "raft/record.h"
#include "rpc/feature_level.h"
#include "server/apply/apply.h"
#include "server/apply/command.h"
#include "server/apply/initial_rev.h"
#include "server/recovery/rescue.h"
#include "server/legacy/old_map.h"
#include "server/tojson.h"

/* ---- reading ---- */

/* Resets `arena` and reads an entry into it. */
static int entry_read(struct store *s, group_id group, raft_index index,
                      struct arena *arena, struct raft_entry *out)
{
    struct kv_bytes *records;
    uint32_t count = 0;
    int rc;

    arena_reset(arena);
    rc = s->ops->log_read(s, group, index, index + 1, 1, arena, &records, &count);
    if (rc != 0) {
        return rc;
    }
    if (count == 0) {
        return KV_ENOTFOUND;
    }
    return raft_record_decode(records[0], out);
}

int rescue_report_log_read(struct store *s, group_id group,
                           struct rescue_report_log *out)
{
    struct state_meta state = {0};
    struct log_state log;
    struct raft_meta meta;
    struct raft_entry entry;
    struct arena arena;
    int rc = s->ops->log_load(s, group, &log);

    if (rc != 0) {
        return rc;
    }
    rc = s->ops->state_load(s, group, &state);
    /* Without its rows, the replica is described by the end of its log and by the
     * configuration that its checkpoint still has. */
    if (rc == KV_EDAMAGED &&
        (state.config.voters_count > 0 || state.applied.pos.index == 0)) {
        *out = (struct rescue_report_log){
            .term = log.term,
            .end = {log.last.pos, log.last.hash, log.last.time_ms},
            .config = state.config,
            .is_damaged = state.rows_count != STATE_ROWS_DROPPED,
            .is_dropped = state.rows_count == STATE_ROWS_DROPPED};
        return 0;
    }
    if (rc != 0) {
        return rc;
    }
    *out = (struct rescue_report_log){
        .term = log.term,
        .end = state.applied,
        .commit = KV_MAX(log.commit_hint, state.applied.pos.index),
        .config = state.config};
    arena_init(&arena, 64 * 1024, 0);
    for (raft_index i = state.applied.pos.index + 1; rc == 0 && i <= log.last.pos.index;
         i++) {
        rc = s->ops->log_meta(s, group, i, &meta);
        if (rc == 0 && meta.type == RAFT_ENTRY_CONFIG) {
            rc = entry_read(s, group, i, &arena, &entry);
            if (rc == 0) {
                rc = raft_config_decode(entry.payload, &out->config);
            }
        }
        if (rc == 0) {
            out->end = (struct raft_base){meta.pos, meta.hash, meta.time_ms};
        }
    }
    arena_close(&arena);
    /* The log ends before a damaged entry. It counts as damaged only if it thereby
     * loses entries that are known to be committed. */
    out->is_damaged = rc == KV_EDAMAGED && out->end.pos.index < log.commit_hint;
    return rc == KV_EDAMAGED ? 0 : rc;
}

/* Advances io->rev, which is the entry's revision unless the entry is a jump. */
static void command_follow(const struct raft_entry *entry,
                           struct rescue_report_tail *io)
{
    struct move_step step;
    struct command c;

    if (entry->type != RAFT_ENTRY_COMMAND || command_decode(entry->payload, &c) != 0) {
        return;
    }
    if (c.kind == COMMAND_OWN_SLOTS && !io->has_slots) {
        io->rev = entry->pos.index + c.rev_offset;
        io->has_slots = true;
    } else if (c.kind == COMMAND_RESCUE && io->has_slots) {
        io->rev = KV_MAX(c.rev_least, io->rev + ((uint64_t)1 << INITIAL_REV_SHIFT));
    } else if (c.kind == COMMAND_MOVE_ACQUIRE && move_step_decode(c.step, &step)) {
        io->rev = move_rule_acquire_rev(step.number, io->rev);
    } else if (c.kind == COMMAND_MOVE_ADOPT && !io->has_slots &&
               move_step_decode(c.step, &step)) {
        io->rev += step.number;
        io->has_slots = true;
    }
}

static void term_note(struct raft_pos pos, struct rescue_report_tail *io)
{
    if (io->terms_count > 0 && io->terms[io->terms_count - 1].term == pos.term) {
        return;
    }
    if (io->terms_count == REPORT_TERMS_MAX) {
        io->terms_count--;
        memmove(io->terms, io->terms + 1, io->terms_count * sizeof *io->terms);
    }
    io->terms[io->terms_count++] = pos;
}

int rescue_report_tail_read(struct store *s, group_id group,
                            struct rescue_report_tail *out)
{
    struct state_meta state = {0};
    struct raft_entry entry;
    struct log_state log;
    struct arena arena;
    struct row row;
    raft_index begin;
    int rc = s->ops->log_load(s, group, &log);

    if (rc != 0) {
        return rc;
    }
    rc = s->ops->state_load(s, group, &state);
    if (rc != 0 && rc != KV_EDAMAGED) {
        return rc;
    }
    begin = KV_MAX(state.applied.pos.index, log.base.pos.index); /* It may be absent. */
    *out = (struct rescue_report_tail){.rev = begin};
    arena_init(&arena, 64 * 1024, 0);
    if (rc == 0) {
        rc =
            s->ops->state_get(s, group, ROW_OWNED, kv_bytes_str("slots"), &arena, &row);
    }
    out->has_slots = rc == KV_EDAMAGED || rc == 0;
    if (rc == 0 && row.value.len >= 8) {
        out->rev += kv_get_u64le(row.value.data);
    }
    if (rc == KV_EDAMAGED || rc == KV_ENOTFOUND) {
        rc = 0;
    }
    for (raft_index i = begin + 1; rc == 0 && i <= log.last.pos.index; i++) {
        out->rev++;
        rc = entry_read(s, group, i, &arena, &entry);
        if (rc == 0) {
            term_note(entry.pos, out);
            command_follow(&entry, out);
        } else if (rc == KV_EDAMAGED || rc == KV_ECOMPACTED) {
            rc = 0; /* An entry that cannot be read still counts as one revision. */
        }
    }
    arena_close(&arena);
    return rc;
}

/* Replaces *io with the encoded map if that is newer. */
static int map_take(struct kv_bytes encoded, struct arena *scratch, struct map *io)
{
    struct map *found = kv_mem_zalloc(sizeof *found);
    int rc;

    if (found == NULL) {
        return KV_ENOMEM;
    }
    rc = map_decode(encoded, scratch, found);

    if (rc == 0 && found->epoch > io->epoch) {
        *io = *found;
    }
    kv_mem_free(found);
    return rc;
}

/* Applies the maps in the log entries after the checkpointed state. */
static int maps_follow(struct store *s, struct arena *arena, struct map *io)
{
    struct state_meta state;
    struct rescue_report_log log;
    struct raft_entry entry;
    struct command c;
    int rc = s->ops->state_load(s, 0, &state);

    if (rc != 0) {
        return rc;
    }
    rc = rescue_report_log_read(s, 0, &log);
    for (raft_index i = state.applied.pos.index + 1; rc == 0 && i <= log.end.pos.index;
         i++) {
        rc = entry_read(s, 0, i, arena, &entry);
        if (rc != 0 || entry.type != RAFT_ENTRY_COMMAND) {
            continue;
        }
        rc = command_decode(entry.payload, &c);
        if (rc == 0 && c.kind == COMMAND_MAP_SET && c.epoch_replaced == io->epoch) {
            rc = map_take(c.map, arena, io);
        }
    }
    return rc;
}

int rescue_report_map_read(struct store *s, bool with_note, struct map *out)
{
    struct store_identity id;
    struct arena arena;
    struct row row;
    int rc;

    map_init(out, 0);
    arena_init(&arena, 64 * 1024, 0);
    rc = s->ops->state_get(s, 0, ROW_META, kv_bytes_str(APPLY_MAP_KEY), &arena, &row);
    if (rc == 0) {
        rc = map_take(row.value, &arena, out);
    } else if (rc == KV_ENOTFOUND) { /* The first map may still be in the log. */
        rc = 0;
    }
    if (rc == 0) {
        rc = maps_follow(s, &arena, out);
    }
    if ((rc == 0 || rc == KV_EDAMAGED) && with_note) {
        struct kv_bytes noted;
        int note_rc = rescue_note_read(s, &arena, &noted);

        /* The note also stands in for a damaged `meta`. */
        if (note_rc == 0) {
            rc = map_take(noted, &arena, out);
        } else if (note_rc != KV_ENOTFOUND) {
            rc = note_rc;
        }
    }
    arena_close(&arena);
    if (rc != 0) {
        return rc;
    }
    if (s->ops->identity_load(s, &id) == 0 && id.cluster != 0) {
        out->cluster = id.cluster; /* A clone's log has the original's. */
        old_map_complete(out, &id);
    }
    return out->epoch == 0 ? KV_ENOTFOUND : 0;
}

/* ---- printing ---- */

static json_t *replica_json(raft_id replica, uint32_t node)
{
    return json_pack("[oo]", tojson_uint(replica), tojson_uint(node));
}

static json_t *group_json(group_id id, json_t *replicas)
{
    return json_pack("{so so}", "id", tojson_uint(id), "replicas", replicas);
}

static json_t *pos_json(struct raft_pos pos)
{
    return json_pack("[oo]", tojson_uint(pos.index), tojson_uint(pos.term));
}

static json_t *data_group_json(const struct map *m, const struct map_group *g)
{
    json_t *replicas = json_array(), *o;
    uint32_t slots = 0;

    for (uint32_t r = 0; r < g->replicas_count; r++) {
        tojson_append(&replicas,
                      replica_json(g->replicas[r].replica, g->replicas[r].node));
    }
    o = group_json(g->id, replicas);
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        if (m->slots[slot] == g->id) {
            slots++;
        }
    }
    tojson_set(&o, "slots", tojson_uint(slots));
    tojson_set(&o, "handoff", pos_json(g->handoff));
    return o;
}

static void sharding_add(json_t **io_report, const struct map *m)
{
    tojson_set(io_report, "min_client", tojson_uint(LEVEL_RESHARD));
    tojson_set(io_report, "last_group", tojson_uint(map_last_group(m)));
    tojson_set(io_report, "resharded", json_boolean(m->last_group != 0));
    if (m->move.id != 0) {
        tojson_set(
            io_report, "move",
            json_pack("[oo]", tojson_uint(m->move.from), tojson_uint(m->move.to)));
    }
}

/* Omits nodes that never joined: they have no data that a rescue could use. */
static void map_add(json_t **io_report, const struct map *m,
                    const struct store_identity *id)
{
    json_t *nodes = json_array(), *groups = json_array(), *meta = json_array();

    for (uint32_t i = 0; i < m->nodes_count; i++) {
        const struct map_node *node = &m->nodes[i];

        if (node->state == MAP_JOINING) {
            continue;
        }
        tojson_append(&nodes,
                      json_pack("[oo]", tojson_uint(node->id),
                                tojson_hex64(rescue_incarnation(m, id, node->id))));
        tojson_append(&meta, replica_json(node->meta, node->id));
    }
    tojson_append(&groups, group_json(0, meta));
    for (uint32_t i = 0; i < m->groups_count; i++) {
        tojson_append(&groups, data_group_json(m, &m->groups[i]));
    }
    tojson_set(io_report, "epoch", tojson_uint(m->epoch));
    tojson_set(io_report, "nodes", nodes);
    tojson_set(io_report, "groups", groups);
    sharding_add(io_report, m);
}

static json_t *log_json(group_id id, const struct rescue_report_log *log)
{
    const struct raft_config *c = &log->config;
    json_t *o = json_object();

    tojson_set(&o, "group", tojson_uint(id));
    tojson_set(&o, "term", tojson_uint(log->term));
    tojson_set(&o, "end",
               json_pack("[ooo]", tojson_uint(log->end.pos.index),
                         tojson_uint(log->end.pos.term), tojson_hex64(log->end.hash)));
    tojson_set(&o, "time_ms", tojson_uint(log->end.time_ms));
    tojson_set(&o, "w", tojson_uint(c->w));
    tojson_set(&o, "w_old", tojson_uint(c->w_old));
    tojson_set(&o, "voters", tojson_uint32s(c->voters, c->voters_count));
    tojson_set(&o, "voters_old", tojson_uint32s(c->voters_old, c->voters_old_count));
    tojson_set(&o, "damaged", json_boolean(log->is_damaged));
    tojson_set(&o, "dropped", json_boolean(log->is_dropped));
    return o;
}

/* Returns 0 or an error of the store. */
static int tail_add(json_t **io_log, struct store *s, group_id id)
{
    struct rescue_report_tail tail;
    int rc = rescue_report_tail_read(s, id, &tail);

    if (rc == 0) {
        json_t *terms = json_array();

        for (uint32_t i = 0; i < tail.terms_count; i++) {
            tojson_append(&terms, pos_json(tail.terms[i]));
        }
        tojson_set(io_log, "rev", tojson_uint(tail.rev));
        tojson_set(io_log, "terms", terms);
    }
    return rc;
}

/* Returns 0 or an error of the store. */
static int logs_add(json_t **io_report, struct store *s)
{
    json_t *logs = json_array();
    int rc = 0;

    for (group_id id = 0; rc == 0 && id < KV_GROUPS_MAX; id++) {
        struct rescue_report_log log;

        rc = rescue_report_log_read(s, id, &log);
        if (rc == 0 && log.end.pos.index > 0) {
            json_t *o = log_json(id, &log);

            rc = tail_add(&o, s, id);
            tojson_append(&logs, o);
        }
    }
    tojson_set(io_report, "logs", logs);
    return rc;
}

static json_t *map_hex(const struct map *map)
{
    struct buf encoded, hex;
    json_t *string = NULL;
    char *digits = NULL;

    buf_init(&encoded, REPORT_BYTES_MAX);
    buf_init(&hex, REPORT_BYTES_MAX);
    map_encode(&encoded, map);
    if (encoded.error == 0) {
        digits = (char *)buf_reserve(&hex, 2 * encoded.len);
    }
    if (digits != NULL) {
        (void)encoding_hex(buf_bytes(&encoded), digits);
        string = json_stringn(digits, hex.len);
    }
    buf_close(&hex);
    buf_close(&encoded);
    return string;
}

int rescue_report_print(struct store *s, struct buf *out)
{
    struct map *map = kv_mem_zalloc(sizeof *map);
    struct store_identity id;
    json_t *o = NULL;
    int rc;

    if (map == NULL) {
        return KV_ENOMEM;
    }
    rc = s->ops->identity_load(s, &id);
    if (rc == 0) {
        rc = rescue_report_map_read(s, true, map);
    }
    if (rc == 0) {
        o = json_pack("{ss si}", "kvd", "report", "v", 2);
        tojson_set(&o, "cluster", tojson_hex64(id.cluster));
        tojson_set(&o, "node", tojson_uint(id.node));
        tojson_set(&o, "incarnation", tojson_hex64(id.incarnation));
        map_add(&o, map, &id);
        rc = logs_add(&o, s);
    }
    if (rc == 0) {
        tojson_set(&o, "map", map_hex(map));
        tojson_write(json_incref(o), out);
        rc = out->error;
    }
    json_decref(o);
    kv_mem_free(map);
    return rc;
}
