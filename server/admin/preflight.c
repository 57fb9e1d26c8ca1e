/* server/admin/preflight.c - probes the data directory and prints the result. */
#include "server/admin/preflight.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/io/monotonic.h"
#include "common/util/parse.h"
#include "common/util/suggest.h"
#include "rpc/feature_level.h"
#include "server/admin/verdict.h"

enum {
    SYNCS = 3,
    SYNC_SLOW_US = 50 * US_PER_MS,
    DISK_FULL_PERCENT = 80,
    LINE_BYTES = 128, /* For a line that contains only numbers and fixed text. */
    PATH_BYTES = CONFIG_PATH_BYTES + 32,
};

/* ---- probes ---- */

/* Tests the lock of storage/datadir.c without acquiring it. */
static bool is_locked(const char *dir)
{
    struct flock all = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    char path[PATH_BYTES];
    bool is_held;
    int fd;

    snprintf(path, sizeof path, "%s/LOCK", dir);
    fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    is_held = fcntl(fd, F_OFD_GETLK, &all) == 0 && all.l_type != F_UNLCK;
    (void)close(fd);
    return is_held;
}

/* Opens an unnamed temporary file in `dir`. Returns -1 and sets errno on failure. */
static int scratch_open(const char *dir)
{
    char path[PATH_BYTES];
    int fd = open(dir, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);

    if (fd < 0 && errno == EOPNOTSUPP) {
        snprintf(path, sizeof path, "%s/.kvd-check.XXXXXX", dir);
        fd = mkostemp(path, O_CLOEXEC);
        if (fd >= 0) {
            (void)unlink(path);
        }
    }
    return fd;
}

/* Writes and syncs the first block of a file. Returns 0 or an errno. */
static int block_sync(int fd)
{
    static const uint8_t block[4096];

    errno = ENOSPC; /* A short write does not set errno. */
    if (pwrite(fd, block, sizeof block, 0) != (ssize_t)sizeof block) {
        return errno;
    }
    if (fdatasync(fd) != 0) {
        return errno;
    }
    return 0;
}

/* Raises *out_us to the duration of the slowest fsync. Returns 0 or an errno. */
static int syncs_time(const char *dir, uint32_t *out_us)
{
    int fd = scratch_open(dir);
    int error;

    if (fd < 0) {
        return errno;
    }
    /* The first write allocates the block, so it is not timed. */
    error = block_sync(fd);
    for (int i = 0; error == 0 && i < SYNCS; i++) {
        uint64_t begin = monotonic_us();

        error = block_sync(fd);
        if (error == 0) {
            uint64_t us = monotonic_us() - begin;

            *out_us = KV_MAX(*out_us, (uint32_t)KV_MIN(us, (uint64_t)UINT32_MAX));
        }
    }
    (void)close(fd);
    return error;
}

static FILE *level_open(const char *dir, const char *mode)
{
    char path[PATH_BYTES];

    snprintf(path, sizeof path, "%s/kvd.level", dir);
    return fopen(path, mode);
}

uint32_t preflight_level_read(const char *dir)
{
    FILE *file = level_open(dir, "re");
    char text[8] = "";
    unsigned long level;
    char *end;

    if (file != NULL) {
        text[fread(text, 1, sizeof text - 1, file)] = '\0';
        (void)fclose(file);
    }
    level = strtoul(text, &end, 10);
    /* A power failure can leave any bytes, because the file is not synced. */
    return strcmp(end, "\n") == 0 ? (uint32_t)level : 0;
}

void preflight_level_write(const char *dir, uint32_t level)
{
    FILE *file = level_open(dir, "we");

    if (file != NULL) {
        fprintf(file, "%u\n", level);
        (void)fclose(file);
    }
}

void preflight_probe(const struct config *c, struct preflight *out)
{
    static const char *const parts[] = {"log", "state", "state/data.mdb", "LOCK"};
    char path[PATH_BYTES];
    struct stat st;
    const char *dir = c->data_dir;

    *out = (struct preflight){.is_new = true, .failed = "write to"};
    /* A missing directory would be created, so its parent is probed instead. */
    if (lstat(c->data_dir, &st) != 0 && errno == ENOENT) {
        snprintf(path, sizeof path, "%s", c->data_dir);
        dir = dirname(path);
        out->failed = "create";
    }
    snprintf(out->dir, sizeof out->dir, "%s", dir);
    out->level = preflight_level_read(c->data_dir);
    out->is_in_use = is_locked(c->data_dir);
    for (size_t i = 0; out->error == 0 && i < KV_ARRAY_COUNT(parts); i++) {
        snprintf(path, sizeof path, "%s/%s", c->data_dir, parts[i]);
        if (access(path, R_OK | W_OK) == 0) {
            out->is_new = false;
        } else if (errno != ENOENT) {
            out->error = errno;
        }
    }
    if (out->error == 0) {
        out->error = syncs_time(out->dir, &out->sync_us);
    }
}

/* ---- output ---- */

KV_PRINTF(3, 4)
static void line_print(FILE *to, const char *mark, const char *format, ...)
{
    char text[2 * CONFIG_ERROR_BYTES], shown[sizeof text];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    parse_escape(text, shown, sizeof shown);
    fprintf(to, "%-2s %s\n", mark, shown);
}

/* Prints the marker "ok" and `text`, or "!", `text` and `warning` if that is not
 * NULL. */
static void result_print(FILE *to, const char *text, const char *warning)
{
    if (warning == NULL) {
        line_print(to, "ok", "%s", text);
    } else {
        line_print(to, "!", "%s; %s", text, warning);
    }
}

static void disk_print(const struct preflight *p, FILE *to)
{
    const struct diag *m = &p->machine;
    bool is_full = m->disk_free_bytes < m->disk_bytes / 100 * (100 - DISK_FULL_PERCENT);
    bool is_slow = p->sync_us > SYNC_SLOW_US;
    char text[LINE_BYTES];

    snprintf(text, sizeof text, "disk: %.1f of %.1f GB free",
             (double)m->disk_free_bytes / 1e9, (double)m->disk_bytes / 1e9);
    result_print(to, text,
                 is_full ? "writes are rejected when the disk is full" : NULL);
    if (p->error == 0) {
        snprintf(text, sizeof text, "disk: the slowest of %d fsyncs took %.1f ms",
                 SYNCS, (double)p->sync_us / US_PER_MS);
        result_print(to, text,
                     is_slow ? "every write waits for an fsync, so use a faster disk"
                             : NULL);
    }
}

static bool dir_print(const struct config *c, const struct preflight *p, FILE *to)
{
    const char *fs = p->machine.fs != NULL ? p->machine.fs : "other";
    bool is_remote = suggest_one_of(fs, " nfs cifs ceph ");
    /* An existing node can start on a full disk by using its reserved space. */
    bool is_full = !p->is_new && (p->error == ENOSPC || p->error == EDQUOT);

    if (p->error != 0 && !is_full) {
        line_print(
            to, "NO",
            "data: user %lu cannot %s %s: %s; choose a --data-dir that this user can "
            "write to, or can create in an existing directory",
            (unsigned long)geteuid(), p->failed, c->data_dir, strerror(p->error));
        return false;
    }
    if (!p->is_new && p->level > LEVEL_NEWEST) {
        line_print(
            to, "NO",
            "data: %s has feature level %u, but this kvd supports at most %d; use the "
            "newer kvd that wrote it",
            c->data_dir, p->level, LEVEL_NEWEST);
        return false;
    }
    /* Only a new node is refused a network disk; an existing one gets a warning. */
    if (is_remote && p->is_new && !c->network_disk) {
        line_print(
            to, "NO",
            "data: %s is on %s; use a directory on a local disk, or add --network-disk",
            c->data_dir, fs);
        return false;
    }
    if (is_remote || suggest_one_of(fs, " tmpfs ramfs overlay fuse 9p ")) {
        line_print(
            to, "!",
            "data: %s is on %s, which may lose acknowledged writes; use a local disk "
            "or a volume",
            c->data_dir, fs);
    } else {
        line_print(to, "ok", "data: %s, %s", c->data_dir,
                   p->is_new ? "new" : "contains a node's data");
    }
    disk_print(p, to);
    return true;
}

static enum verdict stored_print(const struct config *c, const struct preflight *p,
                                 FILE *to)
{
    const struct verify_finding *finding;
    enum verdict v = verdict_of(&p->stored, &finding);
    char advice[VERDICT_ADVICE_BYTES];

    if (v >= VERDICT_REBUILD) {
        line_print(to, v == VERDICT_REBUILD ? "!" : "NO", "data: %s; %s", finding->text,
                   verdict_advice(v, c->node.id, advice));
    } else if (v == VERDICT_UNKNOWN) {
        line_print(to, "!", "data: not checked for damage: %s", finding->text);
    }
    return v;
}

static const char *conclusion(const struct preflight *p, bool is_usable,
                              enum verdict stored)
{
    if (stored == VERDICT_RESTORE) {
        return "This node cannot rebuild its state: it fails, or serves only a part.\n";
    }
    if (!is_usable || p->is_deaf) {
        return "This node cannot start.\n";
    }
    if (p->is_in_use) {
        return "A node is running on this data directory; this node can start after it "
               "stops.\n";
    }
    if (stored == VERDICT_REBUILD) {
        return "This node needs other replicas to rebuild its state.\n";
    }
    return "This node can start.\n";
}

static void memory_print(const struct node_config *c, FILE *to)
{
    const char *remedy = diag_memory_remedy(c->memory_limit_bytes, c->memory_bytes_max);
    char text[LINE_BYTES];

    if (c->memory_limit_bytes == 0) {
        return;
    }
    snprintf(text, sizeof text, "memory: a limit of %llu MiB, and a budget of %zu MiB",
             (unsigned long long)(c->memory_limit_bytes >> 20),
             c->memory_bytes_max >> 20);
    result_print(to, text, remedy);
}

static void settings_print(const struct config *c, FILE *to)
{
    if (c->insecure) {
        line_print(to, "!",
                   "settings: node %u, insecure: anyone who can connect may read and "
                   "write all data",
                   c->node.id);
    } else if (c->tls_dir[0] != '\0') {
        line_print(to, "ok", "settings: node %u, certificates loaded", c->node.id);
    } else {
        line_print(to, "ok", "settings: node %u, listening on loopback only",
                   c->node.id);
    }
}

static void files_print(const struct config *c, const struct preflight *p, FILE *to)
{
    if (p->files_short != 0) {
        line_print(to, "!",
                   "open files: enough for %u clients only; raise the limit with "
                   "ulimit -n or LimitNOFILE",
                   c->node.max_connections);
    } else {
        line_print(to, "ok", "open files: enough for %u clients",
                   c->node.max_connections);
    }
}

static void clock_print(const struct preflight *p, FILE *to)
{
    if (p->machine.is_clock_unsynced) {
        line_print(to, "!",
                   "clock: not synchronized; certificates and backups depend on it, so "
                   "run chrony or systemd-timesyncd");
    } else {
        line_print(to, "ok", "clock: synchronized");
    }
}

bool preflight_print(const struct config *c, const struct preflight *p, FILE *to)
{
    char listen[ADDRESS_TEXT_BYTES], peer[ADDRESS_TEXT_BYTES], http[ADDRESS_TEXT_BYTES];
    enum verdict stored;
    bool is_usable;

    settings_print(c, to);
    is_usable = dir_print(c, p, to);
    stored = stored_print(c, p, to);
    is_usable = is_usable && stored < VERDICT_RESTORE;
    line_print(to, p->is_deaf ? "NO" : "ok", "ports: %s %s %s%s",
               address_print(c->listen.host, c->listen.port, listen),
               address_print(c->peer.host, c->peer.port, peer),
               address_print(c->http.host, c->http.port, http),
               p->is_in_use ? ", not checked while a node is running" : "");
    files_print(c, p, to);
    memory_print(&c->node, to);
    clock_print(p, to);
    fputs(conclusion(p, is_usable, stored), to);
    return is_usable;
}
