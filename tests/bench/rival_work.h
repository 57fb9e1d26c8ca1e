/* tests/bench/rival_work.h - workloads that run unchanged on etcd and on kvd.
 *
 * rival_work.c chooses the operations and checks their results. A store translates
 * them for one system. A worker has one operation in flight, and usually
 * its own client.
 *
 * Threads: one, on a libuv loop. */
#ifndef KV_TESTS_BENCH_RIVAL_WORK_H
#define KV_TESTS_BENCH_RIVAL_WORK_H

#include <uv.h>

#include "tests/bench/rival.h"

enum rival_op {
    RIVAL_GET,
    RIVAL_PUT,    /* Writes rival.value. */
    RIVAL_SCAN,   /* Reads up to rows_left keys from `key` to the end of the prefix. */
    RIVAL_LOCK,   /* Waits for the lock named `key`. */
    RIVAL_UNLOCK, /* Releases that lock. */
    RIVAL_GRANT,  /* Creates the lease that `key` and `number` identify. */
    RIVAL_RENEW,  /* Renews that lease, also in a later run. Fails if it has expired. */
};

struct rival_worker {
    struct rival_work *work;
    uint32_t id;
    void *store; /* The store's state for this worker. */
    enum rival_op op;
    char key[RIVAL_KEY_BYTES];
    uint64_t number; /* Of `key`; during a read, of the key of the next row. */
    uint32_t rows_left;
    /* The rest is private to rival_work.c. */
    struct rival_worker *next_idle;
    uint32_t rows_asked; /* rows_left when the request was sent. */
    bool writes_back;    /* A put of the same key follows the get. */
    bool counts;         /* The transaction is counted when it completes. */
    uint64_t begun_ns;   /* Of the transaction. */
    uint32_t puts;       /* Of the watched key that this worker writes. */
    uint32_t awaited;    /* The events and the response that the latest put owes. */
    uint32_t seen[RIVAL_FLIGHT_MAX]; /* Events of the worker's watch, by writer. */
    uint64_t unmarked; /* A bit for each writer whose event awaits a mark. */
};

/* What a store needs to know about the run. */
struct rival_setup {
    struct rival *rival;
    uv_loop_t *loop;
    const char *endpoints;
    char prefix_end[RIVAL_KEY_BYTES]; /* The first key after those of the prefix. */
    uint32_t deadline_ms;             /* Slower operations count as failed. */
    uint32_t lease_s;                 /* A lease that outlasts the run; 0: no locks. */
    bool watches;                     /* Each worker watches its `key`, */
    bool caches;                      /* or the prefix, with whole versions. */
    bool batches;                /* The renewals of several workers may share a call. */
    bool cancels;                /* etcd is told the deadline, as kvd always is. */
    uint32_t workers_per_client; /* These are consecutive. */
};

struct rival_store {
    /* Connects a worker, and obtains its lease or starts its watch. Then calls
     * rival_work_ready(), possibly before it returns. The workers are one array, and
     * are opened in its order. */
    void (*open)(const struct rival_setup *setup, struct rival_worker *w);
    /* Sends w->op. Later calls rival_work_row() per key, then rival_work_done(). */
    void (*send)(const struct rival_setup *setup, struct rival_worker *w);
};

extern const struct rival_store rival_store_etcd, rival_store_libkv;

void rival_work_ready(struct rival_worker *w);
void rival_work_row(struct rival_worker *w, const void *key, size_t key_len,
                    size_t value_len);
/* `error` is NULL after a success. */
void rival_work_done(struct rival_worker *w, const char *error);
/* The worker's watch delivered a put of this value. */
void rival_work_event(struct rival_worker *w, const void *value, size_t len);
/* The events that the worker's watch has delivered end with a whole version. */
void rival_work_mark(struct rival_worker *w);

/* Runs r->workload and prints the result line. Returns the exit status: 1 if an
 * operation failed. Exits without that line if a result is wrong. */
int rival_work_run(struct rival *r, const char *endpoints, uint64_t warmup_ms,
                   uint64_t ms);

#endif
