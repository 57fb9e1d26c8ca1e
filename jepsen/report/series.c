/* jepsen/report/series.c - groups changes by the pattern of their keys; see
 * series.h. */
#include "jepsen/report/series.h"

#include <string.h>

#include "common/base/hash.h"
#include "jepsen/text.h"

#define DIGITS "0123456789"

static bool is_word_byte(char c)
{
    return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') ||
           c == '-';
}

/* Returns how much of a word stays: all if it has no digit, nothing of a hexadecimal
 * id, and otherwise the part before its first digit. */
static size_t kept_len(const char *word, size_t len)
{
    size_t kept = 0;

    while (kept < len && strchr(DIGITS, word[kept]) == NULL) {
        kept++;
    }
    if (kept < len && len >= 8 && strspn(word, DIGITS "abcdefABCDEF-") == len) {
        return 0;
    }
    return kept;
}

void series_pattern(const char *name, char out[SERIES_PATTERN_BYTES])
{
    char whole[sizeof((struct change *)NULL)->name];
    size_t used = 0;

    while (*name != '\0' && used < SERIES_PATTERN_BYTES) {
        size_t len = 0, kept;

        while (is_word_byte(name[len])) {
            len++;
        }
        kept = kept_len(name, len);
        if (name[0] == '\\') {
            len = kept = strnlen(name, strlen("\\x00"));
        } else if (len == 0) {
            len = kept = 1;
        }
        memcpy(whole + used, name, kept);
        used += kept;
        if (kept < len) {
            whole[used++] = '*';
        }
        name += len;
    }
    whole[used] = '\0';
    text_shorten(whole, out, SERIES_PATTERN_BYTES);
}

static struct series *others_of(struct series_table *t, enum change_kind kind)
{
    return kind == CHANGE_GRANT ? &t->other_locks : &t->other_keys;
}

/* Adds the record's series if it is new and `may_add` is set. */
static struct series *series_of(struct series_table *t, const struct change *c,
                                bool may_add)
{
    struct series s = {.kind = c->kind == CHANGE_RELEASE ? CHANGE_GRANT : c->kind};
    uint64_t hash, at;

    series_pattern(c->name, s.pattern);
    hash = kv_hash64(s.pattern, strlen(s.pattern));
    at = pairs_find(&t->index, hash, s.kind);
    if (at != PAIRS_NONE) {
        return &t->list[at];
    }
    if (!may_add || t->count == SERIES_MAX || s.pattern[0] == '\0') {
        return others_of(t, s.kind);
    }
    if (pairs_put(&t->index, hash, s.kind, t->count) != 0) {
        return others_of(t, s.kind);
    }
    t->list[t->count] = s;
    return &t->list[t->count++];
}

void series_count(struct series_table *t, const struct change *c)
{
    if (c->kind != CHANGE_RELEASE) {
        series_of(t, c, true)->count++;
    }
}

/* Returns the longest series among those that `others` stands for and that have no row,
 * or NULL. */
static struct series *longest_find(struct series_table *t, const struct series *others)
{
    struct series *longest = NULL;

    for (struct series *s = t->list; s < t->list + t->count; s++) {
        if (others_of(t, s->kind) == others && s->row == SERIES_ROWS_MAX &&
            (longest == NULL || s->count > longest->count)) {
            longest = s;
        }
    }
    return longest;
}

static void rows_assign(struct series_table *t, struct series *others, uint32_t own_max)
{
    struct series *s;

    for (uint32_t i = 0; i < own_max && (s = longest_find(t, others)) != NULL; i++) {
        s->row = t->rows_count;
        t->rows[t->rows_count++] = s;
    }
    others->row = t->rows_count;
    for (s = t->list; s < t->list + t->count; s++) {
        if (others_of(t, s->kind) == others && s->row == SERIES_ROWS_MAX) {
            s->row = others->row;
            others->count += s->count;
        }
    }
    if (others->count > 0) {
        t->rows[t->rows_count++] = others;
    }
}

void series_rank(struct series_table *t)
{
    for (uint32_t i = 0; i < t->count; i++) {
        t->list[i].row = SERIES_ROWS_MAX;
    }
    t->other_locks.kind = CHANGE_GRANT;
    rows_assign(t, &t->other_keys, SERIES_KEY_ROWS);
    rows_assign(t, &t->other_locks, SERIES_LOCK_ROWS);
}

uint32_t series_row(struct series_table *t, const struct change *c)
{
    return series_of(t, c, false)->row;
}

void series_close(struct series_table *t)
{
    pairs_close(&t->index);
}
