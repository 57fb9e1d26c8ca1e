/* tests/lib/bug_list.h - the planted bugs (tests/sim/MUTANTS.md).
 *
 * An alias with B marks a bug that was found in another Raft system, and one with K a
 * risk of kvd's own design.
 *
 * Threads:  any.
 */
#ifndef KV_TESTS_LIB_BUG_LIST_H
#define KV_TESTS_LIB_BUG_LIST_H

/* X(name, alias, what is wrong, where it was seen) */
#define KV_BUG_MAP(X)                                                                  \
    X(COMMIT_OLD_TERM_BY_COUNT, "B01",                                                 \
      "entries of older terms are committed by counting",                              \
      "canonical/raft#220, Figure 8")                                                  \
    X(LEADER_SKIPS_NOOP, "B02", "a new leader appends no no-op", "floyd#17")           \
    X(READ_BEFORE_FIRST_COMMIT, "B03", "a read before the first commit of the term",   \
      "etcd#7331")                                                                     \
    X(READ_UNCONFIRMED, "B04", "a read is answered before its round is confirmed",     \
      "d-engine#381")                                                                  \
    X(READ_ROUND_REUSED, "B05", "a read's round has the number of an older one",       \
      "etcd#20418")                                                                    \
    X(CONFIG_CHANGES_OVERLAP, "B09", "two configuration changes in flight",            \
      "RedisLabs/raft da936a9")                                                        \
    X(CONFIG_SURVIVES_TRUNCATION, "B10", "a truncated configuration stays in force",   \
      "canonical/raft#323")                                                            \
    X(CONFIG_LOST_AT_RESTART, "B11",                                                   \
      "an uncommitted configuration is lost at a restart", "jraft#1")                  \
    X(JOINT_HALF_LOST_AT_RESTART, "B12",                                               \
      "a joint configuration loses its old half at a restart", "etcd-io/raft e515a67") \
    X(JOINT_HALF_IGNORED, "B13", "half of the joint quorum is not asked",              \
      "CCF, NSDI 2025")                                                                \
    X(SNAPSHOT_REPLACES_NEWER_CONFIG, "B14",                                           \
      "a snapshot's configuration replaces a newer one", "NuRaft#566")                 \
    X(SNAPSHOT_CLEARS_VOTE, "B15", "a snapshot resets the vote",                       \
      "RedisLabs/raft d23f390")                                                        \
    X(STEP_DOWN_CLEARS_VOTE, "B16", "stepping down within a term clears the vote",     \
      "etcd 9d2a465, CCF#8094")                                                        \
    X(PRE_VOTE_CLEARS_VOTE, "B17", "a pre-vote clears the vote",                       \
      "canonical/raft 98d8f51")                                                        \
    X(VOTE_NOT_STORED, "B18", "a vote is not stored", "nebula#3415")                   \
    X(VOTE_TWICE, "B19", "two votes in one term", "nebula#2405")                       \
    X(VOTER_COUNTED_TWICE, "B20", "a voter is counted twice", "xraft#27")              \
    X(VOTE_OF_OLD_TERM, "B21", "a vote of an older term counts", "little-raft#44")     \
    X(VOTE_IGNORES_LAST_TERM, "B22",                                                   \
      "logs are compared by index although the terms differ",                          \
      "hashicorp/raft 441bd09")                                                        \
    X(HALF_ELECTS, "B23", "half of an even number of voters elects",                   \
      "hashicorp/raft 163a55f")                                                        \
    X(LEARNER_IN_QUORUM, "B24", "learners count in the quorum", "hashicorp/raft#308")  \
    X(NON_VOTER_CAMPAIGNS, "B25", "a non-voter campaigns", "etcd-io/raft db54973")     \
    X(PRE_VOTE_SKIPPED, "B26", "a partitioned node raises the term", "etcd#9241")      \
    X(OLD_PRE_VOTE_UNANSWERED, "B27", "pre-votes of lower terms are not answered",     \
      "etcd#8243")                                                                     \
    X(OLD_LEADER_UNANSWERED, "B28", "a leader of an older term is not told",           \
      "etcd#8501")                                                                     \
    X(QUORUM_CHECK_SKIPPED, "B29", "a leader without its quorum stays",                \
      "Cloudflare 2020")                                                               \
    X(CAMPAIGN_DURING_INSTALL, "B31", "a node campaigns while installing a snapshot",  \
      "etcd-io/raft f1f74e0")                                                          \
    X(SHORT_APPEND_TRUNCATES, "B32", "a short message truncates the log",              \
      "RedisLabs/raft 396f7b7")                                                        \
    X(ACK_BEYOND_MATCH, "B33", "an ack names more than was proven", "NuRaft 972f02d")  \
    X(REJECTION_MOVES_MATCH, "B34", "a rejection moves the match index",               \
      "CCF, NSDI 2025")                                                                \
    X(REPLY_IGNORES_ENTRY_TERM, "B35", "done is said of another term's entry",         \
      "redpanda#3003")                                                                 \
    X(COMPACTED_TERM_ZERO, "B36", "a compacted position has term 0",                   \
      "etcd-io/raft 76f1249")                                                          \
    X(SINGLE_NODE_SKIPS_FSYNC, "B37", "a leader alone counts itself before its disk",  \
      "etcd#14370")                                                                    \
    X(COMMIT_HINT_TOO_HIGH, "B38", "more is stored as committed than is",              \
      "etcd#10219")                                                                    \
    X(HEARTBEAT_COMMIT_UNBOUNDED, "B39", "a heartbeat's commit index is not bounded",  \
      "etcd#10166")                                                                    \
    X(COMMIT_BELOW_APPLIED, "B40",                                                     \
      "the commit index at a restart lies before what is applied",                     \
      "etcd-io/raft 8ecce32")                                                          \
    X(CHECKPOINT_NOT_ATOMIC, "B41", "rows and applied index in two transactions",      \
      "etcd 3.5")                                                                      \
    X(HARD_STATE_NOT_SYNCED, "B42", "term and vote are not fsynced",                   \
      "etcd-io/raft 0675f3d")                                                          \
    X(LOG_RESET_UNFINISHED, "B43", "an interrupted reset of the log is not finished",  \
      "redisraft#43")                                                                  \
    X(LATE_SNAPSHOT_INSTALLED, "B44", "a snapshot that comes late is installed",       \
      "etcd#18055")                                                                    \
    X(NEW_TERM_FORGETS_INSTALL, "B45",                                                 \
      "a new term forgets the snapshot being installed", "canonical/raft 2a38d3d")     \
    X(EMPTY_DISK_REJOINS, "B46", "an empty directory rejoins under its old id",        \
      "openraft#898")                                                                  \
    X(FOREIGN_FRAME_ACCEPTED, "B47", "a frame of another cluster is taken",            \
      "etcd cluster id mismatch")                                                      \
    X(DEADLINE_IN_32_BITS, "B48", "milliseconds in 32 bits", "NuRaft ed1c153")         \
    X(FORWARD_EXECUTED_TWICE, "B49", "a forwarded request is carried out twice",       \
      "etcd 8608063")                                                                  \
    X(DOWN_LINK_ENDS_BROADCAST, "B50", "one link that is down ends the broadcast",     \
      "RedisLabs/raft 02fda63")                                                        \
    X(REPLY_TO_RESTARTED_NODE, "B51",                                                  \
      "an answer for a dead process goes to the next one", "reused message ids")       \
    X(CHECKPOINT_LOSES_RECEIPT, "B52", "a retry is applied again after a checkpoint",  \
      "jetcd, TiDB: sessions lost over a snapshot")                                    \
    X(ACK_OF_OLD_TERM, "K01", "acks of older terms count", "")                         \
    X(COMMIT_BEYOND_MATCH, "K02", "commit follows the leader past what is proven",     \
      "Figure 2")                                                                      \
    X(LEADER_COUNTS_BEFORE_FSYNC, "K03", "a leader counts itself before its disk",     \
      "diss. 10.2.1")                                                                  \
    X(LOG_TIME_GOES_BACK, "K04", "replicated time goes back", "")                      \
    X(READ_BEFORE_APPLY, "K05", "a read is served before its index is applied", "")    \
    X(READ_JOINS_EARLIER_ROUND, "K06", "a read joins a round that is in flight", "")   \
    X(HEARTBEAT_REPLY_WRONG_GROUP, "K07", "a heartbeat's reply goes to another group", \
      "")                                                                              \
    X(LOST_FORWARD_RESENT, "K08", "a lost forward is sent again", "")                  \
    X(APPLY_BEFORE_COMMIT, "K09", "entries are applied before they are committed", "") \
    X(SNAPSHOT_DROPS_LATER_ENTRIES, "K10",                                             \
      "a snapshot drops acknowledged entries after it", "")                            \
    X(CHECKPOINT_AHEAD_OF_LOG, "K11", "a checkpoint runs ahead of the durable log",    \
      "")                                                                              \
    X(QUEUED_WRITE_REPORTED_DURABLE, "K12",                                            \
      "a job's completion covers writes queued after it", "")                          \
    X(REPLACED_ENTRIES_DURABLE, "K13", "entries that replace others count as durable", \
      "")                                                                              \
    X(VOTE_IGNORES_LOG, "K14", "a vote without comparing logs", "")                    \
    X(CONFLICTING_ENTRIES_KEPT, "K15", "conflicting entries are kept", "")             \
    X(LOG_NOT_SYNCED, "K16", "the log is committed without fsync", "nats-server#7564") \
    X(ISOLATED_LEADER_READS, "K17", "a leader answers reads alone, and stays",         \
      "etcd#741")                                                                      \
    X(QUORUM_READ_IGNORES_PENDING, "K31", "a quorum read ignores pending entries", "") \
    X(QUORUM_READ_BY_KEY_REVISION, "K32",                                              \
      "a quorum read believes the highest revision", "")                               \
    X(QUORUM_READ_MIXES_CONFIGS, "K33",                                                \
      "answers of an outdated configuration are counted", "")                          \
    X(QUORUM_READ_IGNORES_OLD_W, "K34",                                                \
      "a new R is believed before its W is committed", "")                             \
    X(W_LOWERED_WITHOUT_JOINT, "K35", "W is lowered without both quorums", "")         \
    X(W_OPTION_IGNORED, "K36", "a write is acknowledged before w replicas hold it",    \
      "")                                                                              \
    X(IF_REV_IGNORED, "K37", "if_rev is ignored", "")                                  \
    X(OVERWRITE_KEEPS_TTL, "K39", "an overwritten key keeps its TTL", "")              \
    X(PENDING_DELRANGE_IGNORED, "K38", "a pending range delete is ignored", "")        \
    X(SESSION_READ_DOES_NOT_WAIT, "K21",                                               \
      "a session read does not wait for what the token names", "")                     \
    X(STALE_AGE_ZERO, "K22", "the age of a stale read is always 0", "")                \
    X(RECEIPT_NOT_KEPT, "K24", "a write's result is not kept", "")                     \
    X(EXPIRED_REQUEST_APPLIED, "K25", "an expired request is applied", "")             \
    X(SESSION_FLOOR_IGNORED, "K26", "a request below the floor is applied", "")        \
    X(FAILED_CAS_FORGOTTEN, "K27", "a cas that did not swap is forgotten", "")         \
    X(RECEIPT_SWEPT_EARLY, "K28", "records are forgotten before their time", "")       \
    X(READ_IGNORES_FENCE, "K40", "a read's fence is ignored", "")                      \
    X(FENCE_MARK_NOT_RAISED, "K41", "a higher token is let in and not noted", "")      \
    X(KEEPALIVE_AFTER_EXPIRY, "K42",                                                   \
      "a keepalive is acknowledged after expiry is proposed", "")                      \
    X(NEW_LEADER_EXPIRES_LEASES, "K43", "a new leader's leases have run out already",  \
      "")                                                                              \
    X(LOCK_TOKEN_REUSED, "K44", "a token is given again after a release", "")          \
    X(UNISSUED_TOKEN_ACCEPTED, "K45", "a token that nobody was given is believed", "") \
    X(WATCH_RESUME_SKIPS_REVISION, "K50", "a resumed watch skips a revision", "")      \
    X(WATCH_POSITION_AHEAD, "K51",                                                     \
      "a watch's position is one ahead of what was applied", "")                       \
    X(WATCH_MATCHES_FIRST_CHANGE, "K52",                                               \
      "only the first change of a batch is matched", "")                               \
    X(WATCH_SURVIVES_SNAPSHOT, "K53",                                                  \
      "watches are not ended when a snapshot is taken over", "")                       \
    X(WATCH_GAP_AFTER_RESTART, "K54",                                                  \
      "a restarted node does not say what it does not keep", "")                       \
    X(FOLLOWER_READ_BEFORE_APPLY, "K55",                                               \
      "a follower answers before it has applied the leader's index", "")               \
    X(ROLLBACK_IGNORED, "K56", "a disk that is an older copy is believed", "")         \
    X(ROLLED_BACK_VOTES_EARLY, "K57", "an older copy votes before it has caught up",   \
      "")                                                                              \
    X(LOG_TIME_FOLLOWS_WALL_CLOCK, "K58",                                              \
      "a group's time follows its leader's wall clock", "")                            \
    X(ADDED_REPLICA_BOOTSTRAPS, "K81",                                                 \
      "a replica added later acts as a bootstrap replica", "")                         \
    X(REPLICA_ID_REUSED, "K82", "a replica's number comes twice", "")                  \
    X(LEARNER_PROMOTED_EARLY, "K83", "a replica votes before it has caught up", "")    \
    X(OLD_MAP_CHANGES_VOTERS, "K84", "an old map undoes a change of members", "")      \
    X(RAISE_PASSES_MINIMUM, "K85", "an old cluster raises itself above level 19", "")  \
    X(WRITE_BEFORE_RAISE, "", "a cluster below level 19 takes writes", "")             \
    X(RESCUE_KEEPS_OFFSET, "K87", "a rescue without a new offset", "")                 \
    X(REPLICA_DROPPED_UNCONFIRMED, "K92",                                              \
      "a map alone, however old, makes a node forget a voter", "")                     \
    X(NEW_DISK_OPENS_OLD_REPLICA, "K93",                                               \
      "an empty disk opens its predecessor's replica", "")                             \
    X(NEW_DISK_BOOTSTRAPS, "K94", "an empty disk bootstraps a cluster", "")            \
    X(FEATURE_LEVEL_UNCHECKED, "K95",                                                  \
      "the feature level is raised above what a node supports", "")                    \
    X(NEW_DISK_ADOPTS_OLD_MAP, "K96",                                                  \
      "a new disk believes maps from before it was let in", "")                        \
    X(TXN_VOTES_BEFORE_COMMIT, "K101", "a vote before its PREPARE is committed", "")   \
    X(READ_IGNORES_KEY_LOCKS, "K102", "linearizable reads pass locks", "")             \
    X(TXN_VOID_BEFORE_APPLY, "K103",                                                   \
      "a new leader calls a try void before it has applied", "")                       \
    X(TXN_PART_ABORTS_ON_TIMEOUT, "K104", "a part drops by itself after a timeout",    \
      "")                                                                              \
    X(TXN_READS_NOT_LOCKED, "K105", "what a part only reads is not locked", "")        \
    X(TXN_DECISION_FORGOTTEN, "K106", "a decision is forgotten before its last END",   \
      "")                                                                              \
    X(TXN_DECIDE_WITHOUT_RECEIPT, "K107", "DECIDE keeps no receipt", "")               \
    X(LOCKED_KEY_EXPIRES, "K108", "a locked key expires", "")                          \
    X(TXN_END_IGNORES_REVISION, "K109", "END ignores the revision", "")                \
    X(TXN_READ_NOT_VALIDATED, "K110", "a cross-group read skips its second pass", "")  \
    X(KEY_LOCKS_LOST_AT_RESTART, "K111", "locks are lost with a snapshot or restart",  \
      "")                                                                              \
    X(YOUNGER_TXN_WAITS, "K112", "the younger transaction waits", "")                  \
    X(TXN_VOID_BY_DEPOSED_LEADER, "K161", "a deposed leader calls a newer try void",   \
      "")                                                                              \
    X(TXN_DECIDE_IN_LATER_TERM, "K162", "DECIDE counts in a later term", "")           \
    X(TXN_VOID_BESIDE_DECIDE, "K163", "a try is void while its DECIDE is in the log",  \
      "")                                                                              \
    X(REDIS_IGNORES_KEY_LOCKS, "K164", "Redis commands pass locks", "")                \
    X(FILL_TOKEN_SURVIVES_TERM, "K115", "a fill token survives a change of term", "")  \
    X(KEEPALIVE_WITHOUT_RESERVE, "K114",                                               \
      "keepalives share a priority class with a flood", "etcd")                        \
    X(FOLLOWER_SKIPS_ENTRY, "K116", "a replica skips an entry's effect", "etcd 3.5")   \
    X(REDIS_COMMAND_OVERTAKES, "K117", "a command overtakes one of its slot", "")      \
    X(INCR_CLEARS_TTL, "K118", "INCR clears a key's TTL", "")                          \
    X(REDIS_BATCH_EXECUTED_TWICE, "K119", "a resent command batch is executed again",  \
      "")                                                                              \
    X(REDIS_IGNORES_PENDING_PUT, "K120",                                               \
      "a command batch does not wait for a put of its key", "")                        \
    X(EXEC_IGNORES_WATCH, "K121", "EXEC ignores watched keys", "")                     \
    X(REDIS_IGNORES_PENDING_BATCH, "K122",                                             \
      "a command batch does not see the previous batch", "")                           \
    X(REDIS_EVALUATES_BEFORE_APPLY, "K123",                                            \
      "a new leader evaluates before it has applied", "")                              \
    X(UNKNOWN_REPORTED_NOT_APPLIED, "K124",                                            \
      "a batch with unknown outcome is reported as not applied", "")                   \
    X(REDIS_REPLIES_REORDERED, "K125", "answers leave as they come, not in order", "") \
    X(DEADLOCK_FROM_ONE_ROUND, "K113", "a wait counts as soon as one round has it",    \
      "")                                                                              \
    X(DEADLOCK_IGNORES_PERMITS, "K156",                                                \
      "a semaphore stands still when one of its holders does", "")                     \
    X(DEADLOCK_WRONG_VICTIM, "K157", "a waiter outside a deadlock becomes its victim", \
      "")                                                                              \
    X(WAITS_NOT_REPORTED, "K158", "some groups do not report their waits to meta", "") \
    X(ANY_REVISION_IS_A_TOKEN, "K126",                                                 \
      "any revision of a lock's group passes for its token", "")                       \
    X(ACL_IGNORES_OPEN_RANGE, "K127", "an empty end is an empty range", "")            \
    X(ACL_IGNORES_TXN, "K128", "a transaction is not checked inside", "")              \
    X(ACL_IGNORES_FENCE, "K129", "a fence needs no permission", "")                    \
    X(WATCH_OUTLIVES_PERMISSION, "K130", "a watch outlives its permission", "")        \
    X(ACL_ALLOWS_NO_PRINCIPAL, "K131",                                                 \
      "a request without a principal has all permissions", "")                         \
    X(ACL_IGNORES_FORWARD, "K132", "a forward is checked at neither node", "")         \
    X(STALE_USERS_AFTER_RESTART, "K133",                                               \
      "a restarted node authorizes from its stored users", "")                         \
    X(OLD_PASSWORD_CACHED, "K134", "a password that was seen outlives its row", "")    \
    X(ACL_IGNORES_FORWARDED_SCRIPT, "K135", "a script has the leader's permissions",   \
      "")                                                                              \
    X(ANONYMOUS_CHANGES_USERS, "K136", "users are created without authentication", "") \
    X(REVOKED_NODE_RECONNECTS, "K137", "a node that is cut comes back", "")            \
    X(FAILED_LOGIN_SERVED, "K138", "a failed login grants all permissions", "")        \
    X(FULL_QUEUE_REFUSES_RELEASE, "K159", "a full queue of writes refuses a release",  \
      "")                                                                              \
    X(KEEPALIVE_CANNOT_WAIT, "K160",                                                   \
      "a keepalive has no capacity to wait for a leader", "")                          \
    X(BACKUP_PAGE_WITHOUT_TOKEN, "K140",                                               \
      "a backup's pages do not name what the watch reported", "")                      \
    X(BACKUP_DROPS_CHANGE_IN_PAGE, "K141",                                             \
      "a backup drops changes that come during a page", "")                            \
    X(BACKUP_ENDS_BEFORE_WATCH, "K142",                                                \
      "a backup does not wait for the watch to pass its barrier", "")                  \
    X(BACKUP_KEEPS_LATE_CHANGES, "K143",                                               \
      "a backup holds changes from after its barrier", "")                             \
    X(BARRIER_UNCONFIRMED, "K144", "a backup barrier is not confirmed", "")            \
    X(BARRIER_IGNORES_DECISIONS, "K170",                                               \
      "a backup barrier does not wait for decisions to be applied", "")                \
    X(TXN_PASSES_BARRIER, "K171", "transactions are decided during a backup barrier",  \
      "")                                                                              \
    X(BARRIER_HOLD_EXPIRED, "K172",                                                    \
      "a backup barrier counts although a hold has expired", "")                       \
    X(BARRIER_RELEASED_EARLY, "K173",                                                  \
      "a group resumes while others are read for a barrier", "")                       \
    X(BARRIER_BEFORE_APPLY, "K174",                                                    \
      "a backup barrier does not wait for what is in the log", "")                     \
    X(FILL_TOKEN_SURVIVES_DEL, "K153", "a del invalidates no fill token", "")          \
    X(FILL_TOKEN_BEFORE_APPLY, "K154",                                                 \
      "a fill token is given before a write is applied", "")                           \
    X(FILL_TOKEN_SURVIVES_DELRANGE, "K155",                                            \
      "a range delete invalidates no fill token", "")                                  \
    X(ADD_NUMBERED_BY_CLOCK, "K150", "keys are numbered by the clock", "")             \
    X(ADDS_SHARE_NUMBER, "K151", "the adds of one transaction have one number", "")    \
    X(RETRIED_ADD_OTHER_KEY, "K152", "a repeated kv.add names another key", "")        \
    X(MOVE_RELEASE_AT_ANY_INDEX, "K59", "RELEASE counts at any index", "")             \
    X(MOVE_RELEASE_BEFORE_IMPORT, "K60",                                               \
      "RELEASE comes before the last batch is acknowledged", "")                       \
    X(MOVE_ACQUIRE_BEFORE_RELEASE, "K61",                                              \
      "ACQUIRE is sent for a RELEASE that is only proposed", "")                       \
    X(MOVE_RESTARTS_AFTER_RELEASE, "K62", "a new attempt begins after RELEASE", "")    \
    X(MOVE_DESTINATION_ABORTS, "K63", "the destination aborts without the source", "") \
    X(MOVE_OLD_IMPORT_ACCEPTED, "K64", "an IMPORT of an old attempt counts", "")       \
    X(MOVE_KEEPS_OLD_ROWS, "K65", "the rows of an earlier attempt are not purged", "") \
    X(MOVE_DROPS_DELETES, "K66", "a move does not track deletes", "")                  \
    X(MOVE_DROPS_RECEIPTS, "K67", "receipts stay in the source", "")                   \
    X(SLOT_OWNER_UNCHECKED, "K68", "apply does not check who owns a slot", "")         \
    X(MOVE_IGNORES_PREPARED, "K69", "RELEASE does not wait for prepared parts", "")    \
    X(TXN_RETRY_DIFFERS_AFTER_MOVE, "K70",                                             \
      "a retried transaction does not match its other form", "")                       \
    X(GROUP_RETIRED_WITH_DECISION, "K71", "a group is retired with a decision", "")    \
    X(TXN_AWAITS_RETIRED_COORDINATOR, "K72", "a part waits for a retired coordinator", \
      "")                                                                              \
    X(TXN_AWAITS_RETIRED_PARTICIPANT, "K73",                                           \
      "a decision waits for a retired participant", "")                                \
    X(SESSION_TOKEN_UNCHECKED, "K74", "session reads skip the token test", "")         \
    X(MOVE_WITHOUT_REVISION_GAP, "K75", "ACQUIRE leaves no gap in the revisions", "")  \
    X(SESSION_READ_IGNORES_MOVE, "K76", "a session read is served at another version", \
      "")                                                                              \
    X(FANOUT_IGNORES_MOVE, "K77", "a fan-out ignores versions", "")                    \
    X(WATCH_SKIPS_NEW_GROUP_START, "K78",                                              \
      "a group that a position lacks is watched from now", "")                         \
    X(WATCH_POSITION_UNCHECKED, "K79", "watch positions skip the token test", "")      \
    X(WATCH_REORDERS_HANDOFF, "K80",                                                   \
      "the destination's events do not wait for the source's", "")                     \
    X(FENCE_TRUSTS_OLD_VIEW, "K88", "a fence trusts a view from before the handoff",   \
      "")                                                                              \
    X(FENCE_TRUSTS_OLD_MARK, "K89", "a fence trusts marks from before the handoff",    \
      "")                                                                              \
    X(FENCE_TRUSTS_HIGH_TOKEN, "K90", "a fence trusts any token above its barrier",    \
      "")                                                                              \
    X(FLOOR_REFUSES_HOLDER, "", "the floor of forgotten marks refuses a token",        \
      "kvd 0.6.0")                                                                     \
    X(CONFIRMATION_NEVER_ENDS, "", "a late confirmation lowers a forgotten mark", "")  \
    X(MOVE_KEEPS_SOURCE_TIME, "K175", "expiry times are copied untranslated", "")      \
    X(MOVE_WITHOUT_STAMP_FLOOR, "K176", "ACQUIRE sets no stamp floor", "")             \
    X(IMPORTED_KEY_EXPIRES, "K177", "the destination expires imported keys", "")       \
    X(MOVE_MISPLACES_FILTER, "K178",                                                   \
      "imported filters have row keys without the slot", "")                           \
    X(MOVE_DROPS_REDIS_RECEIPTS, "K179",                                               \
      "the receipts of Redis sessions stay in the source", "")                         \
    X(MOVE_DROPS_DELRANGE_RECEIPTS, "K180",                                            \
      "the receipts of range deletes stay in the source", "")                          \
    X(MOVE_DROPS_LOCK_LEASES, "K181", "acquired locks get no lease", "")               \
    X(PURGE_EMITS_EVENTS, "K182", "PURGE emits watch events", "")                      \
    X(PURGE_DELETES_DECISIONS, "K183", "PURGE deletes transaction decisions", "")      \
    X(SCAN_IGNORES_LAYOUT, "K184", "SCAN ignores the layout", "")                      \
    X(BARRIER_IGNORES_LAYOUT, "K185", "a backup barrier ignores the layout", "")       \
    X(MOVE_INVALIDATES_SESSIONS, "K186", "ACQUIRE invalidates session tokens", "")     \
    X(MOVE_SOURCE_UNCHECKED, "", "a move does not check the rows of its source", "")   \
    X(UNSETTLED_GROUP_SERVES, "K187", "an unsettled group serves clients", "")         \
    X(RESCUE_REUSES_REVISIONS, "K188",                                                 \
      "a rescue reuses the revisions of a lost ACQUIRE", "")                           \
    X(IMPORT_DELETES_RECEIPT, "K189", "IMPORT deletes the receipt of a Redis session", \
      "")                                                                              \
    X(STAMP_FLOOR_EXPIRES_RECEIPTS, "K190", "the stamp floor expires receipts", "")    \
    X(REPLACED_HOLDER_PASSES, "K191",                                                  \
      "a replaced semaphore holder passes after a handoff", "")                        \
    X(OLD_WATCH_OMITS_GROUP, "K192", "an old client's watch omits a new group", "")    \
    X(ENTRIES_RESENT_EARLY, "K193",                                                    \
      "entries are sent again after 100 ms without an answer", "")                     \
    X(HEARTBEAT_BEHIND_ENTRIES, "K194", "heartbeats wait behind entries", "")          \
    X(ELECTION_IGNORES_ROUND_TRIP, "K195",                                             \
      "the election timeout ignores the round trip", "")                               \
    X(READ_ASKS_FAR_FOLLOWER, "K196",                                                  \
      "a read is confirmed by the next follower, not the nearest", "")                 \
    X(READ_INDEX_IGNORES_ROUND_TRIP, "K197",                                           \
      "the timeout of a follower read ignores the round trip", "")                     \
    X(TXN_IGNORES_ROUND_TRIP, "K198",                                                  \
      "the timeouts of a transaction ignore the round trip", "")                       \
    X(CONFIRMED_BY_ANY_TERM, "", "a follower's term is not compared", "")              \
    X(CONFIRMED_BY_LEARNER, "", "a learner's term confirms a read", "")                \
    X(CONFIRMED_BY_MINORITY, "", "two of five voters confirm a read", "")              \
    X(CONFIRMED_BY_NEW_HALF, "", "a follower's term need not satisfy the old voters",  \
      "")                                                                              \
    X(CONFIRMED_BEFORE_NOOP, "", "a follower's term confirms a read before the no-op", \
      "")                                                                              \
    X(CONFIRMED_IN_DOUBT, "", "a replica that suspects a rollback confirms a read",    \
      "")                                                                              \
    X(LATE_ATTEMPT, "", "a lock attempt leaves no record", "")                         \
    X(RELAY_GAP, "", "a relay drops events but passes their position", "")             \
    X(MARK_PASSES_CUT, "", "a consistent watch delivers events beyond its cut", "")    \
    X(MARK_CUT_BEHIND, "", "a watch takes a cut behind its position", "")              \
    X(MARK_BEFORE_CUT, "", "a mark precedes the last events of its cut", "")           \
    X(MARK_OF_OTHER_KEYS, "", "a watch takes a snapshot of other keys", "")            \
    X(MARK_NOT_LATER, "", "an earlier snapshot answers mark_now", "")                  \
    X(MARK_SLOT_UNREAD, "", "mark_now trusts the replica of one slot", "")             \
    X(OMITS_ACROSS_CUT, "", "a replica omits a change for one beyond the cut", "")     \
    X(FEED_OMITS, "", "a shared feed omits changes", "")                               \
    X(FEED_BEFORE_FLOOR, "", "a watch reads a feed that lacks its changes", "")        \
    X(FEED_UNSETTLED, "", "a feed accepts positions from before a handoff", "")        \
    X(FEED_SKIPS_NOTE, "", "a reader skips a note beyond its cut", "")                 \
    X(COLD_UNHANDLED, "", "a lock read does not wait for missing pages", "")           \
    X(LEASE_COMMIT_BINDS, "",                                                          \
      "a prepared put binds its key to a lease that has ended", "")                    \
    X(LEASE_REPLY_EARLY, "", "a release does not wait for the lease's keys", "")       \
    X(LEASE_NOT_MOVED, "", "a move drops the lease of a key", "")                      \
    X(RANGE_UNCHECKED, "", "a range ignores changes after its base", "")               \
    X(RANGE_CHECKS_FIRST_KEY, "", "only a range's first key is checked", "")           \
    X(RANGE_KEEPS_LAST_CHANGE, "", "a range forgets the lowest change", "")            \
    X(RANGE_BASE_AFTER_READ, "", "a range takes its base after reading", "")           \
    X(RANGE_IGNORES_KEY_LOCKS, "", "a range passes a prepared write", "")              \
    X(COUNT_UNCHECKED, "", "a count ignores changes after its base", "")               \
    X(BRANCH_OF_FIRST_GROUP, "", "one group chooses the branch of a read", "")         \
    X(SNAPSHOT_UNCHECKED, "", "a snapshot range ignores changes between its rounds",   \
      "")                                                                              \
    X(SNAPSHOT_VERSION, "", "a snapshot range ignores handoffs of slots", "")          \
    X(READ_CLAIM_STAYS, "", "a read claim outlives its deadline", "")                  \
    X(READ_CLAIM_TRUSTED, "", "a reader with a claim ignores changes of its keys", "") \
    X(NO_INDIRECT_LINKS, "", "a broken link is not replaced", "kvd 0.5.0")             \
    X(PATH_STAYS_INDIRECT, "", "a link stays indirect after its path has healed", "")  \
    X(PATH_FLAPS, "", "a link follows every change of its direct path", "")            \
    X(TUNNEL_WITHOUT_TLS, "", "the far end of a tunnel shows no certificate", "")      \
    X(NO_LINK_IS_IMPAIRED, "", "a slow or lossy link stays in use", "kvd 0.6.0")       \
    X(OVERLOAD_IMPAIRS, "", "a link is impaired although no other is better", "")      \
    X(RELAPSE_FORGOTTEN, "", "a link's hold-down time never grows", "")                \
    X(FULL_DISK_WAKES_NO_GROUP, "", "timers ignore a peer's full disk", "kvd 0.7.0")   \
    X(EXPIRY_AWAITS_IDLE, "", "keys expire only if all entries are applied",           \
      "kvd 0.4.0")                                                                     \
    X(EXPIRY_AWAITS_GAP, "", "a key expires only between two transactions' locks",     \
      "kvd 0.8.0")                                                                     \
    X(TIME_FROM_ENTRIES, "", "a replica takes an old entry's time as the present",     \
      "kvd 0.6.0")                                                                     \
    X(PAUSE_APPLIES_WRITES, "",                                                        \
      "a node applies writes that waited during a long pause", "kvd 0.6.0")            \
    X(TIME_PASSES_GRANT, "", "a group catches up although a TTL has begun since", "")  \
    X(TIME_NOT_AWAITED, "", "a rebooted leader does not wait for the others' time",    \
      "")                                                                              \
    X(COMMIT_BELOW_W, "", "an entry is committed on W - 1 replicas", "")               \
    X(QUORUM_READ_BELOW_R, "", "a quorum read asks R - 1 replicas", "")                \
    X(LATE_FORWARD_NOT_APPLIED, "", "an unanswered write counts as not applied", "")   \
    X(TXN_END_DROPS_WRITES, "", "a participant drops its committed writes", "")        \
    X(TXN_RANGE_NOT_LOCKED, "", "a writing transaction does not lock a range", "")     \
    X(WRITE_IGNORES_KEY_LOCKS, "", "writes of one key pass locks", "")                 \
    X(COUNT_OMITS_FAILED_GROUP, "", "a count omits groups that do not answer", "")     \
    X(TXN_IGNORES_FENCE, "", "a transaction's fence is ignored", "")                   \
    X(OWN_VOTE_NOT_COUNTED, "", "a candidate does not count its own vote", "")         \
    X(IMPAIRMENT_NOT_REPORTED, "", "a slow node keeps its leaders", "")                \
    X(VOTER_CAMPAIGNS, "", "a voter campaigns before its vote is durable", "kvd 0.4.0")

#endif
