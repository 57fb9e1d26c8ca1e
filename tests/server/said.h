/* tests/server/said.h - all that the code under test did, as lines to compare whole.
 *
 * Stand-ins say() what they are asked for. said() demands that exactly this has
 * happened since it was called last, so what should not happen is tested too.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SERVER_SAID_H
#define KV_TESTS_SERVER_SAID_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "server/env.h"

/* For %llu, and for %.*s. */
#define LLU(number) ((unsigned long long)(number))
#define TEXT(bytes) (int)(bytes).len, (bytes).len > 0 ? (const char *)(bytes).data : ""

static char said_text[32 * 1024];

KV_PRINTF(1, 2)
static inline void say(const char *format, ...)
{
    size_t used = strlen(said_text);
    va_list args;

    va_start(args, format);
    (void)vsnprintf(said_text + used, sizeof said_text - used, format, args);
    va_end(args);
}

static inline void say_list(const char *name, const uint32_t *numbers, uint32_t count)
{
    say(" %s=[", name);
    for (uint32_t i = 0; i < count; i++) {
        say(i == 0 ? "%u" : " %u", numbers[i]);
    }
    say("]");
}

static inline void say_log(enum log_level level, const char *line)
{
    static const char *const names[] = {"error", "warn", "info", "debug"};

    say("%s: %s\n", names[level], line);
}

static inline void said_forget(void)
{
    said_text[0] = '\0';
}

#define said(text) (assert_string_equal(said_text, text), said_forget())

#endif
