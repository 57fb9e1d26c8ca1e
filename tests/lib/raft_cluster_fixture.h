/* tests/lib/raft_cluster_fixture.h - cmocka helpers for the tests of the Raft core.
 *
 * They are separate from raft_cluster.c because kvsim and the fuzzers link that file
 * without cmocka.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_LIB_RAFT_CLUSTER_FIXTURE_H
#define KV_TESTS_LIB_RAFT_CLUSTER_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "raft/election.h"
#include "raft/replication.h"
#include "raft/state.h"
#include "tests/lib/raft_cluster.h"

/* ---- a cluster ---- */

/* Returns the configuration with voters 1..n. */
struct raft_config voters_upto(uint32_t n);
/* Create n voters with empty disks, running or stopped. */
struct raft_cluster *cluster_of(uint32_t n);
struct raft_cluster *stopped_cluster_of(uint32_t n);

/* Appends an entry to the durable log of a stopped replica. */
void disk_entry(struct raft_cluster *c, raft_id id, raft_term term);
/* Advances the time and ticks every running replica. */
void pass_ms(struct raft_cluster *c, uint64_t ms);
/* Makes `id` the leader; it must be able to win. */
void elect(struct raft_cluster *c, raft_id id);
void persist(struct raft_cluster *c, raft_id id);

/* Delivers a forged message. Returns the result of raft_step(). */
int send_msg(struct raft_cluster *c, const struct raft_msg *m);
/* Returns the newest queued message of this type and sender, or NULL. */
const struct raft_msg *queued(const struct raft_cluster *c, raft_id from,
                              enum raft_msg_type type);
/* Delivers the currently queued messages between two replicas; 0 matches any. */
void deliver(struct raft_cluster *c, raft_id from, raft_id to);
void drop_all(struct raft_cluster *c);

struct raft_status status_of(const struct raft_cluster *c, raft_id id);
uint64_t hash_at(const struct raft_cluster *c, raft_id id, raft_index index);

/* ---- a single replica; the test acts as its clock, disk and peers ----
 *
 * Replica 5 of the voters 5, 7 and 9 starts at 1000 ms in term 3. Its log is (4, 10],
 * with term 2 up to index 6 and term 3 after it. Index 6 is applied. Entry i has the
 * hash 1000 + i. */

extern struct solo {
    struct raft *r;
    struct raft_update up; /* Output of the last step. */
    uint64_t now_ms;
} solo;
extern const struct raft_config solo_three, solo_joint;

void solo_start(void);
void solo_start_with(const struct raft_config *config, uint64_t seed);
/* Starts as leader of term 4 at 2000 ms. Only 7 has acknowledged the no-op at 11. */
void solo_start_leading(void);

struct raft_base solo_base(raft_index index);
struct raft_status solo_status(void);

/* Return the result of raft_step(); FEED and RECV assert that it is 0. */
int solo_feed(struct raft_event ev);
int solo_recv(struct raft_msg m);
#define FEED(...) \
    assert_int_equal(solo_feed((struct raft_event){.kind = __VA_ARGS__}), 0)
#define RECV(...) assert_int_equal(solo_recv((struct raft_msg){.type = __VA_ARGS__}), 0)

void solo_tick_at(uint64_t ms);
/* Reports everything written so far as durable. */
void solo_persist(void);
/* Times out at `ms`, wins the votes of 7 and 9, and persists the no-op. */
void solo_win_at(uint64_t ms);
/* Builds a follower's reply for the current term. */
struct raft_msg solo_reply(enum raft_msg_type type, raft_id from, raft_index match,
                           uint64_t round);
void solo_ack_at(uint64_t ms, raft_id from, raft_index match);
/* Replies to the leader's newest heartbeat round. */
void solo_confirm_at(uint64_t ms, raft_id from, uint64_t stamp);

/* Formats the last step's messages of one type: receiver and main fields of each. */
const char *solo_sent(enum raft_msg_type type);
#define SENT(type, text) assert_string_equal(solo_sent(RAFT_MSG_##type), text)
/* That text for (pre-)vote requests to 7 and 9 with the initial log. */
#define ASKED(term) "7 t" #term " 10/3, 9 t" #term " 10/3"

#endif
