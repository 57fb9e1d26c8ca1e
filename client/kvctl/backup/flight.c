/* client/kvctl/backup/flight.c - counts the puts in flight and adapts their window. */
#include "client/kvctl/backup/flight.h"

#include "client/kvctl/core/out.h"
#include "common/io/monotonic.h"

enum {
    FLIGHT_OPTION_MAX = 1024,
    PUT_OVERHEAD_BYTES = 96, /* A put's method and options on the wire. */
    FLIGHT_BYTES_MIN = 1024,
    FLIGHT_BYTES_START = 8 * 1024,
    FLIGHT_BYTES_MAX = 8 * 1024 * 1024, /* More would only queue at the nodes. */
};

int flight_init(struct flight *f, const struct ctl *ctl)
{
    static const struct window_limits limits = {
        .min = FLIGHT_BYTES_MIN, .start = FLIGHT_BYTES_START, .max = FLIGHT_BYTES_MAX};
    uint64_t puts_max = FLIGHT_PUTS_MAX;
    bool is_fixed = ctl_has(ctl, CTL_OPT_FLIGHT);

    if (is_fixed &&
        (!ctl_number_parse(ctl->values[CTL_OPT_FLIGHT], FLIGHT_OPTION_MAX, &puts_max) ||
         puts_max == 0)) {
        return ctl_fail(CTL_USAGE, "--flight must be a number from 1 to %d",
                        FLIGHT_OPTION_MAX);
    }
    *f = (struct flight){.puts_max = (uint32_t)puts_max, .is_fixed = is_fixed};
    window_init(&f->window, limits, ctl->timeout_ms);
    return CTL_OK;
}

bool flight_admit(struct flight *f)
{
    if (!f->is_fixed && f->bytes >= f->window.size) {
        f->is_full = true;
        return false;
    }
    return f->puts < f->puts_max && f->bytes < FLIGHT_BYTES_MAX;
}

struct window_ticket flight_begin(struct flight *f, const struct kv_request *put)
{
    uint32_t bytes = (uint32_t)(PUT_OVERHEAD_BYTES + put->key.len + put->value.len);

    f->puts++;
    f->bytes += bytes;
    return window_send(&f->window, bytes, monotonic_ms());
}

void flight_end(struct flight *f, struct window_ticket ticket,
                const struct kv_result *result)
{
    uint32_t size = f->window.size;

    f->puts--;
    f->bytes -= ticket.amount;
    /* Slow input or the limit on puts can leave the window unused. Quick replies then
     * say nothing about a larger one. */
    if (!f->is_full) {
        ticket.amount = 0;
    }
    if (result->sendings > 1) {
        window_busy(&f->window, ticket);
    } else {
        window_reply(&f->window, ticket, monotonic_ms());
    }
    if (f->window.size != size) {
        f->is_full = false;
    }
}
