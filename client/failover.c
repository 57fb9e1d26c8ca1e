/* client/failover.c - the failover rule; see failover.h. */
#include "client/failover.h"

enum {
    ATTEMPTS_MIN = 3,
    ATTEMPTS_MAX = 10,
    SHARE_MS_MIN = 100,
    WAIT_SHARE_MS_MAX = 5000, /* A grant must not stay unnoticed for a whole lease. */
    QUIET_MS = 2000,          /* Besides the round trips. */
    SLACK_DIVISOR = 20,
    SLACK_MS_MAX = 100,      /* Besides the round trip. */
    UPLOAD_BYTES_PER_MS = 8, /* 64 kbit/s */
    ARRIVAL_LOOKS = 4,       /* Per share, at the rate of an arriving message. */
};

bool kv_failover_may_repeat(const struct rpc_request *q, bool has_session)
{
    if (q->options.dry_run) {
        return true;
    }
    switch (rpc_method_repeat(q->method)) {
    case RPC_REPEAT_ALWAYS:
        return true;
    case RPC_REPEAT_DEDUPLICATED:
        return has_session || (q->options.has & RPC_OPT(idem)) != 0;
    case RPC_REPEAT_TARGETED:
        return q->token != 0 || q->options.attempt != 0;
    case RPC_REPEAT_NEVER:
    case RPC_REPEAT_LOCAL:
        break;
    }
    return false;
}

uint32_t kv_failover_attempts(uint32_t deadline_ms, uint32_t endpoints_count,
                              bool is_wait)
{
    /* A healthy node is silent during a wait too, so every share costs a request. */
    uint32_t count = is_wait ? deadline_ms / WAIT_SHARE_MS_MAX
                             : KV_MIN(endpoints_count, (uint32_t)ATTEMPTS_MAX);

    return KV_MAX(count, (uint32_t)ATTEMPTS_MIN);
}

uint32_t kv_failover_share_ms(uint32_t deadline_ms, uint32_t attempts,
                              uint32_t round_trip_ms)
{
    /* A ping that leaves after half of the share must be able to return. */
    uint32_t trips_ms = KV_MIN(round_trip_ms * 5 / 2, deadline_ms / 2);
    uint32_t even_ms = deadline_ms / attempts;

    return KV_MAX(KV_MAX(even_ms, trips_ms), (uint32_t)SHARE_MS_MIN);
}

uint32_t kv_failover_quiet_ms(uint32_t share_ms, uint32_t round_trip_ms)
{
    uint32_t quiet_ms = QUIET_MS + round_trip_ms * 5 / 2;

    /* A small gain is not worth the ping. */
    return share_ms > 2 * quiet_ms ? quiet_ms : share_ms;
}

uint64_t kv_failover_slack_ms(uint32_t deadline_ms, uint64_t left_ms,
                              uint32_t round_trip_ms)
{
    uint64_t margin_ms = KV_MIN(deadline_ms / SLACK_DIVISOR, (uint32_t)SLACK_MS_MAX);

    /* The measured round trip is the shortest one, so a quarter is added. The node
     * keeps some time even if the measurement is far too long. */
    return KV_MIN(margin_ms + round_trip_ms + round_trip_ms / 4, left_ms * 3 / 4);
}

uint64_t kv_failover_upload_ms(uint32_t bytes)
{
    return bytes / UPLOAD_BYTES_PER_MS;
}

uint64_t kv_failover_missing_bytes(const struct scan *first, const struct scan *latest)
{
    uint32_t depth = KV_MIN(first->depth, latest->depth);
    uint64_t bytes = (uint64_t)latest->seen + latest->skip - first->seen;

    /* MessagePack declares the length of a value, but only the count of a list. The
     * outermost container that has advanced is that list. */
    for (uint32_t i = 0; i < depth; i++) {
        if (latest->left[i] < first->left[i]) {
            uint32_t touched = first->left[i] - latest->left[i] + 1;

            return latest->skip + latest->left[i] * bytes / touched;
        }
    }
    return latest->skip;
}

static uint64_t arrival_until(const struct kv_failover_attempt *a)
{
    uint64_t look_ms = a->share_ms / ARRIVAL_LOOKS;
    uint64_t elapsed_ms = a->arrival.heard_at - a->arrival.began_at;

    if (a->arrival.began_at == 0) {
        return 0;
    }
    /* A shorter sample says nothing about the rate. */
    if (elapsed_ms >= look_ms && a->arrival.bytes > 0 &&
        a->arrival.heard_at + a->arrival.missing_bytes * elapsed_ms / a->arrival.bytes >
            a->deadline_at) {
        return 0;
    }
    return KV_MIN(a->arrival.heard_at + a->share_ms, a->now + look_ms);
}

static uint64_t upload_until(const struct kv_failover_attempt *a)
{
    if (a->upload.delivered_at != 0) {
        return a->upload.delivered_at + a->share_ms / 2;
    }
    /* A second copy would compete with the first one for the same link. */
    if (a->upload.is_node_alive) {
        return KV_MIN(a->now + a->share_ms,
                      a->sent_at + kv_failover_upload_ms(a->upload.bytes));
    }
    return 0;
}

uint64_t kv_failover_stay_until(const struct kv_failover_attempt *a)
{
    /* A node that works through its queue is slow, and a copy would add to the load.
     * Responses to later requests prove nothing: they may be stale reads, or concern
     * another group. */
    uint64_t queue_until = KV_MAX(a->sent_at, a->ahead_at) + a->share_ms;
    uint64_t transfer_until = KV_MAX(arrival_until(a), upload_until(a));

    return KV_MAX(queue_until, transfer_until);
}
