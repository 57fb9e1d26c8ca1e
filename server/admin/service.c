/* server/admin/service.c - sends notification datagrams to systemd. */
#include "server/admin/service.h"

#include <errno.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

bool service_open(struct service *s, const char *name)
{
    size_t len = name == NULL ? 0 : strlen(name);

    *s = (struct service){.address.sun_family = AF_UNIX};
    if (len == 0) {
        return true;
    }
    if ((name[0] != '/' && name[0] != '@') || len >= sizeof s->address.sun_path) {
        errno = EINVAL;
        return false;
    }
    memcpy(s->address.sun_path, name, len);
    if (name[0] == '@') { /* An abstract socket; see unix(7). */
        s->address.sun_path[0] = '\0';
    }
    s->address_len = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len);
    s->fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    s->is_open = s->fd >= 0;
    return s->is_open;
}

void service_close(struct service *s)
{
    if (s->is_open) {
        (void)close(s->fd);
    }
    s->is_open = false;
}

static bool notify(const struct service *s, const char *text)
{
    if (!s->is_open) {
        return false;
    }
    return sendto(s->fd, text, strlen(text), MSG_NOSIGNAL,
                  (const struct sockaddr *)&s->address, s->address_len) >= 0;
}

void service_ready(struct service *s, const char *status)
{
    char line[SERVICE_STATUS_BYTES] = "";
    char text[SERVICE_STATUS_BYTES + 32];

    /* The status may quote a peer. systemd would read text after a newline as a
     * command. */
    for (size_t i = 0; status[i] != '\0' && i < sizeof line - 1; i++) {
        line[i] = status[i] >= ' ' && status[i] <= '~' ? status[i] : '?';
    }
    snprintf(text, sizeof text, "%sSTATUS=%s\n", s->sent[0] == '\0' ? "READY=1\n" : "",
             line);
    if (strcmp(line, s->sent) == 0) {
        return;
    }
    if (notify(s, text)) {
        memcpy(s->sent, line, sizeof line);
    }
}

void service_stopping(struct service *s)
{
    (void)notify(s, "STOPPING=1\nSTATUS=stopping\n");
}

bool service_is_journal(const char *stream, int fd)
{
    char own[48];
    struct stat st;

    if (stream == NULL || fstat(fd, &st) != 0) {
        return false;
    }
    snprintf(own, sizeof own, "%llu:%llu", (unsigned long long)st.st_dev,
             (unsigned long long)st.st_ino);
    return strcmp(own, stream) == 0;
}
