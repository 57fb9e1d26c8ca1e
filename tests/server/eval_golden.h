/* tests/server/eval_golden.h - transcripts in files: what is asked, and all that comes
 * of it.
 *
 * A line that begins with neither a blank nor # is a step, and the indented lines
 * behind it are its whole output. In a step, <3*k# > stands for "k0 k1 k2 ", and " ; "
 * is between commands that travel together. In output, a long row of one byte reads
 * <500*x>. With KV_REWRITE=1 the output is written anew; read it before you keep it. */
#ifndef KV_TESTS_SERVER_EVAL_GOLDEN_H
#define KV_TESTS_SERVER_EVAL_GOLDEN_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/arena.h"
#include "rpc/resp.h"

enum {
    BOOK_BYTES = 64 * 1024 * 1024,
    BOOK_WORDS = 16,
    BOOK_ROW_BYTES = 24, /* Of one byte: so many are counted. */
    BOOK_ITEMS = 70,     /* Of one answer that are shown. */
};

KV_PRINTF(2, 3)
static inline void book_print(struct buf *out, const char *format, ...)
{
    char text[2048];
    va_list args;

    va_start(args, format);
    assert_true((size_t)vsnprintf(text, sizeof text, format, args) < sizeof text);
    va_end(args);
    buf_append_bytes(out, kv_bytes_str(text));
}

static inline void book_text(struct buf *out, struct kv_bytes text)
{
    for (size_t at = 0, len; at < text.len; at += len) {
        uint8_t c = text.data[at];

        for (len = 1; at + len < text.len && text.data[at + len] == c;) {
            len++;
        }
        len = len >= BOOK_ROW_BYTES ? len : 1;
        if (len > 1) {
            book_print(out, "<%zu*", len);
        }
        if (c == '\n' || c == '\r') {
            book_print(out, "%s", c == '\n' ? "\\n" : "\\r");
        } else {
            book_print(out, c < ' ' || c > '~' ? "\\x%02x" : "%c", c);
        }
        buf_append(out, ">", len > 1);
    }
}

/* Takes one answer off: a bulk string is in quotes, all else as it travels. */
static inline void book_answer(struct buf *out, struct kv_bytes *io)
{
    struct kv_bytes answer = *io;
    struct resp_item item;

    assert_true(resp_skip(io));
    answer.len -= io->len;
    for (uint32_t i = 0; answer.len > 0; i++) {
        const uint8_t *begin = answer.data;

        assert_true(resp_next(&answer, &item));
        if (i >= BOOK_ITEMS && answer.len > 0) {
            buf_append(out, " ...", i == BOOK_ITEMS ? 4 : 0);
        } else if (item.type == '$' || item.type == '=') {
            book_print(out, " %s\"", *begin == '=' ? "=" : "");
            book_text(out, item.text);
            book_print(out, "\"");
        } else {
            book_print(out, " ");
            book_text(out, kv_bytes(begin, (size_t)(answer.data - begin) - 2));
        }
    }
}

/* Appends the commands of a step as they travel; returns how many. */
static inline uint32_t book_commands(struct buf *out, const char *step)
{
    for (uint32_t count = 1;; count++) {
        const char *end = strstr(step, " ; ");

        assert_true(resp_line_convert(
            kv_bytes(step, end != NULL ? (size_t)(end - step) : strlen(step)), out));
        if (end == NULL) {
            return count;
        }
        step = end + strlen(" ; ");
    }
}

/* The words of a step, as a shell would find them; empty ones follow. */
struct book_words {
    char v[BOOK_WORDS][1024];
    size_t len[BOOK_WORDS];
    uint32_t count;
};

static inline void book_split(const char *step, struct book_words *out)
{
    struct resp_item item;
    struct kv_bytes rest;
    struct buf b;

    memset(out, 0, sizeof *out);
    buf_init(&b, BOOK_BYTES);
    assert_true(resp_line_convert(kv_bytes_str(step), &b));
    rest = buf_bytes(&b);
    assert_true(resp_next(&rest, &item));
    for (; rest.len > 0 && resp_next(&rest, &item); out->count++) {
        assert_true(out->count < BOOK_WORDS && item.text.len < sizeof out->v[0]);
        memcpy(out->v[out->count], item.text.data, item.text.len);
        out->len[out->count] = item.text.len;
    }
    buf_close(&b);
}

static inline bool book_is(const char *word, const char *name)
{
    return strcmp(word, name) == 0;
}

static inline uint64_t book_number(const char *word)
{
    return strtoull(word, NULL, 10);
}

static inline void book_expand(struct buf *out, const char *line)
{
    buf_reset(out);
    while (*line != '\0') {
        char *star = NULL;
        unsigned long times = *line == '<' ? strtoul(line + 1, &star, 10) : 0;
        size_t len, head;

        if (times == 0 || *star != '*') {
            buf_append(out, line++, 1);
            continue;
        }
        line = star + 1;
        len = strcspn(line, ">");
        head = KV_MIN(strcspn(line, "#"), len);
        if (len == 1 && head == 1) {
            memset(buf_reserve(out, times), *line, times);
            times = 0;
        }
        for (unsigned long i = 0; i < times; i++) {
            buf_append(out, line, head);
            if (head < len) {
                book_print(out, "%lu%.*s", i, (int)(len - head - 1), line + head + 1);
            }
        }
        line += len + 1;
    }
    buf_append(out, "", 1);
}

static inline void book_compare(const char *path, struct kv_bytes want,
                                struct kv_bytes got)
{
    size_t at = 0, begin = 0, line = 1;

    for (; at < want.len && at < got.len && want.data[at] == got.data[at]; at++) {
        line += want.data[at] == '\n';
        begin = want.data[at] == '\n' ? at + 1 : begin;
    }
    if (at < want.len || at < got.len) {
        fail_msg("%s:%zu: from here on it is\n%.*s", path, line,
                 (int)KV_MIN(got.len - begin, (size_t)500),
                 (const char *)got.data + begin);
    }
}

/* Goes through tests/scenarios/NAME.txt. */
static inline void book_read(const char *name,
                             void (*step)(void *ctx, const char *line, struct buf *out),
                             void *ctx)
{
    const char *rewrite = getenv("KV_REWRITE");
    struct buf want, got, expanded;
    char path[128], line[4096];
    FILE *f;

    (void)snprintf(path, sizeof path, "tests/scenarios/%s.txt", name);
    f = fopen(path, "r");
    assert_non_null(f);
    buf_init(&want, BOOK_BYTES);
    buf_init(&got, BOOK_BYTES);
    buf_init(&expanded, BOOK_BYTES);
    while (fgets(line, sizeof line, f) != NULL) {
        assert_non_null(strchr(line, '\n'));
        buf_append_bytes(&want, kv_bytes_str(line));
        buf_append(&got, line, line[0] == ' ' ? 0 : strlen(line));
        if (strchr(" #\n", line[0]) == NULL) {
            line[strlen(line) - 1] = '\0';
            book_expand(&expanded, line);
            step(ctx, (const char *)expanded.data, &got);
        }
    }
    (void)fclose(f);
    assert_true(want.len > 0 && got.error == 0);
    assert_true(want.data != NULL && got.data != NULL);
    if (rewrite != NULL && rewrite[0] == '1') {
        f = fopen(path, "w");
        assert_non_null(f);
        assert_int_equal(fwrite(got.data, 1, got.len, f), got.len);
        assert_int_equal(fclose(f), 0);
    } else {
        book_compare(path, buf_bytes(&want), buf_bytes(&got));
    }
    buf_close(&want);
    buf_close(&got);
    buf_close(&expanded);
}

#endif
