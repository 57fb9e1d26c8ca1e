/* tests/lib/node_trace.h - a text trace of everything that the code under test does.
 *
 * Stubs append their calls with trace(). assert_trace() compares the whole trace and
 * clears it, so a test also fails on calls that it did not expect.
 *
 * Threads:  one. */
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

extern char trace_buf[32 * 1024];

KV_PRINTF(1, 2)
void trace(const char *format, ...);
/* Appends " name=[1 2 3]". */
void trace_list(const char *name, const uint32_t *numbers, uint32_t count);
void trace_log(enum log_level level, const char *line);
void trace_clear(void);

#define assert_trace(text) (assert_string_equal(trace_buf, text), trace_clear())

#endif
