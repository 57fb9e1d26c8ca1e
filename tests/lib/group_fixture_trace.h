/* tests/lib/group_fixture_trace.h - records what one replica does as lines of text.
 *
 * Include after group_fixture.h. A TRACE_TEST starts with three replicas; node 3 leads
 * in term 2 at revision 1003. expect() compares everything that has happened at the
 * observed node `me` since the previous expect():
 *
 *   +20 #3 ...     the third request completed 20 ms after the previous expect()
 *   #3 back        the third request was returned to the router
 *   1004 KV_PUT    an entry was applied
 *   job ...        a disk job other than a log write or readahead was submitted
 *   warn ...       a line was logged
 *   = reads+1      counters that changed, and gauges that are not 0
 *
 * The clock jumps from one group deadline to the next, and heartbeats are rare. Work
 * that is late, or that only happens as a side effect of a heartbeat, therefore shows.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_LIB_GROUP_FIXTURE_TRACE_H
#define KV_TESTS_LIB_GROUP_FIXTURE_TRACE_H

#include "common/base/step_size.h"
#include "rpc/waits.h"
#include "server/audit/audit.h"
#include "server/clock.h"
#include "server/lock/deadlock.h"
#include "server/group/group_internal.h"
#include "server/redis/eval/eval.h"
#include "tests/lib/group_fixture.h"

#define FOREIGN "foreign" /* The only key whose slot the group does not own. */

enum {
    REV_OFFSET = 1000,
    HEARTBEAT_MS = 997, /* A test starts just after a heartbeat. */
    BEGIN_MS = 100 * HEARTBEAT_MS,
    TRACE_TEXT_BYTES = 16384,
    QUIET_MS = 100001, /* Idle time after which a checkpoint is due. */
};

typedef unsigned long long ull;

/* Controls the replica's environment. Disk faults apply only to `me`. */
struct group_stubs {
    bool net_paused, state_paused, log_paused;
    bool replies_full;              /* The connection has no space for replies. */
    bool hides_entries;             /* Do not trace applied entries. */
    bool shows_stages;              /* Trace the stage times of replies. */
    bool is_open, is_outdated;      /* Reported for any transaction attempt. */
    uint32_t leader;                /* Reported for any other group. */
    int resume_code;                /* Result of coordinator_resume(). */
    int rows_code, entries_code;    /* Result of reading rows, entries. */
    int chunk_code;                 /* Result of the next snapshot read. */
    int job_code[DISK_KINDS_COUNT]; /* Result of the next job of each kind. */
    raft_index old_upto;            /* log_is_old() holds up to this index. */
    uint64_t latest_ms;             /* times_latest_ms(); 0: the wall clock. */
    struct clock noted;             /* times_saved() for term 2. */
    raft_term seen_term;            /* Last passed to times_check() by `me`. */
    struct clock seen;
};

struct group_trace {
    char text[TRACE_TEXT_BYTES];
    size_t len;
    uint64_t since_ms;
    struct group_stats stats;
    struct env_ops env_ops;
    struct store_ops store_ops;
    const struct store_ops *plain;
    struct rpc_decoder decoder;
};

extern struct group_stubs stubs;
extern struct group_trace trace;
extern struct fake_world *world;
extern struct fake_node *me;
extern struct request_list subrequests; /* Sent to other groups, not yet answered. */
extern struct rpc_reply last_reply;     /* Its bytes are valid until the next reply. */

int traced_group_setup(void **state);
int traced_group_teardown(void **state);

/* Like traced_group_setup(), for the group with this id. */
int traced_group_begin(void **state, group_id id);

#define TRACE_TEST(name) \
    cmocka_unit_test_setup_teardown(name, traced_group_setup, traced_group_teardown)

/* ---- the trace ---- */

/* Starts a trace line and returns true if `n` is the observed node. */
bool trace_line(const struct node *n);

KV_PRINTF(1, 2)
void trace_add(const char *format, ...);

/* Appends the name and the number, unless the number is 0. */
void trace_number(const char *name, uint64_t number);

/* Adds a line with the bounds of the log and the applied index. */
void trace_log_range(void);

/* Discards the trace and restarts its relative time and counters. */
void trace_clear(void);

/* Makes node `id` the observed node `me`, and clears the trace. */
void observe(uint32_t id);

/* The line that a damaged row adds to the trace. */
#define STATE_LOST                                                                     \
    "error group=1 is=state_lost why=\"a row of the state is damaged or differs from " \
    "what was applied; this replica will serve again after it installs a snapshot\"\n"

/* Asserts that the trace equals `want`, then clears it. */
#define expect(want) expect_at(__FILE__, __LINE__, want)
void expect_at(const char *file, int at, const char *want);

/* Called by the stubs in group_fixture_node.c if world->is_traced. */
void traced_router_submit(struct node *n, struct request *req);

void traced_reply_end(struct node *n, const struct request *req, int code);

/* ---- events ---- */

/* Like fake_run_job(), but applies stubs.job_code. */
bool run_job(struct fake_node *f, enum disk_lane lane);

/* Runs jobs and delivers messages that are not paused. Time does not advance. */
void settle(void);

/* Advances the clock by `ms`, jumping from one group deadline to the next. */
void advance(uint64_t ms);

void resume_network(void);
void restart(uint32_t id);
void hand_over(uint32_t to);
struct raft_status status_of(const struct fake_node *f);

/* Uses production step sizes, for tests whose trace depends on them. */
void use_full_steps(void);

/* Makes node 2 the leader before `me` receives replies to the paused messages. Those
 * messages are dropped if `is_lost`, and delivered otherwise. */
void depose(bool is_lost);

/* Reports a damaged log entry, or a damaged row if `index` is 0. */
void report_damage(struct fake_node *f, raft_index index);

/* ---- requests ---- */

#define OPTION(req, name, value)        \
    ((req)->rpc.options.name = (value), \
     (req)->rpc.options.has |= RPC_OPT_BIT(RPC_OPT_##name))

/* These build requests for `me`. The group frees a request after it is submitted. */
struct request *request_of(enum rpc_method method, const char *key, const char *value);

struct request *get(const char *key);
struct request *put(const char *key, const char *value);
struct request *range(enum rpc_method method, const char *begin, const char *end);

/* These modify a request and return it. */
struct request *within(uint64_t ms, struct request *req);

struct request *with_ttl(uint32_t ms, struct request *req);
struct request *fenced(const char *lock, uint64_t token, struct request *req);
uint8_t *alloc_in(struct request *req, size_t bytes);

/* Makes all further allocations from the request's arena fail. */
struct request *starved(struct request *req);

/* Submits the request without ending the event loop iteration. */
void queue(struct request *req);

/* Submits the request and settles. */
void submit(struct request *req);

/* Commits `count` puts through the leader. */
void write_some(int count);

/* ---- transactions ---- */

/* Builds a transaction from three-letter words whose second letter is the key: "?a1"
 * compares, "pa1" puts, "ga." gets, "ia." increments, "rac" reads a range, and "els"
 * starts the else list. Key F stands for FOREIGN. */
struct request *txn(const char *words);

/* Builds a two-phase commit message, without a body if `words` is NULL. */
struct request *part(enum rpc_method method, struct part p, const char *words);

/* Prepares an attempt that group 7 decides. `number` is also its age. */
struct request *prepare(uint64_t number, uint8_t flags, const char *words);

/* Commits that attempt, or aborts it if `rev` is 0. */
struct request *end_part(uint64_t number, uint64_t rev);

/* Returns a participant list: group 7, prepared at revision 77. */
struct kv_bytes members(void);

struct attempt_id own_try(uint64_t number);
struct request *decide(uint64_t number, const char *words);

/* Completes the oldest subrequest with a vote from group 7's leader in term 6. */
void reply_vote(enum vote_word word);

/* Fails the oldest subrequest with KV_ENOLEADER. */
void reply_no_leader(void);

#endif
