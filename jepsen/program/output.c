/* jepsen/program/output.c - splits, logs and narrates output; see output.h. */
#include "jepsen/program/output.h"

#include <inttypes.h>
#include <string.h>

#include "common/base/duration.h"

#define LINE_COST_NS (NS_PER_S / OUTPUT_LINES_PER_S)

/* ---- the narration ---- */

static void first_narrate(struct output *o)
{
    const struct output_queued *first = &o->queue[o->queue_first];
    const struct program_line *line = &first->line;
    char text[sizeof line->text + 64];

    if (first->omitted_before > 0) {
        narrate_line(o->narrator, line->time_ns,
                     "(%" PRIu64 " further lines are only in " PROGRAM_LOG_NAME ")",
                     first->omitted_before);
    }
    snprintf(text, sizeof text, "%s%s %s", line->name, line->is_event ? "" : " |",
             line->text);
    narrate_verbatim(o->narrator, line->time_ns, text);
    o->queue_first = (o->queue_first + 1) % OUTPUT_QUEUE_LINES;
    o->queue_count--;
}

void output_narrate(struct output *o, int64_t before_ns)
{
    while (o->queue_count > 0 && o->queue[o->queue_first].line.time_ns < before_ns) {
        first_narrate(o);
    }
}

/* A token bucket. Returns false if the line exceeds the rate. */
static bool rate_admit(struct output *o, int64_t now_ns)
{
    int64_t limit_lines = OUTPUT_BURST_LINES;

    /* After an omission it waits for a second's worth, so that each notice of omitted
     * lines is followed by more than one line. */
    if (o->omitted > 0) {
        limit_lines -= OUTPUT_LINES_PER_S;
    }
    o->refilled_ns = KV_MAX(o->refilled_ns, now_ns);
    if (o->refilled_ns - now_ns >= limit_lines * LINE_COST_NS) {
        return false;
    }
    o->refilled_ns += LINE_COST_NS;
    return true;
}

static void line_add(struct output *o, const struct program_line *line)
{
    struct output_queued *last;

    program_line_write(o->log, line);
    if (!line->is_event && !rate_admit(o, line->time_ns)) {
        o->omitted++;
        return;
    }
    if (o->queue_count == OUTPUT_QUEUE_LINES) {
        first_narrate(o);
    }
    last = &o->queue[(o->queue_first + o->queue_count) % OUTPUT_QUEUE_LINES];
    last->line = *line;
    last->omitted_before = o->omitted;
    o->queue_count++;
    o->omitted = 0;
}

/* ---- lines ---- */

/* Returns the length of the longest prefix that does not end within a character. */
static size_t whole_characters(const uint8_t *bytes, size_t len)
{
    for (size_t back = 1; back <= KV_MIN(len, 3u); back++) {
        const uint8_t byte = bytes[len - back];

        if (byte < 0x80) {
            break;
        }
        if (byte >= 0xc0) { /* The first byte of a character that may continue. */
            return len - back;
        }
    }
    return len;
}

static void last_line_set(struct program_command *command, const char *text)
{
    size_t len = strlen(text);

    if (text[strspn(text, " \t")] == '\0') {
        return;
    }
    if (len >= sizeof command->last_line) {
        len = whole_characters((const uint8_t *)text, sizeof command->last_line - 1);
    }
    memcpy(command->last_line, text, len);
    command->last_line[len] = '\0';
}

/* Makes a line of the first `len` bytes, and keeps the others. */
static void partial_take(struct output *o, struct program_command *command,
                         struct output_partial *partial, size_t len, int64_t now_ns)
{
    const bool has_cr = len > 0 && partial->bytes[len - 1] == '\r';
    struct program_line line;

    line.time_ns = now_ns;
    line.is_event = false;
    memcpy(line.name, command->name, sizeof line.name);
    program_line_escape(&line, kv_bytes(partial->bytes, has_cr ? len - 1 : len));
    last_line_set(command, line.text);
    line_add(o, &line);
    partial->len -= len;
    memmove(partial->bytes, partial->bytes + len, partial->len);
}

void output_add(struct output *o, struct program_command *command,
                struct output_partial *partial, struct kv_bytes bytes, int64_t now_ns)
{
    for (size_t i = 0; i < bytes.len; i++) {
        if (bytes.data[i] == '\n') {
            partial_take(o, command, partial, partial->len, now_ns);
            continue;
        }
        if (partial->len == sizeof partial->bytes) {
            partial_take(o, command, partial,
                         whole_characters(partial->bytes, partial->len), now_ns);
        }
        partial->bytes[partial->len++] = bytes.data[i];
    }
}

void output_event(struct output *o, struct program_command *command,
                  struct output_partial *partial, const char *text, int64_t now_ns)
{
    struct program_line line = {.time_ns = now_ns, .is_event = true};

    if (partial->len > 0) {
        partial_take(o, command, partial, partial->len, now_ns);
    }
    memcpy(line.name, command->name, sizeof line.name);
    snprintf(line.text, sizeof line.text, "%s", text);
    line_add(o, &line);
}
