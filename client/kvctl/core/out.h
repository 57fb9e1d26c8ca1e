/* client/kvctl/core/out.h - output: messages, escaped bytes, JSON and tables.
 *
 * Returned strings live in ctl->arena. Without memory, kvctl exits (memory.h). Each
 * kvctl command in a format gets the user's cluster, fence and dry run (advice.h).
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_OUT_H
#define KV_CLIENT_KVCTL_CORE_OUT_H

#include <jansson.h>

#include "client/kvctl/core/ctl.h"
#include "common/base/check.h"

enum {
    CTL_MESSAGE_BYTES = 8192, /* Longer messages are truncated. */
    CTL_COLUMNS_MAX = 10,
};

/* Returns "kvctl". Another program that links this code defines its own. */
const char *ctl_program(void);

/* Prints one line "kvctl: ..." to stderr. ctl_fail() also evaluates to `status`. */
void ctl_say(const char *format, ...) KV_PRINTF(1, 2);
#define ctl_fail(status, ...) (ctl_say(__VA_ARGS__), (status))

/* Flushes stdout. Returns `status`, but CTL_DATA for CTL_OK if a write has failed. */
int ctl_flush(int status);

/* ---- text ---- */

const char *ctl_text(struct ctl *ctl, const char *format, ...) KV_PRINTF(2, 3);

/* Completes the kvctl commands in a text that is no format, such as a node's error. Do
 * not pass a user's text, unless it is in quotes. */
const char *ctl_advice(struct ctl *ctl, const char *text);

/* Both keep printable UTF-8 and write backslashes and all other bytes as \xNN. */
const char *ctl_escape(struct ctl *ctl, struct kv_view bytes);
void ctl_print_escaped(struct kv_view bytes);

/* Both return shell_quote() of a word of a suggested command. Pass the word itself, not
 * the result of ctl_escape(). */
const char *ctl_quoted(struct ctl *ctl, const char *word);
const char *ctl_quoted_bytes(struct ctl *ctl, struct kv_view word);
/* Quotes the first argument of a command, with -- before it if it begins with a dash.
 * No option may follow it. */
const char *ctl_operand(struct ctl *ctl, const char *word);
/* Returns "--NAME VALUE", quoted, or "--NAME=VALUE" if the value begins with a dash. */
const char *ctl_option_text(struct ctl *ctl, const char *name, const char *value);

const char *ctl_hex(struct ctl *ctl, const uint8_t *bytes, size_t len);

/* Returns the wall clock time in ms since 1970. */
uint64_t ctl_clock_ms(void);
/* Formats such a time as a UTC date, with the time of day if it is within two days. */
const char *ctl_date(struct ctl *ctl, uint64_t ms);

/* ---- JSON ---- */

/* Sets NAME to a string if the bytes are UTF-8, and NAME_b64 to base64 otherwise. */
void ctl_json_bytes(json_t *object, const char *name, struct kv_view bytes);
/* Takes ownership of `value`. A NULL value sets nothing. */
void ctl_json_set(json_t *object, const char *name, json_t *value);
json_t *ctl_json_ids(const uint32_t *nodes, size_t count);
/* Prints the object as one line and releases it. */
void ctl_json_print(json_t *object);

/* ---- tables ---- */

struct ctl_table {
    struct ctl *ctl;
    int columns;
    uint32_t rows_count;
    uint32_t rows_max;
    const char **cells; /* (rows_max + 1) * columns; row 0 has the headings. */
};

/* The table borrows the strings of its headings and cells. */
void ctl_table_begin(struct ctl_table *t, struct ctl *ctl, uint32_t rows_max,
                     const char *const *heads, int columns);
/* Adds a row. Rows beyond rows_max are dropped. */
void ctl_table_row(struct ctl_table *t, const char *const *cells);
/* Prints aligned columns, with borders for -o table. */
void ctl_table_print(const struct ctl_table *t);

#endif
