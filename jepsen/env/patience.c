/* jepsen/env/patience.c - the timeout of a polling loop; see patience.h. */
#include "jepsen/env/patience.h"

#include "common/base/check.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"

struct patience patience_begin(uint32_t timeout_ms)
{
    return (struct patience){.left_ns = timeout_ms * NS_PER_MS,
                             .counted_ns = monotonic_ns()};
}

bool patience_spend(struct patience *p)
{
    const uint64_t now_ns = monotonic_ns();
    const int64_t step_ns = (int64_t)(now_ns - p->counted_ns);

    p->left_ns -= KV_MIN(step_ns, PATIENCE_STEP_MS * NS_PER_MS);
    p->counted_ns = now_ns;
    return p->left_ns > 0;
}
