/* server/auth/credential_table.h - the certificates and secrets that clients have used
 * recently, for warnings about their expiry (rpc/admin/credentials.h).
 *
 * An entry stands for one credential at one address. The table is set-associative, so
 * recording a use takes constant time. A full set keeps the entries whose warning
 * periods start first.
 *
 * Threads:  one owner at a time. */
#ifndef KV_SERVER_AUTH_CREDENTIAL_TABLE_H
#define KV_SERVER_AUTH_CREDENTIAL_TABLE_H

#include <netinet/in.h>

#include "rpc/admin/credentials.h"
#include "rpc/user.h"

enum {
    CREDENTIAL_TABLE_SETS = 64,
    CREDENTIAL_TABLE_WAYS = 8,
    CREDENTIAL_TABLE_ENTRIES = CREDENTIAL_TABLE_SETS * CREDENTIAL_TABLE_WAYS,
};

struct credential_entry {
    struct diag_credential use; /* Its strings point into the entry. NULL user: free. */
    uint64_t from_ms;           /* The start of a certificate's validity. */
    char user[USER_NAME_BYTES_MAX + 1];
    char address[INET6_ADDRSTRLEN];
};

/* A zeroed struct is an empty table. It must not be moved. */
struct credential_table {
    struct credential_entry entries[CREDENTIAL_TABLE_ENTRIES];
};

/* Records a use at use->seen_at_ms, which is the current time. Copies the strings, and
 * ignores use->first_at_ms. */
void credential_table_record(struct credential_table *t,
                             const struct diag_credential *use, uint64_t from_ms);

/* Removes the entries that are no longer recent or are replaced. Lists at most
 * DIAG_CREDENTIALS_MAX of the others: those whose warning periods start first, and then
 * the newest, which may replace credentials on other nodes. Returns their number.
 *
 * Clears is_connected in the table, so record all open connections before each call. */
uint32_t credential_table_list(struct credential_table *t, uint64_t now_ms,
                               struct diag_credential *out);

#endif
