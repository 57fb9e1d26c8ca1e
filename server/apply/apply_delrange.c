/* server/apply/apply_delrange.c - one step of a range that is deleted.
 *
 * The entry names the range, not its keys: which ones are first is decided when it is
 * applied, the same on all replicas. Keys of all slots of the group count.
 */
#include "common/base/err.h"
#include "server/apply/apply_parts.h"

/* An end that does not lie behind the begin: no key is between them. */
static bool is_empty(const struct command *c)
{
    return c->end.len > 0 && kv_bytes_compare(c->begin, c->end) >= 0;
}

/* There are keys behind the row: notes where, for the answer. */
static void note_next(struct kv_bytes key, bool behind, struct arena *keep,
                      struct apply_result *out)
{
    uint8_t *next;

    out->more = true;
    if (keep == NULL) {
        return;
    }
    next = arena_alloc(keep, key.len + 1);
    if (next == NULL) {
        out->results_lost = true;
        return;
    }
    memcpy(next, key.data, key.len);
    next[key.len] = 0;
    out->next = kv_bytes(next, key.len + behind);
}

int apply_delrange_find(struct apply *a, const struct command *c,
                        struct apply_range *out)
{
    *out = (struct apply_range){ROW_KV, c->begin, c->end, c->rows_max,
                                .bytes_max = APPLY_DELRANGE_BYTES_MAX};
    return is_empty(c) ? 0 : apply_range(a, out, &a->scratch);
}

int apply_delrange(struct apply *a, const struct command *c, struct arena *keep,
                   struct apply_result *out)
{
    struct apply_range r;
    bool existed;
    int rc = apply_delrange_find(a, c, &r);

    for (uint32_t i = 0; rc == 0 && i < r.count; i++) {
        rc = apply_key_del(a, r.rows[i].key, &existed);
    }
    if (rc == 0 && r.more) {
        note_next(r.next, false, keep, out);
    }
    out->number = r.count;
    return rc;
}

int apply_delrange_next(struct apply *a, const struct command *c, bool may_look,
                        struct arena *keep, struct apply_result *out)
{
    struct apply_range r = {ROW_KV, c->begin, c->end, 1, .bytes_max = 1};
    int rc = is_empty(c) || !may_look ? 0 : apply_range(a, &r, &a->scratch);

    if (!may_look) {
        note_next(c->begin, c->begin.len == 0, keep, out); /* Never an empty key. */
    } else if (rc == 0 && (r.count > 0 || r.more)) {
        note_next(r.count > 0 ? r.rows[0].key : r.next, false, keep, out);
    }
    return rc;
}
