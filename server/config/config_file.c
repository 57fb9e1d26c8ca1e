/* server/config/config_file.c - reads the settings from an INI file. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/util/ini.h"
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

/* Takes the comment off a value. If a folder exists that has the # in its name, that
 * folder is meant. A # that may belong to the name of a new folder is an error. */
static int comment_take(struct ini *f, const struct config_key *key, char *value,
                        char *comment)
{
    bool is_path = key->type == CONFIG_PATH;

    if (is_path && access(value, F_OK) == 0) {
        return 0;
    }
    if (is_path && *comment == '#' && strchr("# \t", comment[1]) == NULL) {
        return config_fail(
            f->error, f->error_bytes,
            "%s: \"%.80s\" could be a comment or part of the path; put a space after "
            "the #, or quote the path",
            key->name, comment);
    }
    *comment = '\0';
    if (is_path && !parse_is_utf8(kv_bytes_str(value))) {
        return config_fail(f->error, f->error_bytes,
                           "%s: the path is not valid UTF-8; save the file as UTF-8",
                           key->name);
    }
    return 0;
}

/* One "name = value". A number as the name is a node, in whatever section. */
static int ini_set(struct ini *f, const char *name, char *value, size_t comment_at)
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
    rc = comment_take(f, key, value, value + comment_at);
    if (rc != 0) {
        return rc;
    }
    if (i == CONFIG_KEY_CLUSTER) {
        return cluster_append(f, key == config_key_find(name) ? NULL : name, value);
    }
    if (f->seen[i] != 0) {
        return config_fail(f->error, f->error_bytes,
                           "%s: already set on line %u; delete one of the two lines",
                           key->name, f->seen[i]);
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

/* `room` must be two bytes longer than the line. */
static int line_apply(struct ini *f, const struct ini_line *line, char *room)
{
    KV_ASSERT(room != NULL);
    if (line->kind == INI_SECTION) {
        return ini_section(f, text_copy(line->name, room));
    }
    if (line->kind == INI_SETTING) {
        return ini_set(f, text_copy(line->name, room),
                       text_copy(line->value, room + line->name.len + 1),
                       line->comment_at);
    }
    if (line->kind == INI_BLANK) {
        return 0;
    }
    return config_fail(
        f->error, f->error_bytes,
        "\"%.*s\" is not \"key = value\"; write for example id = 1, or begin a comment "
        "with #",
        (int)KV_MIN(line->text.len, (size_t)60), (const char *)line->text.data);
}

int config_ini_parse(const char *text, size_t len, const char *name, struct config *c,
                     char *error, size_t error_bytes)
{
    char cause[CONFIG_ERROR_BYTES] = "";
    struct ini f = {.config = c, .error = cause, .error_bytes = sizeof cause};
    struct buf lines;
    struct kv_bytes rest;
    struct ini_line line;
    char *room = kv_mem_zalloc(2 * len + 2);
    int rc = 0;

    buf_init(&lines, 2 * len + 1);
    if (!parse_decode(kv_bytes(text, len), &lines)) {
        rc = config_fail(cause, sizeof cause, "%s",
                         parse_text_fault(kv_bytes(text, len)));
    } else if (lines.error != 0 || room == NULL) {
        rc = config_fail(cause, sizeof cause, "cannot be read: out of memory");
    }
    c->cluster[0] = '\0';
    rest = kv_bytes(lines.data, lines.len);
    while (rc == 0 && ini_next(&rest, &line)) {
        f.line++;
        rc = line_apply(&f, &line, room);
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
            "--config %.200s: cannot be opened: %s; give the path of a readable INI "
            "file",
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
        rc = config_fail(error, error_bytes,
                         "--config %.200s: the file is larger than 64 KiB", c->file);
    } else {
        rc = config_ini_parse(text, len, c->file, c, error, error_bytes);
    }
    kv_mem_free(text);
    fclose(file);
    return rc;
}
