/* server/uv/uv_partition.c - polls the file of --partition-file. */
#include "server/uv/uv_partition.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "server/config/partition_file.h"
#include "server/uv/uv_env.h"

/* Returns NULL, or why the file is unusable. */
static const char *file_read(const struct uv_partition *p, struct node_partition *out)
{
    uint8_t bytes[PARTITION_FILE_BYTES_MAX + 1];
    const char *why = NULL;
    ssize_t len;
    int fd;

    if (access(p->path, F_OK) != 0 && errno == ENOENT) {
        return NULL; /* Unlike open(), this needs no free descriptor. */
    }
    fd = open(p->path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) {
        return strerror(errno);
    }
    len = read(fd, bytes, sizeof bytes);
    if (len < 0) {
        why = strerror(errno);
    } else if (!partition_file_parse(kv_bytes(bytes, (size_t)len), p->self, out)) {
        why = "expected up to 32 KiB of lines such as: 1 2 | 3 4 5";
    }
    (void)close(fd);
    return why;
}

void uv_partition_poll(struct uv_env *e)
{
    struct uv_partition *p = &e->partition;
    struct node_partition now = {0};
    const char *why;

    if (p->path == NULL || p->path[0] == '\0' || e->node == NULL || e->halted) {
        return;
    }
    why = file_read(p, &now);
    if (why != NULL && !p->is_rejected) {
        uv_env_log(e, LOG_WARN,
                   "partition_file=rejected why=\"%s\" next=\"correct or delete %s\"",
                   why, p->path);
    }
    p->is_rejected = why != NULL;
    if (why != NULL || memcmp(&now, &p->applied, sizeof now) == 0) {
        return;
    }
    p->applied = now;
    uv_env_log(e, now.count > 0 ? LOG_WARN : LOG_INFO,
               "test_partition=%s node=%u cut_links=%u file=\"%s\"",
               now.count > 0 ? "on" : "off", p->self, now.count, p->path);
    node_partition_set(e->node, &now);
}
