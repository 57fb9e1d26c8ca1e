/* server/group/group_handlers.c - a group's columns of server/handlers.h. */
#include "server/backup/group_barrier.h"
#include "server/feature/group_eval.h"
#include "server/feature/group_set_w.h"
#include "server/feature/group_ttl.h"
#include "server/auth/group_user.h"
#include "server/group/group_internal.h"
#include "server/handlers.h"
#include "server/lock/group_lock.h"
#include "server/txn/group_txn.h"

#define HANDLER(method, flags, submit, validate, read, command) \
    [method] = {validate, read, command},
const struct group_handler group_handlers[RPC_METHODS_COUNT] = {
    METHOD_HANDLERS(HANDLER)};
