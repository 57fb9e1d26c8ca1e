/* tests/sim/judge.h - the invariants, as a function of what was observed.
 *
 * The judge is told what a replica looks like after each step of its core, what the
 * step was and what it asked for, and looks at disks through a table of functions. It
 * keeps what has to hold for ever (who led a term, what was committed) and says which
 * invariant was broken first, by number and name. It knows no cluster, so that a test
 * can hand it any story (tests/sim/test_judge.c).
 *
 * Threads:  one.
 * Source:   Raft paper Figure 3 and §5-§8; tests/sim/README.md lists the numbers.
 */
#ifndef KV_TESTS_SIM_JUDGE_H
#define KV_TESTS_SIM_JUDGE_H

#include "raft/raft.h"
#include "storage/store.h"

enum {
    JUDGE_NODES_MAX = 15, /* Numbers of replicas: new disks get new ones. */
    JUDGE_GROUPS_MAX = 65,
    JUDGE_TERMS_MAX = 1000000, /* Of one group; more is a broken bound (16). */
    JUDGE_READS = 128,         /* Rounds of reads under way, as in the server. */
};

/* X(number, name, text) */
#define JUDGE_MAP(X)                                                        \
    X(1, JUDGE_ELECTION, "election safety")                                 \
    X(2, JUDGE_APPEND_ONLY, "leader append-only")                           \
    X(3, JUDGE_LOG_MATCHING, "log matching")                                \
    X(4, JUDGE_COMPLETENESS, "leader completeness")                         \
    X(5, JUDGE_STATE_MACHINE, "state machine safety")                       \
    X(6, JUDGE_ORDER, "order of indexes")                                   \
    X(7, JUDGE_TERM_VOTE, "one vote per term, terms only grow")             \
    X(8, JUDGE_DURABLE, "durable before it is sent")                        \
    X(9, JUDGE_QUORUMS, "every quorum holds what is committed")             \
    X(10, JUDGE_CONFIG, "one configuration change at a time")               \
    X(11, JUDGE_READ, "a read sees what was committed before it")           \
    X(12, JUDGE_ONCE, "exactly once")                                       \
    X(13, JUDGE_LIVENESS, "liveness")                                       \
    X(14, JUDGE_STRANGERS, "only messages for the replica are processed")   \
    X(15, JUDGE_DETERMINISM, "determinism")                                 \
    X(16, JUDGE_BOUNDS, "bounded resources")                                \
    X(17, JUDGE_LINEAR, "linearizability")                                  \
    X(18, JUDGE_HEALTH, "a node starts, replies correctly and never halts") \
    X(19, JUDGE_WATCHES, "a watch delivers each change once")               \
    X(20, JUDGE_LOCK, "lock exclusion, leases and fencing")                 \
    X(21, JUDGE_TIME, "keys expire on time")                                \
    X(22, JUDGE_COPY, "the destination has the source's rows")              \
    X(23, JUDGE_NUMBERS, "revisions and tokens are never reused")           \
    X(24, JUDGE_REMOVED, "a replica id belongs to one disk")                \
    X(25, JUDGE_MEMBERS, "membership changes preserve the quorum")          \
    X(26, JUDGE_COVER, "a fan-out covers every slot once")                  \
    X(27, JUDGE_LEVEL, "nothing exceeds the feature level")                 \
    X(28, JUDGE_PERMISSIONS, "authorization matches the permissions")       \
    X(29, JUDGE_TABLES, "nodes have the committed user tables")             \
    X(30, JUDGE_CUT, "a revoked node is excluded")                          \
    X(31, JUDGE_BACKUP, "a backup is a point-in-time copy")                 \
    X(32, JUDGE_MARK, "a mark is a state that existed")                     \
    X(33, JUDGE_FILL, "an invalidated value is not filled again")           \
    X(34, JUDGE_DEADLOCK, "deadlocks are resolved, without false victims")  \
    X(35, JUDGE_FLOOD, "overload does not end a renewed lease")             \
    X(36, JUDGE_OUTCOME, "a transaction has one outcome, in all its parts") \
    X(37, JUDGE_EDGES, "only the older transaction waits")                  \
    X(38, JUDGE_LOCKED, "a single crash locks no key for long")             \
    X(39, JUDGE_SERIAL, "transactions are strictly serializable")           \
    X(40, JUDGE_OWNERS, "a slot has one owner")                             \
    X(41, JUDGE_HIDDEN, "no hidden row reaches a client")                   \
    X(42, JUDGE_STEADY, "a slow network alone is not a fault")              \
    X(43, JUDGE_LEASE, "a leased key lives as long as its lease")           \
    X(44, JUDGE_READ_CLAIMS, "a read leaves nothing behind")                \
    X(45, JUDGE_OVERDUE, "keys expire under load")                          \
    X(46, JUDGE_ELECTS, "a connected quorum elects a leader")               \
    X(47, JUDGE_SPIN, "the event loop does not spin")                       \
    X(48, JUDGE_ATTEMPT, "a wrong clock locks out no other client")         \
    X(49, JUDGE_AVAILABLE, "a tolerated fault stops no request")            \
    X(50, JUDGE_PATH, "only a broken path is replaced")                     \
    X(51, JUDGE_STARVES, "steady transactions starve no request")           \
    X(52, JUDGE_DEGRADED, "a degraded link is no worse than a cut one")     \
    X(53, JUDGE_IMPAIRED, "only a degraded link is impaired")               \
    X(54, JUDGE_ATOMIC, "a read of several keys is one point in time")      \
    X(55, JUDGE_RECOVERY, "requests succeed again after any stall")         \
    X(56, JUDGE_REST, "a reaction to a fault ends with the fault")          \
    X(57, JUDGE_ADMISSION, "only the load above the capacity is refused")

enum judge_number {
    JUDGE_NOTHING = 0,
#define JUDGE_ENUM(number, name, text) name = (number),
    JUDGE_MAP(JUDGE_ENUM)
#undef JUDGE_ENUM
    JUDGE_NUMBERS_END,
};

/* "election safety"; "?" for what is no number. */
const char *judge_name(enum judge_number number);

/* How the judge looks at logs. `node` is the number of a replica here, the same in all
 * groups; it is that of its node until the disk is replaced (disks.h). */
struct judge_eyes {
    void *ctx;
    /* An entry of a running replica's log. Errors of raft_meta_get(). */
    int (*log)(void *ctx, uint32_t node, uint32_t group, raft_index index,
               struct raft_meta *out);
    /* The same on its disk, also while it is down. */
    int (*disk)(void *ctx, uint32_t node, uint32_t group, raft_index index,
                struct raft_meta *out);
    /* Term and vote on its disk, and the like. Errors of log_load. */
    int (*head)(void *ctx, uint32_t node, uint32_t group, struct log_state *out);
    /* Up to where the checkpoint on its disk reaches. */
    raft_index (*checkpoint)(void *ctx, uint32_t node, uint32_t group);
    /* It lost its disk: the others do not let it vote, so no quorum contains it. */
    bool (*is_lost)(void *ctx, uint32_t node);
};

/* One replica after a step. */
struct judge_view {
    uint32_t node, group;
    uint64_t life; /* Of the process; grows with each start. */
    struct raft_status st;
    const struct raft_config *config; /* In force. */
    raft_index config_index;
    struct raft_floor floor;  /* Of its node's generation. */
    struct raft_base applied; /* What the state has applied, */
    uint64_t state_hash;      /* and what it then is; */
    bool state_is_broken;     /* but a part of the next entry may be in it. */
};

/* What a bound says. */
struct judge_bound {
    const char *name;
    uint64_t value, most;
};

struct judge_term;
struct judge_entry;
struct judge_more;
struct judge_conf;

/* What is remembered of one replica: its last view, and what is known durable. */
struct judge_last {
    uint64_t life; /* 0: never seen. */
    enum raft_role role;
    raft_term term;
    raft_id vote;
    struct raft_pos last;
    uint64_t last_hash;
    raft_index commit, applied, config_index;
    struct raft_config config;
    uint64_t leads_ms;   /* Leaders: since when with these voters, by its own clock. */
    uint32_t timeout_ms; /* The longest election timeout of a RAFT_EV_TIMING. */
    uint64_t alone_ms;   /* Leaders: since when without a quorum that counts; 0: not. */
    raft_term term_durable; /* Seen on its disk, or told as durable. */
    raft_id vote_durable;
    raft_index match; /* Found on the disk with match_hash; 0 none. */
    uint64_t match_hash;
    /* Leaders: what each peer was last taken to hold, in which term. */
    raft_term trusted_term[JUDGE_NODES_MAX + 1];
    raft_index trusted_match[JUDGE_NODES_MAX + 1];
    uint64_t read_tag[JUDGE_READS];
    raft_index read_least[JUDGE_READS]; /* commit_max when it was asked for, */
    raft_term read_term[JUDGE_READS];   /* and the newest term that had a leader. */
    uint64_t read_step[JUDGE_READS];    /* When it was, in steps judged; */
    uint64_t read_newest;               /* of those confirmed: the newest. */
};

struct judge_group {
    struct judge_term *terms;
    size_t terms_cap;
    struct judge_entry *entries;
    size_t entries_cap;
    struct judge_more *more; /* Entries at an index that had another term before. */
    size_t more_count, more_cap;
    struct judge_conf *confs;
    size_t confs_count, confs_cap;
    raft_index commit_max; /* Highest commit index that any replica ever had. */
    raft_term leader_term; /* Of the newest leader, */
    raft_index config_index;
    struct raft_config config; /* and its configuration. */
    raft_term sent_term[JUDGE_NODES_MAX + 1][JUDGE_NODES_MAX + 1]; /* [from][to] */
    uint32_t sent_types[JUDGE_NODES_MAX + 1][JUDGE_NODES_MAX + 1]; /* Bits. */
    struct judge_last *last; /* By node; NULL until the group is seen. */
};

struct judge {
    struct judge_eyes eyes;
    uint32_t nodes_count;
    enum judge_number violated; /* The first one; JUDGE_NOTHING while all is well. */
    char why[400];
    uint64_t leaders; /* Terms that had one. */
    uint64_t commits; /* Times that commit_max moved. */
    uint64_t checked; /* Steps judged. */
    struct judge_group groups[JUDGE_GROUPS_MAX];
};

/* ---- life ---- */

void judge_init(struct judge *j, const struct judge_eyes *eyes, uint32_t nodes_count);
void judge_close(struct judge *j);

/* ---- observations ---- */

/* Notes a violation, unless there was one before. */
void judge_fail(struct judge *j, enum judge_number number, const char *format, ...)
    KV_PRINTF(3, 4);
/* Its disk was put back to an older copy: what is on it may go back once. */
void judge_forget(struct judge *j, uint32_t node);
/* A process starts over what is on its disk. */
void judge_start(struct judge *j, uint32_t node, uint32_t group, uint64_t life);
/* A step of a core: what went in, what came out, how the replica looks now. */
void judge_step(struct judge *j, const struct judge_view *v,
                const struct raft_event *ev, const struct raft_update *up, int rc);
/* A process ended, or a disk changed behind its back. */
void judge_crash(struct judge *j, uint32_t node);
/* A client got the answer to a read: revision `rev` of `group`, asked for when
 * commit_max was `least`. */
void judge_reply(struct judge *j, uint32_t group, raft_index rev, raft_index least);
/* The leader of `term` answered; the newest one when it was asked led `least`. */
void judge_reply_term(struct judge *j, uint32_t group, raft_term term, raft_term least);
/* A leader takes a read at `index` without a round, because it came with `c`. */
void judge_confirmed(struct judge *j, const struct judge_view *v,
                     const struct raft_confirmation *c, raft_index index);
/* `node` answered a read that was asked for after `asked` steps. */
void judge_reply_round(struct judge *j, uint32_t group, uint32_t node, uint64_t asked);
/* Values that must not be above their bounds. */
void judge_bounds(struct judge *j, uint32_t node, uint32_t group,
                  const struct judge_bound *bounds, size_t count);

/* ---- questions ---- */

static inline raft_index judge_commit_max(const struct judge *j, uint32_t group)
{
    return j->groups[group].commit_max;
}

static inline raft_term judge_leader_term(const struct judge *j, uint32_t group)
{
    return j->groups[group].leader_term;
}

/* Chain hash of the entry that was committed at `index`; 0: not known. */
uint64_t judge_committed(const struct judge *j, uint32_t group, raft_index index);
/* Was this replica a member by a configuration that was committed? */
bool judge_was_member(const struct judge *j, uint32_t group, raft_id id);
/* Returns the newest committed configuration, or NULL if the group has had none. */
const struct raft_config *judge_config_committed(const struct judge *j, uint32_t group,
                                                 raft_index *out_index);
/* Does it vote by the newest configuration that is committed? */
bool judge_votes(const struct judge *j, uint32_t group, raft_id id);

#endif
