/* server/cluster/colocation_rule.c - saturation, with hysteresis. */
#include "server/cluster/colocation_rule.h"

enum {
    FITS_PERCENT = 75, /* Of a capacity. */
    /* A stalled disk causes excess writes at any rate, even at that of expiries. */
    CAPACITY_BYTES_PER_S_MIN = 10 * 1000,
};

/* True if writes are in excess, and other leaders could take some of them. */
static bool has_movable_excess(const struct saturation_sample *sample)
{
    return sample->has_excess_writes && sample->log_ms < SATURATION_SLOW_LOG_MS;
}

/* Assumes that the other nodes need as much processor time as this one. */
static bool fits_one_node(const struct saturation *s,
                          const struct saturation_sample *sample, uint64_t now_ms)
{
    bool knows_capacity = s->capacity_bytes_per_s != 0 && now_ms < s->capacity_until_ms;

    return !sample->has_excess_writes &&
           sample->cpu_percent * sample->nodes_count < FITS_PERCENT &&
           (!knows_capacity ||
            100 * sample->bytes_per_s < FITS_PERCENT * s->capacity_bytes_per_s);
}

void saturation_add(struct saturation *s, const struct saturation_sample *sample,
                    uint64_t now_ms)
{
    bool is_busy = sample->is_leading && sample->cpu_percent >= SATURATION_CPU_PERCENT;
    bool is_full = sample->is_leading && has_movable_excess(sample);

    if (saturation_asks_to_spread(s, now_ms)) {
        if (!fits_one_node(s, sample, now_ms)) {
            holddown_extend(&s->hold, now_ms);
        }
        return;
    }
    s->cpu_samples = is_busy ? s->cpu_samples + 1 : 0;
    s->write_samples = is_full ? s->write_samples + 1 : 0;
    if (s->write_samples <= 1) {
        s->capacity_bytes_per_s = is_full ? CAPACITY_BYTES_PER_S_MIN : 0;
    }
    if (is_full) {
        s->capacity_bytes_per_s = KV_MAX(s->capacity_bytes_per_s, sample->bytes_per_s);
    }
    if (s->cpu_samples >= SATURATION_CPU_SAMPLES ||
        s->write_samples >= SATURATION_WRITE_SAMPLES) {
        holddown_begin(&s->hold, now_ms, SATURATION_HOLD_MS_MIN,
                       SATURATION_HOLD_MS_MAX);
        s->capacity_until_ms =
            now_ms + (uint64_t)SATURATION_CAPACITY_HOLDS * s->hold.hold_ms;
        s->cpu_samples = s->write_samples = 0;
    }
}

bool saturation_asks_to_spread(const struct saturation *s, uint64_t now_ms)
{
    return now_ms < s->hold.until_ms;
}
