/* server/apply/apply_lock.c - what the commands of locks do to the state. */
#include "common/base/err.h"
#include "server/apply/apply_binding.h"

int apply_lock_read(struct state *st, struct kv_bytes name, struct arena *arena,
                    struct lock *out)
{
    struct row row;
    struct kv_bytes value = {0};
    int rc = state_get(st, ROW_LOCK, name, arena, &row);

    /* A copy: the row is about to be replaced. */
    if (rc == 0) {
        rc = arena_copy(arena, row.value, &value);
    }
    if (rc != 0 && rc != KV_ENOTFOUND) {
        return rc;
    }
    return lock_decode(value, arena, out);
}

static int lock_write(struct apply *a, const struct command *c, const struct lock *l,
                      uint64_t rev)
{
    struct row row = {.kind = ROW_LOCK, .slot = c->slot, .rev = rev, .key = c->key};
    uint8_t *value;
    bool existed;

    if (l->holders_count == 0) {
        return state_del(a->st, ROW_LOCK, c->key, &existed);
    }
    value = arena_alloc(&a->scratch, lock_bytes(l));
    if (value == NULL) {
        return KV_ENOMEM;
    }
    lock_encode(l, value);
    row.value = kv_bytes(value, lock_bytes(l));
    return state_put(a->st, &row);
}

static void lock_do(struct lock *l, const struct command *c, uint64_t rev,
                    struct lock_change *out)
{
    struct lock_ask ask = {.permits = c->permits, .may_wait = c->may_wait};

    switch ((int)c->kind) {
    case COMMAND_LOCK_ACQUIRE:
        ask.claim.owner = c->owner;
        ask.claim.value = c->value;
        ask.claim.ttl_ms = (uint32_t)c->ttl_ms;
        lock_acquire(l, &ask, rev, out);
        return;
    case COMMAND_LOCK_RELEASE:
    case COMMAND_LOCK_EXPIRE:
        lock_release(l, c->token, rev, out);
        return;
    case COMMAND_LOCK_REMAINDER:
        lock_remainder_set(l, c->token, c->remainder_ms, out);
        return;
    default:
        KV_ASSERT(c->kind == COMMAND_LOCK_CANCEL);
        lock_cancel(l, c->owner, c->give_back, rev, out);
        return;
    }
}

/* Makes a release by token an attempt of the token's owner, whose name it copies to
 * `room`. It is no attempt if the token has ended. */
static struct command owner_add(const struct lock *l, struct command c,
                                uint8_t room[KV_LOCK_OWNER_BYTES_MAX])
{
    for (uint32_t i = 0; i < l->holders_count; i++) {
        if (l->claims[i].id == c.token) {
            memcpy(room, l->claims[i].owner.data, l->claims[i].owner.len);
            c.owner = kv_bytes(room, l->claims[i].owner.len);
            return c;
        }
    }
    c.attempt = 0;
    return c;
}

int apply_lock_attempt_bound(struct apply *a, const struct command *c,
                             struct arena *arena, uint64_t *out_bound)
{
    uint8_t owner[KV_LOCK_OWNER_BYTES_MAX];
    struct attempt_result result;
    struct command owned = *c;
    struct lock l;
    int rc = apply_lock_read(a->st, c->key, arena, &l);

    if (rc == 0 && c->kind == COMMAND_LOCK_RELEASE) {
        owned.owner = kv_bytes_str(""); /* An ended token has only the floor. */
        owned = owner_add(&l, owned, owner);
    }
    rc = rc != 0 ? rc : apply_attempt_judge(a, &owned, arena, &result);
    if (rc == 0) {
        *out_bound = result.bound;
    }
    return rc;
}

int apply_lock(struct apply *a, const struct command *c, struct apply_result *out)
{
    uint8_t owner[KV_LOCK_OWNER_BYTES_MAX];
    struct command owned;
    struct lock l;
    int rc = apply_lock_read(a->st, c->key, &a->scratch, &l);

    if (rc == 0 && c->kind == COMMAND_LOCK_RELEASE && c->attempt != 0) {
        owned = owner_add(&l, *c, owner);
        c = &owned;
    }
    if (rc == 0 && c->attempt != 0) {
        rc = apply_attempt_judge(a, c, &a->scratch, &out->attempt);
    }
    if (rc != 0) {
        return rc;
    }
    if (out->attempt.verdict == ATTEMPT_NEW ||
        (out->attempt.verdict == ATTEMPT_REPEATED && c->acts_again)) {
        lock_do(&l, c, out->rev, &out->lock);
    } else if (out->attempt.verdict == ATTEMPT_REPEATED) {
        lock_look(&l, c->owner, &out->lock);
    } else {
        out->lock = (struct lock_change){.code = KV_ESESSION};
    }
    if (out->lock.changed) {
        rc = lock_write(a, c, &l, out->rev);
    }
    if (rc == 0 && out->lock.released && a->has_bindings) {
        rc = apply_binding_end(a, c->key, out->lock.ended);
    }
    if (rc == 0 && (a->has_bindings || a->locks.count > 0)) {
        rc = apply_binding_lingers(a, c->key, UINT64_MAX, &a->scratch,
                                   &out->has_former_keys);
    }
    if (rc == 0 && c->attempt != 0 && out->lock.code == 0) {
        rc = apply_attempt_record(a, c);
    }
    if (rc != 0) {
        return rc;
    }
    out->is_lock = true;
    out->lock_name = c->key;
    out->code = out->lock.code;
    return 0;
}
