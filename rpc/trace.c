/* rpc/trace.c - validates traceparents and edits encoded messages in place. */
#include "rpc/trace.h"

#include "rpc/msg.h"
#include "rpc/pack.h"
#include "rpc/scan.h"

/* MessagePack type bytes. */
enum {
    FIXMAP = 0x80,
    FIXMAP_FULL = 0x8f,
    NIL = 0xc0,
    ARRAY16 = 0xdc,
    MAP16 = 0xde,
};

const char *rpc_trace_stage_word(enum trace_stage stage)
{
    static const char *const words[TRACE_STAGES] = {
#define STAGE_WORD(name, word) [name] = (word),
        TRACE_STAGE_MAP(STAGE_WORD)
#undef STAGE_WORD
    };

    KV_ASSERT(stage < TRACE_STAGES);
    return words[stage];
}

/* Checks for lower-case hex digits. An id must not be all zeros. */
static bool is_hex(const uint8_t *text, size_t len, bool is_id)
{
    bool is_zero = true;

    for (size_t i = 0; i < len; i++) {
        if ((text[i] < '0' || text[i] > '9') && (text[i] < 'a' || text[i] > 'f')) {
            return false;
        }
        is_zero = is_zero && text[i] == '0';
    }
    return !is_id || !is_zero;
}

bool rpc_trace_parent_is_valid(struct kv_bytes text)
{
    const uint8_t *t = text.data;

    return text.len == TRACE_PARENT_BYTES && memcmp(t, "00-", 3) == 0 &&
           is_hex(t + TRACE_ID_AT, TRACE_ID_BYTES, true) && t[35] == '-' &&
           is_hex(t + 36, 16, true) && t[52] == '-' && is_hex(t + 53, 2, false);
}

/* Returns the offset of the result's map in the response that starts at `mark`, or 0 if
 * it has no map that can take another field. */
static size_t result_map_find(const struct buf *b, size_t mark)
{
    size_t end = buf_mark(b);
    struct kv_bytes tail;
    uint32_t msgid;

    if (b->error != 0 || end == mark ||
        rpc_response_split(kv_bytes(b->data + mark, end - mark), &msgid, &tail) != 0 ||
        tail.len < 2 || tail.data[0] != NIL || tail.data[1] < FIXMAP ||
        tail.data[1] >= FIXMAP_FULL) {
        return 0;
    }
    return end - tail.len + 1;
}

/* Counts the field that was appended at `end`, or removes it if it did not fit. */
static void field_end(struct buf *b, size_t map_at, size_t end)
{
    if (b->error != 0) {
        buf_rewind(b, end);
    } else {
        b->data[map_at]++;
    }
}

void rpc_trace_add(struct buf *b, size_t mark, const struct rpc_trace *t)
{
    size_t end = buf_mark(b), map_at = result_map_find(b, mark);

    if (map_at == 0) {
        return;
    }
    pack_str(b, "trace");
    pack_map(b, 2 + TRACE_STAGES);
    pack_str(b, "node");
    pack_uint(b, t->node);
    pack_str(b, "asked");
    pack_uint(b, t->asked);
    for (uint32_t i = 0; i < TRACE_STAGES; i++) {
        pack_str(b, rpc_trace_stage_word((enum trace_stage)i));
        pack_uint(b, t->us[i]);
    }
    field_end(b, map_at, end);
}

void rpc_trace_quorums_add(struct buf *b, size_t mark, const struct rpc_quorum *quorums,
                           uint32_t count)
{
    size_t end = buf_mark(b), map_at = result_map_find(b, mark);

    if (map_at == 0) {
        return;
    }
    pack_str(b, "quorums");
    pack_array(b, count);
    for (const struct rpc_quorum *q = quorums; q < quorums + count; q++) {
        pack_map(b, 4);
        pack_str(b, "n");
        pack_uint(b, q->n);
        pack_str(b, "w");
        pack_uint(b, q->w);
        pack_str(b, "r");
        pack_uint(b, q->r);
        pack_str(b, "replied");
        pack_array(b, q->replied_count);
        for (uint32_t i = 0; i < q->replied_count; i++) {
            pack_uint(b, q->replied[i]);
        }
    }
    field_end(b, map_at, end);
}

static struct kv_bytes take(struct kv_bytes *io_rest, size_t len)
{
    struct kv_bytes taken = kv_bytes(io_rest->data, len);

    KV_ASSERT(len <= io_rest->len);
    *io_rest = kv_bytes(io_rest->data + len, io_rest->len - len);
    return taken;
}

/* Consumes the header of an array or map and returns its count. */
static uint32_t take_header(struct kv_bytes *io_rest)
{
    uint8_t first = take(io_rest, 1).data[0];
    struct kv_bytes digits;
    uint32_t count = 0;

    if (first < ARRAY16) {
        return first & 0x0fu;
    }
    digits = take(io_rest, first == ARRAY16 || first == MAP16 ? 2 : 4);
    for (size_t i = 0; i < digits.len; i++) {
        count = count << 8 | digits.data[i];
    }
    return count;
}

static struct kv_bytes take_item(struct kv_bytes *io_rest)
{
    struct scan_limits limits = scan_limits_request;
    struct scan s;
    size_t used = 0;
    int rc;

    limits.is_rpc = false;
    scan_init(&s, &limits);
    rc = scan_feed(&s, io_rest->data, io_rest->len, &used);
    KV_ASSERT(rc == 0);
    return take(io_rest, used);
}

/* Advances to the last item of the array at *io_rest. */
static void enter_last(struct kv_bytes *io_rest)
{
    for (uint32_t left = take_header(io_rest); left > 1; left--) {
        (void)take_item(io_rest);
    }
}

static bool key_is(struct kv_bytes key, const char *name)
{
    const size_t len = strlen(name);

    return key.len > len && memcmp(key.data + key.len - len, name, len) == 0;
}

/* Appends `message` without option `name`, and counts `added` more options. */
static void options_copy(struct buf *b, struct kv_bytes message, const char *name,
                         uint32_t added)
{
    struct kv_bytes rest = message;
    struct kv_bytes pairs;
    uint32_t count = added;

    enter_last(&rest); /* The parameters. */
    enter_last(&rest); /* The options. */
    buf_append(b, message.data, message.len - rest.len);
    (void)take_header(&rest);
    for (pairs = rest; pairs.len > 0;) {
        struct kv_bytes key = take_item(&pairs);

        (void)take_item(&pairs); /* Its value. */
        if (!key_is(key, name)) {
            count++;
        }
    }
    pack_map(b, count);
    while (rest.len > 0) {
        struct kv_bytes key = take_item(&rest);
        struct kv_bytes value = take_item(&rest);

        if (!key_is(key, name)) {
            buf_append_bytes(b, key);
            buf_append_bytes(b, value);
        }
    }
}

void rpc_option_strip(struct buf *b, struct kv_bytes message, const char *name)
{
    options_copy(b, message, name, 0);
}

void rpc_option_add(struct buf *b, struct kv_bytes message, const char *name,
                    uint64_t value)
{
    options_copy(b, message, name, 1);
    pack_str(b, name);
    pack_uint(b, value);
}
