/* client/kvctl/core/secret.h - reads a secret from a file or the terminal.
 *
 * `out` must hold USER_SECRET_BYTES_MAX + 1 bytes. An int result is CTL_OK, or an
 * exit status after a message.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_SECRET_H
#define KV_CLIENT_KVCTL_CORE_SECRET_H

#include "client/kvctl/core/ctl.h"

/* Does `word`, which may be NULL, look like a URL with a secret? */
bool ctl_secret_is_in(const char *word);

/* Is `word` a generated secret, alone or after "="? A key may have the same prefix. */
bool ctl_secret_is_bare(const char *word);

/* Rejects a command line argument with a secret, because other users of the machine can
 * read it. */
int ctl_secret_refuse(const char *word);

/* Reads the secret from a file, or from stdin if `path` is "-". */
int ctl_secret_read(struct ctl *ctl, const char *path, char *out);

/* Prompts at the terminal and reads the secret without echo. */
int ctl_secret_ask(const char *prompt, char *out);

#endif
