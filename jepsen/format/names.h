/* jepsen/format/names.h - numbers for the keys and values of a history that are not
 * integers.
 *
 * The checkers compare integers. Any other form, such as :x, "a" or a UUID, is a *name*
 * and gets a number from a reserved range. Equal forms get equal numbers.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_FORMAT_NAMES_H
#define KV_JEPSEN_FORMAT_NAMES_H

#include "common/util/buf.h"
#include "jepsen/checker/pairs.h"
#include "jepsen/format/edn.h"

enum names_use {
    NAMES_KEY,   /* Numbers fit into 32 bits, and names start at 4,000,000,000. */
    NAMES_VALUE, /* Names start at 9,000,000,000,000,000,000. */
};

struct names {
    struct pairs offsets; /* From a form's hash to its offset in the reserved ranges. */
    struct buf texts;     /* The start of each name's text, by offset. */
    uint64_t count_max;   /* The lowest offset that an integer of the history has. */
};

void names_init(struct names *names);
void names_close(struct names *names);

/* Returns a hash that is equal for equal forms. Each seed gives another function. */
uint64_t names_hash(const struct edn_node *form, uint64_t seed);

/* Sets *out to the integer that `form` is, or to the number of its name. Returns 0,
 * KV_ENOMEM, or KV_EINVAL if an integer of the history equals the number of a name. */
KV_MUST_CHECK int names_number(struct names *names, enum names_use use,
                               const struct edn_node *form, int64_t *out);

/* Replaces the numbers of names in a message by their text, and that of nil by "nil".
 * Bytes that are not printable ASCII become question marks. */
void names_restore(const struct names *names, char *text, size_t bytes);

#endif
