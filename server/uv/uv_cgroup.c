/* server/uv/uv_cgroup.c - reads the files of cgroups(7) and proc(5). */
#include "server/uv/uv_cgroup.h"

#include <ctype.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/check.h"

#define UNLIMITED UINT64_MAX

enum {
    LINE_BYTES = 3 * PATH_MAX, /* A line of mountinfo has two paths. */
};

/* The fields of a line of /proc/self/mountinfo. */
struct mount {
    char *top;   /* The cgroup that is mounted, */
    char *point; /* and where. */
    char *type, *options;
};

/* ---- files ---- */

static FILE *file_open(const char *dir, const char *name)
{
    char path[PATH_MAX];
    int len = snprintf(path, sizeof path, "%s/%s", dir, name);

    if (len >= (int)sizeof path) {
        return NULL;
    }
    return fopen(path, "re");
}

/* Reads a line without its newline, and drops what does not fit. */
static bool line_read(FILE *file, char line[LINE_BYTES])
{
    size_t len = 0;
    int c;

    while ((c = getc(file)) != EOF && c != '\n') {
        if (len < LINE_BYTES - 1) {
            line[len++] = (char)c;
        }
    }
    line[len] = '\0';
    return c != EOF || len > 0;
}

/* Returns the number after `label` at the start of a line. "max" and a missing file are
 * UNLIMITED. */
static uint64_t number_read(const char *dir, const char *name, const char *label)
{
    FILE *file = file_open(dir, name);
    uint64_t number = UNLIMITED;
    char line[LINE_BYTES];

    if (file == NULL) {
        return UNLIMITED;
    }
    while (line_read(file, line)) {
        if (strncmp(line, label, strlen(label)) == 0) {
            const char *digits = line + strlen(label);

            digits += strspn(digits, " ");
            if (isdigit((uint8_t)*digits)) {
                number = strtoull(digits, NULL, 10);
            }
            break;
        }
    }
    (void)fclose(file);
    return number;
}

static uint64_t lower(uint64_t a, uint64_t b)
{
    return KV_MIN(a, b);
}

/* ---- mounts ---- */

/* Consumes a list that is separated by commas. */
static bool list_take_memory(char *list)
{
    while (list != NULL) {
        if (strcmp(strsep(&list, ","), "memory") == 0) {
            return true;
        }
    }
    return false;
}

/* mountinfo writes spaces and backslashes as three octal digits, such as \040. */
static void path_unescape(char *path)
{
    const char *in = path;

    while (*in != '\0') {
        if (in[0] == '\\' && strspn(in + 1, "01234567") >= 3) {
            *path++ = (char)((in[1] - '0') * 64 + (in[2] - '0') * 8 + (in[3] - '0'));
            in += 4;
        } else {
            *path++ = *in++;
        }
    }
    *path = '\0';
}

/* Splits "ID PARENT DEVICE TOP POINT FLAGS... - TYPE SOURCE OPTIONS" in place. */
static bool mount_parse(char *line, struct mount *out)
{
    char *tail = strstr(line, " - ");
    struct mount m;

    if (tail == NULL) {
        return false;
    }
    *tail = '\0';
    tail += strlen(" - ");
    for (int i = 0; i < 3; i++) {
        (void)strsep(&line, " ");
    }
    m.top = strsep(&line, " ");
    m.point = strsep(&line, " ");
    m.type = strsep(&tail, " ");
    (void)strsep(&tail, " ");
    m.options = tail;
    if (m.point == NULL || m.options == NULL) {
        return false;
    }
    path_unescape(m.top);
    path_unescape(m.point);
    *out = m;
    return true;
}

/* ---- limits ---- */

/* The files of v1 and v2 have different names, so all are tried. */
static uint64_t cgroup_limit(const char *dir)
{
    uint64_t limit = number_read(dir, "memory.max", "");

    /* Above memory.high the kernel throttles the process, and peers time out. */
    limit = lower(limit, number_read(dir, "memory.high", ""));
    limit = lower(limit, number_read(dir, "memory.limit_in_bytes", ""));
    /* This line of v1 also covers the ancestors that a container cannot see. */
    return lower(limit, number_read(dir, "memory.stat", "hierarchical_memory_limit "));
}

/* Returns the lowest limit from `cgroup` up to the top of the mount. */
static uint64_t mount_limit(const char *root, const struct mount *m, const char *cgroup)
{
    size_t top_len = strcmp(m->top, "/") == 0 ? 0 : strlen(m->top);
    size_t point_len = strlen(root) + strlen(m->point);
    uint64_t limit = UNLIMITED;
    char dir[PATH_MAX];
    const char *below;

    if (strncmp(cgroup, m->top, top_len) != 0) {
        return UNLIMITED;
    }
    below = cgroup + top_len;
    /* A path that starts with "/.." is outside of the cgroup namespace. */
    if ((below[0] != '/' && below[0] != '\0') || strcmp(below, "/..") == 0 ||
        strncmp(below, "/../", 4) == 0) {
        return UNLIMITED;
    }
    if (snprintf(dir, sizeof dir, "%s%s%s", root, m->point, below) >= (int)sizeof dir) {
        return UNLIMITED;
    }
    for (char *end = dir + strlen(dir); end != NULL;
         end = strrchr(dir + point_len, '/')) {
        *end = '\0';
        limit = lower(limit, cgroup_limit(dir));
    }
    return limit;
}

/* Returns the lowest limit of `cgroup` in any mount of its hierarchy. */
static uint64_t hierarchy_limit(const char *root, bool is_v2, const char *cgroup)
{
    FILE *file = file_open(root, "proc/self/mountinfo");
    uint64_t limit = UNLIMITED;
    char line[LINE_BYTES];
    struct mount m;

    if (file == NULL) {
        return UNLIMITED;
    }
    while (line_read(file, line)) {
        if (mount_parse(line, &m) &&
            strcmp(m.type, is_v2 ? "cgroup2" : "cgroup") == 0 &&
            (is_v2 || list_take_memory(m.options))) {
            limit = lower(limit, mount_limit(root, &m, cgroup));
        }
    }
    (void)fclose(file);
    return limit;
}

uint64_t uv_cgroup_memory_limit(const char *root)
{
    uint64_t total_kib = number_read(root, "proc/meminfo", "MemTotal:");
    uint64_t limit = total_kib > UNLIMITED / 1024 ? UNLIMITED : total_kib * 1024;
    FILE *file = file_open(root, "proc/self/cgroup");
    char line[LINE_BYTES];

    /* Each line is "ID:CONTROLLERS:PATH". That of v2 has no controllers. */
    while (file != NULL && line_read(file, line)) {
        char *path = line;
        char *controllers;
        bool is_v2;

        (void)strsep(&path, ":");
        controllers = strsep(&path, ":");
        is_v2 = path != NULL && controllers[0] == '\0';
        if (is_v2 || (path != NULL && list_take_memory(controllers))) {
            limit = lower(limit, hierarchy_limit(root, is_v2, path));
        }
    }
    if (file != NULL) {
        (void)fclose(file);
    }
    return limit == UNLIMITED ? 0 : limit;
}
