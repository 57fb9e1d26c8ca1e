/* common/util/suggest.c - word lookup and edit distance. */
#include "common/util/suggest.h"

#include <limits.h>
#include <string.h>

#include "common/base/check.h"

bool suggest_one_of(const char *word, const char *words)
{
    size_t len = strlen(word);

    if (len == 0 || strchr(word, ' ') != NULL) {
        return false;
    }
    for (const char *at = words; (at = strcasestr(at, word)) != NULL; at++) {
        if (at > words && at[-1] == ' ' && at[len] == ' ') {
            return true;
        }
    }
    return false;
}

int suggest_distance(const char *a, const char *b)
{
    int d[SUGGEST_BYTES_MAX + 1][SUGGEST_BYTES_MAX + 1];
    int la = (int)strnlen(a, SUGGEST_BYTES_MAX + 1);
    int lb = (int)strnlen(b, SUGGEST_BYTES_MAX + 1);

    if (la > SUGGEST_BYTES_MAX || lb > SUGGEST_BYTES_MAX) {
        return INT_MAX;
    }
    for (int i = 0; i <= la; i++) {
        d[i][0] = i;
    }
    for (int j = 0; j <= lb; j++) {
        d[0][j] = j;
    }
    for (int i = 1; i <= la; i++) {
        for (int j = 1; j <= lb; j++) {
            int cost = a[i - 1] != b[j - 1];

            d[i][j] = KV_MIN(d[i - 1][j] + 1, d[i][j - 1] + 1);
            d[i][j] = KV_MIN(d[i][j], d[i - 1][j - 1] + cost);
            if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1]) {
                d[i][j] = KV_MIN(d[i][j], d[i - 2][j - 2] + 1);
            }
        }
    }
    return d[la][lb];
}
