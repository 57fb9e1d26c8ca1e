/* server/config/config_file.c - the same settings from an INI file.
 *
 * Read here and not by a library: people indent, quote and comment, and a value that is
 * taken for another one moves a node's data.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/util/parse.h"
#include "common/util/suggest.h"
#include "server/config/config_keys.h"

enum {
    FILE_BYTES_MAX = 64 * 1024,
};

struct ini {
    struct config *config;
    unsigned line;
    unsigned seen[CONFIG_KEYS_COUNT]; /* In which line each key was set; 0: in none. */
    char *error;
    size_t error_bytes;
};

/* Adds to the list of nodes what another line says. */
static int cluster_append(struct ini *f, const char *id, const char *value)
{
    struct kv_bytes bare = parse_bare(kv_bytes_str(value));
    size_t len = strlen(f->config->cluster);
    int more = snprintf(f->config->cluster + len, CONFIG_CLUSTER_BYTES - len,
                        "%s%s%s%.*s", len > 0 ? "," : "", id == NULL ? "" : id,
                        id == NULL ? "" : "=", (int)bare.len, (const char *)bare.data);

    if (more < 0 || (size_t)more >= CONFIG_CLUSTER_BYTES - len) {
        return config_fail(f->error, f->error_bytes,
                           "initial-cluster: more than %d characters",
                           CONFIG_CLUSTER_BYTES - 1);
    }
    return 0;
}

/* Where a comment begins that stands behind a value: a ; or # with a blank before it.
 * NULL: there is none. */
static char *comment_find(char *value)
{
    char quote = '\0';

    for (char *p = value; *p != '\0'; p++) {
        bool is_first = p == value || p[-1] == ' ' || p[-1] == '\t';

        if (quote != '\0') {
            quote = *p == quote ? '\0' : quote;
        } else if (is_first && (*p == '"' || *p == '\'') && strchr(p + 1, *p) != NULL) {
            quote = *p;
        } else if (is_first && (*p == ';' || *p == '#')) {
            return p;
        }
    }
    return NULL;
}

/* Takes the comment off a value. If a folder exists that has the # in its name, that
 * folder is meant. A # that may belong to the name of a new folder is an error. */
static int comment_take(struct ini *f, const struct config_key *key, char *value)
{
    char *comment = comment_find(value);
    bool is_path = key->type == CONFIG_PATH;

    if (is_path && access(value, F_OK) == 0) {
        return 0;
    }
    if (is_path && comment != NULL && *comment == '#' &&
        strchr("# \t", comment[1]) == NULL) {
        return config_fail(f->error, f->error_bytes,
                           "%s: is \"%.80s\" a comment? Put a blank behind the #; or "
                           "quotes around the path, if it belongs to it",
                           key->name, comment);
    }
    if (comment != NULL) {
        *comment = '\0';
    }
    if (is_path && !parse_is_utf8(kv_bytes_str(value))) {
        return config_fail(
            f->error, f->error_bytes,
            "%s: has letters of an old code page; save the file as UTF-8", key->name);
    }
    return 0;
}

/* One "name = value". A number as the name is a node, in whatever section. */
static int ini_set(struct ini *f, const char *name, char *value)
{
    const struct config_key *key = config_key_find(name);
    size_t i;
    int rc;

    if (strspn(name, "0123456789") == strlen(name)) {
        key = &config_keys[CONFIG_KEY_CLUSTER];
    }
    if (key == NULL) {
        return config_key_unknown("", name, f->error, f->error_bytes);
    }
    i = (size_t)(key - config_keys);
    rc = comment_take(f, key, value);
    if (rc != 0) {
        return rc;
    }
    if (i == CONFIG_KEY_CLUSTER) {
        return cluster_append(f, key == config_key_find(name) ? NULL : name, value);
    }
    if (f->seen[i] != 0) {
        return config_fail(f->error, f->error_bytes,
                           "%s: is set twice, first in line %u; delete one", key->name,
                           f->seen[i]);
    }
    f->seen[i] = f->line;
    return config_key_set(f->config, key, value, f->error, f->error_bytes);
}

static int ini_section(struct ini *f, char *text)
{
    char *end = strchr(text, ']');

    if (end != NULL) {
        *end = '\0';
    }
    if (end == NULL || !suggest_one_of(text, " kvd initial-cluster initial_cluster ")) {
        return config_fail(f->error, f->error_bytes,
                           "[%.40s]: no such section; use [kvd] or [initial-cluster]",
                           text);
    }
    return 0;
}

/* Copies a view to `out` and ends it there with a NUL. Returns out. */
static char *text_copy(struct kv_bytes text, char *out)
{
    memcpy(out, text.data, text.len);
    out[text.len] = '\0';
    return out;
}

/* One line without blanks around it; `room` has as many bytes as it, and two more. */
static int ini_line(struct ini *f, struct kv_bytes line, char *room)
{
    size_t mark = 0;
    char *name;

    if (line.len == 0 || line.data[0] == '#' || line.data[0] == ';') {
        return 0;
    }
    if (line.data[0] == '[') {
        return ini_section(
            f, text_copy(parse_trim(kv_bytes(line.data + 1, line.len - 1)), room));
    }
    while (mark < line.len && line.data[mark] != '=' && line.data[mark] != ':') {
        mark++;
    }
    if (mark == line.len || mark == 0 || line.data[0] == '{' || line.data[0] == '<') {
        return config_fail(
            f->error, f->error_bytes,
            "\"%.*s\" is not \"key = value\"; write for example: id = 1, "
            "or # in front of a comment",
            (int)KV_MIN(line.len, (size_t)60), (const char *)line.data);
    }
    name = text_copy(parse_bare(kv_bytes(line.data, mark)), room);
    return ini_set(
        f, name,
        text_copy(parse_trim(kv_bytes(line.data + mark + 1, line.len - mark - 1)),
                  room + strlen(name) + 1));
}

int config_ini_parse(const char *text, size_t len, const char *name, struct config *c,
                     char *error, size_t error_bytes)
{
    char cause[CONFIG_ERROR_BYTES] = "";
    struct ini f = {.config = c, .error = cause, .error_bytes = sizeof cause};
    struct buf lines;
    char *room = kv_mem_zalloc(2 * len + 2);
    int rc = 0;

    buf_init(&lines, 2 * len + 1);
    if (!parse_decode(kv_bytes(text, len), &lines)) {
        rc = config_fail(cause, sizeof cause, "is not a text file");
    } else if (lines.error != 0 || room == NULL) {
        rc = config_fail(cause, sizeof cause, "cannot be read: out of memory");
    }
    c->cluster[0] = '\0';
    for (size_t i = 0; rc == 0 && i < lines.len;) {
        const uint8_t *line = lines.data + i;
        const uint8_t *end = memchr(line, '\n', lines.len - i);
        size_t line_len = end == NULL ? lines.len - i : (size_t)(end - line);

        f.line++;
        rc = ini_line(&f, parse_trim(kv_bytes(line, line_len)), room);
        i += line_len + 1;
    }
    buf_close(&lines);
    kv_mem_free(room);
    return rc == 0 ? 0
                   : config_fail(error, error_bytes, "%.200s:%u: %s", name,
                                 KV_MAX(f.line, 1u), cause);
}

int config_file_read(struct config *c, char *error, size_t error_bytes)
{
    FILE *file = fopen(c->file, "re");
    char *text;
    size_t len;
    int rc;

    if (file == NULL) {
        return config_fail(
            error, error_bytes,
            "--config %.200s: cannot be opened: %s; give the path of an INI file "
            "that you may read",
            c->file, strerror(errno));
    }
    text = kv_mem_zalloc(FILE_BYTES_MAX + 1);
    if (text == NULL) {
        fclose(file);
        return config_fail(error, error_bytes, "--config %.200s: out of memory",
                           c->file);
    }
    len = fread(text, 1, FILE_BYTES_MAX + 1, file);
    if (ferror(file) != 0) {
        rc = config_fail(error, error_bytes, "--config %.200s: cannot be read: %s",
                         c->file, strerror(errno));
    } else if (len > FILE_BYTES_MAX) {
        rc = config_fail(error, error_bytes, "--config %.200s: is larger than 64 KiB",
                         c->file);
    } else {
        rc = config_ini_parse(text, len, c->file, c, error, error_bytes);
    }
    kv_mem_free(text);
    fclose(file);
    return rc;
}
