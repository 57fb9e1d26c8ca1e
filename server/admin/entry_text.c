/* server/admin/entry_text.c - the fields of configurations and of each command kind. */
#include "server/admin/entry_text.h"

#include <ctype.h>
#include <inttypes.h>

#include "common/util/parse.h"
#include "raft/record.h"
#include "server/apply/command.h"
#include "server/apply/effect.h"
#include "server/apply/move_step.h"
#include "server/apply/txn_message.h"

/* ---- fields ---- */

/* True for a character that ends a quotation or a line, controls a terminal, or changes
 * the direction of text. `len` is its length in UTF-8. */
static bool needs_escape(const uint8_t *p, size_t len)
{
    switch (len) {
    case 1:
        return p[0] < 0x20 || p[0] == 0x7f || p[0] == '\\' || p[0] == '"';
    case 2: /* U+0080 to U+009F */
        return p[0] == 0xc2 && p[1] < 0xa0;
    case 3: /* U+2028 to U+202E, and U+2066 to U+2069 */
        return p[0] == 0xe2 && ((p[1] == 0x80 && p[2] >= 0xa8 && p[2] <= 0xae) ||
                                (p[1] == 0x81 && p[2] >= 0xa6 && p[2] <= 0xa9));
    default:
        return false;
    }
}

static void quoted_print(struct buf *b, const char *name, struct kv_bytes text)
{
    buf_printf(b, " %s=\"", name);
    for (size_t at = 0; at < text.len;) {
        size_t len = parse_char_len(text.data + at, text.len - at);

        if (len == 0 || needs_escape(text.data + at, len)) {
            buf_printf(b, "\\x%02x", text.data[at]);
            at++;
        } else {
            buf_append(b, text.data + at, len);
            at += len;
        }
    }
    buf_append(b, "\"", 1);
}

static void number_print(struct buf *b, const char *name, uint64_t number)
{
    buf_printf(b, " %s=%" PRIu64, name, number);
}

static void nonzero_print(struct buf *b, const char *name, uint64_t number)
{
    if (number != 0) {
        number_print(b, name, number);
    }
}

static void flag_print(struct buf *b, const char *name, bool is_set)
{
    if (is_set) {
        buf_printf(b, " %s=yes", name);
    }
}

/* Counts the items of a list that are not shown. */
static void more_print(struct buf *b, uint32_t count)
{
    if (count > ENTRY_TEXT_ITEMS_MAX) {
        number_print(b, "more", count - ENTRY_TEXT_ITEMS_MAX);
    }
}

static void slots_print(struct buf *b, struct kv_bytes bitmap)
{
    uint64_t count = 0;

    for (size_t i = 0; i < bitmap.len; i++) {
        count += (uint64_t)__builtin_popcount(bitmap.data[i]);
    }
    number_print(b, "slots", count);
}

/* ---- configurations ---- */

static void ids_print(struct buf *b, const char *name, const raft_id *ids,
                      uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (i == 0) {
            number_print(b, name, ids[i]);
        } else {
            buf_printf(b, ",%u", ids[i]);
        }
    }
}

static void voters_print(struct buf *b, const char *name, const char *w_name,
                         const raft_id *ids, uint32_t count, uint32_t w)
{
    if (count > 0) {
        ids_print(b, name, ids, count);
        number_print(b, w_name, w != 0 ? w : count / 2 + 1);
    }
}

static bool config_print(struct buf *b, struct kv_bytes payload)
{
    struct raft_config c;
    int rc = raft_config_decode(payload, &c);

    if (rc != 0) {
        return false;
    }
    buf_printf(b, "config");
    voters_print(b, "voters", "w", c.voters, c.voters_count, c.w);
    voters_print(b, "old_voters", "old_w", c.voters_old, c.voters_old_count, c.w_old);
    ids_print(b, "learners", c.learners, c.learners_count);
    return true;
}

/* ---- the bodies of commands ---- */

static void ops_print(struct buf *b, struct kv_bytes body, enum rpc_txn_list list)
{
    static const char *const verbs[RPC_TXN_VERBS_COUNT] = {
#define VERB_WORD(name, wire) [name] = (wire),
        RPC_TXN_VERB_MAP(VERB_WORD)
#undef VERB_WORD
    };
    struct txn_reader reader;
    uint32_t count = txn_reader_at(&reader, body, list);

    nonzero_print(b, list == RPC_TXN_THEN ? "then" : "else", count);
    for (uint32_t i = 0; i < count && i < ENTRY_TEXT_ITEMS_MAX; i++) {
        struct rpc_txn_op op;

        txn_next_op(&reader, &op);
        quoted_print(b, verbs[op.verb], op.key);
    }
    more_print(b, count);
}

static void txn_print(struct buf *b, struct kv_bytes body)
{
    struct txn_reader reader;
    uint32_t count;

    if (body.len == 0) {
        return; /* The deciding group may have no part of the transaction. */
    }
    count = txn_reader_at(&reader, body, RPC_TXN_COMPARES);
    nonzero_print(b, "if", count);
    for (uint32_t i = 0; i < count && i < ENTRY_TEXT_ITEMS_MAX; i++) {
        struct rpc_txn_compare compare;

        txn_next_compare(&reader, &compare);
        quoted_print(b, "compare", compare.key);
    }
    more_print(b, count);
    ops_print(b, body, RPC_TXN_THEN);
    ops_print(b, body, RPC_TXN_ELSE);
}

/* An attempt of a cross-group transaction has one id in all of its groups. */
static void part_print(struct buf *b, enum command_kind kind, struct kv_bytes bytes)
{
    static const char *const outcomes[RPC_TXN_LISTS_COUNT] = {
        [RPC_TXN_COMPARES] = "abort", [RPC_TXN_THEN] = "then", [RPC_TXN_ELSE] = "else"};
    struct part part;
    bool is_valid = part_decode(bytes, &part);

    if (!is_valid) {
        number_print(b, "bytes", bytes.len);
        return;
    }
    buf_printf(b, " txn=%u.%" PRIu64 ".%" PRIu64, part.id.group, part.id.term,
               part.id.number);
    if (kind == COMMAND_TXN_END) {
        buf_printf(b, " outcome=%s", outcomes[part.list]);
    }
    nonzero_print(b, "members", part.members.len / PART_MEMBER_BYTES);
    txn_print(b, part.txn);
}

static void cross_print(struct buf *b, const struct command *c)
{
    if (c->kind == COMMAND_TXN_FORGET) {
        number_print(b, "txns", c->value.len / PART_ID_BYTES);
    } else {
        part_print(b, c->kind, c->kind == COMMAND_TXN_ASK ? c->value : c->part);
    }
}

/* Receipts and the bits of filters have internal keys, so they are only counted. */
static void effects_print(struct buf *b, struct kv_bytes body)
{
    uint32_t keys = 0, others = 0;
    struct kv_bytes rest = body;
    struct effect e;

    while (effect_next(&rest, &e)) {
        if (e.kind != ROW_KV) {
            others++;
            continue;
        }
        if (keys < ENTRY_TEXT_ITEMS_MAX) {
            quoted_print(b, e.verb == EFFECT_DEL ? "del" : "put", e.key);
        }
        keys++;
    }
    more_print(b, keys);
    nonzero_print(b, "other_rows", others);
    number_print(b, "bytes", body.len);
}

static void move_print(struct buf *b, struct kv_bytes body)
{
    struct move_step step;
    bool is_valid = move_step_decode(body, &step);

    KV_ASSERT(is_valid); /* command_decode() has checked it. */
    nonzero_print(b, "move", step.move);
    nonzero_print(b, "peer_group", step.peer);
    nonzero_print(b, "batch", step.batch);
    flag_print(b, "inbound", step.is_inbound);
    flag_print(b, "forced", step.is_forced);
    if (step.verb == MOVE_IMPORT) {
        number_print(b, "bytes", step.data.len);
    } else if (step.data.len > 0) {
        slots_print(b, step.data);
    }
}

static void put_print(struct buf *b, const struct command *c)
{
    quoted_print(b, "key", c->key);
    number_print(b, "value_bytes", c->value.len);
}

static void incr_print(struct buf *b, const struct command *c)
{
    quoted_print(b, "key", c->key);
    buf_printf(b, " delta=%" PRId64, c->delta);
}

static void cas_print(struct buf *b, const struct command *c)
{
    quoted_print(b, "key", c->key);
    if (c->has_expected) {
        number_print(b, "expected_bytes", c->expected.len);
    }
    flag_print(b, "absent", !c->has_expected);
    if (c->has_replacement) {
        number_print(b, "value_bytes", c->replacement.len);
    }
    flag_print(b, "delete", !c->has_replacement);
}

/* The fields that a kind does not have are zero. */
static void lock_print(struct buf *b, const struct command *c)
{
    quoted_print(b, "lock", c->key);
    if (c->owner.len > 0) {
        quoted_print(b, "owner", c->owner);
    }
    if (c->kind == COMMAND_LOCK_REMAINDER) {
        number_print(b, "claim", c->token);
        number_print(b, "remainder_ms", c->remainder_ms);
    } else {
        nonzero_print(b, "token", c->token);
    }
    nonzero_print(b, "permits", c->permits);
    flag_print(b, "may_wait", c->may_wait);
    flag_print(b, "give_back", c->give_back);
}

static void user_print(struct buf *b, const struct command *c)
{
    quoted_print(b, "user", c->key);
    quoted_print(b, "by", c->owner);
    flag_print(b, "delete", c->value.len == 0);
}

static void range_print(struct buf *b, const struct command *c)
{
    quoted_print(b, "begin", c->begin);
    quoted_print(b, "end", c->end);
    number_print(b, "rows_max", c->rows_max);
}

/* The switch has no default, so that the compiler names a kind that it lacks. */
static void body_print(struct buf *b, const struct command *c)
{
    switch (c->kind) {
    case COMMAND_KV_PUT:
    case COMMAND_KV_GETSET:
        put_print(b, c);
        break;
    case COMMAND_KV_DEL:
    case COMMAND_KV_TOUCH:
        quoted_print(b, "key", c->key);
        break;
    case COMMAND_KV_CAS:
    case COMMAND_KV_CAS_TTL:
        cas_print(b, c);
        break;
    case COMMAND_KV_INCR:
    case COMMAND_KV_INCR_TTL:
        incr_print(b, c);
        break;
    case COMMAND_KV_TXN:
    case COMMAND_TXN_WIDE:
        txn_print(b, c->txn);
        break;
    case COMMAND_KV_DELRANGE:
        range_print(b, c);
        break;
    case COMMAND_LOCK_ACQUIRE:
    case COMMAND_LOCK_CANCEL:
    case COMMAND_LOCK_REMAINDER:
    case COMMAND_LOCK_RELEASE:
    case COMMAND_LOCK_EXPIRE:
    case COMMAND_FENCE_MARK:
        lock_print(b, c);
        break;
    case COMMAND_RUN:
    case COMMAND_RUN_FREES:
        effects_print(b, c->effects);
        break;
    case COMMAND_RECEIPT_SWEEP:
    case COMMAND_EXPIRE:
        number_print(b, "rows_max", c->rows_max);
        break;
    case COMMAND_TXN_PREPARE:
    case COMMAND_TXN_DECIDE:
    case COMMAND_TXN_END:
    case COMMAND_TXN_ASK:
    case COMMAND_TXN_FORGET:
        cross_print(b, c);
        break;
    case COMMAND_MAP_SET:
        buf_printf(b, " epoch=%" PRIu64 " map_bytes=%zu", c->epoch, c->map.len);
        break;
    case COMMAND_OWN_SLOTS:
        slots_print(b, c->slots);
        break;
    case COMMAND_MOVES:
        move_print(b, c->step);
        break;
    case COMMAND_RESCUE:
        number_print(b, "least_rev", c->rev_least);
        break;
    case COMMAND_USER_SET:
        user_print(b, c);
        break;
    case COMMAND_AUDIT_SEAL:
        number_print(b, "node", c->seal.node);
        break;
    }
}

/* ---- commands ---- */

static void prefixes_print(struct buf *b, const struct command *c)
{
    nonzero_print(b, "ttl_ms", c->ttl_ms);
    flag_print(b, "keep_ttl", command_keeps_ttl(c));
    if (c->has_if_rev) {
        number_print(b, "if_rev", c->if_rev);
    }
    if (c->lease_lock.len > 0) {
        quoted_print(b, "lease", c->lease_lock);
        number_print(b, "lease_token", c->token);
    }
    if (c->fence.lock.len > 0) {
        quoted_print(b, "fence", c->fence.lock);
        number_print(b, "fence_token", c->fence.token);
    }
    if (c->idem.key.len > 0) {
        quoted_print(b, "idem", c->idem.key);
    }
    if (c->session.session != 0) {
        number_print(b, "session", c->session.session);
        number_print(b, "seq", c->session.seq);
    }
}

/* Prints the name of the enum member without COMMAND_, in lower case. */
static void kind_print(struct buf *b, enum command_kind kind)
{
    static const char *const names[] = {
#define KIND_NAME(name, ...) [name] = #name,
        COMMAND_KINDS(KIND_NAME)
#undef KIND_NAME
    };

    for (const char *p = names[kind] + strlen("COMMAND_"); *p != '\0'; p++) {
        char lower = (char)tolower((unsigned char)*p);

        buf_append(b, &lower, 1);
    }
}

static bool command_print(struct buf *b, struct kv_bytes payload)
{
    struct command c;
    int rc = command_decode(payload, &c);

    if (rc != 0) {
        return false;
    }
    kind_print(b, c.kind);
    body_print(b, &c);
    prefixes_print(b, &c);
    return true;
}

bool entry_text_print(struct buf *b, const struct raft_entry *entry)
{
    bool is_known = false;

    if (entry->type == RAFT_ENTRY_NOOP) {
        buf_printf(b, "noop");
        is_known = true;
    } else if (entry->type == RAFT_ENTRY_CONFIG) {
        is_known = config_print(b, entry->payload);
    } else if (entry->type == RAFT_ENTRY_COMMAND) {
        is_known = command_print(b, entry->payload);
    }
    if (!is_known) {
        buf_printf(b, "unknown type=%u bytes=%zu", entry->type, entry->payload.len);
    }
    return is_known;
}
