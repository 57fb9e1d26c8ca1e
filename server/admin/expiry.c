/* server/admin/expiry.c - formats certificate expiry warnings. */
#include "server/admin/expiry.h"

#include <stdio.h>

#include "common/base/duration.h"

/* Appends a warning if the certificate expires within `warn_ms`. Returns true if it has
 * expired. */
static bool warning_add(struct expiry *out, const char *which, uint64_t until_ms,
                        uint64_t warn_ms, uint64_t wall_ms, const char *help,
                        const char *cluster)
{
    size_t len = strlen(out->words);
    bool has_ended = until_ms <= wall_ms;
    char left[32] = "has expired";

    if (!has_ended && until_ms - wall_ms > warn_ms) {
        return false;
    }
    if (!has_ended) {
        uint64_t days = (until_ms - wall_ms + MS_PER_DAY - 1) / MS_PER_DAY;

        (void)snprintf(left, sizeof left, "expires in %u day%s", (unsigned)days,
                       days == 1 ? "" : "s");
    }
    (void)snprintf(out->words + len, sizeof out->words - len,
                   "%s%s certificate %s: %s%s", len > 0 ? "; " : "", which, left, help,
                   cluster);
    out->has_ended |= has_ended;
    return has_ended;
}

void expiry_check(const struct env_tls *tls, uint64_t wall_ms, struct expiry *out)
{
    const struct tls_warnings *warn = &tls->warnings;

    *out = (struct expiry){0};
    if (warn->is_intermediate_first) {
        out->is_rejected_by_clients =
            warning_add(out, "intermediate CA", tls->own.until_ms, warn->own_ms,
                        wall_ms, "put the renewed certificate into tls.crt", "");
    } else {
        out->is_rejected_by_clients =
            warning_add(out, "node", tls->own.until_ms, warn->own_ms, wall_ms,
                        "kvctl cert renew ", tls->own.cluster);
    }
    out->is_rejected_by_clients |=
        warning_add(out, "CA", tls->authority_until_ms, warn->authority_ms, wall_ms,
                    "kvctl cert rotate ", tls->own.cluster);
    if (tls->public_until_ms != 0) {
        (void)warning_add(out, "public", tls->public_until_ms, warn->public_ms, wall_ms,
                          "replace public.crt and public.key", "");
    }
}
