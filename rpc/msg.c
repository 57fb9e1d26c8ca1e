/* rpc/msg.c - error texts, and heads of messages. */
#include "rpc/msg.h"

#include <stdarg.h>
#include <stdio.h>

#include "common/util/shell.h"
#include "rpc/method.h"
#include "rpc/pack.h"
#include "rpc/scan.h"

/* ---- errors ---- */

int rpc_error_set(struct rpc_error *e, int code, const char *format, ...)
{
    va_list args;
    int len;

    va_start(args, format);
    len = vsnprintf(e->text, sizeof e->text, format, args);
    va_end(args);
    shell_mark_cut(e->text, sizeof e->text, len);
    e->code = code;
    e->len = len < 0 ? 0 : (uint32_t)KV_MIN((size_t)len, sizeof e->text - 1);
    e->text[e->len] = '\0';
    for (uint32_t i = 0; i < e->len; i++) {
        if ((unsigned char)e->text[i] < 0x20 || (unsigned char)e->text[i] >= 0x7f) {
            e->text[i] = '?';
        }
    }
    return code;
}

int rpc_error_read(struct kv_bytes error, struct kv_bytes *out_text)
{
    const uint8_t *space = error.len == 0 ? NULL : memchr(error.data, ' ', error.len);
    size_t word = space == NULL ? error.len : (size_t)(space - error.data);

    *out_text =
        space == NULL ? kv_bytes(NULL, 0) : kv_bytes(space + 1, error.len - word - 1);
    return kv_err_from_word((const char *)error.data, word);
}

/* ---- the envelope ---- */

/* msg_read_uint() for all forms but the positive fixint. */
static bool msg_read_wide(struct kv_bytes m, size_t *io_at, uint64_t *out)
{
    static const uint8_t widths[] = {4, 8, 1, 2, 4, 8, 1, 2, 4, 8}; /* 0xca..0xd3 */
    uint8_t first;
    size_t at = *io_at;
    size_t width;
    uint64_t value = 0;

    if (at >= m.len) {
        return false;
    }
    first = m.data[at];
    if (first < 0xca || first > 0xd3) {
        return false;
    }
    width = widths[first - 0xca];
    if (m.len - at - 1 < width) {
        return false;
    }
    if (first < 0xcc) {
        int64_t whole;

        *io_at = at + 1 + width;
        *out = scan_float_whole(m.data + at, &whole) && whole >= 0 ? (uint64_t)whole
                                                                   : UINT64_MAX;
        return *out != UINT64_MAX;
    }
    if (first >= 0xd0 && m.data[at + 1] >= 0x80) {
        return false; /* A signed form, below 0. */
    }
    for (size_t i = 0; i < width; i++) {
        value = value << 8 | m.data[at + 1 + i];
    }
    *out = value;
    *io_at = at + 1 + width;
    return true;
}

/* Reads a number of any form and width at *io_at; false when there is none, or it is
 * negative. */
static inline bool msg_read_uint(struct kv_bytes m, size_t *io_at, uint64_t *out)
{
    if (*io_at < m.len && m.data[*io_at] < 0x80) {
        *out = m.data[(*io_at)++];
        return true;
    }
    return msg_read_wide(m, io_at, out);
}

/* Reads the head of the array, the type and the msgid. */
static int msg_read_head(struct kv_bytes m, size_t *out_at, enum rpc_type *out_type,
                         uint32_t *out_msgid)
{
    size_t at = 0;
    uint32_t count = 0;
    uint64_t type;
    uint64_t msgid = 0;

    if (m.len >= 1 && (m.data[0] & 0xf0) == 0x90) {
        count = m.data[0] & 0x0fu;
        at = 1;
    } else if (m.len >= 3 && m.data[0] == 0xdc) {
        count = (uint32_t)m.data[1] << 8 | m.data[2];
        at = 3;
    } else if (m.len >= 5 && m.data[0] == 0xdd) {
        count = kv_get_u32be(m.data + 1);
        at = 5;
    }
    if (count == 0 || !msg_read_uint(m, &at, &type) || type > RPC_NOTIFICATION) {
        return KV_EPROTO;
    }
    if (count != (type == RPC_NOTIFICATION ? 3u : 4u)) {
        return KV_EPROTO;
    }
    if (type != RPC_NOTIFICATION &&
        (!msg_read_uint(m, &at, &msgid) || msgid > UINT32_MAX)) {
        return KV_EPROTO;
    }
    *out_at = at;
    *out_type = (enum rpc_type)type;
    *out_msgid = (uint32_t)msgid;
    return 0;
}

int rpc_peek(struct kv_bytes message, enum rpc_type *out_type, uint32_t *out_msgid)
{
    size_t at;

    return msg_read_head(message, &at, out_type, out_msgid);
}

bool rpc_head_msgid(struct kv_bytes head, uint32_t *out_msgid)
{
    enum rpc_type type;

    return rpc_peek(head, &type, out_msgid) == 0 && type == RPC_REQUEST;
}

int rpc_response_split(struct kv_bytes message, uint32_t *out_msgid,
                       struct kv_bytes *out_tail)
{
    enum rpc_type type;
    uint32_t msgid;
    size_t at;
    int rc = msg_read_head(message, &at, &type, &msgid);

    if (rc != 0 || type != RPC_RESPONSE || at == message.len) {
        return KV_EPROTO;
    }
    *out_msgid = msgid;
    *out_tail = kv_bytes(message.data + at, message.len - at);
    return 0;
}

/* Reads the str or bin that `m` begins with. */
static bool msg_read_text(struct kv_bytes m, struct kv_bytes *out)
{
    size_t width;
    size_t len = 0;

    if (m.len == 0) {
        return false;
    }
    if ((m.data[0] & 0xe0) == 0xa0) {
        width = 0;
        len = m.data[0] & 0x1f;
    } else if (m.data[0] >= 0xd9 && m.data[0] <= 0xdb) {
        width = (size_t)1 << (m.data[0] - 0xd9);
    } else if (m.data[0] >= 0xc4 && m.data[0] <= 0xc6) {
        width = (size_t)1 << (m.data[0] - 0xc4);
    } else {
        return false;
    }
    if (m.len - 1 < width) {
        return false;
    }
    for (size_t i = 0; i < width; i++) {
        len = len << 8 | m.data[1 + i];
    }
    if (m.len - 1 - width < len) {
        return false;
    }
    *out = kv_bytes(m.data + 1 + width, len);
    return true;
}

enum rpc_method rpc_head_method(struct kv_bytes head)
{
    struct kv_bytes name;
    enum rpc_type type;
    uint32_t msgid;
    size_t at;

    return msg_read_head(head, &at, &type, &msgid) == 0 && type == RPC_REQUEST &&
                   msg_read_text(kv_bytes(head.data + at, head.len - at), &name)
               ? method_find(name)
               : RPC_UNKNOWN;
}

int rpc_tail_error(struct kv_bytes tail, struct kv_bytes *out_text)
{
    struct kv_bytes error;

    *out_text = kv_bytes(NULL, 0);
    if (tail.len > 0 && tail.data[0] == 0xc0) {
        return 0;
    }
    return msg_read_text(tail, &error) ? rpc_error_read(error, out_text) : KV_EUNKNOWN;
}

void rpc_response_join(struct buf *b, uint32_t msgid, struct kv_bytes tail)
{
    pack_array(b, 4);
    pack_uint(b, RPC_RESPONSE);
    pack_uint(b, msgid);
    buf_append_bytes(b, tail);
}
