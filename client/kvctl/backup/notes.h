/* client/kvctl/backup/notes.h - backup state that kvctl stores in the cluster: the time
 * of the last backup, drill and restore, and whether a restore is in progress.
 *
 * All functions need ctl_open() and return CTL_OK, or a status after a message. */
#ifndef KV_CLIENT_KVCTL_BACKUP_NOTES_H
#define KV_CLIENT_KVCTL_BACKUP_NOTES_H

#include "client/kvctl/core/ctl.h"

/* Records a time, in ms since 1970, under `name` ("backup", "drill" or "restore"),
 * unless a later time is recorded. If the cluster cannot record it, prints a warning
 * and still returns CTL_OK. out_is_noted may be NULL. */
int ctl_note(struct ctl *ctl, const char *name, uint64_t at_ms, bool *out_is_noted);

/* Reports that a continuous backup with this interval is expected, and has no usable
 * recovery point. `kvctl check` and the alert then warn until it reports one. If the
 * cluster cannot record that, prints a warning and still returns CTL_OK. */
int ctl_points_expect(struct ctl *ctl, uint32_t every_ms);

/* Closes the cluster to all other clients, and returns once none of their requests can
 * change a key. `id` is the backup's nonzero ID. Sets *out_again if the cluster was
 * already closed with this ID, and returns CTL_REFUSED if it was closed with
 * another. */
int ctl_restore_close(struct ctl *ctl, uint64_t id, bool *out_again);

/* Reopens the cluster. */
int ctl_restore_open(struct ctl *ctl, uint64_t id);
/* As ctl_restore_open(), but a cluster that was bootstrapped closed waits again. */
int ctl_restore_undo_close(struct ctl *ctl, uint64_t id);

/* Sets *out_id to the ID with which the cluster is closed, or to 0 if it is open.
 * Changes nothing. */
int ctl_restore_which(struct ctl *ctl, uint64_t *out_id);

/* Returns the restore ID that the text of an error names, or 0. */
uint64_t ctl_restore_id_find(const char *error);

#endif
