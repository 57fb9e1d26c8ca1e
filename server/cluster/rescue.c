/* server/cluster/rescue.c - parses and applies a rescue plan, and proposes its map. */
#include "server/cluster/rescue.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/bug.h"
#include "common/base/err.h"
#include "common/base/hash.h"
#include "raft/record.h"
#include "rpc/feature_level.h"
#include "common/util/text.h"
#include "common/util/parse.h"
#include "server/cluster/rescue_report.h"
#include "server/apply/command.h"
#include "server/apply/initial_rev.h"
#include "server/apply/move_step.h"
#include "server/cluster/change.h"
#include "server/cluster/cluster_map.h"
#include "server/cluster/rollback_detect.h"
#include "server/group/group.h"
#include "server/node_parts.h"

enum {
    PROPOSE_MS = 100, /* Between attempts to propose the map. */
    ENTRIES = 2,      /* The configuration, and RESCUE or MOVE_ADOPT. */
    PAYLOAD_BYTES = 16 + MOVE_STEP_HEAD_BYTES + COMMAND_SLOTS_BYTES,
    RECORD_BYTES = RAFT_RECORD_HEAD_BYTES + PAYLOAD_BYTES,
};

_Static_assert((int)PAYLOAD_BYTES >= (int)RAFT_CONFIG_BYTES_MAX,
               "a configuration fits");

static const char plan_head[] = "kvd-rescue 1\n";

/* ---- parsing ---- */

static struct kv_bytes word_take(struct kv_bytes *io_line)
{
    const uint8_t *space = memchr(io_line->data, ' ', io_line->len);
    struct kv_bytes word = kv_bytes(
        io_line->data, space != NULL ? (size_t)(space - io_line->data) : io_line->len);
    size_t gone = KV_MIN(word.len + 1, io_line->len);

    *io_line = kv_bytes(io_line->data + gone, io_line->len - gone);
    return word;
}

/* Parses the next word as a decimal number of at most `most`. */
static uint64_t number_take(struct kv_bytes *io_line, uint64_t most, bool *io_bad)
{
    struct kv_bytes word = word_take(io_line);
    uint64_t number = 0;

    *io_bad = *io_bad || word.len == 0 || word.len > 20;
    for (size_t i = 0; i < word.len && !*io_bad; i++) {
        uint64_t digit = word.data[i] - (uint64_t)'0';

        *io_bad = digit > 9 || number > (most - KV_MIN(digit, most)) / 10;
        number = *io_bad ? 0 : number * 10 + digit;
    }
    return number;
}

static uint64_t id_take(struct kv_bytes *io_line, bool *io_bad)
{
    uint64_t id = 0;

    *io_bad = !text_parse_hex64(word_take(io_line), &id) || *io_bad;
    return id;
}

static int map_read(struct kv_bytes hex, struct map *out)
{
    struct arena arena;
    uint8_t *bytes;
    int rc = KV_ENOMEM;

    arena_init(&arena, 64 * 1024, 0);
    bytes = arena_alloc(&arena, hex.len / 2 + 1);
    for (size_t i = 0; bytes != NULL && i < hex.len / 2; i++) {
        char two[3] = {(char)hex.data[2 * i], (char)hex.data[2 * i + 1], '\0'};

        bytes[i] = (uint8_t)strtoul(two, NULL, 16);
    }
    if (bytes != NULL) {
        rc = map_decode(kv_bytes(bytes, hex.len / 2), &arena, out);
    }
    arena_close(&arena);
    return rc;
}

/* `kind` is the first letter of "log", "new" or "drop". */
static void group_read(struct kv_bytes *line, uint8_t kind,
                       struct rescue_order_group *g, bool *io_bad)
{
    *g = (struct rescue_order_group){.is_new = kind == 'n', .is_drop = kind == 'd'};
    g->id = (group_id)number_take(line, KV_GROUPS_MAX - 1, io_bad);
    g->node = (uint32_t)number_take(line, UINT32_MAX, io_bad);
    if (g->is_new) {
        return;
    }
    g->end.index = number_take(line, UINT64_MAX, io_bad);
    g->end.term = number_take(line, UINT64_MAX, io_bad);
    g->hash = id_take(line, io_bad);
    if (g->is_drop) {
        return;
    }
    g->term = number_take(line, UINT64_MAX, io_bad);
    while (line->len > 0 && g->voters_count < RAFT_REPLICAS_MAX) {
        raft_id id = (raft_id)number_take(line, UINT32_MAX, io_bad);

        *io_bad = *io_bad || id == 0 ||
                  (g->voters_count > 0 && id <= g->voters[g->voters_count - 1]);
        g->voters[g->voters_count++] = id;
    }
    *io_bad =
        *io_bad || g->voters_count == 0 || g->end.index == 0 || g->term <= g->end.term;
}

static int line_read(struct kv_bytes line, struct rescue_order *p)
{
    struct kv_bytes word = word_take(&line);
    bool bad = false;

    if (kv_bytes_equal(word, kv_bytes_str("cluster"))) {
        p->cluster = id_take(&line, &bad);
    } else if (kv_bytes_equal(word, kv_bytes_str("map"))) {
        return map_read(word_take(&line), &p->map);
    } else if (kv_bytes_equal(word, kv_bytes_str("lost")) &&
               p->lost_count < KV_NODES_MAX) {
        p->lost[p->lost_count++] = (uint32_t)number_take(&line, UINT32_MAX, &bad);
    } else if (kv_bytes_equal(word, kv_bytes_str("left")) &&
               p->left_count < KV_NODES_MAX) {
        struct store_peer *left = &p->left[p->left_count++];

        left->node = (uint32_t)number_take(&line, UINT32_MAX, &bad);
        left->incarnation = id_take(&line, &bad);
    } else if (kv_bytes_equal(word, kv_bytes_str("resharded"))) {
        p->rev_least = number_take(&line, INT64_MAX, &bad);
        p->last_group = (uint32_t)number_take(&line, KV_GROUPS_MAX - 1, &bad);
    } else if ((kv_bytes_equal(word, kv_bytes_str("log")) ||
                kv_bytes_equal(word, kv_bytes_str("drop")) ||
                kv_bytes_equal(word, kv_bytes_str("new"))) &&
               p->groups_count < RESCUE_GROUPS_MAX) {
        group_read(&line, word.data[0], &p->groups[p->groups_count++], &bad);
    } else {
        bad = true;
    }
    return bad || line.len > 0 ? KV_EPROTO : 0;
}

/* Reads the text exactly as kvctl prints it. */
static int plan_parse(struct kv_bytes text, struct rescue_order *out)
{
    static const size_t check_bytes = sizeof "check 0123456789abcdef\n" - 1;
    size_t head = sizeof plan_head - 1;
    char check[sizeof "check 0123456789abcdef\n"];
    int rc = 0;

    if (text.data == NULL || text.len < head + check_bytes ||
        memcmp(text.data, plan_head, head) != 0) {
        return KV_EPROTO;
    }
    text.len -= check_bytes;
    (void)snprintf(check, sizeof check, "check %016" PRIx64 "\n",
                   kv_hash64(text.data, text.len));
    if (memcmp(text.data + text.len, check, check_bytes) != 0) {
        return KV_EPROTO;
    }
    *out = (struct rescue_order){0};
    while (rc == 0 && head < text.len) {
        const uint8_t *begin = text.data + head;
        const uint8_t *end = memchr(begin, '\n', text.len - head);

        rc = end == NULL ? KV_EPROTO
                         : line_read(kv_bytes(begin, (size_t)(end - begin)), out);
        head += end == NULL ? 0 : (size_t)(end - begin) + 1;
    }
    return rc != 0 || out->map.epoch != 0 ? rc : KV_EPROTO;
}

int rescue_order_read(struct kv_bytes text, struct rescue_order *out)
{
    struct buf decoded, plain;
    int rc;

    buf_init(&decoded, 2 * text.len + 1);
    buf_init(&plain, 2 * text.len + 2);
    rc = parse_decode(text, &decoded) ? decoded.error : KV_EPROTO;
    for (size_t at = 0; rc == 0 && at < decoded.len; at++) {
        const uint8_t *end = memchr(decoded.data + at, '\n', decoded.len - at);
        size_t len = end != NULL ? (size_t)(end - decoded.data) - at : decoded.len - at;
        struct kv_bytes line = parse_trim(kv_bytes(decoded.data + at, len));

        if (line.len > 0) {
            buf_append_bytes(&plain, line);
            buf_append(&plain, "\n", 1);
        }
        at += len;
        rc = plain.error;
    }
    rc = rc != 0 ? rc : plan_parse(buf_bytes(&plain), out);
    buf_close(&decoded);
    buf_close(&plain);
    return rc;
}

/* ---- the next map ---- */

uint64_t rescue_incarnation(const struct map *m, const struct store_identity *id,
                            uint32_t node)
{
    const struct map_node *mapped = map_node_find(m, node);

    if (m->level >= LEVEL_MEMBERS) {
        return mapped == NULL ? 0 : mapped->incarnation;
    }
    for (uint32_t i = 0; i < id->peers_count; i++) {
        if (id->peers[i].node == node) {
            return id->peers[i].incarnation;
        }
    }
    return node == id->node ? id->incarnation : 0;
}

static bool is_lost(const struct rescue_order *plan, uint32_t node)
{
    bool lost = false;

    for (uint32_t i = 0; i < plan->lost_count; i++) {
        lost = lost || plan->lost[i] == node;
    }
    return lost;
}

/* Assigns a replica of the group to the node, in place of a lost one if possible.
 * Cancels a removal of the node. */
static void replica_place(const struct rescue_order *plan, struct map_node *node,
                          struct map_group *g)
{
    uint32_t at = 0;

    if (map_replica_on_node(g, node->id) != 0) {
        return;
    }
    while (at < g->replicas_count && !is_lost(plan, g->replicas[at].node)) {
        at++;
    }
    if (at == KV_REPLICAS_MAX) {
        at--;
    }
    g->replicas_count = (uint8_t)KV_MAX(g->replicas_count, at + 1);
    g->replicas[at] = (struct map_replica){node->meta, node->id};
    node->state = MAP_HERE;
}

/* Updates the map for a log that is continued. If no log of the group survives, the
 * node bootstraps it alone, and the other replicas join as learners. */
static int group_place(const struct rescue_order *plan,
                       const struct rescue_order_group *r, struct map *m)
{
    struct map_node *node = NULL;
    struct map_group *g = NULL;

    for (uint32_t i = 0; i < m->nodes_count; i++) {
        node = m->nodes[i].id == r->node ? &m->nodes[i] : node;
    }
    for (uint32_t i = 0; i < m->groups_count; i++) {
        g = m->groups[i].id == r->id ? &m->groups[i] : g;
    }
    if (node == NULL || (g == NULL && (r->id != NODE_META_GROUP || r->is_new))) {
        return KV_EINVAL;
    }
    node->is_reader = false; /* It becomes a voter. */
    if (g != NULL) {
        replica_place(plan, node, g);
    }
    if (r->is_new) {
        memset(g->bootstrap_nodes, 0, sizeof g->bootstrap_nodes);
        g->bootstrap_nodes[0] = node->meta;
        g->bootstrap_nodes_count = 1;
        g->w = 0;
        g->handoff = (struct raft_pos){0};
    }
    return 0;
}

/* Only a group that restarts empty may lose the rows of a replica. */
static bool restarts_empty(const struct rescue_order *plan, group_id id)
{
    bool is_new = false;

    for (uint32_t i = 0; i < plan->groups_count; i++) {
        is_new = is_new || (plan->groups[i].id == id && plan->groups[i].is_new);
    }
    return is_new;
}

int rescue_map(const struct rescue_order *plan, const struct store_identity *id,
               struct map *out)
{
    int rc = 0;

    *out = plan->map;
    /* All surviving nodes run this kvd, since it applies the plan on each of them. */
    change_level(out, KV_MAX(out->level, (uint32_t)LEVEL_INITIAL_REV), id);
    out->epoch += RESCUE_STEP;
    out->next += RESCUE_STEP;
    for (uint32_t i = out->nodes_count; i-- > 0;) {
        if (out->nodes[i].state == MAP_JOINING) { /* It never joined and has no data. */
            change_forget(out, out->nodes[i].id);
        }
    }
    for (uint32_t i = 0; i < plan->lost_count; i++) {
        if (map_node_find(out, plan->lost[i]) != NULL) {
            (void)change_replace(out, plan->lost[i], RESCUE_NO_DIR);
        }
    }
    for (uint32_t i = 0; i < out->groups_count; i++) {
        out->groups[i].since = out->epoch;
    }
    for (uint32_t i = 0; rc == 0 && i < plan->groups_count; i++) {
        const struct rescue_order_group *g = &plan->groups[i];

        if (g->is_drop) {
            rc = restarts_empty(plan, g->id) ? 0 : KV_EINVAL;
        } else {
            rc = group_place(plan, g, out);
        }
    }
    out->last_group = KV_MAX(out->last_group, plan->last_group);
    out->move.is_unsettled = out->move.id != 0;
    if (out->last_group != 0 && plan->rev_least == 0) {
        rc = KV_EINVAL;
    }
    return rc != 0 ? rc : map_validate(out, NULL);
}

/* ---- the note ---- */

int rescue_note_read(struct store *s, struct arena *arena, struct kv_bytes *out)
{
    uint8_t *value = arena_alloc(arena, STORE_NOTE_BYTES_MAX);
    size_t bytes = 0;
    int rc = value == NULL ? KV_ENOMEM
                           : s->ops->note_load(s, CLUSTER_MAP_NOTE, value,
                                               STORE_NOTE_BYTES_MAX, &bytes);

    *out = kv_bytes(value, bytes);
    return rc;
}

static int note_write(struct store *s, const struct map *m)
{
    struct buf b;
    int rc;

    buf_init(&b, STORE_NOTE_BYTES_MAX);
    map_encode(&b, m);
    rc = b.error != 0 ? b.error : s->ops->note_save(s, CLUSTER_MAP_NOTE, buf_bytes(&b));
    buf_close(&b);
    return rc;
}

/* ---- continuing logs ---- */

/* The entries to append to one log. */
struct rescue_write {
    struct log_write write;
    struct kv_bytes records[ENTRIES];
    uint8_t bytes[ENTRIES][RECORD_BYTES];
    /* A group that restarts on a node whose replica was deleted needs an empty
     * state. */
    bool is_emptied;
    struct state_meta empty;
};

static void entry_add(struct rescue_write *w, struct raft_base *io_end, raft_term term,
                      uint8_t type, struct kv_bytes payload)
{
    uint32_t at = w->write.records_count++;
    struct raft_entry e = {.pos = {io_end->pos.index + 1, term},
                           .type = type,
                           .time_ms = io_end->time_ms,
                           .payload = payload};

    KV_ASSERT(raft_record_bytes(payload.len) <= RECORD_BYTES);
    e.hash = raft_entry_hash(io_end->hash, &e);
    raft_record_encode(&e, w->bytes[at]);
    w->records[at] = kv_bytes(w->bytes[at], raft_record_bytes(payload.len));
    *io_end = (struct raft_base){e.pos, e.hash, e.time_ms};
}

static void command_add(struct rescue_write *w, struct raft_base *io_end,
                        const struct command *c)
{
    uint8_t payload[PAYLOAD_BYTES];

    KV_ASSERT(command_bytes(c) <= sizeof payload);
    command_encode(c, payload);
    entry_add(w, io_end, w->write.term, RAFT_ENTRY_COMMAND,
              kv_bytes(payload, command_bytes(c)));
}

/* Adds the entry that gives a group its slots and version from the map. The groups of a
 * switched move get neither its slots nor its version, so that the forced RELEASE and
 * ACQUIRE take effect, and the source can copy the rows that it has kept. */
static int adopt_add(struct rescue_write *w, struct raft_base *io_end,
                     const struct map *m, uint64_t rev_least)
{
    const struct map_group *g = map_group_find(m, (uint16_t)w->write.group);
    bool is_switched =
        m->move.phase == MAP_MOVE_SWITCHED && map_group_is_unsettled(m, g->id);
    uint8_t slots[COMMAND_SLOTS_BYTES] = {0};
    struct buf body;
    int rc;

    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        if (m->slots[slot] == g->id &&
            !(is_switched && map_move_has_slot(&m->move, slot))) {
            command_slot_set(slots, (uint16_t)slot);
        }
    }
    buf_init(&body, PAYLOAD_BYTES);
    move_step_encode(&body, &(struct move_step){.verb = MOVE_ADOPT,
                                                .move = is_switched ? 0 : g->version,
                                                .number = rev_least,
                                                .data = kv_bytes(slots, sizeof slots)});
    rc = body.error;
    if (rc == 0) {
        command_add(
            w, io_end,
            &(struct command){.kind = COMMAND_MOVE_ADOPT, .step = buf_bytes(&body)});
    }
    buf_close(&body);
    return rc;
}

/* The inputs for continuing this node's logs. */
struct rescue_run {
    struct store *store;
    const struct rescue_order *plan;
    const struct map *next;
    uint32_t node;
    uint64_t wall_ms;
};

/* Adds the entry after which a data group's revisions are above all earlier ones. */
static int revisions_raise(const struct rescue_run *run,
                           const struct rescue_order_group *g, struct raft_base *io_end,
                           struct rescue_write *w)
{
    uint64_t least = KV_MAX(initial_rev_at(run->wall_ms),
                            KV_BUG(*run->plan, K188) ? 0 : run->plan->rev_least);
    struct rescue_report_tail tail = {.has_slots = !g->is_new};
    bool is_resharded = run->next->last_group != 0;
    int rc = is_resharded && !g->is_new
                 ? rescue_report_tail_read(run->store, g->id, &tail)
                 : 0;

    if (rc == 0 && tail.has_slots) {
        command_add(w, io_end,
                    &(struct command){.kind = COMMAND_RESCUE, .rev_least = least});
    } else if (rc == 0 && is_resharded) { /* Otherwise it proposes OWN_SLOTS. */
        rc = adopt_add(w, io_end, run->next, least);
    }
    return rc;
}

/* Builds the entries as if this replica had been elected in the new term by the
 * surviving voters. A group that restarts empty takes its time from `wall_ms`, because
 * its revisions derive from that time. */
static int log_continue(const struct rescue_run *run,
                        const struct rescue_order_group *g,
                        const struct rescue_report_log *log, struct rescue_write *out)
{
    raft_id self = g->id == NODE_META_GROUP
                       ? map_node_find(run->next, run->node)->meta
                       : map_replica_on_node(map_group_find(run->next, (uint16_t)g->id),
                                             run->node);
    struct raft_config config = {.voters_count = g->voters_count};
    raft_term term = g->is_new ? log->term + 1 : g->term;
    struct raft_base end = log->end;
    struct state_meta empty = {.applied = log->end, .config_index = log->end.pos.index};
    uint8_t payload[RAFT_CONFIG_BYTES_MAX];

    memcpy(config.voters, g->voters, sizeof config.voters);
    if (g->is_new) {
        config.voters[config.voters_count++] = self;
        end.time_ms = KV_MAX(end.time_ms, run->wall_ms); /* It never decreases. */
    }
    KV_ASSERT(raft_config_valid(&config));
    empty.config = config;
    out->is_emptied = log->is_dropped;
    out->empty = empty;
    out->write = (struct log_write){.group = g->id,
                                    .store_hard = true,
                                    .term = term,
                                    .vote = self,
                                    .records = out->records,
                                    .first_index = end.pos.index + 1,
                                    .urgent = true};
    entry_add(out, &end, term, RAFT_ENTRY_CONFIG,
              kv_bytes(payload, raft_config_encode(&config, payload)));
    return g->id == NODE_META_GROUP ? 0 : revisions_raise(run, g, &end, out);
}

KV_PRINTF(2, 3)
static int refuse(char *text, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, RESCUE_TEXT_BYTES, format, args);
    va_end(args);
    return KV_EINVAL;
}

static int refuse_changed(char *text, group_id id)
{
    return refuse(text,
                  "group %u has changed since its report; stop all nodes, then create "
                  "new reports and a new plan",
                  id);
}

static bool ends_as_reported(const struct rescue_report_log *log,
                             const struct rescue_order_group *g)
{
    return log->end.pos.index == g->end.index && log->end.pos.term == g->end.term &&
           log->end.hash == g->hash;
}

/* Returns 0 if this plan has already continued the log, KV_EAGAIN if the log is still
 * as reported, KV_EINVAL if it is neither, or an error of the store. */
static int log_check(struct store *s, const struct rescue_order_group *g,
                     struct rescue_report_log *out)
{
    struct raft_meta next;
    int rc = rescue_report_log_read(s, g->id, out);

    if (rc == 0 && ends_as_reported(out, g)) {
        return g->is_new || out->term < g->term ? KV_EAGAIN : KV_EINVAL;
    }
    if (g->is_new) {
        return rc == 0 && out->is_dropped ? KV_EAGAIN : rc;
    }
    rc = rc != 0 ? rc : s->ops->log_meta(s, g->id, g->end.index + 1, &next);
    if (rc == KV_ENOTFOUND || (rc == 0 && next.pos.term != g->term)) {
        return KV_EINVAL;
    }
    return rc == KV_ECOMPACTED ? 0 : rc;
}

/* The writes to all of this node's logs, which are committed together. */
struct rescue_job {
    uint32_t count;
    struct log_write *writes;
    struct rescue_write *parts;
};

/* Validates the logs that this node must continue and prepares the writes. */
static int job_make(const struct rescue_run *run, struct rescue_job *out, char *text)
{
    const struct rescue_order *plan = run->plan;
    int rc = 0;

    out->count = 0;
    for (uint32_t i = 0; rc == 0 && i < plan->groups_count; i++) {
        const struct rescue_order_group *g = &plan->groups[i];
        struct rescue_report_log log;

        if (g->node != run->node || g->is_drop) {
            continue;
        }
        rc = log_check(run->store, g, &log);
        if (rc == KV_EINVAL) {
            rc = refuse_changed(text, g->id);
        } else if (rc == KV_EAGAIN) {
            rc = log_continue(run, g, &log, &out->parts[out->count]);
            out->writes[out->count] = out->parts[out->count].write;
            out->count++;
        }
    }
    return rc;
}

/* ---- outdated replicas ---- */

/* Deletes a replica's rows, so that it waits for a snapshot. Without a checkpoint it
 * would replay its log instead, so it first gets one at the log's first entry. */
static int replica_drop(struct store *s, group_id id, const struct raft_config *config)
{
    struct state_meta state = {.config = *config, .config_index = 1};
    struct raft_meta first;
    int rc = s->ops->state_drop(s, id);

    if (rc != KV_ENOTFOUND) {
        return rc;
    }
    rc = s->ops->log_meta(s, id, 1, &first);
    if (rc == 0) {
        state.applied = (struct raft_base){first.pos, first.hash, first.time_ms};
        rc = s->ops->checkpoint(s, id, &state, NULL, 0);
    }
    return rc != 0 ? rc : s->ops->state_drop(s, id);
}

/* Returns 0 if the plan's map is stored, KV_EAGAIN if it is not, or an error. */
static int note_check(const struct rescue_run *run)
{
    struct map *now = kv_mem_zalloc(sizeof *now);
    int rc = now == NULL ? KV_ENOMEM : rescue_report_map_read(run->store, true, now);

    rc = rc == 0 && now->epoch < run->next->epoch ? KV_EAGAIN : rc;
    kv_mem_free(now);
    return rc;
}

/* Validates this node's "drop" lines, and carries them out unless `is_dry`. A log that
 * has changed since the plan's map was stored belongs to the restarted group. */
static int drops_apply(const struct rescue_run *run, bool is_dry, uint32_t *out_count,
                       char *text)
{
    int rc = 0;

    *out_count = 0;
    for (uint32_t i = 0; rc == 0 && i < run->plan->groups_count; i++) {
        const struct rescue_order_group *g = &run->plan->groups[i];
        struct rescue_report_log log;

        if (g->node != run->node || !g->is_drop) {
            continue;
        }
        rc = rescue_report_log_read(run->store, g->id, &log);
        if (rc != 0 || log.is_dropped) {
            continue;
        }
        if (ends_as_reported(&log, g)) {
            rc = is_dry ? 0 : replica_drop(run->store, g->id, &log.config);
            (*out_count)++;
        } else {
            rc = note_check(run);
            rc = rc == KV_EAGAIN ? refuse_changed(text, g->id) : rc;
        }
    }
    return rc;
}

/* Compacts the old entries of each group that restarts empty behind them. A new replica
 * would otherwise replay them, and get rows and slots that the leader does not have. */
static int logs_compact(const struct rescue_run *run)
{
    struct store *s = run->store;
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < run->plan->groups_count; i++) {
        const struct rescue_order_group *g = &run->plan->groups[i];
        struct state_meta state;
        struct log_state log;

        if (g->node != run->node || !g->is_new) {
            continue;
        }
        rc = s->ops->log_load(s, g->id, &log);
        rc = rc != 0 ? rc : s->ops->state_load(s, g->id, &state);
        if (rc == 0 && log.base.pos.index < state.applied.pos.index) {
            rc = s->ops->log_write(s,
                                   &(struct log_write){.group = g->id,
                                                       .compact_to = &state.applied,
                                                       .urgent = true},
                                   1);
        }
    }
    return rc;
}

/* ---- applying a plan ---- */

/* Checks that the plan was made for this data directory in its current state. */
static int dir_check(struct store *s, const struct rescue_order *plan,
                     const struct store_identity *id, char *text)
{
    struct map *now = kv_mem_zalloc(sizeof *now);
    bool is_left = false;
    int rc = now == NULL ? KV_ENOMEM : rescue_report_map_read(s, false, now);

    for (uint32_t i = 0; i < plan->left_count; i++) {
        is_left = is_left || (plan->left[i].node == id->node &&
                              plan->left[i].incarnation == id->incarnation);
    }
    rc = rc == KV_ENOTFOUND ? 0 : rc; /* The node has no replica of `meta`. */
    if (rc == 0 && (plan->cluster != id->cluster || !is_left)) {
        rc = refuse(
            text,
            "the plan does not include this data directory's report; create a plan "
            "that does with: kvctl rescue plan");
    } else if (rc == 0 && now->epoch > plan->map.epoch) {
        rc =
            now->epoch >= plan->map.epoch + RESCUE_STEP
                ? refuse(text, "this plan or a later one has already been applied")
                : refuse(
                      text,
                      "the cluster has changed since the reports; stop all nodes, then "
                      "create new reports and a new plan");
    }
    kv_mem_free(now);
    return rc;
}

/* Validates everything before the first write. */
static int job_run(const struct rescue_run *run, struct rescue_job *job, char *text)
{
    size_t most = 1;
    struct store *s = run->store;
    uint32_t drops = 0;
    int rc;

    for (uint32_t i = 0; i < run->plan->groups_count; i++) {
        most += run->plan->groups[i].node == run->node;
    }
    job->parts = kv_mem_zalloc(most * sizeof *job->parts);
    job->writes = kv_mem_zalloc(most * sizeof *job->writes);
    rc = job->parts == NULL || job->writes == NULL ? KV_ENOMEM
                                                   : job_make(run, job, text);
    rc = rc != 0 ? rc : drops_apply(run, true, &drops, text);
    /* Store the map first, so that a node started after a crash here rejects the lost
     * disks. */
    rc = rc != 0 ? rc : note_write(s, run->next);
    if (rc == 0 && drops > 0) { /* A group may restart behind a log that is dropped. */
        rc = drops_apply(run, false, &drops, text);
        rc = rc != 0 ? rc : job_make(run, job, text);
    }
    rc =
        rc != 0 || job->count == 0 ? rc : s->ops->log_write(s, job->writes, job->count);
    for (uint32_t i = 0; rc == 0 && i < job->count; i++) {
        struct rescue_write *w = &job->parts[i];

        if (w->is_emptied) {
            rc = s->ops->checkpoint(s, w->write.group, &w->empty, NULL, 0);
        }
    }
    return rc != 0 || run->next->last_group == 0 ? rc : logs_compact(run);
}

int rescue_apply(struct store *s, const struct rescue_order *plan, uint64_t wall_ms,
                 char *text)
{
    struct map *next = kv_mem_zalloc(sizeof *next);
    struct rescue_job job = {0};
    struct store_identity id;
    int rc = next == NULL ? KV_ENOMEM : s->ops->identity_load(s, &id);

    text[0] = '\0';
    rc = rc != 0 ? rc : dir_check(s, plan, &id, text);
    if (rc == 0 && rescue_map(plan, &id, next) != 0) {
        rc = refuse(text, "the plan is inconsistent; create a new plan");
    }
    if (rc == 0) {
        rc = job_run(&(struct rescue_run){s, plan, next, id.node, wall_ms}, &job, text);
    }
    if (rc == 0) {
        (void)snprintf(
            text, RESCUE_TEXT_BYTES,
            "node %u is ready; %u of its logs were continued. Start it%s once the plan "
            "is applied on all surviving nodes",
            id.node, job.count,
            rollback_detect_would_suspect(s) /* It would wait for the lost nodes. */
                ? " with --trust-data, because this data directory is a copy,"
                : "");
    }
    kv_mem_free(job.writes);
    kv_mem_free(job.parts);
    kv_mem_free(next);
    return rc;
}

/* ---- while the node runs ---- */

static bool map_is_ahead(const struct node *n)
{
    return n->phase == NODE_RUNNING && n->map_known && node_leads(n, NODE_META_GROUP) &&
           n->map.epoch > group_map_epoch(n->groups[NODE_META_GROUP]);
}

void rescue_tick(struct node *n)
{
    struct command c = {.kind = COMMAND_MAP_SET, .epoch = n->map.epoch};
    struct raft_status status;
    struct buf map;
    int rc;

    if (!map_is_ahead(n) || n->now_ms < n->rescue_ms) {
        return;
    }
    n->rescue_ms = n->now_ms + PROPOSE_MS;
    group_raft_status(n->groups[NODE_META_GROUP], &status);
    if (!status.can_read || status.applied < status.commit) {
        return; /* The map may already be in the log. */
    }
    c.epoch_replaced = group_map_epoch(n->groups[NODE_META_GROUP]);
    buf_init(&map, COMMAND_MAP_BYTES_MAX);
    map_encode(&map, &n->map);
    c.map = buf_bytes(&map);
    node_group_touch(n, NODE_META_GROUP);
    rc = map.error != 0 ? map.error : group_propose(n->groups[NODE_META_GROUP], &c);
    node_log(n, LOG_INFO, "map epoch=%" PRIu64 " rescued=yes proposed=%s", n->map.epoch,
             rc == 0 ? "yes" : kv_err_name(rc));
    buf_close(&map);
}

uint64_t rescue_deadline_ms(const struct node *n)
{
    return map_is_ahead(n) ? n->rescue_ms : UINT64_MAX;
}
