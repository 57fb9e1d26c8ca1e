/* jepsen/report/pairing.c - pairs the changes of two series; see pairing.h. */
#include "jepsen/report/pairing.h"

#include "common/base/check.h"
#include "common/base/bytes.h"

void pairing_add(struct pairing *p, uint32_t side, uint64_t id)
{
    p->gain[side]++;
    p->gain_max[side] = KV_MAX(p->gain_max[side], p->gain[side]);
    if (p->gain[1 - side] > 0) {
        p->gain[1 - side]--;
    }
    if (p->open_count > 0 && p->open_side != side) {
        p->open_count--;
        p->pairs++;
    } else if (p->open_count < PAIRING_OPEN_MAX) {
        p->open[p->open_count++] = id;
        p->open_side = side;
    } else {
        p->has_overflowed = true;
    }
}

bool pairing_has_drifted(const struct pairing *p, uint32_t slack)
{
    if (p->has_overflowed || p->open_count == 0) {
        return false;
    }
    /* A side that catches up by much follows the other one as a queue's consumer
     * does. */
    if (p->gain_max[1 - p->open_side] > slack) {
        return false;
    }
    return p->pairs >= PAIRING_PAIRS_MIN && p->pairs >= 2 * (uint64_t)p->open_count;
}
