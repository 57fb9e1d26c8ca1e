/* jepsen/nemesis/lease_wait.c - follows the leases during a pause; see lease_wait.h. */
#include "jepsen/nemesis/lease_wait.h"

#include "common/base/hash.h"

enum {
    /* Two reports of one expiry differ by the times that their responses took. */
    SLACK_MS = 150,
};

void lease_wait_init(struct lease_wait *l, uint64_t now_ms)
{
    *l = (struct lease_wait){.begin_ms = now_ms, .round_ms = now_ms};
}

static bool takes_new_holders(const struct lease_wait *l, uint64_t now_ms)
{
    return l->rounds == 0 || now_ms < l->begin_ms + LEASE_WAIT_GRANT_MS;
}

void lease_wait_see(struct lease_wait *l, struct kv_bytes name, uint64_t token,
                    uint64_t left_ms, uint64_t now_ms)
{
    const struct lease seen = {
        .name_hash = kv_hash64(name.data, name.len),
        .token = token,
        .expiry_ms = now_ms + left_ms,
        .is_seen = true,
    };

    for (struct lease *known = l->list; known < l->list + l->count; known++) {
        if (known->name_hash == seen.name_hash && known->token == token) {
            known->is_seen = true;
            /* An early renewal may have been sent just before the pause. */
            if (takes_new_holders(l, now_ms)) {
                known->expiry_ms = seen.expiry_ms;
            } else if (seen.expiry_ms > known->expiry_ms + SLACK_MS) {
                known->is_renewed = true;
            }
            return;
        }
    }
    if (takes_new_holders(l, now_ms) && l->count < LEASE_WAIT_LEASES_MAX) {
        l->list[l->count++] = seen;
    }
}

void lease_wait_round_end(struct lease_wait *l, bool is_complete, uint64_t now_ms)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < l->count; i++) {
        struct lease lease = l->list[i];

        if (lease.is_seen || !is_complete) {
            lease.is_seen = false;
            l->list[kept++] = lease;
        } else if (!lease.is_renewed && now_ms + SLACK_MS >= lease.expiry_ms) {
            l->expired++;
        }
    }
    l->count = kept;
    if (is_complete) {
        l->rounds++;
        l->round_ms = now_ms;
    }
}

uint32_t lease_wait_pending(const struct lease_wait *l)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < l->count; i++) {
        if (!l->list[i].is_renewed) {
            count++;
        }
    }
    return count;
}

bool lease_wait_continues(const struct lease_wait *l, uint64_t now_ms)
{
    /* Another fault may keep the cluster from answering, and it ends only after this
     * wait. */
    if (now_ms >= l->round_ms + LEASE_WAIT_SILENCE_MS) {
        return false;
    }
    if (now_ms >= l->begin_ms + LEASE_WAIT_MS_MAX) {
        return false;
    }
    return takes_new_holders(l, now_ms) || lease_wait_pending(l) > 0;
}
