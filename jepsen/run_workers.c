/* jepsen/run_workers.c - the workers of a workload as the clients of a run. */
#include <stdio.h>
#include <string.h>

#include "jepsen/run_internal.h"

enum {
    RUN_FINAL_MS = 30000, /* For all final reads. */
};

static void on_idle(void *ctx)
{
    run_clients_idle(ctx);
}

static void clients_open(struct run_loop *l)
{
    struct run *r = l->r;

    l->workers_options.on_idle = on_idle;
    l->workers_options.ctx = l;
    if (workers_open(&l->workers, &l->workers_options) != 0) {
        snprintf(r->error, sizeof r->error, "cannot create the clients");
    } else if (r->is_existing || r->o->secure) {
        workers_connect(&l->workers);
    }
}

static void clients_start(struct run_loop *l)
{
    const struct run *r = l->r;

    if (!l->target->is_beside) {
        narrate_line(&l->narrator, 0,
                     "%u clients run the workload %s on %u node%s for %u s",
                     r->o->concurrency, r->workload->name, r->o->nodes,
                     r->o->nodes > 1 ? "s" : "", r->o->time_s);
    }
    l->workers.o.begin_ns = l->begin_ns;
    workers_start(&l->workers);
}

static void clients_stop(struct run_loop *l)
{
    workers_stop(&l->workers);
}

static void clients_finish(struct run_loop *l)
{
    struct run *r = l->r;
    const bool is_hurried = (r->is_existing && r->cut_short[0] != '\0') || !r->healed;

    memcpy(r->ok_by_f, l->workers.ok_by_f, sizeof r->ok_by_f);
    if (!l->target->is_beside) {
        narrate_faults(&l->narrator, r, run_now_ns(l));
        narrate_line(&l->narrator, run_now_ns(l),
                     "the clients have stopped; checking the results");
    }
    workers_read_last(&l->workers, is_hurried ? (uint64_t)RUN_SHORT_MS : RUN_FINAL_MS);
}

static void clients_close(struct run_loop *l)
{
    struct run *r = l->r;

    r->count = l->workers.count;
    r->final_failed = l->workers.final_failed;
    snprintf(r->bad, sizeof r->bad, "%s", l->workers.bad);
    workers_close(&l->workers);
}

const struct run_clients run_workers = {
    .open = clients_open,
    .start = clients_start,
    .stop = clients_stop,
    .finish = clients_finish,
    .close = clients_close,
};
