/* tests/lib/node_trace.c - the trace buffer. */
#include "tests/lib/node_trace.h"

char said_text[32 * 1024];

void say(const char *format, ...)
{
    size_t used = strlen(said_text);
    va_list args;

    va_start(args, format);
    (void)vsnprintf(said_text + used, sizeof said_text - used, format, args);
    va_end(args);
}

void say_list(const char *name, const uint32_t *numbers, uint32_t count)
{
    say(" %s=[", name);
    for (uint32_t i = 0; i < count; i++) {
        say(i == 0 ? "%u" : " %u", numbers[i]);
    }
    say("]");
}

void say_log(enum log_level level, const char *line)
{
    static const char *const names[] = {"error", "warn", "info", "debug"};

    say("%s: %s\n", names[level], line);
}

void said_forget(void)
{
    said_text[0] = '\0';
}
