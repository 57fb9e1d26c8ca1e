/* client/start.h - the wire method of each of libkv's operations.
 *
 * Whatever else is known about an operation is in its method's row of rpc/tables.h.
 *
 * Threads:  any. */
#ifndef KV_CLIENT_START_H
#define KV_CLIENT_START_H

#include "client/kv.h"
#include "rpc/msg.h"

/* Returns RPC_UNKNOWN if there is no such operation. */
enum rpc_method start_method(enum kv_op op);

#endif
