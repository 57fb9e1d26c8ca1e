/* client/kvctl/core/secret.h - reads a secret from a file or the terminal.
 *
 * `out` must hold USER_SECRET_BYTES_MAX + 1 bytes. All functions return CTL_OK, or an
 * exit status after a message.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_SECRET_H
#define KV_CLIENT_KVCTL_CORE_SECRET_H

#include "client/kvctl/core/ctl.h"

/* Rejects a command line argument that looks like a URL with a secret, because other
 * users of the machine can read it. `word` may be NULL. */
int ctl_secret_refuse(const char *word);

/* Reads the secret from a file, or from stdin if `path` is "-". */
int ctl_secret_read(struct ctl *ctl, const char *path, char *out);

/* Prompts at the terminal and reads the secret without echo. */
int ctl_secret_ask(const char *prompt, char *out);

#endif
