/* client/kvctl/demo/demo_frame.c - the demo's screen as text. */
#include "client/kvctl/demo/demo_frame.h"

#include <stdarg.h>
#include <stdio.h>

#include "common/base/duration.h"
#include "common/util/parse.h"

enum {
    LINES_MAX = 40,
    LINE_BYTES = 1024,
    TEXT_BYTES = 512,
    COLUMNS_MAX = 160,
    RIGHT_AT = 32,     /* Column of the statistics next to the nodes. */
    WIDE_COLUMNS = 79, /* Minimum width for that layout. */
    BESIDE_BARS = 25,
    LEVELS = 8,
    NUMBERS_ROWS = 5,
};

/* If the screen has too few rows, lines with a later rank are dropped first. */
enum rank {
    RANK_LOST,
    RANK_NODES,
    RANK_KEYS,
    RANK_NOTICE,
    RANK_NUMBERS,
    RANK_HEADER,
    RANK_BLANK,
};

#define PLAIN ""
#define BOLD  "\033[1m"
#define BAD   "\033[1;31m"
#define GOOD  "\033[1;32m"
#define ODD   "\033[33m"

struct line {
    char bytes[LINE_BYTES];
    size_t len;
    uint32_t width;
    enum rank rank;
};

struct page {
    const struct demo_screen *screen;
    uint32_t columns;
    uint32_t count;
    struct line lines[LINES_MAX];
};

/* ---- lines ---- */

static bool begins_character(char byte)
{
    return ((uint8_t)byte & 0xc0) != 0x80;
}

static void line_new(struct page *p, enum rank rank)
{
    p->count = KV_MIN(p->count + 1, (uint32_t)LINES_MAX);
    p->lines[p->count - 1] = (struct line){.rank = rank};
}

static void bytes_add(struct line *l, const char *bytes, size_t len)
{
    if (len <= sizeof l->bytes - l->len) {
        memcpy(l->bytes + l->len, bytes, len);
        l->len += len;
    }
}

/* Appends text to the last line, truncated to the screen's width. */
static void add(struct page *p, const char *style, const char *format, ...)
    KV_PRINTF(3, 4);
static void add(struct page *p, const char *style, const char *format, ...)
{
    struct line *l = &p->lines[p->count - 1];
    bool is_styled = p->screen->has_colour && style[0] != '\0';
    char text[TEXT_BYTES];
    size_t len = 0;
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    while (text[len] != '\0' &&
           (l->width < p->columns || !begins_character(text[len]))) {
        if (begins_character(text[len])) {
            l->width++;
        }
        len++;
    }
    if (is_styled) {
        bytes_add(l, style, strlen(style));
    }
    bytes_add(l, text, len);
    if (is_styled) {
        bytes_add(l, "\033[m", 3);
    }
}

/* Appends a piece after `gap` spaces, or on a new line if it does not fit. */
static void flow(struct page *p, const char *style, int gap, const char *piece,
                 size_t len)
{
    const struct line *l = &p->lines[p->count - 1];

    if (l->width > 0 && l->width + (size_t)gap + len > p->columns) {
        line_new(p, l->rank);
    } else if (l->width > 0) {
        add(p, PLAIN, "%*s", gap, "");
    }
    add(p, style, "%.*s", (int)len, piece);
}

/* Splits `text` at any of `separators` and calls flow() for each piece. */
static void flow_all(struct page *p, const char *style, int gap, const char *separators,
                     const char *text)
{
    while (*text != '\0') {
        size_t len = strcspn(text, separators);

        flow(p, style, gap, text, len);
        text += len;
        if (*text != '\0') {
            text++;
        }
    }
}

static void page_print(struct page *p, struct buf *out)
{
    while (p->count > p->screen->rows) {
        uint32_t least = 0;

        for (uint32_t i = 0; i < p->count; i++) {
            if (p->lines[i].rank >= p->lines[least].rank) {
                least = i;
            }
        }
        p->count--;
        memmove(&p->lines[least], &p->lines[least + 1],
                (p->count - least) * sizeof p->lines[0]);
    }
    for (uint32_t i = 0; i < p->count; i++) {
        if (i > 0) {
            buf_append(out, "\n", 1);
        }
        buf_append(out, p->lines[i].bytes, p->lines[i].len);
    }
}

/* ---- contents ---- */

const char *demo_number(uint64_t number, char out[DEMO_NUMBER_BYTES])
{
    char *at = out + DEMO_NUMBER_BYTES - 1;

    *at = '\0';
    for (int digits = 0; digits == 0 || number > 0; digits++, number /= 10) {
        if (digits > 0 && digits % 3 == 0) {
            *--at = ',';
        }
        *--at = (char)('0' + number % 10);
    }
    return at;
}

uint32_t demo_available_count(const struct demo_view *v)
{
    uint32_t count = 0;

    for (uint32_t id = 1; id <= v->nodes_count; id++) {
        if (v->nodes[id].state < DEMO_CUT) {
            count++;
        }
    }
    return count;
}

/* Shows the addresses of the healthiest node, so that they are usable. */
static void header_draw(struct page *p, const struct demo_view *v)
{
    const struct demo_node_view *n = &v->nodes[1];
    char directory[TEXT_BYTES / 2], text[TEXT_BYTES];

    for (uint32_t id = 2; id <= v->nodes_count; id++) {
        if (v->nodes[id].state < n->state) {
            n = &v->nodes[id];
        }
    }
    parse_escape(v->directory, directory, sizeof directory);
    line_new(p, RANK_HEADER);
    add(p, BOLD, "kvd demo:");
    add(p, PLAIN, " %u nodes in %s", v->nodes_count, directory);
    (void)snprintf(text, sizeof text,
                   "other terminals: kvctl --endpoints " LOCAL_HOST ":%u status",
                   n->client_port);
    if (strlen(text) <= p->columns) {
        flow(p, PLAIN, 6, text, strlen(text));
    } else {
        line_new(p, RANK_HEADER);
        flow_all(p, PLAIN, 1, " ", text);
    }
    (void)snprintf(text, sizeof text, "page: http://" LOCAL_HOST ":%u", n->http_port);
    flow(p, PLAIN, 6, text, strlen(text));
}

static void node_draw(struct page *p, const struct demo_view *v, uint32_t id)
{
    static const char *const words[] = {[DEMO_STARTS] = "starting",
                                        [DEMO_SILENT] = "no reply",
                                        [DEMO_CUT] = "cut off",
                                        [DEMO_PAUSED] = "paused",
                                        [DEMO_KILLED] = "killed"};
    const struct demo_node_view *n = &v->nodes[id];
    unsigned long long amount = n->since_ms / MS_PER_S;
    const char *unit = "s";

    if (amount >= 2 * S_PER_HOUR) {
        amount /= S_PER_HOUR;
        unit = "h";
    } else if (amount >= 2 * S_PER_MINUTE) {
        amount /= S_PER_MINUTE;
        unit = "min";
    }
    if (id == v->chosen) {
        add(p, BOLD, " > node %u   ", id);
    } else {
        add(p, PLAIN, "   node %u   ", id);
    }
    if (n->state == DEMO_SERVES) {
        add(p, PLAIN, "leads %u", n->leads);
    } else if (n->state == DEMO_ENDED) {
        add(p, BAD, "exited, status %d", n->ended);
    } else {
        add(p, n->state < DEMO_CUT ? ODD : BAD, "%s, %llu %s", words[n->state], amount,
            unit);
    }
}

/* The lowest bar is reserved for intervals without any write. */
static void bars_draw(struct page *p, const struct demo_view *v)
{
    static const char *const blocks[LEVELS] = {"▁", "▂", "▃", "▄", "▅", "▆", "▇", "▇"};
    static const char *const signs[LEVELS] = {"_", ".", ":", "-", "=", "+", "#", "#"};
    uint32_t width =
        p->columns - KV_MIN(p->columns, p->lines[p->count - 1].width + BESIDE_BARS);
    uint64_t rate = (v->bars[DEMO_BARS - 1] + v->bars[DEMO_BARS - 2]) *
                    (uint64_t)MS_PER_S / (2ull * DEMO_BAR_MS);
    char number[DEMO_NUMBER_BYTES];
    uint64_t most = 1;

    for (uint32_t i = 0; i < DEMO_BARS; i++) {
        most = KV_MAX(most, (uint64_t)v->bars[i]);
    }
    add(p, PLAIN, "writes  ");
    for (uint32_t i = DEMO_BARS - KV_MIN(width, (uint32_t)DEMO_BARS); i < DEMO_BARS;
         i++) {
        uint64_t level = (v->bars[i] * (uint64_t)(LEVELS - 1) + most - 1) / most;

        add(p, PLAIN, "%s", (p->screen->has_utf8 ? blocks : signs)[level]);
    }
    add(p, PLAIN, " %7s a second", demo_number(rate, number));
}

static void numbers_draw(struct page *p, const struct demo_view *v, uint32_t row)
{
    char all[DEMO_NUMBER_BYTES], lost[DEMO_NUMBER_BYTES];
    const char *acknowledged = demo_number(v->acknowledged, all);

    if (row == 1) {
        bars_draw(p, v);
    } else if (row == 2) {
        add(p, PLAIN, "%s: %.2f s",
            p->columns < 42 ? "longest wait" : "longest time without a write",
            (double)v->gap_ms / MS_PER_S);
    } else if (row == 4) {
        add(p, PLAIN, "%s acknowledged", acknowledged);
    } else if (row == NUMBERS_ROWS) {
        add(p, v->lost == 0 ? GOOD : BAD, "%*s lost", (int)strlen(acknowledged),
            demo_number(v->lost, lost));
        p->lines[p->count - 1].rank = RANK_LOST;
    }
}

static void body_draw(struct page *p, const struct demo_view *v)
{
    bool is_wide = p->columns >= WIDE_COLUMNS;

    for (uint32_t row = 1; row <= (is_wide ? NUMBERS_ROWS : v->nodes_count); row++) {
        line_new(p, row <= v->nodes_count ? RANK_NODES : RANK_NUMBERS);
        if (row <= v->nodes_count) {
            node_draw(p, v, row);
        }
        if (is_wide && row != 3) {
            add(p, PLAIN, "%*s", RIGHT_AT - (int)p->lines[p->count - 1].width, "");
            numbers_draw(p, v, row);
        }
    }
    if (!is_wide) {
        line_new(p, RANK_BLANK);
    }
    for (uint32_t row = 1; !is_wide && row <= NUMBERS_ROWS; row++) {
        if (row != 3) {
            line_new(p, RANK_NUMBERS);
            add(p, PLAIN, " ");
            numbers_draw(p, v, row);
        }
    }
}

static void footer_draw(struct page *p, const struct demo_view *v)
{
    char text[TEXT_BYTES], number[DEMO_NUMBER_BYTES];

    line_new(p, RANK_KEYS);
    if (v->is_closing) {
        (void)snprintf(
            text, sizeof text,
            "Bringing all nodes back. Keys left to read: %s. Ctrl-C exits immediately.",
            demo_number(v->unread, number));
        flow_all(p, PLAIN, 1, " ", text);
        return;
    }
    add(p, PLAIN, " 1-%u select", v->nodes_count);
    flow_all(p, PLAIN, 3, "|",
             "k kill|p pause|c cut off|b bring back|a all back|q quit");
    if (2 * demo_available_count(v) <= v->nodes_count) {
        (void)snprintf(
            text, sizeof text,
            "No majority: %u of %u nodes are unavailable. Reads and writes wait until "
            "%u can communicate.",
            v->nodes_count - demo_available_count(v), v->nodes_count,
            v->nodes_count / 2 + 1);
    } else if (v->trouble != NULL) {
        parse_escape(v->trouble, text, sizeof text);
    } else {
        return;
    }
    line_new(p, RANK_BLANK);
    line_new(p, RANK_NOTICE);
    flow_all(p, ODD, 1, " ", text);
}

void demo_frame(const struct demo_view *v, const struct demo_screen *screen,
                struct buf *out)
{
    struct page p = {.screen = screen,
                     .columns = KV_MIN(screen->columns, (uint32_t)COLUMNS_MAX)};

    header_draw(&p, v);
    line_new(&p, RANK_BLANK);
    body_draw(&p, v);
    line_new(&p, RANK_BLANK);
    footer_draw(&p, v);
    page_print(&p, out);
}
