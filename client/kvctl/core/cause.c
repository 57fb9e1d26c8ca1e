/* client/kvctl/core/cause.c - messages that end with the text of a node or of libkv. */
#include "client/kvctl/core/cause.h"

#include <stdarg.h>
#include <stdio.h>

#include "client/kvctl/core/advice.h"
#include "client/kvctl/core/out.h"

void ctl_say_cause(const char *cause, const char *format, ...)
{
    char what[CTL_MESSAGE_BYTES];
    struct buf complete;
    va_list args;

    va_start(args, format);
    (void)vsnprintf(what, sizeof what, format, args);
    va_end(args);
    buf_init(&complete, CTL_MESSAGE_BYTES);
    advice_complete(cause, false, &complete);
    ctl_say("%s: %s", what,
            complete.error == 0 ? (const char *)complete.data : "out of memory");
    buf_close(&complete);
}
