/* server/apply/apply_seal.c - stores the seals of audit logs in the meta group.
 *
 *   key                       value
 *   u32be node                u64 number of seals that the node has ever stored
 *   u32be node, u64be serial  a seal; the last AUDIT_SEALS_MAX are kept */
#include "common/base/err.h"
#include "server/apply/apply_parts.h"

enum {
    NODE_BYTES = 4,
    KEY_BYTES = NODE_BYTES + 8,
};

static struct kv_bytes key_of(uint32_t node, uint64_t serial, uint8_t out[KEY_BYTES])
{
    kv_put_u32be(out, node);
    kv_put_u64be(out + NODE_BYTES, serial);
    return kv_bytes(out, serial == 0 ? NODE_BYTES : KEY_BYTES);
}

static int row_put(struct apply *a, struct kv_bytes key, struct kv_bytes value,
                   uint64_t rev)
{
    return state_put(
        a->st, &(struct row){.kind = ROW_SEAL, .rev = rev, .key = key, .value = value});
}

/* Reads the node's seal count, and whether `seal` equals its latest seal. Leaves the
 * outputs unchanged if the node has no seals. */
static int last_find(struct apply *a, uint32_t node, struct kv_bytes seal,
                     uint64_t *out_count, bool *out_is_last)
{
    uint8_t key[KEY_BYTES];
    struct row row;
    int rc = state_get(a->st, ROW_SEAL, key_of(node, 0, key), &a->scratch, &row);

    if (rc != 0) {
        return rc == KV_ENOTFOUND ? 0 : rc;
    }
    if (row.value.len != 8) {
        return KV_ECORRUPT;
    }
    *out_count = kv_get_u64le(row.value.data);
    rc = state_get(a->st, ROW_SEAL, key_of(node, *out_count, key), &a->scratch, &row);
    *out_is_last = rc == 0 && kv_bytes_equal(row.value, seal);
    return rc == KV_ENOTFOUND ? KV_ECORRUPT : rc;
}

int apply_seal(struct apply *a, const struct command *c, struct apply_result *out)
{
    uint8_t key[KEY_BYTES], seal[AUDIT_SEAL_BYTES], number[8];
    uint32_t node = c->seal.node;
    uint64_t count = 0;
    bool is_last = false, existed;
    int rc;

    audit_seal_encode(&c->seal, seal);
    rc = last_find(a, node, kv_bytes(seal, sizeof seal), &count, &is_last);
    if (rc != 0 || is_last) { /* A duplicate must not evict an older seal. */
        return rc;
    }
    kv_put_u64le(number, ++count);
    rc = row_put(a, key_of(node, 0, key), kv_bytes(number, sizeof number), out->rev);
    if (rc != 0) {
        return rc;
    }
    rc = row_put(a, key_of(node, count, key), kv_bytes(seal, sizeof seal), out->rev);
    if (rc != 0 || count <= AUDIT_SEALS_MAX) {
        return rc;
    }
    return state_del(a->st, ROW_SEAL, key_of(node, count - AUDIT_SEALS_MAX, key),
                     &existed);
}

int apply_seals_read(struct apply *a, uint32_t node, struct arena *arena,
                     struct kv_bytes *out)
{
    uint8_t begin[KEY_BYTES], end[KEY_BYTES];
    uint8_t *seals;
    struct row *rows;
    uint32_t count = 0;
    bool more;
    int rc = state_range(a->st, ROW_SEAL, key_of(node, 1, begin),
                         key_of(node, UINT64_MAX, end), AUDIT_SEALS_MAX,
                         KV_SCAN_BYTES_MAX, arena, &rows, &count, &more);

    *out = kv_bytes(NULL, 0);
    if (rc != 0 || count == 0) {
        return rc;
    }
    seals = arena_alloc(arena, (size_t)count * AUDIT_SEAL_BYTES);
    if (seals == NULL) {
        return KV_ENOMEM;
    }
    for (size_t i = 0; i < count; i++) {
        if (rows[i].value.len != AUDIT_SEAL_BYTES) {
            return KV_ECORRUPT;
        }
        memcpy(seals + i * AUDIT_SEAL_BYTES, rows[i].value.data, AUDIT_SEAL_BYTES);
    }
    *out = kv_bytes(seals, (size_t)count * AUDIT_SEAL_BYTES);
    return 0;
}
