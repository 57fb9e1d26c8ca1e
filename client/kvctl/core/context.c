/* client/kvctl/core/context.c - contexts and their files. */
#include "client/kvctl/core/context.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/out.h"
#include "common/tls/make.h"
#include "common/tls/secret.h"
#include "common/util/parse.h"

enum {
    FILE_BYTES_MAX = 64 * 1024,
    NAME_BYTES_MAX = 200,
};

/* ---- files ---- */

bool file_exists(struct ctl *ctl, const char *dir, const char *name)
{
    return access(ctl_text(ctl, "%s/%s", dir, name), F_OK) == 0;
}

/* Reads the whole file. Returns its length, or -1 with errno set. */
static ssize_t file_bytes(const char *path, uint8_t out[FILE_BYTES_MAX])
{
    size_t len = 0;
    ssize_t got = 1;
    int fd, cause;

    if (strcmp(path, "-") == 0) {
        fd = dup(STDIN_FILENO);
    } else {
        fd = open(path, O_RDONLY | O_CLOEXEC);
    }
    if (fd < 0) {
        return -1;
    }
    while (got > 0 && len < FILE_BYTES_MAX) {
        got = read(fd, out + len, FILE_BYTES_MAX - len);
        if (got > 0) {
            len += (size_t)got;
        }
    }
    cause = got > 0 ? EFBIG : errno;
    (void)close(fd);
    errno = cause;
    return got == 0 ? (ssize_t)len : -1;
}

char *file_text(struct ctl *ctl, const char *path, const char **out_cause)
{
    uint8_t bytes[FILE_BYTES_MAX];
    ssize_t len = file_bytes(path, bytes);
    char *out = NULL;
    struct buf text;

    if (len < 0) {
        *out_cause = strerror(errno);
        return NULL;
    }
    buf_init(&text, sizeof bytes);
    if (!parse_decode(kv_bytes(bytes, (size_t)len), &text)) {
        *out_cause = parse_text_fault(kv_bytes(bytes, (size_t)len));
        return NULL;
    }
    while (text.len > 0 && text.data[text.len - 1] == '\n') {
        text.len--;
    }
    if (text.error == 0) {
        out = arena_zalloc(&ctl->arena, text.len + 1);
    }
    if (out == NULL) {
        *out_cause = "out of memory";
    } else if (text.len > 0) {
        memcpy(out, text.data, text.len);
    }
    buf_close(&text);
    return out;
}

static int bytes_write(const char *dir, const char *name, struct kv_bytes bytes)
{
    bool is_secret = strcmp(name, "secret") == 0 || strcmp(name, "tls.key") == 0;
    char why[TLS_WHY_BYTES];

    if (tls_make_file(dir, name, bytes, is_secret, why) != 0) {
        return ctl_fail(CTL_DATA, "%s", why);
    }
    return CTL_OK;
}

int file_put(struct ctl *ctl, const char *dir, const char *name, const char *line)
{
    size_t len = strlen(line);
    char *text = arena_alloc(&ctl->arena, len + 1);
    int status;

    if (text == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    memcpy(text, line, len + 1);
    text[len] = '\n';
    status = bytes_write(dir, name, kv_bytes(text, len + 1));
    secret_wipe(text, len);
    return status;
}

int file_copy(struct ctl *ctl, const char *from, const char *to, const char *name)
{
    uint8_t bytes[FILE_BYTES_MAX];
    ssize_t len = file_bytes(ctl_text(ctl, "%s/%s", from, name), bytes);
    int status;

    if (len < 0) {
        status =
            ctl_fail(CTL_DATA, "cannot read %s/%s: %s", from, name, strerror(errno));
    } else {
        status = bytes_write(to, name, kv_bytes(bytes, (size_t)len));
    }
    secret_wipe(bytes, sizeof bytes);
    return status;
}

static int by_name(const void *a, const void *b)
{
    return strverscmp(*(const char *const *)a, *(const char *const *)b);
}

const char *const *file_names(struct ctl *ctl, const char *dir)
{
    static const char *const none[] = {NULL};
    DIR *directory;
    const struct dirent *e;
    const char **names;
    size_t capacity = 0, count = 0;

    if (dir == NULL) {
        return none;
    }
    directory = opendir(dir);
    if (directory == NULL) {
        return none;
    }
    while (readdir(directory) != NULL) {
        capacity++;
    }
    rewinddir(directory);
    names = arena_zalloc(&ctl->arena, (capacity + 1) * sizeof *names);
    while (names != NULL && count < capacity && (e = readdir(directory)) != NULL) {
        if (e->d_name[0] != '.') {
            names[count++] = ctl_text(ctl, "%s", e->d_name);
        }
    }
    (void)closedir(directory);
    if (names == NULL) {
        return none;
    }
    qsort(names, count, sizeof *names, by_name);
    return names;
}

const char *file_path(struct ctl *ctl, const char *typed)
{
    char path[PATH_MAX];

    if (access(typed, F_OK) == 0) {
        return typed;
    }
    if (!parse_home(typed, getenv("HOME"), path, sizeof path)) {
        return typed;
    }
    return ctl_text(ctl, "%s", path);
}

/* ---- contexts ---- */

/* Returns why the bytes are not UTF-8 text, or NULL. */
static const char *encoding_fault(struct kv_bytes file)
{
    const char *fault = parse_text_fault(file);

    if (fault == NULL && !parse_is_utf8(file)) {
        return "it is not valid UTF-8; save it as UTF-8 text";
    }
    return fault;
}

char *context_file_text(struct ctl *ctl, const char *path, const char **out_cause)
{
    uint8_t bytes[FILE_BYTES_MAX];
    ssize_t len = file_bytes(path, bytes);
    int error = len < 0 ? errno : EILSEQ;
    struct kv_bytes file = kv_bytes(bytes, len < 0 ? 0 : (size_t)len);
    const char *cause = len < 0 ? strerror(error) : encoding_fault(file);
    char *text = NULL;

    if (cause == NULL) {
        file = parse_trim(file); /* A byte order mark counts as white space. */
        text = arena_zalloc(&ctl->arena, file.len + 1);
        error = ENOMEM;
        cause = "out of memory";
    }
    if (text != NULL) {
        memcpy(text, file.data, file.len);
    } else if (out_cause != NULL) {
        *out_cause = cause;
    }
    secret_wipe(bytes, sizeof bytes);
    errno = error;
    return text;
}

/* libkv explains a file that cannot be read, and how to convert one in DER format. */
static int certificate_check(const char *path)
{
    enum {
        DER_SEQUENCE = 0x30
    };
    uint8_t bytes[FILE_BYTES_MAX];
    const char *cause = NULL;
    struct stat st;
    ssize_t len;

    if (stat(path, &st) != 0 || !S_ISREG(st.st_mode)) { /* A pipe would block. */
        return CTL_OK;
    }
    len = file_bytes(path, bytes);
    if (len > 0 && bytes[0] != DER_SEQUENCE) {
        cause = encoding_fault(kv_bytes(bytes, (size_t)len));
    }
    secret_wipe(bytes, sizeof bytes);
    if (cause != NULL) {
        return ctl_fail(CTL_USAGE, "cannot read %s: %s", path, cause);
    }
    return CTL_OK;
}

int context_certificates_check(struct ctl *ctl)
{
    static const char *const names[] = {"ca.crt", "tls.crt", "tls.key"};
    const char *dir = ctl->tls_dir;
    bool has_own_ca = false;
    int status = CTL_OK;

    if (dir != NULL) {
        has_own_ca = file_exists(ctl, dir, "ca.crt");
    }
    if (!has_own_ca && ctl->url.ca_file[0] != '\0') {
        status = certificate_check(ctl->url.ca_file);
    }
    if (dir == NULL) {
        return status;
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(names) && status == CTL_OK; i++) {
        status = certificate_check(ctl_text(ctl, "%s/%s", dir, names[i]));
    }
    return status;
}

const char *context_home(struct ctl *ctl)
{
    const char *config = getenv("XDG_CONFIG_HOME");
    const char *home = getenv("HOME");

    if (config != NULL && config[0] == '/') {
        return ctl_text(ctl, "%s/kvctl", config);
    }
    if (home != NULL && home[0] != '\0') {
        return ctl_text(ctl, "%s/.config/kvctl", home);
    }
    return NULL;
}

static int no_home_fail(void)
{
    return ctl_fail(
        CTL_DATA,
        "cannot locate the directory for contexts; set HOME or XDG_CONFIG_HOME");
}

int context_dir(struct ctl *ctl, const char *name, const char **out)
{
    const char *home = context_home(ctl);

    if (strchr(name, '/') != NULL) {
        *out = file_path(ctl, name);
        return CTL_OK;
    }
    if (name[0] == '\0' || name[0] == '.' || strlen(name) > NAME_BYTES_MAX ||
        strchr(name, '\n') != NULL || strcmp(name, CONTEXT_NONE) == 0) {
        return ctl_fail(CTL_USAGE,
                        "\"%s\" is not a valid context name; see: kvctl context", name);
    }
    *out = ctl_text(ctl, "%s/%s", home != NULL ? home : "", name);
    if (home == NULL) {
        return no_home_fail();
    }
    return CTL_OK;
}

int context_current_check(struct ctl *ctl)
{
    const char *home = context_home(ctl);
    const char *path, *cause = NULL;
    struct stat file;

    if (home == NULL) {
        return CTL_OK;
    }
    path = ctl_text(ctl, "%s/.current", home);
    /* A service may inherit a HOME that it cannot search. It has no contexts then. */
    if (access(home, F_OK) != 0) {
        return CTL_OK;
    }
    if (lstat(path, &file) != 0 && errno == ENOENT) {
        return CTL_OK;
    }
    if (context_file_text(ctl, path, &cause) != NULL) {
        return CTL_OK;
    }
    return ctl_fail(CTL_DATA,
                    "cannot read the current context from %s: %s. To choose one: kvctl "
                    "context NAME",
                    path, cause);
}

const char *context_current(struct ctl *ctl)
{
    const char *home = context_home(ctl);
    const char *name;

    if (home == NULL) {
        return NULL;
    }
    name = context_file_text(ctl, ctl_text(ctl, "%s/.current", home), NULL);
    if (name == NULL || name[0] == '\0' || strcmp(name, CONTEXT_NONE) == 0) {
        return NULL;
    }
    return name;
}

int context_home_make(struct ctl *ctl)
{
    const char *home = context_home(ctl);

    if (home == NULL) {
        return no_home_fail();
    }
    for (size_t len = 1; len <= strlen(home); len++) {
        const char *part;

        if (home[len] != '/' && home[len] != '\0') {
            continue;
        }
        part = ctl_text(ctl, "%.*s", (int)len, home);
        if (access(part, F_OK) == 0) {
            continue;
        }
        if (mkdir(part, 0700) != 0 && errno != EEXIST) {
            return ctl_fail(
                CTL_DATA,
                "cannot create the directory %s: %s; set XDG_CONFIG_HOME to store "
                "contexts elsewhere",
                part, strerror(errno));
        }
    }
    return CTL_OK;
}

int context_use(struct ctl *ctl, const char *name)
{
    char path[PATH_MAX];
    int status = context_home_make(ctl);

    if (strchr(name, '/') != NULL && realpath(file_path(ctl, name), path) != NULL) {
        name = path;
    }
    if (status != CTL_OK) {
        return status;
    }
    return file_put(ctl, context_home(ctl), ".current", name);
}

void context_warn(void)
{
    const char *first = ctl_endpoints_first();

    if (first != NULL) {
        ctl_say("%s takes precedence over the current context", first);
    }
}

const char *context_free_name(struct ctl *ctl, const char *wanted)
{
    const char *home = context_home(ctl);
    const char *name = wanted;

    for (uint32_t n = 2; strcmp(name, CONTEXT_NONE) == 0 ||
                         (home != NULL && file_exists(ctl, home, name));
         n++) {
        name = ctl_text(ctl, "%s-%u", wanted, n);
    }
    return name;
}
