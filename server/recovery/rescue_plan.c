/* server/recovery/rescue_plan.c - parses a rescue plan, and derives its cluster map. */
#include "server/recovery/rescue.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/util/parse.h"
#include "common/util/text.h"
#include "rpc/feature_level.h"
#include "server/cluster/change.h"
#include "server/legacy/old_map.h"

static const char plan_header[] = "kvd-rescue 1\n";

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

    if (*io_bad || word.len == 0 || word.len > 20) {
        *io_bad = true;
        return 0;
    }
    for (size_t i = 0; i < word.len; i++) {
        uint64_t digit = word.data[i] - (uint64_t)'0';

        if (digit > 9 || number > (most - KV_MIN(digit, most)) / 10) {
            *io_bad = true;
            return 0;
        }
        number = number * 10 + digit;
    }
    return number;
}

static uint64_t id_take(struct kv_bytes *io_line, bool *io_bad)
{
    uint64_t id = 0;

    if (!text_parse_hex64(word_take(io_line), &id)) {
        *io_bad = true;
    }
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

        if (id == 0 || (g->voters_count > 0 && id <= g->voters[g->voters_count - 1])) {
            *io_bad = true;
        }
        g->voters[g->voters_count++] = id;
    }
    if (g->voters_count == 0 || g->end.index == 0 || g->term <= g->end.term) {
        *io_bad = true;
    }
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
    size_t at = sizeof plan_header - 1;
    char check[sizeof "check 0123456789abcdef\n"];

    if (text.data == NULL || text.len < at + check_bytes ||
        memcmp(text.data, plan_header, at) != 0) {
        return KV_EPROTO;
    }
    text.len -= check_bytes;
    (void)snprintf(check, sizeof check, "check %016" PRIx64 "\n",
                   kv_hash64(text.data, text.len));
    if (memcmp(text.data + text.len, check, check_bytes) != 0) {
        return KV_EPROTO;
    }
    *out = (struct rescue_order){0};
    while (at < text.len) {
        const uint8_t *begin = text.data + at;
        const uint8_t *end = memchr(begin, '\n', text.len - at);

        int rc;

        if (end == NULL) {
            return KV_EPROTO;
        }
        rc = line_read(kv_bytes(begin, (size_t)(end - begin)), out);
        if (rc != 0) {
            return rc;
        }
        at += (size_t)(end - begin) + 1;
    }
    return out->map.epoch != 0 ? 0 : KV_EPROTO;
}

int rescue_order_read(struct kv_bytes text, struct rescue_order *out)
{
    struct buf decoded, plain;
    int rc;

    buf_init(&decoded, 2 * text.len + 1);
    buf_init(&plain, 2 * text.len + 2);
    if (parse_decode(text, &decoded)) {
        rc = decoded.error;
    } else {
        rc = KV_EPROTO;
    }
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
    if (rc == 0) {
        rc = plan_parse(buf_bytes(&plain), out);
    }
    buf_close(&decoded);
    buf_close(&plain);
    return rc;
}

/* ---- the next map ---- */

uint64_t rescue_incarnation(const struct map *m, const struct store_identity *id,
                            uint32_t node)
{
    const struct map_node *mapped = map_node_find(m, node);

    if (!old_map_is_first_format(m->level)) {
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
        if (m->nodes[i].id == r->node) {
            node = &m->nodes[i];
        }
    }
    for (uint32_t i = 0; i < m->groups_count; i++) {
        if (m->groups[i].id == r->id) {
            g = &m->groups[i];
        }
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
    old_map_complete(out, id);
    out->level = KV_MAX(out->level, (uint32_t)LEVEL_MIN);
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

        if (!g->is_drop) {
            rc = group_place(plan, g, out);
        } else if (!restarts_empty(plan, g->id)) {
            rc = KV_EINVAL;
        }
    }
    out->last_group = KV_MAX(out->last_group, plan->last_group);
    out->move.is_unsettled = out->move.id != 0;
    if (out->last_group != 0 && plan->rev_least == 0) {
        return KV_EINVAL;
    }
    if (rc != 0) {
        return rc;
    }
    return map_validate(out, NULL);
}
