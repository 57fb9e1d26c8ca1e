/* server/uv/uv_machine.h - diagnostics from Linux on the process, the clock and the
 * disk.
 *
 * Threads:  any. */
#ifndef KV_SERVER_UV_UV_MACHINE_H
#define KV_SERVER_UV_UV_MACHINE_H

#include "rpc/admin/diagnostics.h"

/* Fills in the clock state, the machine id, open files and memory. Unless `data_dir` is
 * NULL, also fills in its file system; *out then borrows `data_dir`. Fields that the
 * kernel does not report are left unchanged or set to 0. */
void uv_machine_diag(const char *data_dir, struct diag *out);

/* Fills in only the file system of `data_dir`. Can block on the disk. */
void uv_machine_disk_diag(const char *data_dir, struct diag *out);

/* Returns the resident memory that is not backed by a file, or 0 if it is unknown. */
uint64_t uv_machine_anonymous_bytes(void);

#endif
