/* client/kvctl/cluster/rescue.c - `rescue plan`: turns node reports into a plan. */
#include "client/kvctl/cluster/rescue.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "client/kvctl/cluster/commands.h"
#include "client/kvctl/core/out.h"
#include "common/base/duration.h"
#include "common/base/hash.h"
#include "common/util/buf.h"
#include "common/util/parse.h"
#include "common/util/text.h"
#include "rpc/feature_level.h"
#include "rpc/limits.h"

enum {
    REPORT_FILE_BYTES_MAX = 64 * 1024 * 1024,
    PLAN_BYTES_MAX = 8 * 1024 * 1024,
};

/* ---- reading reports ---- */

static bool id_read(const json_t *text, uint64_t *out)
{
    return json_is_string(text) &&
           text_parse_hex64(kv_bytes_str(json_string_value(text)), out);
}

static bool number_read(const json_t *number, uint64_t most, uint64_t *out)
{
    *out = json_is_integer(number) ? (uint64_t)json_integer_value(number) : UINT64_MAX;
    return *out <= most;
}

static bool node_read(const json_t *id, const json_t *incarnation,
                      struct rescue_node *out)
{
    uint64_t number = 0;

    if (!number_read(id, UINT32_MAX, &number)) {
        return false;
    }
    out->id = (uint32_t)number;
    return id_read(incarnation, &out->incarnation);
}

static bool voters_read(const json_t *ids, struct rescue_voters *out)
{
    if (!json_is_array(ids) || json_array_size(ids) > RESCUE_VOTERS_MAX) {
        return false;
    }
    for (size_t i = 0; i < json_array_size(ids); i++) {
        uint64_t id = 0;

        if (!number_read(json_array_get(ids, i), UINT32_MAX, &id)) {
            return false;
        }
        out->ids[out->count++] = (uint32_t)id;
    }
    return true;
}

static bool pos_read(const json_t *pair, struct rescue_pos *out)
{
    return number_read(json_array_get(pair, 0), INT64_MAX, &out->index) &&
           number_read(json_array_get(pair, 1), INT64_MAX, &out->term);
}

/* Reads what a log has in addition in a report of version 2. */
static bool log_terms_read(const json_t *o, struct rescue_log *out)
{
    const json_t *terms = json_object_get(o, "terms");

    if (!number_read(json_object_get(o, "rev"), INT64_MAX / 2, &out->rev) ||
        !json_is_array(terms) || json_array_size(terms) > RESCUE_TERMS_MAX) {
        return false;
    }
    for (size_t i = 0; i < json_array_size(terms); i++) {
        if (!pos_read(json_array_get(terms, i), &out->terms[out->terms_count++])) {
            return false;
        }
    }
    return true;
}

static bool log_read(const json_t *o, struct rescue_log *out)
{
    const json_t *end = json_object_get(o, "end");
    uint64_t group = 0, w = 0, w_old = 0;

    if (!number_read(json_object_get(o, "group"), KV_GROUPS_MAX, &group) ||
        !number_read(json_object_get(o, "w"), RESCUE_VOTERS_MAX, &w) ||
        !number_read(json_object_get(o, "w_old"), RESCUE_VOTERS_MAX, &w_old)) {
        return false;
    }
    out->group = (uint32_t)group;
    out->w = (uint32_t)w;
    out->w_old = (uint32_t)w_old;
    out->is_damaged = json_is_true(json_object_get(o, "damaged"));
    out->is_dropped = json_is_true(json_object_get(o, "dropped"));
    return number_read(json_object_get(o, "term"), INT64_MAX, &out->term) &&
           number_read(json_array_get(end, 0), INT64_MAX, &out->end_index) &&
           number_read(json_array_get(end, 1), INT64_MAX, &out->end_term) &&
           id_read(json_array_get(end, 2), &out->hash) &&
           number_read(json_object_get(o, "time_ms"), INT64_MAX, &out->time_ms) &&
           voters_read(json_object_get(o, "voters"), &out->voters) &&
           voters_read(json_object_get(o, "voters_old"), &out->voters_old);
}

/* Appends the replicas of one group to `out`. */
static bool group_read(const json_t *o, struct rescue_replica *out, uint32_t *io_count)
{
    const json_t *replicas = json_object_get(o, "replicas");
    uint64_t group = 0;

    if (!number_read(json_object_get(o, "id"), KV_GROUPS_MAX, &group) ||
        json_array_size(replicas) > KV_NODES_MAX) { /* `meta` names all nodes. */
        return false;
    }
    for (size_t i = 0; i < json_array_size(replicas); i++) {
        const json_t *pair = json_array_get(replicas, i);
        uint64_t replica = 0, node = 0;

        if (!number_read(json_array_get(pair, 0), UINT32_MAX, &replica) ||
            !number_read(json_array_get(pair, 1), UINT32_MAX, &node)) {
            return false;
        }
        out[(*io_count)++] =
            (struct rescue_replica){(uint32_t)group, (uint32_t)replica, (uint32_t)node};
    }
    return true;
}

/* Reads what the map has in addition in a report of version 2. */
static bool sharding_read(struct ctl *ctl, const json_t *o, struct rescue_report *out)
{
    const json_t *groups = json_object_get(o, "groups");
    const json_t *move = json_object_get(o, "move");
    struct rescue_shard *shards =
        arena_zalloc(&ctl->arena, (json_array_size(groups) + 1) * sizeof *shards);
    uint64_t last = 0, from = 0, to = 0;

    if (shards == NULL ||
        !number_read(json_object_get(o, "last_group"), KV_GROUPS_MAX - 1, &last)) {
        return false;
    }
    if (move != NULL && (!number_read(json_array_get(move, 0), last, &from) ||
                         !number_read(json_array_get(move, 1), last, &to))) {
        return false;
    }
    for (size_t i = 1; i < json_array_size(groups); i++) { /* After `meta`. */
        const json_t *g = json_array_get(groups, i);
        struct rescue_shard *shard = &shards[out->shards_count++];
        uint64_t id = 0, slots = 0;

        if (!number_read(json_object_get(g, "id"), last, &id) ||
            !number_read(json_object_get(g, "slots"), KV_SLOTS, &slots) ||
            !pos_read(json_object_get(g, "handoff"), &shard->handoff)) {
            return false;
        }
        shard->group = (uint32_t)id;
        shard->slots_count = (uint32_t)slots;
    }
    out->shards = shards;
    out->last_group = (uint32_t)last;
    out->is_resharded = json_is_true(json_object_get(o, "resharded"));
    out->move_from = (uint32_t)from;
    out->move_to = (uint32_t)to;
    return true;
}

/* Reads the nodes, groups and logs of a report. */
static bool lists_read(struct ctl *ctl, const json_t *o, uint64_t version,
                       struct rescue_report *out)
{
    const json_t *nodes = json_object_get(o, "nodes");
    const json_t *groups = json_object_get(o, "groups");
    const json_t *logs = json_object_get(o, "logs");
    struct rescue_node *n =
        arena_zalloc(&ctl->arena, (json_array_size(nodes) + 1) * sizeof *n);
    struct rescue_replica *r = arena_zalloc(
        &ctl->arena, (json_array_size(groups) * KV_NODES_MAX + 1) * sizeof *r);
    struct rescue_log *l =
        arena_zalloc(&ctl->arena, (json_array_size(logs) + 1) * sizeof *l);

    if (n == NULL || r == NULL || l == NULL) {
        return false;
    }
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *pair = json_array_get(nodes, i);

        if (!node_read(json_array_get(pair, 0), json_array_get(pair, 1),
                       &n[out->nodes_count++])) {
            return false;
        }
    }
    for (size_t i = 0; i < json_array_size(groups); i++) {
        if (!group_read(json_array_get(groups, i), r, &out->replicas_count)) {
            return false;
        }
    }
    for (size_t i = 0; i < json_array_size(logs); i++) {
        if (!log_read(json_array_get(logs, i), &l[out->logs_count++])) {
            return false;
        }
        /* The logs in a report of version 1 lack their revision and terms. */
        if (version > 1 && !log_terms_read(json_array_get(logs, i), &l[i])) {
            return false;
        }
    }
    out->nodes = n;
    out->replicas = r;
    out->logs = l;
    if (out->nodes_count == 0 || out->replicas_count == 0) {
        return false;
    }
    return version == 1 || sharding_read(ctl, o, out);
}

/* Reads a JSON file. Returns NULL and sets error->text on failure. */
static json_t *report_load(const char *name, json_error_t *error)
{
    FILE *file = fopen(name, "rb");
    struct buf bytes, text;
    uint8_t block[4096];
    const char *fault;
    json_t *o = NULL;
    size_t len;

    if (file == NULL) {
        (void)snprintf(error->text, sizeof error->text, "%s", strerror(errno));
        return NULL;
    }
    buf_init(&bytes, REPORT_FILE_BYTES_MAX);
    buf_init(&text, REPORT_FILE_BYTES_MAX);
    while (bytes.error == 0 && (len = fread(block, 1, sizeof block, file)) > 0) {
        buf_append(&bytes, block, len);
    }
    (void)fclose(file);
    fault = parse_text_fault(buf_bytes(&bytes));
    if (fault != NULL) {
        (void)snprintf(error->text, sizeof error->text, "%s", fault);
    } else if (bytes.error == 0 && parse_decode(buf_bytes(&bytes), &text) &&
               text.error == 0 && text.len > 0) {
        o = json_loadb((const char *)text.data, text.len, JSON_REJECT_DUPLICATES,
                       error);
    } else {
        (void)snprintf(
            error->text, sizeof error->text,
            "not a node report; create one with: kvd --data-dir DIR --report");
    }
    buf_close(&bytes);
    buf_close(&text);
    return o;
}

/* Returns false if `o` is not a report of version 1 or 2. */
static bool fields_read(struct ctl *ctl, const json_t *o, struct rescue_report *out)
{
    const char *kind = json_string_value(json_object_get(o, "kvd"));
    const char *map = json_string_value(json_object_get(o, "map"));
    uint64_t version = 0;

    if (kind == NULL || strcmp(kind, "report") != 0 || map == NULL) {
        return false;
    }
    out->map = ctl_text(ctl, "%s", map);
    return number_read(json_object_get(o, "v"), 2, &version) && version >= 1 &&
           id_read(json_object_get(o, "cluster"), &out->cluster) &&
           node_read(json_object_get(o, "node"), json_object_get(o, "incarnation"),
                     &out->self) &&
           number_read(json_object_get(o, "epoch"), INT64_MAX, &out->epoch) &&
           lists_read(ctl, o, version, out);
}

/* Returns CTL_OK, or a status after a message. */
static int report_read(struct ctl *ctl, const char *name, struct rescue_report *out)
{
    json_error_t error;
    json_t *o = report_load(name, &error);
    json_int_t min_client = json_integer_value(json_object_get(o, "min_client"));
    bool ok;

    *out = (struct rescue_report){.name = name};
    if (o == NULL) {
        return ctl_fail(CTL_USAGE, "%s: %s", name, error.text);
    }
    if (min_client > LEVEL_NEWEST) {
        json_decref(o);
        return ctl_fail(
            CTL_REFUSED,
            "%s needs a kvctl that supports feature level %lld, but this one "
            "supports only %d; use a newer kvctl",
            name, (long long)min_client, LEVEL_NEWEST);
    }
    ok = fields_read(ctl, o, out);
    json_decref(o);
    if (!ok) {
        return ctl_fail(CTL_USAGE,
                        "%s is not a node report; create one on the node with: kvd "
                        "--data-dir DIR --report > %s",
                        name, ctl_quoted(ctl, name));
    }
    return CTL_OK;
}

/* Parses --lost, such as "2,3". */
static int lost_read(struct ctl *ctl, uint32_t *out, uint32_t *out_count)
{
    const char *rest = ctl_has(ctl, CTL_OPT_LOST) ? ctl->values[CTL_OPT_LOST] : "";

    *out_count = 0;
    while (rest[0] != '\0') {
        size_t len = strcspn(rest, ",");
        uint64_t node = 0;

        if (*out_count == KV_NODES_MAX ||
            !ctl_number_parse(ctl_text(ctl, "%.*s", (int)len, rest), UINT32_MAX,
                              &node)) {
            return ctl_fail(CTL_USAGE,
                            "\"%s\" is not a list of node IDs; for example: --lost 2,3",
                            ctl->values[CTL_OPT_LOST]);
        }
        out[(*out_count)++] = (uint32_t)node;
        rest += len;
        if (rest[0] == ',') {
            rest++;
        }
    }
    if (*out_count == 0) {
        return ctl_fail(CTL_USAGE,
                        "name the nodes whose disks are permanently lost; for example: "
                        "--lost 2,3");
    }
    return CTL_OK;
}

/* ---- the plan ---- */

static void sharding_write(struct buf *b, const struct rescue_plan *p,
                           const struct rescue_report *reports, uint32_t count)
{
    buf_printf(b, "resharded %" PRIu64 " %u\n", p->rev_least, p->last_group);
    for (uint32_t i = 0; i < count; i++) {
        for (uint32_t k = 0; k < reports[i].logs_count; k++) {
            const struct rescue_log *log = &reports[i].logs[k];

            if (rescue_drops(p, log)) {
                buf_printf(b, "drop %u %u %" PRIu64 " %" PRIu64 " %016" PRIx64 "\n",
                           log->group, reports[i].self.id, log->end_index,
                           log->end_term, log->hash);
            }
        }
    }
}

/* server/recovery/rescue.h describes the format. */
static void plan_write(struct buf *b, const struct rescue_plan *p,
                       const struct rescue_report *reports, uint32_t reports_count,
                       const uint32_t *lost, uint32_t lost_count)
{
    buf_printf(b, "kvd-rescue 1\ncluster %016" PRIx64 "\nmap ", p->newest->cluster);
    buf_append_bytes(b, kv_bytes_str(p->newest->map));
    buf_printf(b, "\n");
    for (uint32_t i = 0; i < lost_count; i++) {
        buf_printf(b, "lost %u\n", lost[i]);
    }
    for (uint32_t i = 0; i < reports_count; i++) {
        buf_printf(b, "left %u %016" PRIx64 "\n", reports[i].self.id,
                   reports[i].self.incarnation);
    }
    for (uint32_t i = 0; i < p->groups_count; i++) {
        const struct rescue_group *g = &p->groups[i];

        if (g->way == RESCUE_RECREATE) {
            buf_printf(b, "new %u %u\n", g->id, g->node);
        } else if (g->way == RESCUE_CONTINUE) {
            buf_printf(b, "log %u %u %" PRIu64 " %" PRIu64 " %016" PRIx64 " %" PRIu64,
                       g->id, g->node, g->log->end_index, g->log->end_term,
                       g->log->hash, g->term);
            for (uint32_t v = 0; v < g->voters.count; v++) {
                buf_printf(b, " %u", g->voters.ids[v]);
            }
            buf_printf(b, "\n");
        }
    }
    if (p->rev_least != 0) {
        sharding_write(b, p, reports, reports_count);
    }
    buf_printf(b, "check %016" PRIx64 "\n", kv_hash64(b->data, b->len));
}

/* ---- the explanation on stderr ---- */

/* True if the group restarts empty although it has no keys to lose. */
static bool restarts_without_slots(const struct rescue_plan *p,
                                   const struct rescue_group *g)
{
    const struct rescue_shard *shard = rescue_shard_find(p->newest, g->id);

    return g->way == RESCUE_RECREATE && shard != NULL && shard->slots_count == 0;
}

/* Prints the IDs of the groups whose decision matches `pattern`. Returns their count
 * and sets *out_ms to the time of their newest entry. */
static uint32_t groups_list(const struct rescue_plan *p,
                            const struct rescue_group *pattern, uint64_t *out_ms)
{
    uint32_t count = 0;

    *out_ms = 0;
    for (uint32_t i = 0; i < p->groups_count; i++) {
        const struct rescue_group *g = &p->groups[i];

        if (g->way != pattern->way || g->is_whole != pattern->is_whole ||
            (!g->is_whole && g->node != pattern->node) ||
            restarts_without_slots(p, g) ||
            (i + 1 < p->groups_count && g[1].id == g->id)) { /* Not the best log. */
            continue;
        }
        fprintf(stderr, count == 0 ? "groups " : " ");
        if (g->id == 0) {
            fprintf(stderr, "meta");
        } else {
            fprintf(stderr, "%u", g->id);
        }
        *out_ms = g->log != NULL ? KV_MAX(*out_ms, g->log->time_ms) : 0;
        count++;
    }
    return count;
}

static void groups_explain(const struct rescue_plan *p, uint32_t node)
{
    struct rescue_group pattern = {.way = RESCUE_CONTINUE, .node = node};
    char date[32] = "";
    uint64_t time_ms;

    if (groups_list(p, &pattern, &time_ms) > 0) {
        time_t s = (time_t)(time_ms / MS_PER_S);
        struct tm tm;

        if (gmtime_r(&s, &tm) != NULL) {
            (void)strftime(date, sizeof date, "%Y-%m-%d %H:%M:%S", &tm);
        }
        fprintf(
            stderr,
            ": continue from the log of node %u, which ends at %s UTC. Acknowledged "
            "writes that only the lost nodes stored are lost\n",
            node, date);
    }
    pattern.way = RESCUE_RECREATE;
    if (groups_list(p, &pattern, &time_ms) > 0) {
        fprintf(stderr, ": all their keys are lost; they restart empty on node %u\n",
                node);
    }
}

/* Says what happens to the keys of the move that was in progress. */
static void move_explain(const struct rescue_group *from, const struct rescue_group *to)
{
    fprintf(
        stderr,
        "groups %u %u: slots were moving from %u to %u. Both groups serve no clients "
        "until they have completed or aborted this move, which they do by "
        "themselves; the resharding job then continues. ",
        from->id, to->id, from->id, to->id);
    if (from->is_whole && to->is_whole) {
        fprintf(stderr, "No acknowledged write to these slots is lost\n");
    } else if (from->way == RESCUE_RECREATE && to->way == RESCUE_RECREATE) {
        fprintf(stderr, "All keys in these slots are lost\n");
    } else if (from->way == RESCUE_RECREATE) {
        fprintf(stderr,
                "The keys in these slots survive only if group %u has taken them "
                "over\n",
                to->id);
    } else if (to->way == RESCUE_RECREATE) {
        fprintf(
            stderr,
            "The keys in these slots survive only if group %u has not begun to delete "
            "them, and without the writes that group %u acknowledged\n",
            from->id, to->id);
    } else {
        fprintf(stderr,
                "Writes to these slots that only the lost nodes stored, in either "
                "group, are lost\n");
    }
}

static void sharding_explain(const struct rescue_plan *p,
                             const struct rescue_report *reports, uint32_t count)
{
    const struct rescue_group *from = rescue_group_find(p, p->newest->move_from);
    const struct rescue_group *to = rescue_group_find(p, p->newest->move_to);

    for (uint32_t i = 0; i < p->groups_count; i++) {
        if (restarts_without_slots(p, &p->groups[i])) {
            fprintf(stderr, "group %u: owns no slots, and starts empty on node %u\n",
                    p->groups[i].id, p->groups[i].node);
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        for (uint32_t k = 0; k < reports[i].logs_count; k++) {
            if (rescue_drops(p, &reports[i].logs[k])) {
                fprintf(stderr,
                        "group %u: the replica on node %u predates a move of slots, so "
                        "the rescue moves its keys into a file in discarded/ of "
                        "that node's data directory\n",
                        reports[i].logs[k].group, reports[i].self.id);
            }
        }
    }
    if (p->newest->move_from != 0 && from != NULL && to != NULL) {
        move_explain(from, to);
    }
}

static void plan_explain(const struct rescue_plan *p,
                         const struct rescue_report *reports, uint32_t count)
{
    static const struct rescue_group whole[] = {
        {.way = RESCUE_CONTINUE, .is_whole = true},
        {.way = RESCUE_KEEP, .is_whole = true},
    };
    uint64_t time_ms;

    for (uint32_t i = 0; i < count; i++) {
        groups_explain(p, reports[i].self.id);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(whole); i++) {
        if (groups_list(p, &whole[i], &time_ms) > 0) {
            fprintf(stderr, ": no acknowledged write is lost\n");
        }
    }
    sharding_explain(p, reports, count);
    fprintf(stderr, "next, on node%s", count > 1 ? "s" : "");
    for (uint32_t i = 0; i < count; i++) {
        fprintf(stderr, " %u", reports[i].self.id);
    }
    fprintf(
        stderr,
        ": run kvd --data-dir DIR --rescue PLAN, then start %s. Keep the lost machines "
        "off\n",
        count > 1 ? "them all" : "it");
}

int ctl_rescue(struct ctl *ctl)
{
    uint32_t count = (uint32_t)ctl->words_count - 1;
    struct rescue_report *reports = arena_zalloc(&ctl->arena, count * sizeof *reports);
    struct rescue_plan plan = {0};
    uint32_t lost[KV_NODES_MAX];
    uint32_t lost_count = 0;
    char why[RESCUE_WHY_BYTES];
    struct buf b;
    int status;

    if (strcmp(ctl->words[0], "plan") != 0) {
        return ctl_fail(
            CTL_USAGE,
            "rescue has no subcommand \"%s\"; usage: kvctl rescue plan --lost NODES "
            "REPORT...",
            ctl->words[0]);
    }
    if (reports == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    status = lost_read(ctl, lost, &lost_count);
    for (uint32_t i = 0; status == CTL_OK && i < count; i++) {
        status = report_read(ctl, ctl->words[i + 1], &reports[i]);
    }
    if (status != CTL_OK) {
        return status;
    }
    plan.groups = arena_zalloc(&ctl->arena,
                               rescue_rows_max(reports, count) * sizeof *plan.groups);
    if (plan.groups == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    /* A refusal writes nothing to stdout, which is usually redirected to the plan. */
    if (!rescue_decide(reports, count, lost, lost_count, &plan, why)) {
        fprintf(stderr, "refused: %s\n", why);
        return CTL_REFUSED;
    }
    buf_init(&b, PLAN_BYTES_MAX);
    plan_write(&b, &plan, reports, count, lost, lost_count);
    if (b.error == 0) {
        (void)fwrite(b.data, 1, b.len, stdout);
        plan_explain(&plan, reports, count);
    } else {
        status = ctl_fail(CTL_DATA, "out of memory");
    }
    buf_close(&b);
    return status;
}
