/* server/redis/eval/eval_get.c - the fast path for a batch that is a single GET.
 *
 * This most common batch needs neither an argument list nor a view of changed rows. Any
 * unusual case takes the general path. tests/server/redis/eval/test_eval_get.c compares
 * the two. */
#include "common/base/err.h"
#include "rpc/slot.h"
#include "server/apply/fields.h"
#include "server/redis/eval/eval_internal.h"

/* Returns the key if `commands` is exactly one GET, otherwise an empty string. */
static struct kv_bytes name_of(struct kv_bytes commands)
{
    static const char upper[] = "*2\r\n$3\r\nGET\r\n$",
                      lower[] = "*2\r\n$3\r\nget\r\n$";
    const uint8_t *p = commands.data;
    size_t at = sizeof upper - 1, len = 0;

    if (commands.len < at + 6 || p[at] == '0' ||
        (memcmp(p, upper, at) != 0 && memcmp(p, lower, at) != 0)) {
        return kv_bytes(NULL, 0);
    }
    for (size_t end = at + 3; at < end && p[at] >= '0' && p[at] <= '9'; at++) {
        len = 10 * len + (size_t)(p[at] - '0');
    }
    if (commands.len != at + 2 + len + 2 || memcmp(p + at, "\r\n", 2) != 0 ||
        memcmp(p + at + 2 + len, "\r\n", 2) != 0) {
        return kv_bytes(NULL, 0);
    }
    return kv_bytes(p + at + 2, len);
}

bool eval_get_alone(struct eval *r, const struct eval_header *header,
                    struct kv_bytes commands)
{
    const struct eval_world *w = r->world;
    struct resp_out out = {&r->replies, (header->flags & EVAL_RESP3) != 0};
    uint8_t space[KV_KEY_BYTES_MAX];
    struct kv_bytes key = name_of(commands);
    size_t prefix = eval_prefix(header->db, (char *)space).len;
    struct eval_row row;
    int rc;

    if (key.len == 0 || prefix + key.len > sizeof space || w->may_write ||
        w->session != 0 || w->is_fenced ||
        (header->db == 0 && slot_of(key) != header->slot)) {
        return false;
    }
    if (prefix > 0) {
        (void)fields_put_bytes(space + prefix, key);
        key = kv_bytes(space, prefix + key.len);
    }
    if (!eval_may(r, USER_READ, key) || (w->has_user && eval_may(r, USER_AUDIT, key))) {
        return false;
    }
    rc = w->get(w->ctx, ROW_KV, key, &r->arena, &row);
    r->error = rc == KV_ENOTFOUND ? 0 : rc;
    if (rc != 0 || eval_row_is_expired(w, &row)) {
        resp_nil(out);
    } else if (!object_has_magic(row.value)) {
        resp_bulk(out, row.value);
    } else {
        return false;
    }
    r->work += EVAL_WORK_COMMAND + EVAL_WORK_ROW + r->replies.len * 3 / 4;
    return true;
}
