/* common/util/suggest.h - word matching for "did you mean" suggestions.
 *
 * Threads:  any. */
#ifndef KV_COMMON_UTIL_SUGGEST_H
#define KV_COMMON_UTIL_SUGGEST_H

#include <stdbool.h>

enum {
    SUGGEST_BYTES_MAX = 32,
};

/* Searches `words`, such as " get put ", for `word`. Ignores case. */
bool suggest_one_of(const char *word, const char *words);

/* Returns the edit distance, counting insertions, deletions, substitutions and adjacent
 * transpositions; INT_MAX if a word is longer than SUGGEST_BYTES_MAX. */
int suggest_distance(const char *a, const char *b);

#endif
