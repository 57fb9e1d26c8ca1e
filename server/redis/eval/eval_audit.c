/* server/redis/eval/eval_audit.c - the audit report of an evaluation.
 *
 * The node that holds the client's connection writes the audit log, but only the node
 * that evaluates a command knows which keys a script accessed and whether its changes
 * were kept. The evaluation therefore returns a report with the replies. A report lists
 * each audited key once per client command, and each denied access. It is not part of
 * the Raft log. All integers are little-endian:
 *
 *   header  u32 number of records that did not fit
 *   record  u8 enum eval_audit_outcome, u8 is_walk, u8 command bytes, u16 key bytes,
 *           command, key (with the database's prefix)
 */
#include "common/base/err.h"
#include "server/apply/fields.h"
#include "server/redis/eval/eval_internal.h"

enum {
    HEADER_BYTES = 4,
    RECORD_HEADER_BYTES = 5,
    NAME_BYTES_MAX = KV_MAX((int)KV_KEY_BYTES_MAX, (int)EVAL_CHANNEL_BYTES_MAX),
};

_Static_assert(EVAL_REPLY_BYTES_MAX + EVAL_AUDIT_BYTES_MAX + 1024 <=
                   KV_RESPONSE_BYTES_MAX,
               "the replies and their report fit into one response");

/* ---- reading ---- */

uint32_t eval_audit_read_header(struct kv_bytes *io)
{
    struct fields f = fields_of(*io);
    uint32_t lost = fields_u32(&f);

    if (!f.bad) {
        *io = kv_bytes(f.at, f.left);
    }
    return lost;
}

bool eval_audit_read_record(struct kv_bytes *io, struct eval_audit_record *out)
{
    struct fields f = fields_of(*io);
    uint8_t outcome = fields_u8(&f);
    bool is_walk = fields_u8(&f) != 0;
    size_t command_bytes = fields_u8(&f);
    size_t key_bytes = fields_u16(&f);
    struct kv_bytes command = fields_bytes(&f, command_bytes, 1, UINT8_MAX);
    struct kv_bytes key = fields_bytes(&f, key_bytes, 0, NAME_BYTES_MAX);

    if (f.bad || outcome > EVAL_AUDIT_DENIED_KEY) {
        return false;
    }
    *out = (struct eval_audit_record){(enum eval_audit_outcome)outcome, is_walk,
                                      command, key};
    *io = kv_bytes(f.at, f.left);
    return true;
}

/* ---- writing ---- */

void eval_audit_begin(struct eval *r)
{
    const struct eval_world *w = r->world;
    struct kv_bytes all = kv_bytes(NULL, 0);
    uint8_t *header;

    buf_reset(&r->audit.report);
    r->audit.command = NULL;
    r->audit.top_level_offset = 0;
    r->audit.has_audited_keys =
        w->has_user &&
        (user_actions_within(w->permissions, all, all) & USER_AUDIT) != 0;
    if (!w->has_user) {
        return;
    }
    header = buf_reserve(&r->audit.report, HEADER_BYTES);
    if (header == NULL) {
        r->error = KV_ENOMEM;
        return;
    }
    (void)fields_put_u32(header, 0);
    r->audit.top_level_offset = HEADER_BYTES;
}

static void record_append(struct eval *r, struct eval_audit_record record)
{
    struct buf *report = &r->audit.report;
    size_t bytes = RECORD_HEADER_BYTES + record.command.len + record.key.len;
    uint8_t *p;

    if (report->len + bytes > EVAL_AUDIT_BYTES_MAX) {
        kv_put_u32le(report->data, kv_get_u32le(report->data) + 1);
        return;
    }
    p = buf_reserve(report, bytes);
    if (p == NULL) {
        r->error = KV_ENOMEM;
        return;
    }
    p = fields_put_u8(fields_put_u8(p, record.outcome), record.is_walk);
    p = fields_put_u16(fields_put_u8(p, record.command.len), record.key.len);
    (void)fields_put_bytes(fields_put_bytes(p, record.command), record.key);
}

/* Appends `record` unless the current command has one like it. */
static void record_append_once(struct eval *r, struct eval_audit_record record)
{
    struct kv_bytes name = record.is_walk ? record.command : record.key;
    struct named *item;

    if (name_table_find(&r->audit.recorded, record.is_walk, name) != NULL) {
        return;
    }
    item = eval_alloc(r, sizeof *item + name.len);
    if (item != NULL) {
        *item = (struct named){.kind = record.is_walk,
                               .name = kv_bytes(item + 1, name.len)};
        (void)fields_put_bytes((uint8_t *)(item + 1), name);
        name_table_add(&r->audit.recorded, item);
        record_append(r, record);
    }
}

static bool is_recording(const struct eval *r)
{
    return r->audit.has_audited_keys && r->audit.command != NULL && !eval_has_failed(r);
}

void eval_audit_key(struct eval *r, struct kv_bytes key)
{
    if (is_recording(r) &&
        (user_actions_on(r->world->permissions, key) & USER_AUDIT) != 0) {
        record_append_once(
            r, (struct eval_audit_record){.command = kv_bytes_str(r->audit.command),
                                          .key = key});
    }
}

void eval_audit_walk(struct eval *r, const struct eval_command *c)
{
    if (is_recording(r) && eval_command_walks(c)) {
        record_append_once(r, (struct eval_audit_record){
                                  .is_walk = true, .command = kv_bytes_str(c->name)});
    }
}

void eval_audit_command_begin(struct eval *r, struct resp_args a)
{
    const struct eval_command *c = NULL;
    uint8_t key[KV_KEY_BYTES_MAX];
    struct eval_keys keys;
    size_t prefix;

    if (r->world->has_user) {
        c = eval_command_unwrap(&a);
    }
    r->audit.command = NULL;
    if (c != NULL && (c->flags & CMD_OURS) == 0) {
        r->audit.command = c->name;
    }
    r->audit.is_applied = false;
    if (c == NULL || !is_recording(r)) {
        return;
    }
    r->audit.recorded = (struct name_table){.seed = r->keys.seed, .arena = &r->arena};
    prefix = eval_prefix(r->header.db, (char *)key).len;
    keys = eval_command_keys(c, a);
    for (uint32_t i = keys.first; i < keys.end; i = eval_keys_next(keys, i)) {
        struct kv_bytes name = a.v[i];

        name.len = KV_MIN(name.len, sizeof key - prefix);
        (void)fields_put_bytes(key + prefix, name);
        eval_audit_key(r, kv_bytes(key, prefix + name.len));
    }
}

/* Gives `outcome` to the top-level command's records that have none yet. If `denied` is
 * not NULL, the last record with that key gets EVAL_AUDIT_DENIED_KEY instead, and the
 * result says whether there was such a record. */
static bool outcomes_set(struct eval *r, enum eval_audit_outcome outcome,
                         const struct kv_bytes *denied)
{
    struct buf *report = &r->audit.report;
    struct kv_bytes rest = kv_bytes(report->data + r->audit.top_level_offset,
                                    report->len - r->audit.top_level_offset);
    uint8_t *at = report->data + r->audit.top_level_offset, *match = NULL;
    struct eval_audit_record record;

    for (; eval_audit_read_record(&rest, &record);
         at = report->data + report->len - rest.len) {
        if (record.outcome == EVAL_AUDIT_APPLIED) {
            *at = (uint8_t)outcome;
        }
        if (denied != NULL && !record.is_walk && kv_bytes_equal(record.key, *denied)) {
            match = at;
        }
    }
    if (match != NULL) {
        *match = EVAL_AUDIT_DENIED_KEY;
    }
    return match != NULL;
}

void eval_audit_denied(struct eval *r, struct kv_bytes key)
{
    if (r->audit.command == NULL || eval_has_failed(r)) {
        return;
    }
    if (!outcomes_set(r, EVAL_AUDIT_DENIED, &key)) {
        record_append(
            r, (struct eval_audit_record){.outcome = EVAL_AUDIT_DENIED_KEY,
                                          .command = kv_bytes_str(r->audit.command),
                                          .key = key});
    }
}

void eval_audit_outcome_set(struct eval *r, size_t mark)
{
    bool is_error_reply = r->replies.len > mark && r->replies.data[mark] == '-';

    if (r->audit.report.len > r->audit.top_level_offset &&
        (eval_has_failed(r) || (is_error_reply && !r->audit.is_applied))) {
        (void)outcomes_set(r, EVAL_AUDIT_FAILED, NULL);
    }
}
