/* server/handlers.c - the flags of each method's handler. */
#include "server/handlers.h"

enum {
    URGENT = HANDLER_URGENT,
    UNBLOCKS = HANDLER_UNBLOCKS,
    ANY_GROUP = HANDLER_ANY_GROUP,
    NAMES_GROUP = HANDLER_NAMES_GROUP,
    EARLY = HANDLER_EARLY,
    SETS_DEFAULTS = HANDLER_SETS_DEFAULTS,
    ADDS_BY = HANDLER_ADDS_BY,
    RESP = HANDLER_RESP,
};

/* Two rows of one method would declare an enumerator twice. */
#define ROW(method, ...) ROW_OF_##method,
enum {
    ROW_OF_RPC_UNKNOWN,
    METHOD_HANDLERS(ROW) ROWS_COUNT
};
_Static_assert((int)ROWS_COUNT == (int)RPC_METHODS_COUNT,
               "each method needs a row in server/handlers.h");

#define FLAGS(method, flags, ...) [method] = (flags),
const uint16_t handler_flags[RPC_METHODS_COUNT] = {METHOD_HANDLERS(FLAGS)};
