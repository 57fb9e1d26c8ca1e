/* rpc/admin/diagnostics.c - the table-driven encoder and decoder of reports. */
#include "rpc/admin/diagnostics.h"

#include <stddef.h>

#include "rpc/pack.h"
#include "rpc/scan.h"
#include "rpc/unpack.h"
#include "rpc/user.h"

const uint64_t diag_bucket_us[DIAG_BUCKETS] = {
    100,   250,   500,    1000,   2500,    5000,     10000,
    25000, 50000, 100000, 250000, 1000000, 10000000, UINT64_MAX,
};

uint64_t diag_connections_limit(uint64_t connections_max, uint64_t auth)
{
    /* A quarter is reserved for logins and administrators. */
    if (auth == RPC_AUTH_REQUIRED && connections_max > 1) {
        return connections_max - KV_MAX(connections_max / 4, 1);
    }
    return connections_max;
}

const char *diag_memory_remedy(uint64_t limit_bytes, uint64_t budget_bytes)
{
    if (limit_bytes == 0) {
        return NULL;
    }
    if (limit_bytes < KV_MEMORY_LIMIT_BYTES_MIN) {
        return "raise the limit to at least 256 MiB, and restart the node";
    }
    if (budget_bytes > limit_bytes / 2) {
        return "lower --memory-bytes to half of the limit, and restart the node";
    }
    return NULL;
}

enum kind {
    KIND_NUMBER,
    KIND_SIGNED,
    KIND_FLAG,
    KIND_TEXT, /* At most `most` bytes, or DIAG_TEXT_MAX if that is 0. */
    KIND_IDS,
    KIND_NUMBERS, /* An inline array of `most` numbers. */
    KIND_STRUCT,
    KIND_LIST, /* A pointer to at most `most` structs; their count is at `count_at`. */
};

struct field {
    const char *name;
    const struct shape *shape;
    size_t at, count_at;
    enum kind kind;
    uint32_t most;
};

struct shape {
    const struct field *fields;
    size_t bytes;
    uint32_t count;
    bool ascends; /* A list must be sorted by the first field. */
};

enum {
    FIELDS_MAX = 96,
    COLUMNS_MAX = 255, /* Per list, including columns added by later versions. */
    ITEMS_MAX = 1024 * 1024,
};

/* ---- field tables: member names are wire names, unless NAMED() is used ---- */

#define FIELD(type, field, its_kind) \
    .name = #field, .at = offsetof(struct type, field), .kind = KIND_##its_kind
#define PLAIN(type, field, kind) \
    {                            \
        FIELD(type, field, kind) \
    }
#define NAMED(type, field, its_kind, wire_name) \
    .name = (wire_name), .at = offsetof(struct type, field), .kind = KIND_##its_kind
#define NUMBERS(type, field, count)                  \
    {                                                \
        FIELD(type, field, NUMBERS), .most = (count) \
    }
#define STRUCT(type, field, of)                    \
    {                                              \
        FIELD(type, field, STRUCT), .shape = &(of) \
    }
#define LIST(type, field, of, count)                                               \
    {                                                                              \
        FIELD(type, field, LIST), .shape = &(of), .most = (count),                 \
                                  .count_at = offsetof(struct type, field##_count) \
    }
#define SHAPE(name, type, is_sorted, ...)                                           \
    static const struct field name##_fields[] = {__VA_ARGS__};                      \
    _Static_assert(KV_ARRAY_COUNT(name##_fields) <= FIELDS_MAX, "too many fields"); \
    static const struct shape name = {name##_fields, sizeof(struct type),           \
                                      KV_ARRAY_COUNT(name##_fields), is_sorted}

/* clang-format off */
SHAPE(stages_shape, diag_stages, false,
      PLAIN(diag_stages, count, NUMBER),
      NUMBERS(diag_stages, us, DIAG_STAGES));

SHAPE(slow_shape, diag_slow, false,
      PLAIN(diag_slow, ago_ms, NUMBER),
      PLAIN(diag_slow, method, TEXT),
      PLAIN(diag_slow, group, NUMBER),
      NUMBERS(diag_slow, us, DIAG_STAGES),
      PLAIN(diag_slow, trace, TEXT));

SHAPE(peer_shape, diag_peer, false,
      PLAIN(diag_peer, id, NUMBER),
      PLAIN(diag_peer, is_heard, FLAG),
      PLAIN(diag_peer, silent_ms, NUMBER),
      PLAIN(diag_peer, trouble, TEXT),
      PLAIN(diag_peer, twin, TEXT),
      PLAIN(diag_peer, source, TEXT),
      PLAIN(diag_peer, is_indirect, FLAG),
      PLAIN(diag_peer, via, NUMBER),
      PLAIN(diag_peer, is_port_closed, FLAG),
      PLAIN(diag_peer, is_partitioned, FLAG),
      PLAIN(diag_peer, is_impaired, FLAG),
      PLAIN(diag_peer, is_node_impaired, FLAG),
      PLAIN(diag_peer, delay_ms, NUMBER),
      PLAIN(diag_peer, loss_permille, NUMBER));

SHAPE(replica_shape, diag_replica, true,
      PLAIN(diag_replica, group, NUMBER),
      PLAIN(diag_replica, term, NUMBER),
      PLAIN(diag_replica, leader, NUMBER),
      PLAIN(diag_replica, leader_ms, NUMBER),
      PLAIN(diag_replica, last, NUMBER),
      PLAIN(diag_replica, commit, NUMBER),
      PLAIN(diag_replica, applied, NUMBER),
      PLAIN(diag_replica, age_ms, NUMBER),
      PLAIN(diag_replica, is_unaged, FLAG),
      PLAIN(diag_replica, is_damaged, FLAG),
      {NAMED(diag_replica, is_rollback_suspected, FLAG, "is_doubtful")},
      PLAIN(diag_replica, bytes, NUMBER),
      PLAIN(diag_replica, voters, IDS),
      PLAIN(diag_replica, voters_old, IDS),
      PLAIN(diag_replica, w, NUMBER),
      PLAIN(diag_replica, w_old, NUMBER),
      PLAIN(diag_replica, uncounted, IDS),
      PLAIN(diag_replica, overdue_ms, NUMBER),
      PLAIN(diag_replica, awaited_node, NUMBER),
      PLAIN(diag_replica, has_conflict, FLAG),
      PLAIN(diag_replica, is_unsaved, FLAG),
      PLAIN(diag_replica, is_stateless, FLAG),
      PLAIN(diag_replica, base, NUMBER),
      PLAIN(diag_replica, uncommitted_ms, NUMBER),
      PLAIN(diag_replica, is_overloaded, FLAG),
      PLAIN(diag_replica, has_full_links, FLAG));

SHAPE(ignored_shape, diag_ignored, false,
      PLAIN(diag_ignored, name, TEXT),
      PLAIN(diag_ignored, what, TEXT),
      PLAIN(diag_ignored, command, TEXT));

SHAPE(credential_shape, diag_credential, false,
      PLAIN(diag_credential, user, TEXT),
      PLAIN(diag_credential, address, TEXT),
      PLAIN(diag_credential, until_at_ms, NUMBER),
      PLAIN(diag_credential, warn_ms, NUMBER),
      PLAIN(diag_credential, first_at_ms, NUMBER),
      PLAIN(diag_credential, login_at_ms, NUMBER),
      PLAIN(diag_credential, seen_at_ms, NUMBER),
      PLAIN(diag_credential, is_connected, FLAG),
      PLAIN(diag_credential, is_secret, FLAG),
      PLAIN(diag_credential, is_issuer_first, FLAG));

SHAPE(resource_shape, diag_resource, false,
      PLAIN(diag_resource, name, TEXT),
      PLAIN(diag_resource, left, NUMBER),
      PLAIN(diag_resource, warn_left, NUMBER));

SHAPE(diag_shape, diag, false,
      PLAIN(diag, id, NUMBER),
      PLAIN(diag, version, TEXT),
      PLAIN(diag, level, NUMBER),
      PLAIN(diag, level_max, NUMBER),
      PLAIN(diag, epoch, NUMBER),
      PLAIN(diag, uptime_ms, NUMBER),
      {FIELD(diag, waiting, TEXT), .most = DIAG_WAITING_MAX},
      PLAIN(diag, bootstraps_alone, FLAG),
      PLAIN(diag, refuses_scripts, FLAG),
      PLAIN(diag, is_stopping, FLAG),
      PLAIN(diag, wants_to_lead, FLAG),
      PLAIN(diag, colocates_leaders, FLAG),
      PLAIN(diag, is_saturated, FLAG),
      PLAIN(diag, wall_at_ms, NUMBER),
      PLAIN(diag, is_clock_unsynced, FLAG),
      PLAIN(diag, machine, NUMBER),
      PLAIN(diag, data_dir, TEXT),
      PLAIN(diag, is_dir_moved, FLAG),
      PLAIN(diag, fs, TEXT),
      PLAIN(diag, is_cow, FLAG),
      PLAIN(diag, disk_bytes, NUMBER),
      PLAIN(diag, disk_free_bytes, NUMBER),
      PLAIN(diag, log_bytes, NUMBER),
      PLAIN(diag, log_quota_bytes, NUMBER),
      PLAIN(diag, state_bytes, NUMBER),
      PLAIN(diag, state_quota_bytes, NUMBER),
      PLAIN(diag, is_full, FLAG),
      PLAIN(diag, is_hung, FLAG),
      PLAIN(diag, is_reserve_gone, FLAG),
      NUMBERS(diag, syncs, DIAG_BUCKETS),
      PLAIN(diag, sync_p99_us, NUMBER),
      PLAIN(diag, sync_slow_ms, NUMBER),
      PLAIN(diag, is_uring_off, FLAG),
      PLAIN(diag, scrub_bytes_per_s, NUMBER),
      PLAIN(diag, scrub_rounds, NUMBER),
      PLAIN(diag, damages, NUMBER),
      PLAIN(diag, repairs, NUMBER),
      PLAIN(diag, rebuild_lacks_space, FLAG),
      PLAIN(diag, differing, NUMBER),
      PLAIN(diag, discarded_files, NUMBER),
      PLAIN(diag, discarded_file, TEXT),
      PLAIN(diag, save_failure, TEXT),
      PLAIN(diag, files_open, NUMBER),
      PLAIN(diag, files_max, NUMBER),
      PLAIN(diag, connections, NUMBER),
      PLAIN(diag, connections_max, NUMBER),
      PLAIN(diag, memory_bytes, NUMBER),
      PLAIN(diag, swap_bytes, NUMBER),
      PLAIN(diag, memory_limit_bytes, NUMBER),
      PLAIN(diag, memory_budget_bytes, NUMBER),
      {NAMED(diag, auth, NUMBER, "door")},
      PLAIN(diag, tls_cluster, TEXT),
      PLAIN(diag, cert_until_at_ms, NUMBER),
      PLAIN(diag, authority_until_at_ms, NUMBER),
      PLAIN(diag, public_until_at_ms, NUMBER),
      PLAIN(diag, cert_warn_ms, NUMBER),
      PLAIN(diag, authority_warn_ms, NUMBER),
      PLAIN(diag, public_warn_ms, NUMBER),
      PLAIN(diag, is_intermediate_first, FLAG),
      PLAIN(diag, is_tls_rejected, FLAG),
      PLAIN(diag, reads, NUMBER),
      PLAIN(diag, writes, NUMBER),
      NUMBERS(diag, gets, DIAG_BUCKETS),
      NUMBERS(diag, puts, DIAG_BUCKETS),
      STRUCT(diag, read_stages, stages_shape),
      STRUCT(diag, write_stages, stages_shape),
      PLAIN(diag, listens_on_all, FLAG),
      PLAIN(diag, lookup_ms, NUMBER),
      PLAIN(diag, is_impaired, FLAG),
      PLAIN(diag, foreign, IDS),
      LIST(diag, ignored, ignored_shape, DIAG_IGNORED_MAX),
      LIST(diag, credentials, credential_shape, DIAG_CREDENTIALS_MAX),
      LIST(diag, resources, resource_shape, DIAG_RESOURCES_MAX),
      LIST(diag, peers, peer_shape, KV_NODES_MAX),
      LIST(diag, replicas, replica_shape, KV_GROUPS_MAX),
      LIST(diag, slow, slow_shape, DIAG_SLOW_MAX));

SHAPE(node_shape, diag_node, true,
      PLAIN(diag_node, id, NUMBER),
      PLAIN(diag_node, host, TEXT),
      PLAIN(diag_node, zone, TEXT),
      PLAIN(diag_node, client_port, NUMBER),
      PLAIN(diag_node, http_port, NUMBER),
      PLAIN(diag_node, state, NUMBER),
      PLAIN(diag_node, is_reader, FLAG),
      PLAIN(diag_node, is_drained, FLAG),
      PLAIN(diag_node, answer, NUMBER),
      PLAIN(diag_node, clock_ms, SIGNED),
      PLAIN(diag_node, trip_ms, NUMBER),
      {NAMED(diag_node, diag, STRUCT, "facts"), .shape = &diag_shape});

SHAPE(group_shape, diag_group, true,
      PLAIN(diag_group, id, NUMBER),
      PLAIN(diag_group, slots, NUMBER),
      PLAIN(diag_group, wanted, IDS));

SHAPE(move_shape, diag_move, false,
      PLAIN(diag_move, group, NUMBER),
      PLAIN(diag_move, state, TEXT),
      PLAIN(diag_move, why, TEXT),
      PLAIN(diag_move, age_ms, NUMBER),
      PLAIN(diag_move, bytes, NUMBER),
      PLAIN(diag_move, copied, NUMBER),
      PLAIN(diag_move, from, IDS),
      PLAIN(diag_move, to, IDS));

SHAPE(target_shape, diag_target, true,
      PLAIN(diag_target, group, NUMBER),
      PLAIN(diag_target, slots, NUMBER),
      PLAIN(diag_target, state, NUMBER));

SHAPE(job_shape, diag_job, false,
      PLAIN(diag_job, state, TEXT),
      PLAIN(diag_job, why, TEXT),
      PLAIN(diag_job, moves_left, NUMBER),
      PLAIN(diag_job, slots_left, NUMBER),
      PLAIN(diag_job, bytes_left, NUMBER),
      PLAIN(diag_job, from, NUMBER),
      PLAIN(diag_job, to, NUMBER),
      PLAIN(diag_job, bytes, NUMBER),
      PLAIN(diag_job, copied, NUMBER),
      PLAIN(diag_job, age_ms, NUMBER),
      PLAIN(diag_job, is_canceled, FLAG));

SHAPE(note_shape, diag_note, false,
      PLAIN(diag_note, name, TEXT),
      PLAIN(diag_note, at_ms, NUMBER));

SHAPE(report_shape, diag_report, false,
      PLAIN(diag_report, cluster, NUMBER),
      PLAIN(diag_report, epoch, NUMBER),
      PLAIN(diag_report, level, NUMBER),
      PLAIN(diag_report, asked, NUMBER),
      PLAIN(diag_report, wall_at_ms, NUMBER),
      {NAMED(diag_report, created_at_ms, NUMBER, "founded_at_ms")},
      PLAIN(diag_report, keeps_notes, FLAG),
      PLAIN(diag_report, is_restoring, FLAG),
      PLAIN(diag_report, awaits_admission, FLAG),
      PLAIN(diag_report, point_at_ms, NUMBER),
      PLAIN(diag_report, point_every_ms, NUMBER),
      LIST(diag_report, nodes, node_shape, KV_NODES_MAX),
      LIST(diag_report, groups, group_shape, KV_GROUPS_MAX),
      LIST(diag_report, moves, move_shape, KV_GROUPS_MAX),
      LIST(diag_report, notes, note_shape, DIAG_NOTES_MAX),
      LIST(diag_report, jobs, job_shape, 1),
      LIST(diag_report, targets, target_shape, KV_GROUPS_MAX));
/* clang-format on */

/* ---- writing ---- */

static const void *part_of(const void *base, size_t at)
{
    return (const char *)base + at;
}

static const char *text_of(const void *at)
{
    const char *text = *(const char *const *)at;

    return text != NULL ? text : "";
}

static bool is_empty(const struct field *f, const void *base)
{
    const void *at = part_of(base, f->at);

    switch (f->kind) {
    case KIND_NUMBER:
    case KIND_SIGNED:
        return *(const uint64_t *)at == 0;
    case KIND_FLAG:
        return !*(const bool *)at;
    case KIND_TEXT:
        return text_of(at)[0] == '\0';
    case KIND_IDS:
        return ((const struct diag_ids *)at)->count == 0;
    case KIND_LIST:
        return *(const uint32_t *)part_of(base, f->count_at) == 0;
    case KIND_NUMBERS:
    case KIND_STRUCT:
        break;
    }
    return false;
}

static size_t text_max(const struct field *f)
{
    return f->most != 0 ? f->most : DIAG_TEXT_MAX;
}

static void struct_write(struct buf *b, const struct shape *s, const void *base);
static void value_write(struct buf *b, const struct field *f, const void *base);

static void list_write(struct buf *b, const struct field *f, const void *base)
{
    const struct shape *s = f->shape;
    uint32_t count = KV_MIN(*(const uint32_t *)part_of(base, f->count_at), f->most);
    const void *rows;

    memcpy(&rows, part_of(base, f->at), sizeof rows);
    pack_array(b, count + 1);
    pack_array(b, s->count);
    for (uint32_t k = 0; k < s->count; k++) {
        pack_str(b, s->fields[k].name);
    }
    for (uint32_t i = 0; i < count; i++) {
        pack_array(b, s->count);
        for (uint32_t k = 0; k < s->count; k++) {
            value_write(b, &s->fields[k], part_of(rows, i * s->bytes));
        }
    }
}

static void value_write(struct buf *b, const struct field *f, const void *base)
{
    const void *at = part_of(base, f->at);
    const struct diag_ids *ids = at;

    switch (f->kind) {
    case KIND_NUMBER:
        pack_uint(b, *(const uint64_t *)at);
        break;
    case KIND_SIGNED:
        pack_int(b, *(const int64_t *)at);
        break;
    case KIND_FLAG:
        pack_bool(b, *(const bool *)at);
        break;
    case KIND_TEXT:
        pack_str_bytes(b, kv_bytes(text_of(at), strnlen(text_of(at), text_max(f))));
        break;
    case KIND_IDS:
        pack_array(b, ids->count);
        for (uint32_t i = 0; i < ids->count; i++) {
            pack_uint(b, ids->ids[i]);
        }
        break;
    case KIND_NUMBERS:
        pack_array(b, f->most);
        for (uint32_t i = 0; i < f->most; i++) {
            pack_uint(b, ((const uint64_t *)at)[i]);
        }
        break;
    case KIND_STRUCT:
        struct_write(b, f->shape, at);
        break;
    case KIND_LIST:
        list_write(b, f, base);
        break;
    }
}

static void struct_write(struct buf *b, const struct shape *s, const void *base)
{
    uint32_t count = 0;

    for (uint32_t k = 0; k < s->count; k++) {
        if (!is_empty(&s->fields[k], base)) {
            count++;
        }
    }
    pack_map(b, count);
    for (uint32_t k = 0; k < s->count; k++) {
        if (!is_empty(&s->fields[k], base)) {
            pack_str(b, s->fields[k].name);
            value_write(b, &s->fields[k], base);
        }
    }
}

void diag_encode(struct buf *b, const struct diag_report *r)
{
    struct_write(b, &report_shape, r);
}

/* ---- reading ---- */

static void *place_of(void *base, size_t at)
{
    return (char *)base + at;
}

static void texts_empty(const struct shape *s, void *base)
{
    for (uint32_t k = 0; k < s->count; k++) {
        const struct field *f = &s->fields[k];

        if (f->kind == KIND_TEXT) {
            *(const char **)place_of(base, f->at) = "";
        } else if (f->kind == KIND_STRUCT) {
            texts_empty(f->shape, place_of(base, f->at));
        }
    }
}

/* Sets *out to the field, or to NULL if the name is unknown. Returns false if the name
 * is not a string or is a duplicate. */
static bool field_find(const struct shape *s, const msgpack_object *name,
                       bool io_seen[FIELDS_MAX], const struct field **out)
{
    struct kv_bytes text;

    *out = NULL;
    if (!unpack_bytes(name, &text)) {
        return false;
    }
    for (uint32_t k = 0; k < s->count; k++) {
        if (strlen(s->fields[k].name) == text.len &&
            memcmp(s->fields[k].name, text.data, text.len) == 0) {
            bool is_new = !io_seen[k];

            io_seen[k] = true;
            *out = &s->fields[k];
            return is_new;
        }
    }
    return true;
}

static int text_read(const msgpack_object *o, size_t most, struct arena *arena,
                     const char **out)
{
    struct kv_bytes text;
    char *copy;

    if (!unpack_bytes(o, &text)) {
        return KV_EPROTO;
    }
    if (text.len == 0) {
        return 0;
    }
    text.len = KV_MIN(text.len, most);
    copy = arena_zalloc(arena, text.len + 1);
    if (copy == NULL) {
        return KV_ENOMEM;
    }
    for (size_t i = 0; i < text.len; i++) {
        bool is_printable = text.data[i] >= ' ' && text.data[i] <= '~';

        copy[i] = (char)(is_printable ? text.data[i] : '?');
    }
    *out = copy;
    return 0;
}

static int ids_read(const msgpack_object *o, struct arena *arena, struct diag_ids *out)
{
    uint32_t *ids;

    if (o->type != MSGPACK_OBJECT_ARRAY || o->via.array.size > KV_NODES_MAX) {
        return KV_EPROTO;
    }
    if (o->via.array.size == 0) {
        return 0;
    }
    ids = arena_alloc(arena, o->via.array.size * sizeof *ids);
    if (ids == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < o->via.array.size; i++) {
        if (!unpack_u32(&o->via.array.ptr[i], UINT32_MAX, &ids[i])) {
            return KV_EPROTO;
        }
    }
    *out = (struct diag_ids){ids, o->via.array.size};
    return 0;
}

static int numbers_read(const msgpack_object *o, uint32_t most, uint64_t *out)
{
    if (o->type != MSGPACK_OBJECT_ARRAY) {
        return KV_EPROTO;
    }
    for (uint32_t i = 0; i < o->via.array.size && i < most; i++) {
        if (!unpack_uint(&o->via.array.ptr[i], UINT64_MAX, &out[i])) {
            return KV_EPROTO;
        }
    }
    return 0;
}

static int struct_read(const struct shape *s, const msgpack_object *o,
                       struct arena *arena, void *base);
static int value_read(const struct field *f, const msgpack_object *o,
                      struct arena *arena, void *base);

static int row_read(const struct field *const *columns, uint32_t width,
                    const msgpack_object *o, struct arena *arena, void *row)
{
    if (!unpack_is_array(o, width)) {
        return KV_EPROTO;
    }
    for (uint32_t k = 0; k < width; k++) {
        int rc;

        if (columns[k] == NULL) {
            continue; /* A later version has added this column. */
        }
        rc = value_read(columns[k], &o->via.array.ptr[k], arena, row);
        if (rc != 0) {
            return rc;
        }
    }
    return 0;
}

/* `list` holds the column names, followed by `count` rows. */
static int rows_read(const struct shape *s, const msgpack_object *list, uint32_t count,
                     struct arena *arena, void *rows)
{
    const struct field *columns[COLUMNS_MAX];
    uint32_t width = list[0].via.array.size;
    bool seen[FIELDS_MAX] = {false};
    uint64_t before = 0;

    for (uint32_t k = 0; k < width; k++) {
        if (!field_find(s, &list[0].via.array.ptr[k], seen, &columns[k])) {
            return KV_EPROTO;
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        void *row = place_of(rows, i * s->bytes);
        int rc;

        texts_empty(s, row);
        rc = row_read(columns, width, &list[i + 1], arena, row);
        if (rc != 0) {
            return rc;
        }
        if (s->ascends) {
            uint64_t id = *(const uint64_t *)part_of(row, s->fields[0].at);

            if (id > UINT32_MAX || (i > 0 && id <= before)) {
                return KV_EPROTO;
            }
            before = id;
        }
    }
    return 0;
}

static int list_read(const struct field *f, const msgpack_object *o,
                     struct arena *arena, void *base)
{
    uint32_t count;
    void *rows;

    if (o->type != MSGPACK_OBJECT_ARRAY || o->via.array.size == 0 ||
        o->via.array.size - 1 > f->most ||
        o->via.array.ptr[0].type != MSGPACK_OBJECT_ARRAY ||
        o->via.array.ptr[0].via.array.size > COLUMNS_MAX) {
        return KV_EPROTO;
    }
    count = o->via.array.size - 1;
    if (count == 0) {
        return 0;
    }
    rows = arena_zalloc(arena, count * f->shape->bytes);
    if (rows == NULL) {
        return KV_ENOMEM;
    }
    memcpy(place_of(base, f->at), &rows, sizeof rows);
    *(uint32_t *)place_of(base, f->count_at) = count;
    return rows_read(f->shape, o->via.array.ptr, count, arena, rows);
}

static int value_read(const struct field *f, const msgpack_object *o,
                      struct arena *arena, void *base)
{
    void *at = place_of(base, f->at);
    bool is_valid = false;

    switch (f->kind) {
    case KIND_NUMBER:
        is_valid = unpack_uint(o, UINT64_MAX, at);
        break;
    case KIND_SIGNED:
        is_valid = unpack_int(o, at);
        break;
    case KIND_FLAG:
        is_valid = unpack_bool(o, at);
        break;
    case KIND_TEXT:
        return text_read(o, text_max(f), arena, at);
    case KIND_IDS:
        return ids_read(o, arena, at);
    case KIND_NUMBERS:
        return numbers_read(o, f->most, at);
    case KIND_STRUCT:
        return struct_read(f->shape, o, arena, at);
    case KIND_LIST:
        return list_read(f, o, arena, base);
    }
    return is_valid ? 0 : KV_EPROTO;
}

static int struct_read(const struct shape *s, const msgpack_object *o,
                       struct arena *arena, void *base)
{
    bool seen[FIELDS_MAX] = {false};

    if (o->type != MSGPACK_OBJECT_MAP) {
        return KV_EPROTO;
    }
    for (uint32_t i = 0; i < o->via.map.size; i++) {
        const struct field *f;
        int rc;

        if (!field_find(s, &o->via.map.ptr[i].key, seen, &f)) {
            return KV_EPROTO;
        }
        if (f == NULL) {
            continue; /* A later version has added this field. */
        }
        rc = value_read(f, &o->via.map.ptr[i].val, arena, base);
        if (rc != 0) {
            return rc;
        }
    }
    return 0;
}

int diag_decode(struct kv_bytes bytes, struct arena *arena, struct diag_report *out)
{
    static const struct scan_limits limits = {.bytes_max = KV_RESPONSE_BYTES_MAX,
                                              .nodes_max = ITEMS_MAX,
                                              .depth_max = KV_MSG_DEPTH_MAX};
    struct rpc_decoder decoder;
    msgpack_object top;
    int rc;

    *out = (struct diag_report){0};
    if (scan_whole(&limits, bytes.data, bytes.len) != 0) {
        return KV_EPROTO;
    }
    rc = rpc_decoder_init(&decoder);
    if (rc != 0) {
        return rc;
    }
    rc = unpack_message(&decoder, bytes, &top);
    if (rc == 0) {
        rc = struct_read(&report_shape, &top, arena, out);
    }
    rpc_decoder_close(&decoder);
    if (rc != 0) {
        *out = (struct diag_report){0};
    }
    return rc;
}

bool diag_link_is_indirect(const struct diag_node *a, const struct diag_node *b)
{
    const struct diag_peer *there = diag_peer_find(&a->diag, b->id);
    const struct diag_peer *back = diag_peer_find(&b->diag, a->id);

    return (there != NULL && there->is_indirect) || (back != NULL && back->is_indirect);
}
