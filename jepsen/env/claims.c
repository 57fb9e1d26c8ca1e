/* jepsen/env/claims.c - follows the locks of a copy; see claims.h. */
#include "jepsen/env/claims.h"

static struct kv_bytes name_of(const struct wire_request *request)
{
    return kv_bytes(request->key, request->key_len);
}

static struct kv_bytes owner_of(const struct wire_request *request)
{
    return kv_bytes(request->owner, request->owner_len);
}

static uint32_t ttl_ms_of(const struct lock_claim *claim)
{
    return claim->acquire.ttl_ms != 0 ? claim->acquire.ttl_ms : KV_LOCK_TTL_MS_DEFAULT;
}

/* Returns the claim that a request for a lock refers to, or NULL. */
static struct lock_claim *claim_find(struct claims *c,
                                     const struct wire_request *request)
{
    for (struct lock_claim *claim = c->list; claim < c->list + c->count; claim++) {
        if (!kv_bytes_equal(name_of(&claim->acquire), name_of(request))) {
            continue;
        }
        if (request->token != 0 && request->token == claim->token) {
            return claim;
        }
        if (kv_bytes_equal(owner_of(&claim->acquire), owner_of(request))) {
            return claim;
        }
    }
    return NULL;
}

static struct lock_claim *claim_add(struct claims *c,
                                    const struct wire_request *acquire)
{
    struct lock_claim *added = c->list;

    if (c->count < CLAIMS_MAX) {
        added = &c->list[c->count++];
    } else {
        for (struct lock_claim *claim = c->list; claim < c->list + c->count; claim++) {
            if (claim->expiry_ms < added->expiry_ms) {
                added = claim;
            }
        }
    }
    *added = (struct lock_claim){.acquire = *acquire};
    return added;
}

void claims_request(struct claims *c, const struct wire_request *request,
                    uint64_t now_ms)
{
    struct lock_claim *claim = claim_find(c, request);

    if (request->kind == WIRE_ACQUIRE && claim == NULL) {
        claim = claim_add(c, request);
        claim->expiry_ms = now_ms + ttl_ms_of(claim);
    } else if (request->kind == WIRE_RELEASE && claim != NULL) {
        claim->is_releasing = true;
    }
}

void claims_response(struct claims *c, const struct wire_message *response,
                     uint64_t now_ms)
{
    const enum wire_kind kind = response->request.kind;
    struct lock_claim *claim = claim_find(c, &response->request);

    if (claim == NULL || !response->is_ok) {
        return;
    }
    if (kind == WIRE_RELEASE) {
        *claim = c->list[--c->count];
    } else if (kind == WIRE_ACQUIRE) {
        claim->token = response->has_effect ? response->token : 0;
        claim->expiry_ms = now_ms + ttl_ms_of(claim);
        claim->is_releasing = false;
    } else if (kind == WIRE_RENEW) {
        claim->expiry_ms = now_ms + ttl_ms_of(claim);
    }
}

static bool is_short_grant(const struct lock_claim *claim)
{
    return claim->token != 0 && ttl_ms_of(claim) <= CLAIMS_TTL_MS_MAX;
}

bool claims_hold(const struct claims *c, uint64_t now_ms)
{
    for (const struct lock_claim *claim = c->list; claim < c->list + c->count;
         claim++) {
        if (is_short_grant(claim) && !claim->is_releasing &&
            now_ms < claim->expiry_ms) {
            return true;
        }
    }
    return false;
}

bool claims_include(const struct claims *c, struct kv_bytes name, uint64_t token)
{
    for (const struct lock_claim *claim = c->list; claim < c->list + c->count;
         claim++) {
        if (is_short_grant(claim) && claim->token == token &&
            kv_bytes_equal(name_of(&claim->acquire), name)) {
            return true;
        }
    }
    return false;
}
