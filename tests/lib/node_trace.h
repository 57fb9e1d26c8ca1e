/* tests/lib/node_trace.h - a text trace of everything that the code under test does.
 *
 * Stubs append their calls with say(). said() compares the whole trace and clears it,
 * so a test also fails on calls that it did not expect.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_LIB_NODE_TRACE_H
#define KV_TESTS_LIB_NODE_TRACE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/check.h"
#include "common/base/err.h"
#include "server/env.h"

/* Arguments for %llu and for %.*s. */
#define LLU(number) ((unsigned long long)(number))
#define TEXT(bytes) (int)(bytes).len, (bytes).len > 0 ? (const char *)(bytes).data : ""

extern char said_text[32 * 1024];

KV_PRINTF(1, 2)
void say(const char *format, ...);
/* Appends " name=[1 2 3]". */
void say_list(const char *name, const uint32_t *numbers, uint32_t count);
void say_log(enum log_level level, const char *line);
void said_forget(void);

#define said(text) (assert_string_equal(said_text, text), said_forget())

#endif
