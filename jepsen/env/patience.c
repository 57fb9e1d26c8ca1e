/* jepsen/env/patience.c - the timeout of a polling loop; see patience.h. */
#include "jepsen/env/patience.h"

#include "common/base/bytes.h"
#include "jepsen/env/net.h"

struct patience patience_begin(uint32_t timeout_ms)
{
    return (struct patience){.left_ns = timeout_ms * INT64_C(1000000),
                             .counted_ns = net_now_ns()};
}

bool patience_spend(struct patience *p)
{
    const uint64_t now_ns = net_now_ns();
    const int64_t step_ns = (int64_t)(now_ns - p->counted_ns);

    p->left_ns -= KV_MIN(step_ns, PATIENCE_STEP_MS * INT64_C(1000000));
    p->counted_ns = now_ns;
    return p->left_ns > 0;
}
