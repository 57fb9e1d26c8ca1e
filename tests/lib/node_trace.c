/* tests/lib/node_trace.c - the trace buffer. */
#include "tests/lib/node_trace.h"

char trace_buf[32 * 1024];

void trace(const char *format, ...)
{
    size_t used = strlen(trace_buf);
    va_list args;

    va_start(args, format);
    (void)vsnprintf(trace_buf + used, sizeof trace_buf - used, format, args);
    va_end(args);
}

void trace_list(const char *name, const uint32_t *numbers, uint32_t count)
{
    trace(" %s=[", name);
    for (uint32_t i = 0; i < count; i++) {
        trace(i == 0 ? "%u" : " %u", numbers[i]);
    }
    trace("]");
}

void trace_log(enum log_level level, const char *line)
{
    static const char *const names[] = {"error", "warn", "info", "debug"};

    trace("%s: %s\n", names[level], line);
}

void trace_clear(void)
{
    trace_buf[0] = '\0';
}
