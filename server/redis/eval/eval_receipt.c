/* server/redis/eval/eval_receipt.c - exactly-once execution. A batch stores a receipt,
 * its replies, with its effects, and a retry gets the stored replies.
 *
 * Receipts are ROW_RECEIPT rows and expire like others (server/apply/apply_receipt.h):
 *
 *   key    0xff 0xff 'l', u64be session  a session's latest batch in this group
 *          u16be slot, 'o', name         KVD ONCE
 *   value  u8 version (2), u64 expiry ms, u64 seq or hash of the command,
 *          u32 reply count, the replies (omitted if too large)
 *
 * A move of slots copies all session receipts, and the higher sequence number wins. A
 * retry may reach another group than its first attempt, but a session starts a batch
 * only after the previous one has completed or timed out. No group therefore has a
 * higher number than that of the batch whose reply is awaited. */
#include "common/base/err.h"
#include "common/base/hash.h"
#include "server/apply/apply_receipt.h"
#include "server/apply/fields.h"
#include "server/apply/move_rule.h"
#include "server/redis/eval/eval_internal.h"

enum {
    RECEIPT_KEY_HEADER_BYTES = 3,
    RECEIPT_HEADER_BYTES = 1 + 8 + 8 + 4,
};

struct receipt {
    uint64_t until_ms;
    uint64_t number;
    uint32_t count;
    struct kv_bytes replies;
};

/* Ignores an expired receipt, because an entry that deletes it may be in flight. */
static bool receipt_read(const struct eval *r, const struct eval_key *k,
                         struct receipt *out)
{
    struct fields f = fields_of(k->row.value);
    uint8_t version = fields_u8(&f);

    out->until_ms = fields_u64(&f);
    out->number = fields_u64(&f);
    out->count = fields_u32(&f);
    out->replies = kv_bytes(f.at, f.left);
    return !f.bad && version == RECEIPT_VERSION_RUN &&
           out->until_ms >= r->world->gone_ms;
}

static void receipt_write(struct eval *r, struct eval_key *k, struct receipt rec)
{
    uint8_t *value, *p;

    if (rec.replies.len > EVAL_KEPT_BYTES_MAX) {
        rec.replies.len = 0;
    }
    value = eval_alloc(r, RECEIPT_HEADER_BYTES + rec.replies.len);
    if (value != NULL) {
        p = fields_put_u64(fields_put_u8(value, RECEIPT_VERSION_RUN), rec.until_ms);
        p = fields_put_u32(fields_put_u64(p, rec.number), rec.count);
        p = fields_put_bytes(p, rec.replies);
        eval_key_put(r, k, kv_bytes(value, (size_t)(p - value)));
    }
}

static void receipt_reply(struct eval *r, const struct receipt *rec)
{
    buf_append_bytes(&r->replies, rec->replies);
    for (uint32_t i = 0; rec->replies.len == 0 && i < rec->count; i++) {
        eval_refuse(
            r, "UNKNOWN the command was executed, but its reply was too large to store "
               "for a retry; read the keys");
    }
}

/* ---- sessions ---- */

static struct eval_key *session_row(struct eval *r)
{
    uint8_t key[RECEIPT_KEY_HEADER_BYTES + 8] = {0xff, 0xff, 'l'};

    kv_put_u64be(key + RECEIPT_KEY_HEADER_BYTES, r->world->session);
    return eval_row(r, ROW_RECEIPT, kv_bytes(key, sizeof key));
}

bool eval_receipt_repeat(struct eval *r, uint32_t *out_count)
{
    const struct eval_world *w = r->world;
    const struct eval_key *k = NULL;
    uint64_t time_ms = move_rule_stamp_time(w->now_ms, w->stamp_floor_ms);
    struct receipt rec;
    bool is_there;

    if (w->session != 0) {
        k = session_row(r);
    }
    if (k == NULL) {
        return r->error != 0;
    }
    is_there = receipt_read(r, k, &rec);
    if (is_there && rec.number == w->seq) {
        receipt_reply(r, &rec);
        *out_count = rec.count;
        return true;
    }
    if ((is_there && rec.number > w->seq) ||
        w->stamp_ms > time_ms + KV_STAMP_AHEAD_MS_MAX ||
        w->stamp_ms + w->retention_ms < time_ms) {
        r->error = KV_ESESSION;
    }
    return r->error != 0;
}

void eval_receipt_keep(struct eval *r, uint32_t count)
{
    const struct eval_world *w = r->world;
    struct eval_key *k;
    struct receipt rec = {.until_ms = KV_MAX(w->now_ms, w->stamp_ms) + w->retention_ms,
                          .number = w->seq,
                          .count = count,
                          .replies = buf_bytes(&r->replies)};
    struct receipt old;

    if (w->session == 0 || r->error != 0) {
        return;
    }
    k = session_row(r);
    if (k == NULL) {
        return;
    }
    if (receipt_read(r, k, &old)) {
        /* This row also rejects duplicates of the previous batch. */
        rec.until_ms = KV_MAX(rec.until_ms, old.until_ms);
    }
    receipt_write(r, k, rec);
}

/* ---- KVD ---- */

static uint64_t hash_of(const struct eval *r, struct resp_args a)
{
    uint64_t hash = (uint64_t)r->header.db << 1 | r->out.is_3;
    const struct eval_command *c = eval_command_find(a.v[0]);

    if (r->world->has_user) { /* A user must not get another user's reply. */
        hash = kv_hash64_seed(r->world->user.data, r->world->user.len, hash);
    }
    for (uint32_t i = 0; i < a.count; i++) {
        struct kv_bytes arg = i == 0 && c != NULL ? kv_bytes_str(c->name) : a.v[i];

        hash = kv_hash64_seed(arg.data, arg.len, hash);
    }
    return hash;
}

/* KVD ONCE name command... */
static void once(struct eval *r, struct kv_bytes name, struct resp_args a)
{
    uint8_t key[RECEIPT_KEY_HEADER_BYTES + KV_IDEM_BYTES_MAX] = {
        (uint8_t)(r->header.slot >> 8), (uint8_t)r->header.slot, RECEIPT_ONCE};
    struct receipt rec = {.until_ms = r->world->now_ms + KV_IDEM_TTL_MS_MAX,
                          .number = hash_of(r, a),
                          .count = 1};
    size_t mark = buf_mark(&r->replies);
    uint32_t changes = r->changes;
    struct receipt old;
    struct eval_key *k;

    if (name.len == 0 || name.len > KV_IDEM_BYTES_MAX || resp_is(a.v[0], "kvd")) {
        resp_error(r->out, "ERR KVD ONCE takes a name of 1 to %d bytes, and a command",
                   KV_IDEM_BYTES_MAX);
        return;
    }
    if (r->world->has_user &&
        (user_actions_within(r->world->permissions, kv_bytes(NULL, 0),
                             kv_bytes(NULL, 0)) &
         (USER_WRITE | USER_DELETE)) == 0) {
        eval_audit_denied(r, kv_bytes(NULL, 0));
        eval_refuse(r,
                    "NOPERM KVD ONCE stores its reply, so it needs the write or delete "
                    "permission on some prefix");
        return;
    }
    (void)fields_put_bytes(key + RECEIPT_KEY_HEADER_BYTES, name);
    k = eval_row(r, ROW_RECEIPT, kv_bytes(key, RECEIPT_KEY_HEADER_BYTES + name.len));
    if (k == NULL) {
        return;
    }
    if (receipt_read(r, k, &old)) {
        /* The hash tells a retry from another command that reuses the name. */
        if (old.number == rec.number) {
            receipt_reply(r, &old);
            r->audit.is_applied = true;
        } else {
            eval_refuse(
                r,
                "ERR this KVD ONCE name was used with a different command, database, "
                "user or RESP version; nothing was changed");
        }
        return;
    }
    eval_call(r, a);
    rec.replies = kv_bytes(r->replies.data + mark, r->replies.len - mark);
    /* An error that changed nothing gets no receipt, so a retry executes again. */
    if (!eval_has_failed(r) && rec.replies.len > 0 &&
        (rec.replies.data[0] != '-' || r->changes != changes)) {
        receipt_write(r, k, rec);
    }
}

void eval_cmd_kvd(struct eval *r, struct resp_args a)
{
    const struct eval_key *k;

    if (resp_is(a.v[1], "rev") && a.count == 3) {
        k = eval_key(r, a.v[2]);
        if (k != NULL) {
            resp_int(r->out, (int64_t)k->row.rev);
        }
    } else if (resp_is(a.v[1], "once") && a.count > 3 && r->may_write) {
        once(r, a.v[2], (struct resp_args){a.v + 3, a.count - 3});
    } else {
        eval_refuse(r,
                    "ERR in a script or MULTI, KVD supports only REV key and ONCE name "
                    "command...");
    }
}
