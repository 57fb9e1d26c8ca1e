/* server/uv/uv_machine.h - what Linux says of this process, its clock and its disk.
 *
 * Threads:  any.
 */
#ifndef KV_SERVER_UV_UV_MACHINE_H
#define KV_SERVER_UV_UV_MACHINE_H

#include "rpc/admin/diagnostics.h"

/* Fills in the clock's state, `machine`, the files, the memory and, unless `data_dir`
 * [borrowed while *out is used] is NULL, its file system. What the system does not tell
 * stays as it is. */
void uv_machine_diag(const char *data_dir, struct diag *out);

/* Fills in only the file system of `data_dir`. Can block on the disk. */
void uv_machine_disk_diag(const char *data_dir, struct diag *out);

#endif
