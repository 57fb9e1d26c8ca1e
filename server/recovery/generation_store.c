/* server/recovery/generation_store.c - reads and writes the note, and reads the
 * logs. */
#include "server/recovery/generation_store.h"

#include "common/base/err.h"
#include "common/base/hash.h"
#include "rpc/feature_level.h"
#include "server/recovery/rescue.h"
#include "server/recovery/rescue_report.h"

/* ---- the note ---- */

int generation_store_load(struct store *s, struct generation_report *io)
{
    const size_t note_bytes_max = 2 * sizeof *io;
    uint8_t *note = kv_mem_zalloc(note_bytes_max);
    struct rpc_decoder decoder;
    size_t bytes = 0;
    int rc;

    if (note == NULL) {
        return KV_ENOMEM;
    }
    rc = s->ops->note_load(s, GENERATION_NOTE, note, note_bytes_max, &bytes);
    if (rc == 0) {
        rc = rpc_decoder_init(&decoder);
    }
    if (rc == 0) {
        rc = peer_generation_decode(&decoder, kv_bytes(note, bytes), io);
        if (rc != 0 && rc != KV_ENOMEM) {
            rc = KV_EFORMAT;
        }
        rpc_decoder_close(&decoder);
    }
    kv_mem_free(note);
    return rc == KV_ENOTFOUND ? 0 : rc;
}

int generation_store_hold(struct store *s, enum generation_state state, uint64_t ticket)
{
    struct generation_report *note = kv_mem_zalloc(sizeof *note);
    struct buf b;
    int rc;

    if (note == NULL) {
        return KV_ENOMEM;
    }
    buf_init(&b, STORE_NOTE_BYTES_MAX);
    rc = generation_store_load(s, note);
    if (rc == 0) {
        note->state = state;
        note->ticket = KV_MAX(ticket, (uint64_t)1);
        if (state == GENERATION_RESCUED) { /* Those logs may be among the lost ones. */
            note->generation.starts_count = 0;
        }
        peer_generation_encode(&b, note);
        rc = b.error;
    }
    if (rc == 0) {
        rc = s->ops->note_save(s, GENERATION_NOTE, buf_bytes(&b));
    }
    buf_close(&b);
    kv_mem_free(note);
    return rc;
}

/* ---- the report ---- */

static void member_add(const struct map *map, const struct store_identity *id,
                       uint32_t node, struct generation_report *io)
{
    uint64_t incarnation =
        node == id->node ? id->incarnation : rescue_incarnation(map, id, node);

    for (uint32_t i = 0; i < io->members_count; i++) {
        if (io->members[i].node == node) {
            return;
        }
    }
    if (node != 0 && incarnation != RESCUE_NO_DIR && io->members_count < KV_NODES_MAX) {
        io->members[io->members_count++] =
            (struct generation_member){node, incarnation};
    }
}

void generation_store_describe(const struct map *map, const struct store_identity *id,
                               struct generation_report *io)
{
    io->epoch = map->epoch;
    io->next = map->next;
    io->members_count = 0;
    for (uint32_t i = 0; map->epoch != 0 && i < map->nodes_count; i++) {
        const struct map_node *m = &map->nodes[i];

        if (map_node_holds(m) || (m->state == MAP_LEAVING && !m->is_reader)) {
            member_add(map, id, m->id, io);
        }
    }
    for (uint32_t i = 0; map->epoch == 0 && i <= id->peers_count; i++) {
        member_add(map, id, i < id->peers_count ? id->peers[i].node : id->node, io);
    }
    io->shape = kv_hash64_seed(io->members, io->members_count * sizeof *io->members,
                               map->layout);
}

/* Adds the voters to the members, because a group follows the map with a delay. Returns
 * true if this node is known to be one of them. */
static bool voters_add(const struct map *map, const struct store_identity *id,
                       group_id group, const struct raft_config *c,
                       struct generation_report *io)
{
    bool votes = false;

    for (uint32_t i = 0; i < c->voters_count + c->voters_old_count; i++) {
        raft_id replica =
            i < c->voters_count ? c->voters[i] : c->voters_old[i - c->voters_count];
        uint32_t node = map_node_of_meta(map, replica);
        const struct map_node *m = map_node_find(map, node);

        /* A healed node may keep its vote in `meta`, but no data waits for it. */
        if (m != NULL && (group != NODE_META_GROUP || m->state != MAP_AWAY)) {
            member_add(map, id, node, io);
        }
        votes = votes || node == id->node;
    }
    return votes;
}

/* Returns a bit for each member of the report that has one of the replicas. */
static uint64_t members_of(const struct map *map, const raft_id *replicas,
                           uint32_t count, const struct generation_report *report)
{
    uint64_t bits = 0;

    for (uint32_t i = 0; i < count; i++) {
        uint32_t node = map_node_of_meta(map, replicas[i]);

        for (uint32_t k = 0; k < report->members_count; k++) {
            if (report->members[k].node == node) {
                bits |= (uint64_t)1 << k;
            }
        }
    }
    return bits;
}

void generation_store_voters(const struct map *map, group_id group,
                             const struct raft_config *c, struct generation_report *io)
{
    if (map->epoch == 0) { /* Only a map tells which node has a replica. */
        io->details[group].voters = 0;
        io->configs[group] = (struct generation_config){0};
        return;
    }
    io->details[group].voters = members_of(map, c->voters, c->voters_count, io);
    io->configs[group] = (struct generation_config){
        .voters_count = c->voters_count,
        .voters_old = members_of(map, c->voters_old, c->voters_old_count, io),
        .voters_old_count = c->voters_old_count};
}

/* Returns zeros if the entry cannot be read. */
static struct raft_meta entry_at(struct store *s, group_id group,
                                 const struct log_state *log, raft_index index)
{
    struct raft_meta meta = {.hash = log->base.hash, .time_ms = log->base.time_ms};

    if (log->base.pos.index == index) {
        return meta;
    }
    if (s->ops->log_meta(s, group, index, &meta) != 0) {
        return (struct raft_meta){0};
    }
    return meta;
}

enum generation_match generation_store_match(void *store, uint32_t group,
                                             struct raft_base entry)
{
    struct store *s = store;
    struct log_state log;
    uint64_t own;

    if (s->ops->log_load(s, group, &log) != 0) {
        return GENERATION_MATCH_UNKNOWN;
    }
    if (entry.pos.index > log.last.pos.index) {
        return GENERATION_MATCH_BEYOND;
    }
    /* The time never decreases within one log. */
    if (entry.pos.index < log.base.pos.index && entry.time_ms > log.base.time_ms) {
        return GENERATION_MATCH_DIFFERS;
    }
    own = entry_at(s, group, &log, entry.pos.index).hash;
    if (own == 0 || entry.hash == 0) {
        return GENERATION_MATCH_UNKNOWN;
    }
    return ((own ^ entry.hash) & GENERATION_HASH) == 0 ? GENERATION_MATCH_SAME
                                                       : GENERATION_MATCH_DIFFERS;
}

int generation_store_read(struct store *s, const struct store_identity *id,
                          struct generation_report *io, struct map *out_map)
{
    int rc = rescue_report_map_read(s, true, out_map);

    generation_store_describe(out_map, id, io);
    if (out_map->epoch == 0 && rc != KV_ENOTFOUND) {
        /* The cluster may have grown since the node's first start. */
        io->members_count = 0;
    }
    memset(io->logs, 0, sizeof io->logs);
    io->logs_count = 0;
    /* A group can be newer than the map of `meta`. */
    for (group_id group = 0; rc != KV_ENOMEM && group < KV_GROUPS_MAX; group++) {
        struct generation_log *log = &io->logs[group];
        struct rescue_report_log found;
        struct raft_meta committed;
        struct log_state stored;

        if (group == NODE_META_GROUP ||
            map_group_find(out_map, (uint16_t)group) != NULL) {
            log->flags = GENERATION_LOG_MAPPED;
            io->logs_count = group + 1;
        }
        rc = rescue_report_log_read(s, group, &found);
        if (rc != 0 || found.end.pos.index == 0 || found.is_dropped ||
            found.is_damaged) {
            continue;
        }
        if (s->ops->log_load(s, group, &stored) != 0) {
            continue;
        }
        log->last = found.end.pos;
        log->commit = found.commit;
        if (voters_add(out_map, id, group, &found.config, io)) {
            log->flags |= GENERATION_LOG_VOTES;
        }
        log->flags |= found.end.hash & GENERATION_HASH;
        if (stored.term == log->last.term) {
            log->flags |= GENERATION_LOG_IN_TERM;
        }
        committed = entry_at(s, group, &stored, found.commit);
        io->details[group] = (struct generation_detail){
            .commit_hash = committed.hash, .commit_time_ms = committed.time_ms};
        generation_store_voters(out_map, group, &found.config, io);
        io->logs_count = group + 1;
    }
    io->details_count = io->configs_count = io->logs_count;
    return rc == KV_ENOMEM ? rc : 0;
}
