/* client/kvctl/backup/import_json.c - splits a stream of JSON objects, in any layout.
 *
 * The splitter only finds where each object begins and ends. It stops where no object
 * can continue, so a line without its closing brace does not swallow the following
 * lines. jansson parses the object and reports syntax errors. */
#include "client/kvctl/backup/import.h"

enum {
    TEXT_MAX = 60,  /* Bytes shown of a line that is not an object. */
    DOS_END = 0x1a, /* DOS `copy a+b c` appends this byte. */
};

void objects_init(struct objects *o, char *text, size_t capacity, uint64_t skip)
{
    *o = (struct objects){
        .text = text, .capacity = capacity, .newline = '\n', .skip = skip, .line = 1};
}

static bool is_blank(char c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

static void object_begin(struct objects *o, char c)
{
    o->begin = o->line;
    /* Reading cannot resume at a line on which the previous object ends. */
    if (o->frame_len == 0 && o->line != o->end) {
        o->resume = o->line;
    }
    o->len = o->frame_len;
    o->text[o->len++] = c;
    o->before = c;
}

/* Closes the array and continues with its frame, if any. */
static void list_end(struct objects *o)
{
    if (o->frame_len > 0) {
        memcpy(o->text + o->frame_len, "null", 4);
        o->len = o->frame_len + 4;
        o->frame_len = 0;
        o->depth = 1;
        o->before = 'l';
    }
    o->list = OBJECTS_LINES;
}

/* Handles a character between objects. */
static void between(struct objects *o, char c)
{
    static const char bom[] = "\xef\xbb\xbf";

    if (c == bom[o->bom_at]) {
        o->bom_at = (o->bom_at + 1) % 3;
    } else if (c == '[' && o->list == OBJECTS_LINES) {
        o->list = OBJECTS_ARRAY;
        o->listing = o->line;
    } else if (c == ']' && (o->list != OBJECTS_LINES || o->skip > 0)) {
        list_end(o); /* The array may have begun in the skipped lines. */
    } else if (c == '{') {
        object_begin(o, c);
        o->depth = 1;
    } else if (!is_blank(c) && c != ',' && c != DOS_END) {
        object_begin(o, c);
        o->in_text = true;
    }
}

/* Returns the kind of key array that the current field name introduces, if any. */
static enum objects_list list_of(const struct objects *o)
{
    const char *name = o->text + o->name;
    size_t left = o->len - o->name;

    if (left > 5 && memcmp(name, "\"kvs\"", 5) == 0) {
        return OBJECTS_KVS;
    }
    if (left > 7 && memcmp(name, "\"items\"", 7) == 0) {
        return OBJECTS_ITEMS;
    }
    return OBJECTS_LINES;
}

static enum objects_found in_string(struct objects *o, char c)
{
    if (o->in_escape) {
        o->in_escape = false;
    } else if (c == '\\') {
        o->in_escape = true;
    } else if (c == '"') {
        o->in_string = false;
    } else if ((uint8_t)c < ' ') {
        return OBJECTS_ONE;
    }
    return OBJECTS_NONE;
}

static enum objects_found in_object(struct objects *o, char c)
{
    bool is_open = c == '{' || c == '[';
    char before = o->before;

    o->text[o->len++] = c;
    if (o->in_string) {
        return in_string(o, c);
    }
    if (is_blank(c)) {
        return OBJECTS_NONE;
    }
    o->before = c;
    if (c == '"' || is_open) {
        if (before == '\0' || strchr(c == '"' ? ":,[{" : ":,[", before) == NULL) {
            return OBJECTS_ONE;
        }
        o->in_string = c == '"';
    }
    if (c == '"' && o->depth == 1) {
        o->name = o->len - 1;
    }
    if (c == '[' && o->depth == 1 && before == ':' && o->list == OBJECTS_LINES) {
        o->list = list_of(o);
        if (o->list != OBJECTS_LINES) {
            o->frame_len = o->len - 1;
            o->listing = o->line;
            o->depth = 0;
            return OBJECTS_NONE;
        }
    }
    if (is_open) {
        o->depth++;
    } else if (c == '}' || c == ']') {
        o->depth--;
    }
    return o->depth == 0 ? OBJECTS_ONE : OBJECTS_NONE;
}

static enum objects_found step(struct objects *o, char c)
{
    if (o->in_text) {
        if (c == o->newline || o->len == o->frame_len + TEXT_MAX ||
            o->len == o->capacity) {
            return OBJECTS_TEXT;
        }
        o->text[o->len++] = c;
        return OBJECTS_NONE;
    }
    if (o->depth == 0) {
        between(o, c);
        return OBJECTS_NONE;
    }
    /* Leave space for a frame's "null" and for an object's first character. */
    if (o->len + 8 >= o->capacity) {
        return OBJECTS_LONG;
    }
    return in_object(o, c);
}

size_t objects_take(struct objects *o, const char *in, size_t len,
                    enum objects_found *out)
{
    size_t at = 0;

    *out = OBJECTS_NONE;
    while (at < len && *out == OBJECTS_NONE) {
        char c = in[at++];

        if (o->line > o->skip) {
            *out = step(o, c);
        }
        if (c == o->newline) {
            o->line++;
        }
    }
    if (*out == OBJECTS_ONE) {
        o->end = o->line;
        o->depth = 0;
        o->in_string = false;
        /* Consume the rest of the line if it is empty, so that it counts as done. */
        while (at < len && in[at] != o->newline &&
               (is_blank(in[at]) || in[at] == ',')) {
            at++;
        }
        if (at < len && in[at] == o->newline) {
            at++;
            o->line++;
        }
    }
    return at;
}

enum objects_found objects_end(struct objects *o)
{
    if (o->in_text) {
        return OBJECTS_TEXT;
    }
    if (o->depth > 0) {
        return OBJECTS_ONE;
    }
    if (o->list == OBJECTS_LINES) {
        return OBJECTS_NONE;
    }
    o->begin = o->listing;
    if (o->frame_len == 0) {
        o->resume = o->line;
    }
    return OBJECTS_UNCLOSED;
}

uint64_t objects_lines(const struct objects *o)
{
    if (o->depth > 0 || o->in_text || o->frame_len > 0 || o->line == o->end) {
        return o->resume - 1;
    }
    return o->line - 1;
}
