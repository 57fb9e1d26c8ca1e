/* jepsen/nemesis/round.c - the tables of the round; see round.h. */
#include "jepsen/nemesis/round.h"

#include <string.h>

/* The crashes come first, because a restart would repair what another fault has left in
 * the program's memory, such as a dead thread or a stale cache. With timeouts and
 * leases of 10 s, each symptom has occurred about 50 s after the crashes. */
static const struct round_fault aimed[] = {
    {"client-kill", "each", .is_once = true},
    {"client-kill", "each", .is_once = true},
    {"refusal", "write", .rest_ms = 200},
    {"lost-response", "all", .rest_ms = 200},
    {"client-pause", "writer", .length_ms = 1500, .rest_ms = 500},
    {"client-partition", "holder", .length_ms = 1500, .rest_ms = 1000},
    {"partition", "reader", .length_ms = 5000, .rest_ms = 500},
    {"lost-response", "all", .rest_ms = 200},
    {"client-kill", "new", .rest_ms = 200},
    {"refusal", "any", .rest_ms = 200},
    {"kill", "all", .length_ms = 1000, .rest_ms = 2000},
    {"client-pause", "holder", .length_ms = 1500, .rest_ms = 500},
    {"lost-response", "all", .rest_ms = 200},
    {"refusal", "any", .rest_ms = 200},
};

/* For requests that the proxy cannot read. The outage outlasts two timeouts: that of a
 * call in flight, whose outcome is unknown, and that of the next, which is not sent. */
static const struct round_fault timed[] = {
    {"client-kill", "each", .is_once = true},
    {"kill", "all", .length_ms = 22000, .rest_ms = 4000},
    {"client-pause", "one", .length_ms = 1500, .rest_ms = 2000},
    {"client-partition", "all", .length_ms = 12000, .rest_ms = 2000,
     .needs_proxy = true},
    {"lost-response", "silent", .length_ms = 12000, .rest_ms = 2000,
     .needs_proxy = true},
    {"partition", "one", .length_ms = 3000, .rest_ms = 2000},
};

void round_init(struct round *round, const struct nemesis_options *o)
{
    const bool is_aimed = !o->is_encrypted && !o->lacks_proxy;

    *round = (struct round){
        .faults = is_aimed ? aimed : timed,
        .count = is_aimed ? KV_ARRAY_COUNT(aimed) : KV_ARRAY_COUNT(timed),
        .spares_copies = o->spares_copies,
        .lacks_proxy = o->lacks_proxy,
    };
}

static bool is_omitted(const struct round *round, const struct round_fault *f)
{
    if (f->is_once && round->next > round->count) {
        return true;
    }
    if (f->needs_proxy && round->lacks_proxy) {
        return true;
    }
    return round->spares_copies && strcmp(f->kind, "client-kill") == 0;
}

const struct round_fault *round_next(struct round *round)
{
    const struct round_fault *f;

    do {
        f = &round->faults[round->next++ % round->count];
    } while (is_omitted(round, f));
    return f;
}
