/* server/group/write_flow.c - a leader's rate and window, and late writes. */
#include "server/group/write_flow.h"

#include "common/base/check.h"
#include "common/base/duration.h"

/* ---- measurements ---- */

/* The median ignores a stall, and the burst after it. */
static uint64_t rate_of(const struct write_flow *f)
{
    const uint64_t *r = f->bytes_per_s;
    uint64_t median = KV_MAX(KV_MIN(r[0], r[1]), KV_MIN(KV_MAX(r[0], r[1]), r[2]));

    return f->is_saturated ? median : KV_MAX(median, r[0]);
}

static uint64_t sample_ms(const struct write_flow *f)
{
    return FLOW_SAMPLE_MS + 2 * KV_MAX(f->latency_ms, f->trial_ms);
}

void write_flow_latency(struct write_flow *f, uint64_t latency_ms)
{
    f->latency_ms = KV_MIN(latency_ms, (uint64_t)FLOW_LATENCY_MS_MAX);
    /* The old window has limited the rate, which is therefore no capacity. */
    if (f->is_saturated && sample_ms(f) >= f->saturated_sample_ms * 3 / 2) {
        f->is_saturated = f->was_always_held = f->was_flat = false;
    }
}

void write_flow_appended(struct write_flow *f, uint64_t now_ms, uint64_t last_index,
                         uint64_t ahead_bytes)
{
    if (f->timed_index == 0) {
        f->timed_index = last_index;
        f->timed_ms = now_ms;
        f->timed_ahead_bytes = ahead_bytes;
    }
}

static void timed_entry_note(struct write_flow *f, uint64_t now_ms)
{
    uint64_t took_ms = now_ms - f->timed_ms;

    f->timed_index = 0;
    f->took_ms[1] = f->took_ms[0];
    f->took_ms[0] = took_ms;
    f->ahead_bytes = f->timed_ahead_bytes;
    f->trial_ms = KV_MIN(f->trial_ms, took_ms);
    if (!f->is_saturated) {
        f->calm_ms = now_ms;
    } else if (now_ms >= f->calm_ms + FLOW_TRIAL_MS && took_ms > sample_ms(f)) {
        f->trial_ms = KV_MIN(took_ms, (uint64_t)FLOW_LATENCY_MS_MAX);
        f->is_on_trial = true;
        f->is_saturated = f->was_always_held = false;
    } else {
        f->trial_ms /= 2; /* The larger window has not helped. */
    }
}

/* A sample ends only when entries are applied, so it includes a stall with its end. */
static void sample_end(struct write_flow *f, uint64_t now_ms)
{
    uint64_t before = KV_MAX(f->bytes_per_s[0], f->bytes_per_s[1]);
    bool is_flat;

    f->bytes_per_s[2] = f->bytes_per_s[1];
    f->bytes_per_s[1] = f->bytes_per_s[0];
    f->bytes_per_s[0] = f->bytes * MS_PER_S / (now_ms - f->begin_ms);
    f->begin_ms = now_ms;
    f->bytes = 0;
    /* A rate that still grew by a quarter would be limited by the window. */
    is_flat = f->was_always_held && 4 * f->bytes_per_s[0] <= 5 * before;
    /* A disk needs two commits to notice a rise of its latency, and a PING to tell. */
    if (!f->is_saturated && is_flat && (f->was_flat || f->took_ms[0] <= sample_ms(f))) {
        f->saturated_sample_ms = sample_ms(f);
        f->is_saturated = true;
    }
    f->was_flat = is_flat;
    f->was_always_held = f->is_held;
}

void write_flow_applied(struct write_flow *f, uint64_t now_ms, uint64_t applied_index,
                        uint64_t commit_index)
{
    if (applied_index >= commit_index) {
        f->behind_ms = 0;
    } else if (f->behind_ms == 0) {
        f->behind_ms = now_ms;
    } else if (now_ms >= f->behind_ms + sample_ms(f)) {
        f->is_apply_slow = true;
    }
    if (f->timed_index != 0 && f->timed_index <= applied_index) {
        timed_entry_note(f, now_ms);
    }
    if (now_ms >= f->begin_ms + sample_ms(f)) {
        sample_end(f, now_ms);
    }
}

void write_flow_hold(struct write_flow *f, uint64_t now_ms, bool is_held)
{
    if (!f->is_held && now_ms >= f->held_ms + sample_ms(f)) {
        f->is_saturated = f->is_on_trial = false;
        f->is_apply_slow = f->is_apply_slow && f->behind_ms != 0;
    }
    if (f->is_held || is_held) {
        f->held_ms = now_ms;
    }
    f->is_held = is_held;
    f->was_always_held = f->was_always_held && is_held;
}

/* ---- decisions ---- */

static uint64_t room_below(uint64_t limit, uint64_t used)
{
    return limit - KV_MIN(used, limit);
}

static uint64_t window_of(const struct write_flow *f)
{
    return rate_of(f) * sample_ms(f) / MS_PER_S;
}

uint64_t write_flow_room(const struct write_flow *f, const struct write_flow_load *load)
{
    uint64_t window = window_of(f);
    uint64_t node_window = 0;
    uint64_t room;

    if (!f->is_saturated) {
        window = KV_MAX(window, f->bytes); /* It grows before the sample ends. */
    }
    if (!f->is_saturated && load->has_wide_links) {
        node_window = FLOW_NODE_BYTES + FLOW_NODE_BYTES_PER_MS * f->latency_ms;
    }
    if (f->is_apply_slow) {
        room = KV_MAX(load->link_room_bytes, (uint64_t)FLOW_FREE_BYTES);
        return KV_MIN(room, room_below(window + 1, load->backlog_bytes));
    }
    room = KV_MAX(room_below(FLOW_FREE_BYTES + window, load->backlog_bytes),
                  room_below(node_window, load->node_backlog_bytes));
    return KV_MAX(KV_MIN(room, load->link_room_bytes),
                  room_below(FLOW_FREE_BYTES, load->backlog_bytes));
}

bool write_flow_is_small(const struct write_flow *f, uint64_t bytes,
                         uint64_t backlog_count)
{
    uint64_t bytes_max = 4 * FLOW_FREE_BYTES;

    if (f->is_apply_slow) {
        bytes_max = KV_MIN(bytes_max, window_of(f));
    }
    return bytes <= FLOW_SMALL_BYTES && bytes * (backlog_count + 1) <= bytes_max;
}

uint64_t write_flow_time_ms(const struct write_flow *f, uint64_t bytes)
{
    return bytes * MS_PER_S / KV_MAX(rate_of(f), (uint64_t)1);
}

/* The wait of the latest entries is scaled to the present backlog. It may also have
 * come from a slow fsync, so it is scaled up only a little. */
static uint64_t needed_by_times_ms(const struct write_flow *f,
                                   const struct write_flow_load *load)
{
    uint64_t took_ms = KV_MIN(f->took_ms[0], f->took_ms[1]);
    uint64_t usual_ms = FLOW_USUAL_LATENCIES * KV_MAX(f->latency_ms, f->trial_ms);
    uint64_t percent, waited_ms;

    /* A write without a backlog is appended, so that the times are measured again. */
    if (took_ms <= usual_ms || load->backlog_bytes == 0) {
        return 0;
    }
    percent = 100 * load->node_backlog_bytes / (f->ahead_bytes + 1);
    waited_ms = (took_ms - usual_ms) * KV_MIN(percent, (uint64_t)125) / 100;
    /* The margin is for the variation of the backlog, which the window bounds. */
    return usual_ms + waited_ms + KV_MIN(waited_ms, (uint64_t)FLOW_SAMPLE_MS);
}

/* The times show a growing backlog only after it has been applied. During refusals, the
 * rate is the capacity and shows it at once. */
static uint64_t needed_by_rate_ms(const struct write_flow *f,
                                  const struct write_flow_load *load)
{
    uint64_t ms = write_flow_time_ms(f, load->backlog_bytes);

    /* Cutting a healthy backlog would lower the rate, and so prolong the refusals. */
    if (!load->is_refusing || ms <= FLOW_USUAL_LATENCIES * f->latency_ms) {
        return 0;
    }
    /* Longer deadlines are left to the queue, so that a low rate refuses no burst. */
    return KV_MIN(ms * 3 / 2, 2 * sample_ms(f));
}

uint64_t write_flow_needed_ms(const struct write_flow *f,
                              const struct write_flow_load *load)
{
    uint64_t by_times_ms = needed_by_times_ms(f, load);
    uint64_t by_rate_ms = needed_by_rate_ms(f, load);

    return KV_MAX(by_times_ms, by_rate_ms);
}

bool write_flow_is_late(const struct write_flow *f, uint64_t log_bytes,
                        uint64_t queue_bytes, uint64_t left_ms)
{
    uint64_t ms = KV_MIN(f->took_ms[0], f->took_ms[1]); /* This ignores a stall. */

    if (f->is_saturated || f->is_on_trial) {
        ms = KV_MAX(ms, write_flow_time_ms(f, log_bytes)) +
             FLOW_QUEUE_PARTS * write_flow_time_ms(f, queue_bytes);
    }
    return ms > left_ms;
}
