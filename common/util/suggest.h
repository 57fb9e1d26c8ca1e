/* common/util/suggest.h - which known word a mistyped one was meant to be.
 *
 * Threads:  any.
 */
#ifndef KV_COMMON_UTIL_SUGGEST_H
#define KV_COMMON_UTIL_SUGGEST_H

#include <stdbool.h>

enum {
    WORDS_BYTES_MAX = 32, /* Longer words are no typos of ours. */
};

/* Is the word, in capitals or not, one of the words? They have a blank around each. */
bool suggest_one_of(const char *word, const char *words);

/* Edits (insert, delete, replace, swap neighbours) between two words; INT_MAX when one
 * has more than WORDS_BYTES_MAX. */
int suggest_distance(const char *a, const char *b);

#endif
