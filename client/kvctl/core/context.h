/* client/kvctl/core/context.h - contexts: directories with endpoints and credentials.
 *
 *   ~/.config/kvctl/.current       the name of the current context
 *   ~/.config/kvctl/NAME/          url; ca.crt; tls.crt and tls.key, or secret
 *
 * A name that contains a slash is the path of such a directory. Functions that return
 * int return CTL_OK, or an exit status after a message. Returned strings live in
 * ctl->arena.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_CONTEXT_H
#define KV_CLIENT_KVCTL_CORE_CONTEXT_H

#include "client/kvctl/core/ctl.h"

#define CONTEXT_NONE "none"

/* ---- files ---- */

bool file_exists(struct ctl *ctl, const char *dir, const char *name);
/* Returns a file of settings as decoded by parse_decode(), without trailing newlines.
 * On failure, returns NULL and sets *out_cause. */
char *file_text(struct ctl *ctl, const char *path, const char **out_cause);
int file_put(struct ctl *ctl, const char *dir, const char *name, const char *line);
int file_copy(struct ctl *ctl, const char *from, const char *to, const char *name);
/* Returns the sorted, NULL-terminated names in a directory, except dot files. */
const char *const *file_names(struct ctl *ctl, const char *dir);
/* Expands a leading ~ that the shell has not expanded. */
const char *file_path(struct ctl *ctl, const char *typed);

/* ---- contexts ---- */

/* Reads a URL, secret, certificate or key; "-" is stdin. Returns UTF-8 text without its
 * byte order mark and surrounding white space, as the Python and Go clients do. On
 * failure, returns NULL and sets errno and *out_cause, which may be NULL. */
char *context_file_text(struct ctl *ctl, const char *path, const char **out_cause);
/* Refuses a certificate or key in ctl->tls_dir or ctl->url that is not such text. */
int context_certificates_check(struct ctl *ctl);

/* Returns ~/.config/kvctl, or NULL without HOME and XDG_CONFIG_HOME. */
const char *context_home(struct ctl *ctl);
/* Sets *out to the context's directory, which need not exist. */
int context_dir(struct ctl *ctl, const char *name, const char **out);
/* Fails with a message if the file that names the current context exists, but cannot be
 * read. context_current() then returns NULL. */
int context_current_check(struct ctl *ctl);
/* Returns the name of the current context, or NULL. */
const char *context_current(struct ctl *ctl);
/* Creates context_home() and its parents. */
int context_home_make(struct ctl *ctl);
int context_use(struct ctl *ctl, const char *name);
/* Warns if another source of endpoints overrides the current context. */
void context_warn(void);
/* Returns the first unused context name among `wanted`, "wanted-2" and so on. */
const char *context_free_name(struct ctl *ctl, const char *wanted);

#endif
