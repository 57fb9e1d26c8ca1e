/* server/redis/eval/script_pattern.c - measures the cost of a Lua pattern by simulating
 * the match.
 *
 * Lua's matcher backtracks in C, where no hook can interrupt it, and has no depth
 * limit. This matcher tries the same alternatives in the same order, but counts its
 * steps and stops at a limit. A malformed pattern counts as a match at the point where
 * Lua raises its error.
 *
 * Source: Lua 5.1 Reference Manual, 5.4.1. */
#include <ctype.h>

#include "server/redis/eval/script.h"

enum {
    PATTERN_DEPTH_MAX = 200,
    PATTERN_CAPTURES_MAX = 32,
};

#define NO_MATCH SIZE_MAX
#define UNCLOSED SIZE_MAX

struct trial {
    struct kv_bytes pattern, text;
    uint64_t steps, most;
    uint32_t depth;
    uint32_t count;
    struct {
        size_t begin, end;
    } captures[PATTERN_CAPTURES_MAX];
};

/* Returns 0 past the end of the pattern. */
static uint8_t pattern_at(const struct trial *t, size_t p)
{
    return p < t->pattern.len ? t->pattern.data[p] : 0;
}

static bool is_of_class(uint8_t c, uint8_t letter)
{
    static const char letters[] = "acdlpsuwx";
    static int (*const tests[])(int) = {isalpha, iscntrl, isdigit, islower, ispunct,
                                        isspace, isupper, isalnum, isxdigit};
    const char *known = memchr(letters, tolower(letter), sizeof letters - 1);
    bool is_member;

    if (known == NULL && tolower(letter) != 'z') {
        return c == letter;
    }
    if (known == NULL) {
        is_member = c == 0;
    } else {
        is_member = tests[known - letters](c) != 0;
    }
    /* An uppercase letter names the complement of the class. */
    return is_member == (islower(letter) != 0);
}

/* Returns the end of the item at `p`: a character, a class or a set. */
static size_t item_end(struct trial *t, size_t p)
{
    size_t at = p + 1;

    if (pattern_at(t, p) == '%') {
        return at + 1;
    }
    if (pattern_at(t, p) != '[') {
        return at;
    }
    if (pattern_at(t, at) == '^') {
        at++;
    }
    do {
        if (pattern_at(t, at) == '%') {
            at++;
        }
        at++;
    } while (at < t->pattern.len && pattern_at(t, at) != ']');
    t->steps += at - p;
    return at + 1;
}

static bool item_takes(struct trial *t, size_t p, size_t end, uint8_t c)
{
    bool is_not = pattern_at(t, p + 1) == '^';

    t->steps += end - p;
    if (pattern_at(t, p) == '%') {
        return is_of_class(c, pattern_at(t, p + 1));
    }
    if (pattern_at(t, p) != '[') {
        return pattern_at(t, p) == '.' || pattern_at(t, p) == c;
    }
    for (p += is_not ? 2 : 1; p + 1 < end; p++) {
        bool has = pattern_at(t, p) == c;

        if (pattern_at(t, p) == '%') {
            has = is_of_class(c, pattern_at(t, ++p));
        } else if (pattern_at(t, p + 1) == '-' && p + 3 < end) {
            has = pattern_at(t, p) <= c && c <= pattern_at(t, p + 2);
            p += 2;
        }
        if (has) {
            return !is_not;
        }
    }
    return is_not;
}

static bool takes_at(struct trial *t, size_t p, size_t end, size_t at)
{
    return at < t->text.len && t->steps <= t->most &&
           item_takes(t, p, end, t->text.data[at]);
}

/* The next three functions match the item at *io_p and advance *io_p past it. They
 * return the end of the match or NO_MATCH. */

/* %f[set] */
static size_t frontier(struct trial *t, size_t *io_p, size_t at)
{
    size_t set = *io_p + 2;
    uint8_t previous = at == 0 ? 0 : t->text.data[at - 1];
    uint8_t current = at < t->text.len ? t->text.data[at] : 0;

    *io_p = item_end(t, set);
    if (item_takes(t, set, *io_p, previous)) {
        return NO_MATCH;
    }
    if (!item_takes(t, set, *io_p, current)) {
        return NO_MATCH;
    }
    return at;
}

/* %bxy */
static size_t balance(struct trial *t, size_t *io_p, size_t at)
{
    const uint8_t *text = t->text.data;
    uint8_t opening = pattern_at(t, *io_p + 2), closing = pattern_at(t, *io_p + 3);
    size_t open = 1;

    *io_p += 4;
    if (at >= t->text.len || text[at] != opening) {
        return NO_MATCH;
    }
    for (at++; at < t->text.len && open > 0; at++, t->steps++) {
        if (text[at] == closing) {
            open--;
        } else if (text[at] == opening) {
            open++;
        }
    }
    return open == 0 ? at : NO_MATCH;
}

/* %1 */
static size_t back_reference(struct trial *t, size_t *io_p, size_t at)
{
    const uint8_t *text = t->text.data;
    size_t p = *io_p, len;
    uint32_t number = (uint32_t)(pattern_at(t, p + 1) - '1');

    *io_p = p + 2;
    if (number >= t->count || t->captures[number].end == UNCLOSED) {
        *io_p = t->pattern.len;
        return at;
    }
    len = t->captures[number].end - t->captures[number].begin;
    t->steps += KV_MIN(len, t->text.len) / 8;
    if (t->captures[number].end < t->captures[number].begin || len > t->text.len - at ||
        memcmp(text + t->captures[number].begin, text + at, len) != 0) {
        return NO_MATCH;
    }
    return at + len;
}

static size_t special(struct trial *t, size_t *io_p, size_t at)
{
    switch (pattern_at(t, *io_p + 1)) {
    case 'f':
        return frontier(t, io_p, at);
    case 'b':
        return balance(t, io_p, at);
    default:
        return back_reference(t, io_p, at);
    }
}

static size_t match(struct trial *t, size_t p, size_t at);

/* NOLINTBEGIN(misc-no-recursion): PATTERN_DEPTH_MAX */
static size_t deeper(struct trial *t, size_t p, size_t at)
{
    t->depth++;
    t->steps += t->depth > PATTERN_DEPTH_MAX ? t->most + 1 : 1;
    at = match(t, p, at);
    t->depth--;
    return at;
}

static size_t capture(struct trial *t, size_t p, size_t at)
{
    bool is_position = pattern_at(t, p + 1) == ')';
    uint32_t open = t->count;
    size_t end;

    if (pattern_at(t, p) == '(') {
        if (t->count == PATTERN_CAPTURES_MAX) {
            return at;
        }
        if (is_position) {
            /* A position capture matches no text, so it ends before it begins. */
            t->captures[t->count].begin = 1;
            t->captures[t->count].end = 0;
            p++;
        } else {
            t->captures[t->count].begin = at;
            t->captures[t->count].end = UNCLOSED;
        }
        t->count++;
        end = deeper(t, p + 1, at);
        if (end == NO_MATCH) {
            t->count--;
        }
        return end;
    }
    while (open > 0 && t->captures[open - 1].end != UNCLOSED) {
        open--;
    }
    if (open == 0) {
        return at;
    }
    t->captures[open - 1].end = at;
    end = deeper(t, p + 1, at);
    if (end == NO_MATCH) {
        t->captures[open - 1].end = UNCLOSED;
    } else {
        t->captures[open - 1].end = at;
    }
    return end;
}

/* Matches an item followed by *, +, - or ?. */
static size_t repeat(struct trial *t, size_t p, size_t end, size_t at)
{
    uint8_t how = pattern_at(t, end);
    size_t least = how == '+' ? 1 : 0;
    size_t taken = 0, found = NO_MATCH;

    if (how == '-') {
        do {
            found = deeper(t, end + 1, at);
        } while (found == NO_MATCH && takes_at(t, p, end, at++));
        return found;
    }
    while ((how != '?' || taken == 0) && takes_at(t, p, end, at + taken)) {
        taken++;
    }
    for (taken++; found == NO_MATCH && taken > least; taken--) {
        found = deeper(t, end + 1, at + taken - 1);
    }
    return found;
}

static size_t match(struct trial *t, size_t p, size_t at)
{
    while (at != NO_MATCH && p < t->pattern.len && t->steps <= t->most) {
        uint8_t first = pattern_at(t, p), second = pattern_at(t, p + 1);
        size_t end;

        if (first == '(' || first == ')') {
            return capture(t, p, at);
        }
        if (first == '$' && second == 0) {
            return at == t->text.len ? at : NO_MATCH;
        }
        if (first == '%' && (second == 'b' || second == 'f' || isdigit(second) != 0)) {
            t->steps++;
            at = special(t, &p, at);
            continue;
        }
        end = item_end(t, p);
        if (pattern_at(t, end) != 0 && strchr("*+-?", pattern_at(t, end)) != NULL) {
            return repeat(t, p, end, at);
        }
        if (!takes_at(t, p, end, at)) {
            return NO_MATCH;
        }
        at++;
        p = end;
    }
    return at;
}
/* NOLINTEND(misc-no-recursion) */

uint64_t script_pattern_steps(struct kv_bytes pattern, struct kv_bytes text,
                              size_t from, uint32_t each, uint64_t most)
{
    struct trial t = {
        .pattern =
            kv_bytes(pattern.data, strnlen((const char *)pattern.data, pattern.len)),
        .text = text,
        .most = most};
    bool is_anchored = pattern_at(&t, 0) == '^';

    while (from <= text.len && t.steps <= most) {
        size_t end;

        t.count = 0;
        end = deeper(&t, is_anchored ? 1 : 0, from);
        if (end != NO_MATCH) {
            t.steps += each;
        }
        if (is_anchored || (end != NO_MATCH && each == 0)) {
            break;
        }
        if (end != NO_MATCH && end > from) {
            from = end;
        } else {
            from++;
        }
    }
    return t.steps;
}
