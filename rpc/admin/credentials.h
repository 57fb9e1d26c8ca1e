/* rpc/admin/credentials.h - decides which client credentials need an expiry warning.
 *
 * A node cannot see a renewal, only the logins that follow it. A credential is
 * therefore *replaced* if no client is connected with it, and its user has logged in
 * with one of the same kind that expires later:
 *
 *   - from the same address, for the first time after the last login with the old
 *     one. A later login with the old one shows that two programs share the address.
 *   - or from anywhere, and the old one has not been used for CREDENTIALS_DAILY_MS.
 *     This covers clients whose address changes, and still reports a nightly job on a
 *     second machine.
 *
 * The logins may be on different nodes, so the rules also apply to a whole report.
 *
 * Threads:  any. */
#ifndef KV_RPC_ADMIN_CREDENTIALS_H
#define KV_RPC_ADMIN_CREDENTIALS_H

#include "common/base/duration.h"
#include "rpc/admin/diagnostics.h"

enum {
    CREDENTIALS_DAILY_MS = 26 * MS_PER_HOUR, /* Covers a daily job. */
    CREDENTIALS_WEEKLY_MS = 8 * MS_PER_DAY,  /* Covers a weekly job. */
};

/* Returns the Unix time at which the warning period starts. */
uint64_t credential_warn_at_ms(const struct diag_credential *c);
/* Returns true if a client is connected, or was within the last 8 days. The time is at
 * most the warning period, so that a short-lived certificate that was used once is
 * forgotten before it causes a warning. */
bool credential_is_recent(const struct diag_credential *c, uint64_t now_ms);
/* Returns true if `newer` shows that `old` is replaced. */
bool credential_is_replaced_by(const struct diag_credential *old,
                               const struct diag_credential *newer, uint64_t now_ms);

/* Returns true if any node of the report shows that `old` is replaced. */
bool credentials_replace(const struct diag_report *r,
                         const struct diag_credential *old);

/* Prepares a report for a reader who may not list users: keeps only the credentials
 * that need a warning, without user and address. Does not change the memory that *io_r
 * pointed to. Returns 0, or KV_ENOMEM with *io_r unchanged. */
KV_MUST_CHECK int credentials_redact(struct diag_report *io_r, struct arena *arena);

#endif
