/* client/kvctl/coord/job.h - shared by `queue` and `follow`: retried requests, pages of
 * jobs, watches, and commands that run under a lease.
 *
 * Leases and watches only determine when a client tries to take a job. Safety comes
 * from a comparison in the transaction that completes the job. job_rule.h lists the
 * keys.
 *
 * Unless noted otherwise, functions that return int return CTL_OK, or an exit status
 * after a message.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_COORD_JOB_H
#define KV_CLIENT_KVCTL_COORD_JOB_H

#include "client/kvctl/core/ctl.h"
#include "client/kvctl/coord/job_rule.h"
#include "client/kvctl/core/page.h"
#include "rpc/limits.h"

enum {
    JOB_PAGE_MAX = KV_RANGE_ITEMS_MAX, /* The window of core/page.h reduces it. */
    JOB_WATCHES = 2,
    JOB_PROOF_BYTES = 64,
    JOB_OWN_OPS_MAX = 5,     /* Operations that kvctl adds to `txn --at-end`. */
    JOB_POLL_MS = 30 * 1000, /* Rescan interval if no watch event arrives. */
};

struct job_watch {
    struct jobs *jobs;
    struct kv_watch *watch; /* NULL until started, and after an error. */
    bool has_begun;
};

/* This client owns the lease while `proof_key` contains `proof`, a random nonce. */
struct job_lease {
    char proof_key[JOB_KEY_BYTES];
    char proof[JOB_PROOF_BYTES];
    char key[JOB_KEY_BYTES]; /* Contains `value` and expires after `ms`. */
    const char *value;
    uint32_t ms;
    uint64_t asked_at; /* When the latest confirmed renewal was sent. */
    uint64_t sent_at;  /* When the latest renewal was sent. */
    bool is_asking;
    bool is_lost;
};

/* The state of one kvctl run on a queue. It lives in ctl->arena, because callbacks can
 * occur until the client is freed. */
struct jobs {
    struct ctl *ctl;
    const char *name;
    const char *operand;        /* ctl_operand() of the name. */
    const char *const *command; /* NULL if there is no command. */
    const char *variables[2];   /* From ctl_variables(). */
    uint64_t runs_left;         /* Remaining jobs of --count. */
    int signal;                 /* The last signal received; 0: none. */
    uint32_t signals_count;

    const struct kv_result *result; /* The result of the current request. */
    uint64_t asked_at;              /* When the last request was last sent. */
    uint64_t fastest_ms;            /* The shortest successful request so far. */
    bool is_unsure;                 /* An earlier attempt may have been applied. */
    bool is_refused;                /* The request itself is invalid or denied. */
    bool fails_fast;                /* Do not retry after errors. */
    bool has_answer;                /* A request has succeeded in this run. */

    struct job_watch watches[JOB_WATCHES];
    int watch_status;        /* An exit status if a watch has failed permanently. */
    bool is_woken;           /* An event has arrived since job_wait() returned. */
    char from[JOB_ID_BYTES]; /* Where to scan from; watch events lower it. */

    struct job_lease lease;
    struct kv_txn at_end; /* The last command's `txn --at-end`; in `scratch`. */
    struct arena scratch;
};

struct job {
    char id[JOB_ID_BYTES];
    struct kv_view value;
    uint64_t rev;
};

struct job_page {
    const struct kv_result *result; /* Owns the values. */
    struct job *jobs;
    uint32_t count; /* 0 only if no jobs are left. */
};

/* A page that is requested before it is needed. It starts zeroed, and must live as long
 * as the client. */
struct job_ahead {
    struct jobs *jobs;
    struct ctl_page page;
    bool is_pending, is_wanted;
    const struct kv_result *result; /* NULL: there is none. */
};

/* ---- job.c ---- */

/* Parses a duration of at least `least_ms`. Leaves *io unchanged if the option is
 * absent. */
int job_time_option(const struct ctl *ctl, enum ctl_option option, uint32_t least_ms,
                    uint32_t *io);
int job_name_check(const char *name);

/* Validates the name, the options and the command that follows `words` arguments, and
 * opens the client. After CTL_OK the caller must call job_close(), which returns
 * `status`. */
int job_open(struct ctl *ctl, const char *name, int words, struct jobs **out);
int job_close(struct jobs *j, int status);

/* Runs one event loop iteration, waiting at most `ms`, and records any signal. */
void job_poll(struct jobs *j, uint64_t ms);
/* Runs the event loop for `ms`, or until a signal arrives. */
void job_pause(struct jobs *j, uint64_t ms);

/* Retries a request until it succeeds; the caller must free the result. Gives up if
 * retrying cannot help, after a signal, with j->fails_fast, or if no request has ever
 * succeeded. */
int job_call(struct jobs *j, struct kv_request request, const struct kv_result **out);
/* job_call() for a transaction. *out_succeeded is true if all comparisons were true. */
int job_transact(struct jobs *j, const struct kv_txn *txn, bool *out_succeeded);

/* Reads up to `limit` keys of one kind, starting at ID `from` ("" for the first). The
 * page must be zeroed or previously read; release it with job_page_close(). */
int job_page_read(struct jobs *j, char kind, const char *from, uint32_t limit,
                  struct job_page *io);
void job_page_close(struct job_page *page);
/* Sends the request of job_page_read() once, and returns without its reply. */
void job_ahead_ask(struct jobs *j, char kind, const char *from, uint32_t limit,
                   struct job_ahead *io);
/* Waits for that reply, and moves it to *io_page. Returns false if there is no complete
 * page, for whatever reason; job_page_read() then finds that out. */
bool job_ahead_take(struct job_ahead *ahead, struct job_page *io_page);
void job_ahead_drop(struct job_ahead *ahead);
/* Prints the ID, a tab and the value, or a JSON object, as one line. */
void job_print(const struct ctl *ctl, const struct job *job);

/* Waits until a job is added, a key of `kind` (0: none) is deleted or expires, a signal
 * arrives, or `ms` elapse. Returns immediately if such an event has occurred since the
 * last call. A timeout resets j->from, unless `ms` is 0. */
int job_wait(struct jobs *j, char kind, uint64_t ms);
/* Stops the watches of job_wait(); its next call starts them again. */
void job_watches_stop(struct jobs *j);

/* ---- job_run.c ---- */

/* Generates a new proof that begins with `number`, and a random number for jitter. */
int job_proof_generate(struct jobs *j, uint64_t number, uint32_t *out_jitter);
/* Return the comparison that verifies the lease, and the put that renews it. */
struct kv_compare job_proof(const struct jobs *j);
struct kv_txn_op job_renewal(const struct jobs *j);
/* Tries to acquire the lease with `txn`, which must write the proof and the lease
 * key. */
int job_take(struct jobs *j, const struct kv_txn *txn, bool *out_taken);
/* Renews the lease if that is due, or marks it as lost. Returns the ms until the next
 * call. */
uint64_t job_lease_renew(struct jobs *j);

/* Runs the command for a job while renewing the lease, and stops the command if the
 * lease is lost. *out_status is the command's exit status, and never 0 for a stopped
 * command. If it is 0, j->at_end is the command's `txn --at-end`. */
int job_run(struct jobs *j, const struct job *job, uint64_t attempt, int *out_status);
/* Applies j->at_end and `own` as one transaction, if this client owns the lease. */
int job_end(struct jobs *j, const struct kv_txn *own, bool *out_succeeded);

/* ---- queue_work.c ---- */

int queue_work(struct ctl *ctl);

#endif
