/* client/kvctl/core/token.h - --token: keeps a session token in a file between runs.
 *
 * Both functions do nothing without --token. They return CTL_OK, or CTL_DATA after a
 * message.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_TOKEN_H
#define KV_CLIENT_KVCTL_CORE_TOKEN_H

#include "client/kvctl/core/ctl.h"

/* Adds the file's token to the client. A missing file counts as an empty token. */
int ctl_token_load(struct ctl *ctl);
/* Merges the client's token into the file. */
int ctl_token_save(struct ctl *ctl);

#endif
