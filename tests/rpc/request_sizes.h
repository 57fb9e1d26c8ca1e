/* tests/rpc/request_sizes.h - the size limits of every request parameter and option.
 *
 * The numbers come from rpc/limits.h and docs/protocol.md, never from the decoder. The
 * fields are those of the tables in rpc/tables.h and rpc/txn.h; the compiler
 * reports any that is missing here.
 *
 * Threads:  one. */
#ifndef KV_TESTS_RPC_REQUEST_SIZES_H
#define KV_TESTS_RPC_REQUEST_SIZES_H

#include "tests/rpc/rpc_test.h"

#include "rpc/method.h"
#include "rpc/msg.h"
#include "rpc/pack.h"
#include "rpc/waits.h"

/* How a size is encoded in a message. */
enum as {
    AS_BYTES, /* A string of that length. */
    AS_INT,
    AS_MINUS, /* -1, whatever the size. */
    AS_DELTA, /* An int of 64 bits, counted from INT64_MIN. */
    AS_BOOL,
    AS_LEVEL, /* The word with this number. */
    AS_ONLY,
    AS_TEST,     /* The operator with this number. */
    AS_FENCE,    /* A lock's name of so many bytes, with the greatest tokens. */
    AS_LEASE,    /* The same, for the key "x". */
    AS_UNDER,    /* So many locks, with the longest names. */
    AS_BEGIN,    /* [so many bytes, ""] */
    AS_END,      /* ["", so many bytes] */
    AS_COMPARES, /* That many items. */
    AS_OPS,
    AS_ITEMS, /* That many Bloom filter items. */
    AS_ITEM,  /* ["", so many bytes] */
};

struct field {
    const char *name; /* As it appears in error messages. */
    enum as as;
    uint64_t least;
    uint64_t most;
    int above; /* The error above `most`; 0: KV_EBADREQUEST. */
};

enum {
    FORMS_MAX = 3, /* Ways to give one parameter. */
    ITEM_FIELDS = 3,
};

#define NUMBER(what, from, to) ((struct field){(what), AS_INT, (from), (to), 0})
#define BYTES(what, from, to)  ((struct field){(what), AS_BYTES, (from), (to), 0})
#define DATA(what, from, to) \
    ((struct field){(what), AS_BYTES, (from), (to), KV_ETOOLARGE})
#define BOUND(what, how) \
    ((struct field){(what), (how), 0, KV_BOUND_BYTES_MAX, KV_ETOOLARGE})
#define LIST(what, how) ((struct field){(what), (how), 0, KV_TXN_OPS_MAX, KV_ETOOLARGE})
#define ANY_INT(what)   NUMBER(what, 0, UINT64_MAX)
#define FLAG(what)      ((struct field){(what), AS_BOOL, 0, 1, 0})
#define KEY             DATA("key", KV_KEY_BYTES_MIN, KV_KEY_BYTES_MAX)
#define VALUE(what)     DATA(what, 0, KV_VALUE_BYTES_MAX)
#define DELTA           ((struct field){"delta", AS_DELTA, 0, UINT64_MAX, 0})

/* ---- what fields may hold ---- */

/* Lists the forms of a parameter. Unused entries have no name. */
static inline void param_sizes(enum rpc_method method, enum method_param param,
                               struct field out[FORMS_MAX])
{
    memset(out, 0, FORMS_MAX * sizeof *out);
    switch (param) {
    case P_KEY:
        out[0] = KEY;
        return;
    case P_VALUE:
        out[0] = VALUE("value");
        return;
    case P_EXPECTED:
        out[0] = VALUE("expected");
        return;
    case P_NEW:
        out[0] = VALUE("new");
        return;
    case P_DELTA:
        out[0] = DELTA;
        return;
    case P_BEGIN:
        out[0] = DATA("begin", 0, KV_BOUND_BYTES_MAX);
        return;
    case P_END:
        out[0] = DATA("end", 0, KV_BOUND_BYTES_MAX);
        return;
    case P_COMPARE:
        out[0] = LIST("compare", AS_COMPARES);
        return;
    case P_THEN:
        out[0] = LIST("then", AS_OPS);
        return;
    case P_ELSE:
        out[0] = LIST("else", AS_OPS);
        return;
    case P_GROUP:
        out[0] = NUMBER("group", 0, KV_GROUPS_MAX - 1);
        return;
    case P_W:
        out[0] = NUMBER("W", 0, KV_QUORUM_MAX);
        return;
    case P_SESSION:
        out[0] = NUMBER("session", 1, UINT64_MAX);
        return;
    case P_WATCHED:
        out[0] = KEY;
        out[1] = BOUND("begin", AS_BEGIN);
        out[2] = BOUND("end", AS_END);
        return;
    case P_WATCH:
        out[0] = ANY_INT("watch");
        return;
    case P_NAME:
        out[0] = DATA("name", 1, KV_LOCK_NAME_BYTES_MAX);
        return;
    case P_TEXT:
        out[0] = DATA("value", 0, KV_LOCK_VALUE_BYTES_MAX);
        return;
    case P_PERMITS:
        out[0] = NUMBER("permits", 1, KV_LOCK_PERMITS_MAX);
        return;
    case P_TOKEN:
        out[0] = method == RPC_LOCK_REVOKE ? NUMBER("token", 1, UINT64_MAX)
                                           : ANY_INT("token");
        return;
    case P_COUNT:
        out[0] = NUMBER("number", 0, UINT32_MAX);
        return;
    case P_NODE:
        out[0] = NUMBER("node", 0, UINT32_MAX);
        return;
    case P_ONE_IN:
        out[0] = NUMBER("one_in", 2, UINT32_MAX);
        return;
    case P_CAPACITY:
        out[0] = NUMBER("capacity", 1, UINT32_MAX);
        return;
    case P_ITEMS:
        out[0] = (struct field){"items", AS_ITEMS, 1, KV_BLOOM_ITEMS_MAX, KV_ETOOLARGE};
        out[1] = (struct field){"item", AS_ITEM, 0, KV_VALUE_BYTES_MAX, KV_ETOOLARGE};
        return;
    case P_RUN:
        out[0] = DATA("run", 1, KV_RUN_BYTES_MAX);
        return;
    case P_USER:
        out[0] = DATA("name", 0, USER_NAME_BYTES_MAX);
        return;
    case P_ROW:
        out[0] = DATA("row", 1, USER_ROW_BYTES_MAX);
        return;
    case P_NONE:
    case PARAM_KINDS_COUNT:
        break;
    }
    fail_msg("no such parameter");
}

#define FLAG_CASE(name)  \
    case RPC_OPT_##name: \
        return FLAG(#name)

static inline struct field option_size(enum rpc_method method, enum rpc_option option)
{
    switch (option) {
    case RPC_OPT_level:
        return (struct field){"level", AS_LEVEL, 0, RPC_LEVELS_COUNT - 1, 0};
    case RPC_OPT_only:
        return (struct field){"only", AS_ONLY, RPC_ONLY_PUT, RPC_ONLY_DEL, 0};
    case RPC_OPT_fence:
        return (struct field){"fence", AS_FENCE, 1, KV_LOCK_NAME_BYTES_MAX, 0};
    case RPC_OPT_r:
        return NUMBER("r", 1, KV_QUORUM_MAX);
    case RPC_OPT_w:
        return NUMBER("w", 1, KV_QUORUM_MAX);
    case RPC_OPT_limit:
        return NUMBER("limit", 1, KV_RANGE_ITEMS_MAX);
    case RPC_OPT_limit_bytes:
        return NUMBER("limit_bytes", 1, KV_RANGE_BYTES_MAX);
    case RPC_OPT_group:
        return NUMBER("group", 1, KV_GROUPS_MAX - 1);
    case RPC_OPT_deadline_ms:
        return NUMBER("deadline_ms", 1, KV_OPTION_MS_MAX);
    case RPC_OPT_max_age_ms:
        return NUMBER("max_age_ms", 0, KV_OPTION_MS_MAX);
    case RPC_OPT_wait_ms:
        return NUMBER("wait_ms", 0, KV_OPTION_MS_MAX);
    case RPC_OPT_idem_ttl_ms:
        return NUMBER("idem_ttl_ms", 1, KV_IDEM_TTL_MS_MAX);
    case RPC_OPT_ttl_ms:
        return rpc_method_kind(method) == RPC_KIND_LOCK
                   ? NUMBER("ttl_ms", KV_LOCK_TTL_MS_MIN, KV_OPTION_MS_MAX)
                   : NUMBER("ttl_ms", 1, KV_TTL_MS_MAX);
    case RPC_OPT_session:
        return NUMBER("session", 1, UINT64_MAX);
    case RPC_OPT_seq:
        return ANY_INT("seq");
    case RPC_OPT_ack:
        return ANY_INT("ack");
    case RPC_OPT_stamp:
        return ANY_INT("stamp");
    case RPC_OPT_if_rev:
        return ANY_INT("if_rev");
    case RPC_OPT_token:
        return BYTES("token", 0, KV_TOKEN_BYTES_MAX);
    case RPC_OPT_pos:
        return BYTES("pos", 0, KV_TOKEN_BYTES_MAX);
    case RPC_OPT_idem:
        return BYTES("idem", 1, KV_IDEM_BYTES_MAX);
    case RPC_OPT_owner:
        return BYTES("owner", 1, KV_LOCK_OWNER_BYTES_MAX);
    case RPC_OPT_value:
        return BYTES("value", 1, KV_LOCK_VALUE_BYTES_MAX);
    case RPC_OPT_since:
        return ANY_INT("since");
    case RPC_OPT_fill:
        return ANY_INT("fill");
    case RPC_OPT_fill_ms:
        return NUMBER("fill_ms", 0, KV_OPTION_MS_MAX);
    case RPC_OPT_early_ms:
        return NUMBER("early_ms", 0, KV_TTL_MS_MAX);
    case RPC_OPT_restore:
        return ANY_INT("restore");
    case RPC_OPT_attempt:
        return NUMBER("attempt", 1, UINT64_MAX);
    case RPC_OPT_waiter:
        return ANY_INT("waiter");
    case RPC_OPT_lease:
        return (struct field){"lease", AS_LEASE, 1, KV_LOCK_NAME_BYTES_MAX, 0};
    case RPC_OPT_mark_ms:
        return NUMBER("mark_ms", 0, KV_OPTION_MS_MAX);
    case RPC_OPT_skip:
        return NUMBER("skip", 0, UINT32_MAX);
    case RPC_OPT_value_bytes:
        return NUMBER("value_bytes", 1, KV_VALUE_BYTES_MAX);
    case RPC_OPT_step_keys:
        return NUMBER("step_keys", 1, KV_RANGE_ITEMS_MAX);
    case RPC_OPT_layout:
        return ANY_INT("layout");
    case RPC_OPT_under:
        return (struct field){"under", AS_UNDER, 0, RPC_UNDER_MAX, 0};
    case RPC_OPT_after:
        return ANY_INT("after");
    case RPC_OPT_others:
        return BYTES("others", 1, KV_OTHERS_BYTES_MAX);
    case RPC_OPT_user:
        return BYTES("user", 1, USER_NAME_BYTES_MAX);
    case RPC_OPT_secret:
        return BYTES("secret", 1, USER_SECRET_BYTES_MAX);
    case RPC_OPT_by:
        return BYTES("by", 1, USER_BY_BYTES_MAX);
    case RPC_OPT_long_ttl_ms:
        return NUMBER("long_ttl_ms", 1, KV_LONG_TTL_MS_MAX);
        FLAG_CASE(forward);
        FLAG_CASE(prefix);
        FLAG_CASE(prev);
        FLAG_CASE(leaders);
        FLAG_CASE(ttl);
        FLAG_CASE(disk_is_gone);
        FLAG_CASE(partial);
        FLAG_CASE(leased);
        FLAG_CASE(snapshot);
        FLAG_CASE(consistent);
        FLAG_CASE(mark_now);
        FLAG_CASE(coalesce);
        FLAG_CASE(fail_fast);
        FLAG_CASE(ack_all);
        FLAG_CASE(hashes);
        FLAG_CASE(reader);
        FLAG_CASE(dry_run);
        FLAG_CASE(keep_ttl);
        FLAG_CASE(one_slot);
        FLAG_CASE(long_ttl);
        FLAG_CASE(trace);
    case RPC_OPTIONS_COUNT:
        break;
    }
    fail_msg("no such option");
    return FLAG("");
}

/* Adds the options that the given options require. */
static inline uint64_t needs(enum rpc_method method, uint64_t options)
{
#define BIT(name) RPC_OPT_BIT(RPC_OPT_##name)
    enum rpc_method lock = rpc_method_lock(method);

    if (lock == RPC_LOCK_ACQUIRE ||
        (lock == RPC_LOCK_RELEASE && method != RPC_LOCK_REVOKE)) {
        options |= BIT(owner);
    }
    if (lock == RPC_LOCK_INFO && (options & BIT(wait_ms)) != 0) {
        options |= BIT(after);
    }
    if ((options & (BIT(mark_now) | BIT(mark_ms))) != 0) {
        options |= BIT(consistent);
    }
    if (method == RPC_REDIS_WRITE && (options & BIT(stamp)) != 0) {
        options |= BIT(session); /* It takes no idem. */
    }
    if ((options & (BIT(session) | BIT(seq) | BIT(ack) | BIT(ack_all))) != 0) {
        return options | BIT(session) | BIT(seq) | BIT(stamp);
    }
    if ((options & (BIT(idem) | BIT(idem_ttl_ms) | BIT(stamp))) != 0) {
        return options | BIT(idem);
    }
    return options;
#undef BIT
}

/* ---- the items of a txn ---- */

/* Lists the arguments after an operation's name. Unused entries have no name. */
static inline void op_sizes(enum rpc_txn_verb verb, struct field out[ITEM_FIELDS])
{
    memset(out, 0, ITEM_FIELDS * sizeof *out);
    out[0] = KEY;
    switch (verb) {
    case RPC_TXN_GET:
    case RPC_TXN_DEL:
        return;
    case RPC_TXN_PUT:
    case RPC_TXN_ADD:
        out[1] = VALUE("value");
        out[2] = NUMBER("ttl_ms", 1, KV_TTL_MS_MAX);
        return;
    case RPC_TXN_INCR:
        out[1] = DELTA;
        return;
    case RPC_TXN_RANGE:
        out[0].least = 0;
        out[1] = BYTES("end", 0, KV_KEY_BYTES_MAX);
        out[2] = NUMBER("limit", 1, KV_RANGE_ITEMS_MAX);
        return;
    case RPC_TXN_VERBS_COUNT:
        break;
    }
    fail_msg("no such operation");
}

static inline void compare_sizes(enum rpc_txn_what what, struct field out[ITEM_FIELDS])
{
    out[0] = KEY;
    out[1] = (struct field){"op", AS_TEST, RPC_TXN_EQ, RPC_TXN_TESTS_COUNT - 1, 0};
    switch (what) {
    case RPC_TXN_VALUE:
        out[2] = VALUE("value");
        return;
    case RPC_TXN_REV:
        out[2] = ANY_INT("rev");
        return;
    case RPC_TXN_LEASE:
        out[2] = ANY_INT("lease");
        return;
    case RPC_TXN_NUMBER:
        out[2] = DELTA;
        out[2].name = "number";
        return;
    case RPC_TXN_EXISTS:
        out[1].most = RPC_TXN_NE;
        out[2] = FLAG("exists");
        return;
    case RPC_TXN_LOCK:
        out[0] = DATA("", 1, KV_LOCK_NAME_BYTES_MAX); /* "its lock", "its key" */
        out[1].most = RPC_TXN_NE;
        out[2] = NUMBER("token", 1, UINT64_MAX);
        return;
    case RPC_TXN_WHATS_COUNT:
        break;
    }
    fail_msg("nothing to compare");
}

/* ---- bytes ---- */

static inline struct kv_bytes bytes_of(uint64_t len)
{
    static uint8_t fill[KV_RUN_BYTES_MAX + 1];

    assert_true(len <= sizeof fill);
    memset(fill, 'x', len);
    return kv_bytes(fill, len);
}

/* `size` may be one outside the field's limits. */
static inline void pack_field(struct buf *b, const struct field *f, uint64_t size)
{
    switch (f->as) {
    case AS_BYTES:
        pack_bin(b, bytes_of(size));
        return;
    case AS_INT:
        pack_uint(b, size);
        return;
    case AS_MINUS:
        pack_int(b, -1);
        return;
    case AS_DELTA:
        pack_int(b, (int64_t)(size ^ UINT64_C(1) << 63));
        return;
    case AS_BOOL:
        if (size <= 1) {
            pack_bool(b, size == 1);
        } else {
            pack_uint(b, size);
        }
        return;
    case AS_LEVEL:
        pack_str(b, size <= f->most ? rpc_level_name((enum rpc_level)size) : "?");
        return;
    case AS_ONLY:
        pack_str(b, size == RPC_ONLY_PUT ? "put" : size == RPC_ONLY_DEL ? "del" : "?");
        return;
    case AS_TEST:
        pack_str(b, size <= f->most ? rpc_txn_test_name((enum rpc_txn_test)size) : "?");
        return;
    case AS_FENCE:
        pack_array(b, 3);
        pack_bin(b, bytes_of(size));
        pack_uint(b, UINT64_MAX);
        pack_uint(b, UINT64_MAX);
        return;
    case AS_LEASE: {
        char name[KV_LOCK_NAME_BYTES_MAX + 1] = "{x}";

        pack_lock(b, &(struct rpc_under){
                         size < 3 ? bytes_of(size) : kv_bytes(name, size), UINT64_MAX});
        return;
    }
    case AS_UNDER:
        pack_array(b, (uint32_t)size);
        for (uint64_t i = 0; i < size; i++) {
            pack_array(b, 2);
            pack_bin(b, bytes_of(KV_LOCK_NAME_BYTES_MAX));
            pack_uint(b, UINT64_MAX);
        }
        return;
    case AS_BEGIN:
    case AS_END:
    case AS_ITEM:
        pack_array(b, 2);
        pack_bin(b, bytes_of(f->as == AS_BEGIN ? size : 0));
        pack_bin(b, bytes_of(f->as == AS_BEGIN ? 0 : size));
        return;
    case AS_ITEMS:
        pack_array(b, (uint32_t)size);
        for (uint64_t i = 0; i < size; i++) {
            pack_bin(b, bytes_of(i % 7));
        }
        return;
    case AS_COMPARES:
    case AS_OPS:
        pack_array(b, (uint32_t)size);
        for (uint64_t i = 0; i < size; i++) {
            pack_array(b, f->as == AS_OPS ? 2 : 4);
            pack_str(b, f->as == AS_OPS ? "get" : "exists");
            pack_bin(b, bytes_of(1));
            if (f->as == AS_COMPARES) {
                pack_str(b, "=");
                pack_bool(b, true);
            }
        }
        return;
    }
    fail_msg("no such kind of field");
}

/* Returns a random valid size. Strings and lists are usually short. */
static inline uint64_t random_size(struct prng *p, const struct field *f)
{
    uint64_t most = f->least + (prng_below(p, 200) == 0 ? 3000 : 20);

    if (f->as == AS_INT || f->as == AS_DELTA || most > f->most) {
        most = f->most;
    }
    return most == UINT64_MAX ? f->least | test_random_u64(p)
                              : prng_between(p, f->least, most);
}

#endif
