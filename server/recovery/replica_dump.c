/* server/recovery/replica_dump.c - replays a replica's log, and prints its keys. */
#include "server/recovery/replica_dump.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "common/tls/base64.h"
#include "common/util/buf.h"
#include "raft/record.h"
#include "server/apply/apply.h"

enum {
    DUMP_STEP_ENTRIES = 64,
    DUMP_STEP_ROWS = 1024,
    DUMP_STEP_BYTES = 256 * 1024,   /* The entry or row that reaches it is the last. */
    DUMP_PIECE_BYTES = 1024 * 1024, /* Lines are collected up to this size. */
    DUMP_LINES_BYTES_MAX = 8 * 1024 * 1024,
    DUMP_OFFLINE_DELTA_BYTES = 256 * 1024 * 1024,
};

/* The files, in the order in which they are written. */
static const struct {
    const char *suffix;
    enum rpc_txn_list list; /* With which the prepared transactions end, if any. */
} files[] = {
    {"", RPC_TXN_COMPARES},
    {"-then", RPC_TXN_THEN},
    {"-else", RPC_TXN_ELSE},
};

struct replica_dump {
    struct replica_dump_options options;
    struct raft_meta last; /* Of the log. */
    struct raft_base checkpoint;
    uint32_t file; /* Index into `files`. */
    bool has_prepared;

    struct state *st; /* NULL before each file. */
    struct apply apply;
    uint64_t rev_min;       /* Older keys do not belong into this file. */
    struct store_span span; /* What the next step reads. */
    uint8_t next_key[KV_KEY_BYTES_MAX + 1];
    struct arena arena; /* For one step. */

    struct buf lines;
    struct store_discarded write; /* Has bytes or a flag if it is due. */
    int result, os_error;
    uint32_t names_count;
    char names[KV_ARRAY_COUNT(files)][STORE_DISCARDED_NAME_BYTES];
};

/* ---- lines ---- */

static bool needs_no_escapes(struct kv_bytes bytes)
{
    for (size_t i = 0; i < bytes.len; i++) {
        uint8_t c = bytes.data[i];

        if (c < ' ' || c > '~' || c == '"' || c == '\\') {
            return false;
        }
    }
    return true;
}

static void field_print(struct buf *b, const char *name, struct kv_bytes bytes)
{
    uint8_t *text;

    if (needs_no_escapes(bytes)) {
        buf_printf(b, "\"%s\":\"", name);
        buf_append_bytes(b, bytes);
        buf_append(b, "\"", 1);
        return;
    }
    buf_printf(b, "\"%s_b64\":\"", name);
    text = buf_reserve(b, BASE64_LEN(bytes.len) + 1);
    if (text != NULL) {
        base64_encode(bytes, (char *)text);
        text[BASE64_LEN(bytes.len)] = '"';
    }
}

/* Returns the TTL that remains at the end of the log, or 0. A leased key gets the TTL
 * of its lease, which an import cannot bring back. */
static uint64_t ttl_left_ms(const struct replica_dump *d, const struct ttl *ttl)
{
    if (ttl->until_ms == 0) {
        return ttl->lease_ms;
    }
    return ttl->until_ms > d->last.time_ms ? ttl->until_ms - d->last.time_ms : 1;
}

static int row_print(struct replica_dump *d, const struct row *row)
{
    struct buf *b = &d->lines;
    struct ttl ttl;
    int rc = apply_ttl_find(&d->apply, row->key, &d->arena, &ttl);

    if (rc != 0) {
        return rc;
    }
    buf_append(b, "{", 1);
    field_print(b, "key", row->key);
    buf_append(b, ",", 1);
    field_print(b, "value", row->value);
    buf_printf(b, ",\"rev\":%" PRIu64, row->rev);
    if (ttl_left_ms(d, &ttl) != 0) {
        buf_printf(b, ",\"ttl_ms\":%" PRIu64, ttl_left_ms(d, &ttl));
    }
    buf_append(b, "}\n", 2);
    return b->error;
}

/* ---- the second state machine ---- */

static void machine_close(struct replica_dump *d)
{
    if (d->apply.st != NULL) {
        apply_close(&d->apply);
    }
    d->apply.st = NULL;
    state_close(d->st);
    d->st = NULL;
}

static raft_index next_index(const struct replica_dump *d)
{
    return state_meta_get(d->st)->applied.pos.index + 1;
}

static void span_set(struct replica_dump *d, struct kv_bytes begin)
{
    d->span = (struct store_span){.group = d->options.group,
                                  .kind = ROW_KV,
                                  .begin = begin,
                                  .rows_max = (uint32_t)step_size(DUMP_STEP_ROWS),
                                  .bytes_max = DUMP_STEP_BYTES};
    if (next_index(d) <= d->last.pos.index) {
        d->span.kind = STORE_SPAN_LOG;
        d->span.index = next_index(d);
        d->span.rows_max = (uint32_t)KV_MIN((uint64_t)step_size(DUMP_STEP_ENTRIES),
                                            d->last.pos.index + 1 - next_index(d));
    }
}

static int file_begin(struct replica_dump *d)
{
    const struct replica_dump_options *o = &d->options;
    char *name = d->names[d->names_count];
    int rc = state_open(o->store, o->group, o->delta_bytes_max, &d->st);

    if (rc != 0) {
        return rc;
    }
    rc = apply_open(&d->apply, d->st);
    if (rc != 0) {
        return rc;
    }
    (void)snprintf(name, STORE_DISCARDED_NAME_BYTES, "group%u-%016" PRIx64 "%s",
                   o->group, d->last.hash, files[d->file].suffix);
    d->write = (struct store_discarded){.node = o->node, .name = name};
    d->rev_min = 0;
    span_set(d, kv_bytes(NULL, 0));
    return 0;
}

static void file_end(struct replica_dump *d, bool exists)
{
    if (exists) {
        d->names_count++;
    }
    if (d->has_prepared) {
        d->file++;
    } else { /* The other files are only for prepared transactions. */
        d->file = KV_ARRAY_COUNT(files);
    }
    d->write = (struct store_discarded){0};
    d->span.rows_max = 0;
    buf_reset(&d->lines);
    machine_close(d);
}

static int entries_apply(struct replica_dump *d)
{
    struct store *s = d->options.store;
    struct kv_bytes *records = NULL;
    size_t read_bytes = 0;
    uint32_t count = 0;
    int rc = s->ops->log_read(s, d->options.group, d->span.index,
                              d->span.index + d->span.rows_max, DUMP_STEP_BYTES,
                              &d->arena, &records, &count);

    for (uint32_t i = 0; rc == 0 && i < count && read_bytes < DUMP_PIECE_BYTES; i++) {
        struct apply_result result;
        struct raft_entry entry;

        rc = raft_record_decode(records[i], &entry);
        if (rc == 0) {
            rc = apply_entry(&d->apply, &entry, NULL, &result);
            read_bytes += d->apply.scratch.used_bytes + d->apply.looked_bytes;
        }
    }
    span_set(d, kv_bytes(NULL, 0));
    return rc;
}

/* Ends one prepared transaction with the file's list, by an entry of no log. */
static int prepared_end(struct replica_dump *d)
{
    const struct part *held = &d->apply.locks.first->part;
    struct part end = {.id = held->id, .rev = held->rev, .list = files[d->file].list};
    uint8_t part[PART_HEAD_BYTES], payload[PART_HEAD_BYTES + 16];
    struct command c = {.kind = COMMAND_TXN_END, .part = part_encode(&end, part)};
    struct raft_entry entry = {.pos = {next_index(d), d->last.pos.term},
                               .type = RAFT_ENTRY_COMMAND,
                               .time_ms = d->last.time_ms,
                               .payload = kv_bytes(payload, command_bytes(&c))};
    struct apply_result result;

    KV_ASSERT(entry.payload.len <= sizeof payload);
    command_encode(&c, payload);
    if (d->rev_min == 0) {
        d->rev_min = apply_rev(&d->apply, entry.pos.index);
    }
    return apply_entry(&d->apply, &entry, NULL, &result);
}

static int rows_print(struct replica_dump *d)
{
    struct row *rows = NULL;
    uint32_t count = 0;
    bool more = false;
    int rc = state_span(d->st, &d->span, &d->arena, &rows, &count, &more);

    for (uint32_t i = 0; rc == 0 && i < count; i++) {
        if (rows[i].rev >= d->rev_min) {
            rc = row_print(d, &rows[i]);
        }
    }
    if (rc != 0) {
        return rc;
    }
    if (more) {
        struct kv_bytes key = rows[count - 1].key;

        memcpy(d->next_key, key.data, key.len);
        d->next_key[key.len] = 0;
        span_set(d, kv_bytes(d->next_key, key.len + 1));
    }
    if (!more && d->write.offset == 0 && d->lines.len == 0) {
        file_end(d, false);
    } else if (!more || d->lines.len >= 1024 * step_size(DUMP_PIECE_BYTES / 1024)) {
        d->write.bytes = buf_bytes(&d->lines);
        d->write.is_last = !more;
    }
    return 0;
}

static int machine_step(struct replica_dump *d)
{
    arena_reset(&d->arena);
    if (d->st == NULL) {
        return file_begin(d);
    }
    if (d->span.kind == STORE_SPAN_LOG) {
        return entries_apply(d);
    }
    if (d->file == 0) {
        d->has_prepared = d->apply.locks.count > 0;
        /* A hopeless attempt must end at once. Not all rows are keys, hence half. */
        d->write.bytes_expected = state_meta_get(d->st)->rows_bytes / 2;
    } else if (d->apply.locks.count > 0) {
        return prepared_end(d);
    }
    return rows_print(d);
}

/* ---- steps ---- */

static int position_read(const struct replica_dump_options *o,
                         struct raft_meta *out_last, struct state_meta *out_state)
{
    struct store *s = o->store;
    struct log_state log;
    int rc = s->ops->log_load(s, o->group, &log);

    if (rc != 0) {
        return rc;
    }
    *out_last = log.last;
    rc = s->ops->state_load(s, o->group, out_state);
    return rc == KV_EDAMAGED ? 0 : rc; /* state_open() reports that. */
}

int replica_dump_new(const struct replica_dump_options *o, struct replica_dump **out)
{
    struct replica_dump *d;
    struct state_meta state;
    struct raft_meta last;
    int rc = position_read(o, &last, &state);

    if (rc != 0) {
        return rc;
    }
    d = kv_mem_zalloc(sizeof *d);
    if (d == NULL) {
        return KV_ENOMEM;
    }
    d->options = *o;
    d->last = last;
    d->checkpoint = state.applied;
    if (state.rows_count == STATE_ROWS_DROPPED) {
        d->file = KV_ARRAY_COUNT(files); /* Its keys have moved to another node. */
    }
    arena_init(&d->arena, 64 * 1024, 0);
    buf_init(&d->lines, DUMP_LINES_BYTES_MAX);
    *out = d;
    return 0;
}

void replica_dump_free(struct replica_dump *d)
{
    if (d == NULL) {
        return;
    }
    machine_close(d);
    arena_close(&d->arena);
    buf_close(&d->lines);
    kv_mem_free(d);
}

/* An open replica can write a checkpoint or entries at any time. */
static bool has_changed(const struct replica_dump *d)
{
    struct state_meta state;
    struct raft_meta last;

    return position_read(&d->options, &last, &state) != 0 ||
           last.hash != d->last.hash ||
           state.applied.pos.index != d->checkpoint.pos.index;
}

static bool is_write_due(const struct replica_dump *d)
{
    return d->write.bytes.len > 0 || d->write.is_last || d->write.is_canceled;
}

int replica_dump_step(struct replica_dump *d)
{
    int rc;

    if (d->result == KV_EEXIST || (d->result == 0 && d->write.is_last)) {
        d->result = 0;
        file_end(d, true);
    } else if (d->result != 0) {
        return d->result;
    } else if (is_write_due(d)) {
        d->write.offset += d->write.bytes.len;
        d->write.bytes.len = 0;
        buf_reset(&d->lines);
    }
    if (d->file == KV_ARRAY_COUNT(files)) {
        return 0;
    }
    rc = KV_EBUSY;
    if (!has_changed(d)) {
        rc = machine_step(d);
    }
    /* The checkpoint thread may have committed during the step. */
    d->result = has_changed(d) ? KV_EBUSY : rc;
    if (d->result != 0 && d->write.offset == 0) {
        return d->result;
    }
    d->write.is_canceled = d->result != 0;
    return KV_EAGAIN;
}

void replica_dump_write(struct replica_dump *d)
{
    struct store *s = d->options.store;

    if (is_write_due(d)) {
        int rc = s->ops->discarded_write(s, &d->write);

        if (!d->write.is_canceled) {
            d->result = rc;
            d->os_error = rc == KV_EIO ? errno : 0;
        }
    }
    if (d->result == 0 && !d->write.is_last && d->span.rows_max > 0) {
        s->ops->spans_warm(s, &d->span);
    }
}

uint32_t replica_dump_files_count(const struct replica_dump *d)
{
    return d->names_count;
}

const char *replica_dump_file(const struct replica_dump *d, uint32_t at)
{
    KV_ASSERT(at < d->names_count);
    return d->names[at];
}

const char *replica_dump_error(const struct replica_dump *d)
{
    return d->os_error != 0 ? strerror(d->os_error) : kv_err_text(d->result);
}

int replica_dump_run(struct store *s, uint32_t node, group_id group,
                     char out_text[REPLICA_DUMP_TEXT_BYTES])
{
    struct replica_dump_options o = {s, node, group, DUMP_OFFLINE_DELTA_BYTES};
    struct replica_dump *d = NULL;
    int rc = replica_dump_new(&o, &d);

    if (rc == 0) {
        while ((rc = replica_dump_step(d)) == KV_EAGAIN) {
            replica_dump_write(d);
        }
    }
    if (rc != 0) {
        (void)snprintf(out_text, REPLICA_DUMP_TEXT_BYTES, "%s",
                       d != NULL ? replica_dump_error(d) : kv_err_text(rc));
    }
    replica_dump_free(d);
    return rc;
}
