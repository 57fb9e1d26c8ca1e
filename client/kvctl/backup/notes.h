/* client/kvctl/backup/notes.h - what kvctl leaves in the cluster: when the last backup
 * was, and that a restore is under way.
 *
 * All need an open client (ctl_open()), and return CTL_OK or a status after a
 * message. */
#ifndef KV_CLIENT_KVCTL_BACKUP_NOTES_H
#define KV_CLIENT_KVCTL_BACKUP_NOTES_H

#include "client/kvctl/core/ctl.h"

/* Notes `name` ("backup", "drill", "restore") with a time in ms since 1970, unless a
 * later one is noted. A cluster that cannot keep notes is no error; *out_is_noted,
 * which may be NULL, tells. */
int ctl_note(struct ctl *ctl, const char *name, uint64_t at_ms, bool *out_is_noted);

/* Closes the cluster to all but this client; returns when no request of another can
 * change a key any more. `id`, above 0, stands for the backup. *out_again: it was
 * closed with this id before. CTL_REFUSED: with another one. */
int ctl_restore_close(struct ctl *ctl, uint64_t id, bool *out_again);

/* Opens it again. */
int ctl_restore_open(struct ctl *ctl, uint64_t id);

/* With which id is it closed? 0: it is open. Changes nothing. */
int ctl_restore_which(struct ctl *ctl, uint64_t *out_id);

#endif
