/* tests/lib/node_transcript.c - parses steps and prints their output. */
#include "tests/lib/node_transcript.h"

#include "tests/lib/golden.h"

enum {
    RUN_BYTES_MIN = 24,   /* Shortest run of one byte that is abbreviated. */
    SHOWN_ITEMS_MAX = 70, /* Per reply. */
};

void out_printf(struct buf *out, const char *format, ...)
{
    char text[2048];
    va_list args;

    va_start(args, format);
    assert_true((size_t)vsnprintf(text, sizeof text, format, args) < sizeof text);
    va_end(args);
    buf_append_bytes(out, kv_bytes_str(text));
}

void out_escaped(struct buf *out, struct kv_bytes text)
{
    for (size_t at = 0, len; at < text.len; at += len) {
        uint8_t c = text.data[at];

        for (len = 1; at + len < text.len && text.data[at + len] == c;) {
            len++;
        }
        len = len >= RUN_BYTES_MIN ? len : 1;
        if (len > 1) {
            out_printf(out, "<%zu*", len);
        }
        if (c == '\n' || c == '\r') {
            out_printf(out, "%s", c == '\n' ? "\\n" : "\\r");
        } else {
            out_printf(out, c < ' ' || c > '~' ? "\\x%02x" : "%c", c);
        }
        buf_append(out, ">", len > 1);
    }
}

void out_reply(struct buf *out, struct kv_bytes *io)
{
    struct kv_bytes answer = *io;
    struct resp_item item;

    assert_true(resp_skip(io));
    answer.len -= io->len;
    for (uint32_t i = 0; answer.len > 0; i++) {
        const uint8_t *begin = answer.data;

        assert_true(resp_next(&answer, &item));
        if (i >= SHOWN_ITEMS_MAX && answer.len > 0) {
            buf_append(out, " ...", i == SHOWN_ITEMS_MAX ? 4 : 0);
        } else if (item.type == '$' || item.type == '=') {
            out_printf(out, " %s\"", *begin == '=' ? "=" : "");
            out_escaped(out, item.text);
            out_printf(out, "\"");
        } else {
            out_printf(out, " ");
            out_escaped(out, kv_bytes(begin, (size_t)(answer.data - begin) - 2));
        }
    }
}

uint32_t step_encode(struct buf *out, const char *step)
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

void step_split(const char *step, struct step_words *out)
{
    struct resp_item item;
    struct kv_bytes rest;
    struct buf b;

    memset(out, 0, sizeof *out);
    buf_init(&b, STEP_BYTES_MAX);
    assert_true(resp_line_convert(kv_bytes_str(step), &b));
    rest = buf_bytes(&b);
    assert_true(resp_next(&rest, &item));
    for (; rest.len > 0 && resp_next(&rest, &item); out->count++) {
        assert_true(out->count < STEP_WORDS_MAX && item.text.len < sizeof out->v[0]);
        memcpy(out->v[out->count], item.text.data, item.text.len);
        out->len[out->count] = item.text.len;
    }
    buf_close(&b);
}

bool is_word(const char *word, const char *name)
{
    return strcmp(word, name) == 0;
}

uint64_t to_number(const char *word)
{
    return strtoull(word, NULL, 10);
}

void step_expand(struct buf *out, const char *line)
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
                out_printf(out, "%lu%.*s", i, (int)(len - head - 1), line + head + 1);
            }
        }
        line += len + 1;
    }
    buf_append(out, "", 1);
}

void transcript_run(const char *name,
                    void (*step)(void *ctx, const char *line, struct buf *out),
                    void *ctx)
{
    struct buf got, expanded;
    struct golden golden;
    char path[128];

    (void)snprintf(path, sizeof path, "tests/scenarios/%s.txt", name);
    golden_open(&golden, path);
    buf_init(&got, STEP_BYTES_MAX);
    buf_init(&expanded, STEP_BYTES_MAX);
    for (const char *line; (line = golden_next_line(&golden)) != NULL;) {
        if (line[0] == ' ') {
            continue;
        }
        buf_append_bytes(&got, kv_bytes_str(line));
        buf_append(&got, "\n", 1);
        if (line[0] != '#' && line[0] != '\0') {
            step_expand(&expanded, line);
            step(ctx, (const char *)expanded.data, &got);
        }
    }
    assert_true(got.len > 0 && got.error == 0);
    assert_true(golden_check(&golden, buf_bytes(&got)));
    golden_close(&golden);
    buf_close(&got);
    buf_close(&expanded);
}
