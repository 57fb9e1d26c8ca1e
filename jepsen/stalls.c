/* jepsen/stalls.c - samples the waits for CPUs and disks; see stalls.h. */
#include "jepsen/stalls.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/bytes.h"
#include "common/base/duration.h"
#include "jepsen/env/faults.h"

#define SAMPLE_NS (STALLS_SAMPLE_MS * NS_PER_MS)

void stalls_add(struct stalls *s, int64_t begin_ns, int64_t end_ns)
{
    while (s->count > 0 &&
           (s->count == STALLS_MAX || s->list[s->count - 1].end_ns >= begin_ns)) {
        s->count--;
        begin_ns = KV_MIN(begin_ns, s->list[s->count].begin_ns);
    }
    s->list[s->count++] = (struct stall){begin_ns, end_ns};
}

int64_t stalls_overlap_ns(const struct stalls *s, int64_t begin_ns, int64_t end_ns)
{
    int64_t sum_ns = 0;

    for (const struct stall *one = s->list; one < s->list + s->count; one++) {
        int64_t ns = KV_MIN(one->end_ns, end_ns) - KV_MAX(one->begin_ns, begin_ns);

        sum_ns += KV_MAX(ns, 0);
    }
    return sum_ns;
}

double stalls_excluded_ms(const struct stalls *s, int64_t begin_ns, int64_t end_ns)
{
    return (double)(end_ns - begin_ns - stalls_overlap_ns(s, begin_ns, end_ns)) /
           NS_PER_MS;
}

int64_t stalls_tick(struct stalls *io_pauses, int64_t now_ns)
{
    const int64_t gap_ns = now_ns - io_pauses->tick_ns;

    io_pauses->tick_ns = now_ns;
    if (gap_ns < STALLS_PAUSE_MS * NS_PER_MS) {
        return 0;
    }
    stalls_add(io_pauses, now_ns - gap_ns, now_ns);
    return gap_ns;
}

/* Returns how long the main thread of a process has waited for a CPU, or 0. That is the
 * second number of its schedstat; see the kernel's sched-stats.rst. */
static uint64_t cpu_waited_ns(pid_t pid)
{
    char path[48], line[96];
    const char *space = NULL;
    FILE *f;

    snprintf(path, sizeof path, "/proc/%d/schedstat", (int)pid);
    f = fopen(path, "re");
    if (f == NULL) {
        return 0;
    }
    if (fgets(line, sizeof line, f) != NULL) {
        space = strchr(line, ' ');
    }
    (void)fclose(f);
    return space != NULL ? strtoull(space, NULL, 10) : 0;
}

/* Returns the longest wait of one process for a CPU since the previous sample. */
static int64_t cpu_sample_ns(struct stalls_meter *m, const struct cluster *c,
                             const struct cluster_node_info *nodes)
{
    pid_t pids[KV_ARRAY_COUNT(m->waited_ns)] = {getpid(), cluster_keeper_pid(c)};
    uint32_t count = 2;
    int64_t longest_ns = 0;

    for (uint32_t i = 0; i < cluster_size(c); i++) {
        pids[count++] = nodes[i].pid;
    }
    for (uint32_t i = 0; i < count; i++) {
        uint64_t waited_ns = cpu_waited_ns(pids[i]);

        longest_ns = KV_MAX(longest_ns, (int64_t)waited_ns - (int64_t)m->waited_ns[i]);
        m->waited_ns[i] = waited_ns;
    }
    return longest_ns;
}

/* Returns the longest fsync of a node since the previous sample. */
static int64_t sync_sample_ns(struct cluster *c)
{
    int64_t longest_ns = 0;

    for (uint32_t node = 1; node <= cluster_size(c); node++) {
        uint32_t sync_us = fault_sync_us_take(c, node);

        longest_ns = KV_MAX(longest_ns, sync_us * NS_PER_US);
    }
    return longest_ns;
}

void stalls_sample(struct stalls_meter *m, struct cluster *c,
                   const struct cluster_node_info *nodes, int64_t now_ns,
                   struct stalls *io_stalls, struct stalls *io_pauses)
{
    /* If the whole machine pauses, no process is counted as waiting. */
    const int64_t overdue_ns = now_ns - m->sampled_ns - SAMPLE_NS;
    int64_t cpu_ns, sync_ns, wait_ns;
    bool is_keeper_stopped;

    if (m->sampled_ns != 0 && overdue_ns < 0) {
        return;
    }
    cpu_ns = cpu_sample_ns(m, c, nodes);
    sync_ns = sync_sample_ns(c);
    wait_ns = KV_MAX(cpu_ns, sync_ns);
    wait_ns = KV_MAX(wait_ns, overdue_ns);
    /* A wait counts when it ends, so it may have begun before the previous sample. */
    if (m->sampled_ns != 0 && wait_ns >= SAMPLE_NS / 2) {
        stalls_add(io_stalls, m->sampled_ns - wait_ns, now_ns);
    }
    /* The keeper carries the network. It stopped or continued between two samples. */
    is_keeper_stopped = cluster_keeper_is_stopped(c);
    if (is_keeper_stopped || m->was_keeper_stopped) {
        stalls_add(io_stalls, m->sampled_ns, now_ns);
        stalls_add(io_pauses, m->sampled_ns, now_ns);
    }
    m->was_keeper_stopped = is_keeper_stopped;
    m->sampled_ns = now_ns;
}
