/* client/kvctl/coord/job.h - what `queue` and `follow` share: calls that outlast
 * faults, pages of jobs, watches that wake, and a command under a lease.
 *
 * Leases and watches only say when to try. Who may end a job is decided by a compare in
 * the transaction that ends it; job_rule.h has the keys.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_COORD_JOB_H
#define KV_CLIENT_KVCTL_COORD_JOB_H

#include "client/kvctl/core/ctl.h"
#include "client/kvctl/coord/job_rule.h"

enum {
    JOB_PAGE_MAX = 1000,
    JOB_WATCHES = 2,
    JOB_PROOF_BYTES = 64,
    JOB_OWN_OPS_MAX = 5,     /* That kvctl adds to those of a command. */
    JOB_LOOK_MS = 30 * 1000, /* Who is not woken looks all the same. */
};

struct job_watch {
    struct jobs *jobs;
    struct kv_watch *watch; /* NULL: it is to be started. */
    bool has_begun;
};

/* A lease: it is ours while `proof_key` holds `proof`. */
struct job_lease {
    char proof_key[JOB_KEY_BYTES];
    char proof[JOB_PROOF_BYTES];
    char key[JOB_KEY_BYTES]; /* Holds `value` with a time to live. */
    const char *value;
    uint32_t ms;
    uint64_t asked_at; /* When the newest renewal that was confirmed went out, */
    uint64_t sent_at;  /* and the last one. */
    bool is_asking;
    bool is_lost;
};

/* One run on a queue. In the arena: callbacks come until the client is freed. */
struct jobs {
    struct ctl *ctl;
    const char *name;
    const char *const *command; /* NULL: none. */
    const char *variables[2];   /* ctl_variables() */
    uint64_t runs_left;         /* --count */
    int signal;                 /* That told us to end; 0: none. */
    uint32_t signals_count;

    const struct kv_result *result; /* Of the call that is waited for. */
    uint64_t asked_at;              /* When the last call last went out. */
    bool is_unsure;                 /* An earlier sending of it may have been done. */
    bool is_refused;                /* It has failed for what it says. */
    bool is_brief;                  /* Any error ends the run. */
    bool has_answer;                /* A node has answered in this run. */

    struct job_watch watches[JOB_WATCHES];
    int watch_status;        /* Not CTL_OK: one has ended for good. */
    bool is_woken;           /* Since job_wait() returned. */
    char from[JOB_ID_BYTES]; /* Watches lower it to the IDs of their events. */

    struct job_lease lease;
    struct kv_txn at_end; /* What the last command has noted; in `scratch`. */
    struct arena scratch;
};

struct job {
    char id[JOB_ID_BYTES];
    struct kv_view value;
    uint64_t rev;
};

struct job_page {
    const struct kv_result *result; /* Has the values. */
    struct job jobs[JOB_PAGE_MAX];
    uint32_t count; /* 0 only at the end. */
};

/* Unless said otherwise, all return CTL_OK, or a status after a message. */

/* ---- job.c ---- */

uint64_t job_now_ms(void);
/* A time option of at least `least_ms`; *io stays if it is not given. */
int job_time_option(const struct ctl *ctl, enum ctl_option option, uint32_t least_ms,
                    uint32_t *io);
int job_name_check(const char *name);

/* Reads name, options and the command behind `words` words, and opens the client.
 * After CTL_OK the run ends by job_close(), which returns `status`. */
int job_open(struct ctl *ctl, const char *name, int words, struct jobs **out);
int job_close(struct jobs *j, int status);

/* Lets the loop run until something has happened, `ms` at most; notes signals. */
void job_turn(struct jobs *j, uint64_t ms);
/* The same for all of `ms`, or until a signal. */
void job_pause(struct jobs *j, uint64_t ms);

/* Asks until it is answered, without an error; the result is the caller's to free.
 * Gives up if asking again cannot help, behind a signal, and if no node has ever
 * answered. */
int job_call(struct jobs *j, struct kv_request request, const struct kv_result **out);
/* The same for a transaction: were its compares true? */
int job_transact(struct jobs *j, const struct kv_txn *txn, bool *out_succeeded);

/* Reads up to `limit` keys of a kind, from an ID on ("": the first), into a page that
 * is zeroed or was read before. job_page_close() frees what it holds. */
int job_page_read(struct jobs *j, char kind, const char *from, uint32_t limit,
                  struct job_page *io);
void job_page_close(struct job_page *page);
/* One line: ID, a tab, the value; or JSON. */
void job_print(const struct ctl *ctl, const struct job *job);

/* Waits until a job is added, a key of `kind` ends (0: none), a signal comes, or `ms`
 * have passed (then j->from is reset, unless they are 0); at once if that has happened
 * since it last returned. */
int job_wait(struct jobs *j, char kind, uint64_t ms);

/* ---- job_run.c ---- */

/* Draws a new proof, which begins with `number`. */
int job_proof_draw(struct jobs *j, uint64_t number, uint32_t *out_chance);
/* The compare that the lease is ours; the put that renews it. */
struct kv_compare job_proof(const struct jobs *j);
struct kv_txn_op job_renewal(const struct jobs *j);
/* Carries out a transaction that writes proof and lease. */
int job_take(struct jobs *j, const struct kv_txn *txn, bool *out_taken);
/* Renews the lease if that is due, or finds it lost. Returns the ms until next time. */
uint64_t job_keep(struct jobs *j);

/* Runs the command for a job and keeps the lease; if that is lost the command is ended.
 * *out_status is the command's, and never 0 if the command was told to stop. With 0,
 * j->at_end is what it has noted. */
int job_run(struct jobs *j, const struct job *job, uint64_t try_number,
            int *out_status);
/* Carries out j->at_end and `own` as one, if the lease is ours. */
int job_end(struct jobs *j, const struct kv_txn *own, bool *out_succeeded);

/* ---- queue_work.c ---- */

int queue_work(struct ctl *ctl);

#endif
