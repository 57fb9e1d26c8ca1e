/* storage/suspicion_confirm.c - decides what a start checks. */
#include "storage/suspicion.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    ALL_FILES = VERIFY_LOG | VERIFY_STATE | VERIFY_JOURNAL,
};

static bool is_large(int dir_fd, const char *name)
{
    struct stat st;

    return fstatat(dir_fd, name, &st, 0) == 0 &&
           (uint64_t)st.st_size > VERIFY_BYTES_MAX;
}

/* With a stale freelist, a commit overwrites pages in use, and reads miss rows. */
static bool is_state_check_due(int dir_fd)
{
    return !is_large(dir_fd, "state/data.mdb") || !store_verify_state_freelist(dir_fd);
}

static unsigned parts_recorded(const char *dir)
{
    unsigned parts = 0;

    if (suspicion_is_recorded(dir, SUSPICION_LOG)) {
        parts |= VERIFY_LOG;
    }
    if (suspicion_is_recorded(dir, SUSPICION_STATE)) {
        parts |= VERIFY_STATE;
    }
    return parts;
}

static unsigned parts_suspected(const char *dir, int dir_fd, bool has_open_failed)
{
    unsigned parts = parts_recorded(dir);

    if (!store_verify_has_store(dir_fd)) {
        return parts;
    }
    if (has_open_failed) {
        return ALL_FILES;
    }
    if ((parts & VERIFY_STATE) == 0 && is_state_check_due(dir_fd) &&
        store_verify_state_fails(dir_fd)) {
        parts |= VERIFY_STATE;
    }
    return parts;
}

bool suspicion_confirm(const char *dir, uint32_t groups_max, bool has_open_failed,
                       struct verify_report *out)
{
    int dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    unsigned parts = 0;

    if (dir_fd < 0) {
        return false;
    }
    if (flock(dir_fd, LOCK_EX | LOCK_NB) == 0) {
        parts = parts_suspected(dir, dir_fd, has_open_failed);
    }
    if (parts != 0) {
        store_verify(dir, groups_max, parts, out);
    }
    if ((parts & VERIFY_LOG) != 0 && out->log.result == VERIFY_SOUND) {
        suspicion_clear(dir, SUSPICION_LOG);
    }
    if ((parts & VERIFY_STATE) != 0 && out->state.result == VERIFY_SOUND) {
        suspicion_clear(dir, SUSPICION_STATE);
    }
    (void)close(dir_fd);
    return parts != 0;
}

void suspicion_predict(const char *dir, uint32_t groups_max, struct verify_report *out)
{
    int dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    unsigned parts = parts_recorded(dir);

    *out = (struct verify_report){0};
    if (dir_fd < 0) {
        return;
    }
    if (store_verify_has_store(dir_fd)) {
        if (!is_large(dir_fd, "log/data.mdb")) {
            parts |= VERIFY_LOG | VERIFY_JOURNAL;
        }
        if (is_state_check_due(dir_fd)) {
            parts |= VERIFY_STATE;
        }
        store_verify(dir, groups_max, parts, out);
    }
    /* The log decides whether that state can be rebuilt. */
    if (out->state.result == VERIFY_DAMAGED && parts != ALL_FILES) {
        store_verify(dir, groups_max, ALL_FILES, out);
    }
    (void)close(dir_fd);
}
