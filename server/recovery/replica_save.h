/* server/recovery/replica_save.h - saves a replica's keys before recovery gives them
 * up, and reports the files until the operator deletes them.
 *
 * One replica is saved at a time (replica_dump.h), in steps between which the event
 * loop runs. Nothing but the files is stored: after a restart, the caller asks again.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_RECOVERY_REPLICA_SAVE_H
#define KV_SERVER_RECOVERY_REPLICA_SAVE_H

#include "rpc/admin/diagnostics.h"
#include "server/node.h"

/* Returns true if the keys of the stored replica are in durable files, or the operator
 * has waived those. Otherwise it may begin to save them, and the caller must leave the
 * replica unchanged and ask again. */
bool replica_save_ensure(struct node *n, group_id group);

/* Returns true if replica_save_ensure() has lately returned false for the group. */
bool replica_save_is_pending(const struct node *n, group_id group);
/* Fills in the files and the latest failure. The texts point into the node. */
void replica_save_diag(const struct node *n, struct diag *out);

void replica_save_on_job(struct node *n);
/* Frees what an unfinished save holds. No job may be running. */
void replica_save_close(struct node *n);

#endif
