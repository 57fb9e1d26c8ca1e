/* tests/bench/volume.c - kvvolume: a simulated cloud volume, for a loop device.
 *
 *     kvvolume FILE GIB LATENCY_US IOPS MB_PER_S        needs root and /dev/fuse
 *
 * Mounts a FUSE file in memory over FILE, and exits when that is unmounted. The limits
 * apply from SIGUSR1 until SIGUSR2. Requests are admitted in order at the IOPS or the
 * throughput, whichever is slower, with a burst credit of 100 ms, and complete
 * LATENCY_US later. A flush is free, as on a volume without a volatile cache.
 *
 * Threads: one. Source: fuse(4). */
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include "common/base/check.h"

enum {
    NS_PER_S = 1000 * 1000 * 1000,
    BURST_NS = NS_PER_S / 10,
    QUEUE_MAX = 1024,
    BLOCK_BYTES = 4096,
    WRITE_BYTES_MAX = 1024 * 1024,
};

struct transfer {
    uint64_t id, offset, done_ns;
    uint32_t bytes;
    bool is_write;
};

struct volume {
    int fd;
    uint8_t *data;
    uint64_t bytes, latency_ns, iops, mb_per_s;
    uint64_t busy_ns;    /* The admitted requests have used the time until then. */
    uint64_t begin, end; /* Of the queue. */
    struct transfer queue[QUEUE_MAX];
};

static volatile sig_atomic_t is_limited;

static void on_signal(int number)
{
    is_limited = number == SIGUSR1;
}

static uint64_t now_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * NS_PER_S + (uint64_t)t.tv_nsec;
}

static void reply(const struct volume *v, uint64_t id, int error, void *data,
                  size_t len)
{
    struct fuse_out_header head = {(uint32_t)(sizeof head + len), -error, id};
    struct iovec parts[] = {{&head, sizeof head}, {data, len}};

    (void)!writev(v->fd, parts, 2);
}

static void transfer_end(const struct volume *v, const struct transfer *t)
{
    struct fuse_write_out written = {.size = t->bytes};

    if (t->is_write) {
        reply(v, t->id, 0, &written, sizeof written);
    } else {
        reply(v, t->id, 0, v->data + t->offset, t->bytes);
    }
}

static void transfer_begin(struct volume *v, const struct fuse_in_header *head)
{
    /* struct fuse_read_in begins with the same members. */
    const struct fuse_write_in *in = (const void *)(head + 1);
    struct transfer t = {.id = head->unique,
                         .offset = in->offset,
                         .bytes = in->size,
                         .is_write = head->opcode == FUSE_WRITE};
    uint64_t now = now_ns();

    if (t.offset + t.bytes > v->bytes || v->end - v->begin == QUEUE_MAX) {
        reply(v, t.id, EIO, NULL, 0);
        return;
    }
    if (t.is_write) {
        memcpy(v->data + t.offset, in + 1, t.bytes);
    }
    if (is_limited) {
        v->busy_ns = KV_MAX(v->busy_ns, now - BURST_NS) +
                     KV_MAX(NS_PER_S / v->iops, UINT64_C(1000) * t.bytes / v->mb_per_s);
        t.done_ns = KV_MAX(v->busy_ns, now) + v->latency_ns;
    }
    v->queue[v->end++ % QUEUE_MAX] = t;
}

static void request_serve(struct volume *v, const struct fuse_in_header *head)
{
    struct fuse_init_out init = {.major = 7,
                                 .minor = 31,
                                 .max_background = QUEUE_MAX,
                                 .congestion_threshold = QUEUE_MAX,
                                 .max_write = WRITE_BYTES_MAX,
                                 .max_pages = WRITE_BYTES_MAX / BLOCK_BYTES,
                                 .flags = FUSE_ASYNC_READ | FUSE_BIG_WRITES |
                                          FUSE_ASYNC_DIO | FUSE_MAX_PAGES};
    struct fuse_attr_out attr = {
        .attr_valid = INT32_MAX,
        .attr = {.ino = 1, .size = v->bytes, .mode = S_IFREG | 0600, .nlink = 1}};
    struct fuse_open_out opened = {.open_flags = FOPEN_DIRECT_IO};
    struct fuse_statfs_out fs = {.st = {.bsize = BLOCK_BYTES, .frsize = BLOCK_BYTES}};

    switch (head->opcode) {
    case FUSE_READ:
    case FUSE_WRITE:
        transfer_begin(v, head);
        break;
    case FUSE_INIT:
        reply(v, head->unique, 0, &init, sizeof init);
        break;
    case FUSE_GETATTR:
    case FUSE_SETATTR:
        reply(v, head->unique, 0, &attr, sizeof attr);
        break;
    case FUSE_OPEN:
        reply(v, head->unique, 0, &opened, sizeof opened);
        break;
    case FUSE_STATFS:
        reply(v, head->unique, 0, &fs, sizeof fs);
        break;
    default: /* For fsync and flush, the kernel takes this as a success. */
        reply(v, head->unique, ENOSYS, NULL, 0);
    }
}

static void volume_run(struct volume *v)
{
    static uint64_t in[(WRITE_BYTES_MAX + 2 * BLOCK_BYTES) / sizeof(uint64_t)];

    for (;;) {
        const struct transfer *next = &v->queue[v->begin % QUEUE_MAX];
        uint64_t now = now_ns();
        uint64_t due_ns = v->begin < v->end ? next->done_ns : UINT64_MAX;

        if (due_ns <= now) {
            transfer_end(v, next);
            v->begin++;
        } else if (read(v->fd, in, sizeof in) > 0) {
            request_serve(v, (const void *)in);
        } else if (errno == ENODEV || errno == ECONNABORTED) {
            return;
        } else {
            struct timespec wait = {0, (long)KV_MIN(due_ns - now, (uint64_t)BURST_NS)};

            (void)ppoll(&(struct pollfd){v->fd, POLLIN, 0}, 1, &wait, NULL);
        }
    }
}

int main(int argc, char **argv)
{
    static struct volume v;
    char options[128];

    if (argc == 6) {
        v.bytes = strtoull(argv[2], NULL, 10) << 30;
        v.latency_ns = strtoull(argv[3], NULL, 10) * 1000;
        v.iops = strtoull(argv[4], NULL, 10);
        v.mb_per_s = strtoull(argv[5], NULL, 10);
    }
    if (v.bytes == 0 || v.iops == 0 || v.mb_per_s == 0) {
        fprintf(stderr, "usage: kvvolume FILE GIB LATENCY_US IOPS MB_PER_S\n");
        return 2;
    }
    (void)sigaction(SIGUSR1, &(struct sigaction){.sa_handler = on_signal}, NULL);
    (void)sigaction(SIGUSR2, &(struct sigaction){.sa_handler = on_signal}, NULL);
    v.data = mmap(NULL, v.bytes, PROT_READ | PROT_WRITE,
                  MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    v.fd = open("/dev/fuse", O_RDWR | O_NONBLOCK | O_CLOEXEC);
    snprintf(options, sizeof options,
             "fd=%d,rootmode=100000,user_id=0,group_id=0,allow_other", v.fd);
    if (v.data == MAP_FAILED || v.fd < 0 ||
        mount("kvvolume", argv[1], "fuse", MS_NOSUID | MS_NODEV, options) != 0) {
        perror("kvvolume");
        return 2;
    }
    volume_run(&v);
    return 0;
}
