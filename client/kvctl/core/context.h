/* client/kvctl/core/context.h - folders that say where a cluster is, and who comes.
 *
 *   ~/.config/kvctl/.current       the name of the one that is used
 *   ~/.config/kvctl/NAME/          url; ca.crt; tls.crt and tls.key, or secret
 *
 * A name with a slash is such a folder elsewhere. Functions that return int give
 * CTL_OK, or a status after a message. Texts are in the arena.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_CORE_CONTEXT_H
#define KV_CLIENT_KVCTL_CORE_CONTEXT_H

#include "client/kvctl/core/ctl.h"

#define CONTEXT_NONE "none"

/* ---- files ---- */

bool file_exists(struct ctl *ctl, const char *dir, const char *name);
/* The text of a file as people save it, without its last line ends; "-" is stdin. NULL:
 * errno says why. */
char *file_text(struct ctl *ctl, const char *path);
int file_put(struct ctl *ctl, const char *dir, const char *name, const char *line);
int file_copy(struct ctl *ctl, const char *from, const char *to, const char *name);
/* The names in a folder that do not begin with a dot, in order; a NULL ends them. */
const char *const *file_names(struct ctl *ctl, const char *dir);
/* Opens a ~ that no shell has. */
const char *file_path(struct ctl *ctl, const char *typed);

/* ---- contexts ---- */

/* ~/.config/kvctl; NULL: there is no home. */
const char *context_home(struct ctl *ctl);
/* Where the context is, or would be. */
int context_dir(struct ctl *ctl, const char *name, const char **out);
/* NULL: there is none. */
const char *context_current(struct ctl *ctl);
/* Makes the folders above a context. */
int context_home_make(struct ctl *ctl);
int context_use(struct ctl *ctl, const char *name);
/* Says so if something goes before the current one. */
void context_warn(struct ctl *ctl);
/* `wanted`, or "wanted-2" and so on: the first that no context has. */
const char *context_free_name(struct ctl *ctl, const char *wanted);

#endif
