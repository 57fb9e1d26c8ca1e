/* common/util/ini.h - the tokenizer for kvd.conf, shared by kvd and kvctl.
 *
 * It accepts indentation, quoted values, "name: value" and comments after a value. INI
 * libraries disagree on these, and a misread path would relocate a node's data.
 *
 * Threads:  any. */
#ifndef KV_COMMON_UTIL_INI_H
#define KV_COMMON_UTIL_INI_H

#include <stdbool.h>

#include "common/base/bytes.h"

enum ini_kind {
    INI_BLANK, /* An empty line or a comment. */
    INI_SECTION,
    INI_SETTING,
    INI_MALFORMED,
};

/* All members borrow from the text that was passed to ini_next(). */
struct ini_line {
    enum ini_kind kind;
    struct kv_bytes text;  /* The line without surrounding white space. */
    struct kv_bytes name;  /* A setting's name, or all that follows a section's '['. */
    struct kv_bytes value; /* Includes quotes and a trailing comment. */
    size_t comment_at;     /* The comment's offset in `value`, or value.len. */
};

/* Removes the next line from `io_text` and classifies it. Returns false at the end. */
bool ini_next(struct kv_bytes *io_text, struct ini_line *out_line);

#endif
