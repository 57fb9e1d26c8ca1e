/* client/kvctl/core/ttl.c - repeats a read whose TTLs were capped. */
#include "client/kvctl/core/ttl.h"

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/out.h"
#include "rpc/feature_level.h"

static bool has_capped_ttl(const struct kv_result *r)
{
    for (size_t i = 0; i < r->items_count; i++) {
        if (r->items[i].ttl_ms == UINT32_MAX) {
            return true;
        }
    }
    return r->ttl_ms == UINT32_MAX;
}

int ctl_call_with_ttls(struct ctl *ctl, struct kv_request *io_request,
                       const struct kv_result **out_result, bool *io_is_capped)
{
    uint32_t level = 0;
    int status = ctl_call(ctl, *io_request, out_result);

    if (status != CTL_OK || (io_request->change & KV_CHANGE_LONG_TTL) != 0 ||
        !has_capped_ttl(*out_result)) {
        return status;
    }
    status = ctl_feature_level(ctl, &level);
    if (status == CTL_OK && level < LEVEL_NUMBERS) {
        *io_is_capped = true;
        return CTL_OK;
    }
    kv_result_free(*out_result);
    io_request->change |= KV_CHANGE_LONG_TTL;
    if (status != CTL_OK) {
        return status;
    }
    return ctl_call(ctl, *io_request, out_result);
}

void ctl_say_ttls_capped(void)
{
    ctl_say("warning: longer TTLs were cut to 49 days, because the cluster's feature "
            "level is below %d; run kvctl cluster upgrade, then repeat this command",
            LEVEL_NUMBERS);
}
