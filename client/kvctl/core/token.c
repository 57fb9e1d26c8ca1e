/* client/kvctl/core/token.c - session tokens from run to run: a file with one line of
 * hex. */
#include "client/kvctl/core/token.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>

#include "client/kvctl/core/out.h"
#include "common/util/encoding.h"
#include "common/util/parse.h"

enum {
    TEXT_BYTES_MAX = 32 * 1024, /* Longer than any. */
};

/* Gives the client what the open file says; an empty one says nothing. CTL_OK, or
 * CTL_DATA after a message. */
static int token_take(struct ctl *ctl, int fd)
{
    const char *path = ctl->values[CTL_OPT_TOKEN];
    char *text = arena_alloc(&ctl->arena, TEXT_BYTES_MAX);
    uint8_t *bytes = arena_alloc(&ctl->arena, TEXT_BYTES_MAX / 2 + 1);
    struct kv_bytes line;
    const char *fault;
    size_t len = 0;
    ssize_t count;

    if (text == NULL || bytes == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    do {
        count = read(fd, text + len, TEXT_BYTES_MAX - len);
        len += count > 0 ? (size_t)count : 0;
    } while (count > 0 || (count < 0 && errno == EINTR));
    if (count < 0) {
        return ctl_fail(CTL_DATA, "cannot read the session token from %s: %s", path,
                        strerror(errno));
    }
    if (len == 0) {
        return CTL_OK;
    }
    fault = parse_text_fault(kv_bytes(text, len));
    if (fault != NULL) {
        return ctl_fail(CTL_DATA, "cannot read the session token from %s: %s", path,
                        fault);
    }
    line = parse_bare(kv_bytes(text, len));
    len = ctl_hex_read(kv_mem(line.data, line.len), bytes);
    if (len == 0 || kv_token_add(ctl->client, kv_mem(bytes, len)) != 0) {
        return ctl_fail(
            CTL_DATA,
            "%s does not contain a session token of this cluster; use the correct "
            "file, or delete it to start with an empty token",
            path);
    }
    return CTL_OK;
}

int ctl_token_load(struct ctl *ctl)
{
    const char *path = ctl->values[CTL_OPT_TOKEN];
    int status;
    int fd;

    if (!ctl_has(ctl, CTL_OPT_TOKEN)) {
        return CTL_OK;
    }
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0 && errno == ENOENT) {
        return CTL_OK; /* It begins with this run. */
    }
    if (fd < 0) {
        return ctl_fail(CTL_DATA, "cannot read the session token from %s: %s", path,
                        strerror(errno));
    }
    (void)flock(fd, LOCK_SH); /* If files have no locks here it goes without. */
    status = token_take(ctl, fd);
    (void)close(fd);
    return status;
}

/* Writes the line over what was there. False: errno says why. */
static bool line_write(int fd, const char *line, size_t len)
{
    size_t done = 0;

    while (done < len) {
        ssize_t count = pwrite(fd, line + done, len - done, (off_t)done);

        if (count < 0 && errno != EINTR) {
            return false;
        }
        done += count > 0 ? (size_t)count : 0;
    }
    return ftruncate(fd, (off_t)len) == 0;
}

/* Other runs may have written the file since this one read it: what they saw stays. */
static int token_merge_into(struct ctl *ctl, int fd)
{
    int status = token_take(ctl, fd);
    struct kv_view token = kv_token(ctl->client);
    char *line = arena_alloc(&ctl->arena, 2 * token.len + 1);

    if (status != CTL_OK) {
        return status;
    }
    if (line == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    *encoding_hex(kv_bytes(token.data, token.len), line) = '\n';
    if (ctl_has(ctl, CTL_OPT_EXPLAIN)) {
        fprintf(stderr, "token=%s bytes=%zu\n", ctl->values[CTL_OPT_TOKEN], token.len);
    }
    return line_write(fd, line, 2 * token.len + 1)
               ? CTL_OK
               : ctl_fail(CTL_DATA, "cannot write the session token to %s: %s",
                          ctl->values[CTL_OPT_TOKEN], strerror(errno));
}

int ctl_token_save(struct ctl *ctl)
{
    const char *path = ctl->values[CTL_OPT_TOKEN];
    int status;
    int fd;

    if (!ctl_has(ctl, CTL_OPT_TOKEN) || kv_token(ctl->client).len == 0) {
        return CTL_OK;
    }
    fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0666);
    if (fd < 0) {
        return ctl_fail(CTL_DATA, "cannot write the session token to %s: %s", path,
                        strerror(errno));
    }
    (void)flock(fd, LOCK_EX);
    status = token_merge_into(ctl, fd);
    if (close(fd) != 0 && status == CTL_OK) {
        status = ctl_fail(CTL_DATA, "cannot write the session token to %s: %s", path,
                          strerror(errno));
    }
    return status;
}
