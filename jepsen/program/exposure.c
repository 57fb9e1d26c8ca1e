/* jepsen/program/exposure.c - counts what each fault did to a program. */
#include "jepsen/program/exposure.h"

#include <string.h>

/* What has happened between two samples. */
struct interval {
    uint64_t held, lost;
    bool has_contact;
};

static uint64_t hits_of(const struct run *r, const struct run_fault *f,
                        const struct copies *copies, const struct interval *since)
{
    if (strcmp(f->kind, NEMESIS_LOST_RESPONSE) == 0) {
        return since->lost;
    }
    if (strcmp(f->kind, NEMESIS_CLIENT_PARTITION) == 0) {
        return since->held;
    }
    if (f->copy != 0 && r->program->sees_traffic) {
        return copies->list[f->copy - 1].bytes > 0;
    }
    return since->has_contact;
}

static bool overlaps(const struct run *r, const struct run_fault *f, int64_t since_ns)
{
    /* A fault lasts until the step that heals it is complete. */
    const int64_t end_ns = f->ended ? f->ended_ns : r->times.heal_ns;

    return end_ns == 0 || end_ns > since_ns;
}

void exposure_sample(struct exposure *last, const struct copies *copies, struct run *r,
                     int64_t now_ns)
{
    struct exposure now = {
        .held = copies->held, .lost = copies->lost, .time_ns = now_ns};
    struct interval since = {.held = now.held - last->held,
                             .lost = now.lost - last->lost};

    for (const struct copy *c = copies->list; c < copies->list + copies->count; c++) {
        now.bytes += c->bytes;
        if (c->root != 0 && (c->connections > 0 || !r->program->sees_traffic)) {
            since.has_contact = true;
        }
    }
    if (now.bytes > last->bytes) {
        since.has_contact = true;
    }
    for (struct run_fault *f = r->faults; f < r->faults + r->faults_count; f++) {
        if (overlaps(r, f, last->time_ns)) {
            f->hits += hits_of(r, f, copies, &since);
        }
    }
    if (since.has_contact) {
        r->program->has_connected = true;
    }
    *last = now;
}
