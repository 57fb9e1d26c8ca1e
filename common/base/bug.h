/* common/base/bug.h - bugs that real systems had, built in for the simulators to find.
 *
 * Only MODE=mutants builds have them (KV_MUTANTS); there one can be switched on per
 * object, through the field `bug` of its options: kvsim --bug B05. Elsewhere KV_BUG()
 * is the constant false, so no other build contains anything of them (tests/tidy
 * compares). A plant is one short expression in the line that it breaks. Where each is
 * planted, and which test finds it: tests/sim/mutants.tsv.
 *
 * Threads:  any.
 * Source:   B: bugs that were found in other Raft systems, one link each; K: dangers of
 *           our own design.
 */
#ifndef KV_COMMON_BASE_BUG_H
#define KV_COMMON_BASE_BUG_H

#include <stdbool.h>
#include <stdint.h>

#ifdef KV_MUTANTS
#define KV_BUG(options, name) ((options).bug == KV_BUG_##name)
#else
#define KV_BUG(options, name) false
#endif

/* X(name, what is wrong, where it was seen) */
#define KV_BUG_MAP(X)                                                                 \
    X(B01, "entries of older terms are committed by counting",                        \
      "canonical/raft#220, Figure 8")                                                 \
    X(B02, "a new leader appends no no-op", "floyd#17")                               \
    X(B03, "a read before the first commit of the term", "etcd#7331")                 \
    X(B04, "a read is answered before its round is confirmed", "d-engine#381")        \
    X(B05, "a read's round has the number of an older one", "etcd#20418")             \
    X(B09, "two configuration changes in flight", "RedisLabs/raft da936a9")           \
    X(B10, "a truncated configuration stays in force", "canonical/raft#323")          \
    X(B11, "an uncommitted configuration is lost at a restart", "jraft#1")            \
    X(B12, "a joint configuration loses its old half at a restart",                   \
      "etcd-io/raft e515a67")                                                         \
    X(B13, "half of the joint quorum is not asked", "CCF, NSDI 2025")                 \
    X(B14, "a snapshot's configuration replaces a newer one", "NuRaft#566")           \
    X(B15, "a snapshot resets the vote", "RedisLabs/raft d23f390")                    \
    X(B16, "stepping down within a term clears the vote", "etcd 9d2a465, CCF#8094")   \
    X(B17, "a pre-vote clears the vote", "canonical/raft 98d8f51")                    \
    X(B18, "a vote is not stored", "nebula#3415")                                     \
    X(B19, "two votes in one term", "nebula#2405")                                    \
    X(B20, "a voter is counted twice", "xraft#27")                                    \
    X(B21, "a vote of an older term counts", "little-raft#44")                        \
    X(B22, "logs are compared by index although the terms differ",                    \
      "hashicorp/raft 441bd09")                                                       \
    X(B23, "half of an even number of voters elects", "hashicorp/raft 163a55f")       \
    X(B24, "learners count in the quorum", "hashicorp/raft#308")                      \
    X(B25, "a non-voter campaigns", "etcd-io/raft db54973")                           \
    X(B26, "a partitioned node raises the term", "etcd#9241")                         \
    X(B27, "pre-votes of lower terms are not answered", "etcd#8243")                  \
    X(B28, "a leader of an older term is not told", "etcd#8501")                      \
    X(B29, "a leader without its quorum stays", "Cloudflare 2020")                    \
    X(B31, "a node campaigns while installing a snapshot", "etcd-io/raft f1f74e0")    \
    X(B32, "a short message truncates the log", "RedisLabs/raft 396f7b7")             \
    X(B33, "an ack names more than was proven", "NuRaft 972f02d")                     \
    X(B34, "a rejection moves the match index", "CCF, NSDI 2025")                     \
    X(B35, "done is said of another term's entry", "redpanda#3003")                   \
    X(B36, "a compacted position has term 0", "etcd-io/raft 76f1249")                 \
    X(B37, "a leader alone counts itself before its disk", "etcd#14370")              \
    X(B38, "more is stored as committed than is", "etcd#10219")                       \
    X(B39, "a heartbeat's commit index is not bounded", "etcd#10166")                 \
    X(B40, "the commit index at a restart lies before what is applied",               \
      "etcd-io/raft 8ecce32")                                                         \
    X(B41, "rows and applied index in two transactions", "etcd 3.5")                  \
    X(B42, "term and vote are not fsynced", "etcd-io/raft 0675f3d")                   \
    X(B43, "an interrupted reset of the log is not finished", "redisraft#43")         \
    X(B44, "a snapshot that comes late is installed", "etcd#18055")                   \
    X(B45, "a new term forgets the snapshot being installed",                         \
      "canonical/raft 2a38d3d")                                                       \
    X(B46, "an empty directory rejoins under its old id", "openraft#898")             \
    X(B47, "a frame of another cluster is taken", "etcd cluster id mismatch")         \
    X(B48, "milliseconds in 32 bits", "NuRaft ed1c153")                               \
    X(B49, "a forwarded request is carried out twice", "etcd 8608063")                \
    X(B50, "one link that is down ends the broadcast", "RedisLabs/raft 02fda63")      \
    X(B51, "an answer for a dead process goes to the next one", "reused message ids") \
    X(B52, "a retry is applied again after a checkpoint",                             \
      "jetcd, TiDB: sessions lost over a snapshot")                                   \
    X(K01, "acks of older terms count", "")                                           \
    X(K02, "commit follows the leader past what is proven", "Figure 2")               \
    X(K03, "a leader counts itself before its disk", "diss. 10.2.1")                  \
    X(K04, "replicated time goes back", "")                                           \
    X(K05, "a read is served before its index is applied", "")                        \
    X(K06, "a read joins a round that is in flight", "")                              \
    X(K07, "a heartbeat's reply goes to another group", "")                           \
    X(K08, "a lost forward is sent again", "")                                        \
    X(K09, "entries are applied before they are committed", "")                       \
    X(K10, "a snapshot drops acknowledged entries after it", "")                      \
    X(K11, "a checkpoint runs ahead of the durable log", "")                          \
    X(K12, "a job's completion covers writes queued after it", "")                    \
    X(K13, "entries that replace others count as durable", "")                        \
    X(K14, "a vote without comparing logs", "")                                       \
    X(K15, "conflicting entries are kept", "")                                        \
    X(K16, "the log is committed without fsync", "nats-server#7564")                  \
    X(K17, "a leader answers reads alone, and stays", "etcd#741")                     \
    X(K31, "a quorum read ignores pending entries", "")                               \
    X(K32, "a quorum read believes the highest revision", "")                         \
    X(K33, "answers of an outdated configuration are counted", "")                    \
    X(K34, "a new R is believed before its W is committed", "")                       \
    X(K35, "W is lowered without both quorums", "")                                   \
    X(K36, "a write is acknowledged before w replicas hold it", "")                   \
    X(K37, "if_rev is ignored", "")                                                   \
    X(K39, "an overwritten key keeps its TTL", "")                                    \
    X(K38, "a pending range delete is ignored", "")                                   \
    X(K21, "a session read does not wait for what the token names", "")               \
    X(K22, "the age of a stale read is always 0", "")                                 \
    X(K24, "a write's result is not kept", "")                                        \
    X(K25, "an expired request is applied", "")                                       \
    X(K26, "a request below the floor is applied", "")                                \
    X(K27, "a cas that did not swap is forgotten", "")                                \
    X(K28, "records are forgotten before their time", "")                             \
    X(K40, "a read's fence is ignored", "")                                           \
    X(K41, "a higher token is let in and not noted", "")                              \
    X(K42, "a keepalive is acknowledged after expiry is proposed", "")                \
    X(K43, "a new leader's leases have run out already", "")                          \
    X(K44, "a token is given again after a release", "")                              \
    X(K45, "a token that nobody was given is believed", "")                           \
    X(K50, "a resumed watch skips a revision", "")                                    \
    X(K51, "a watch's position is one ahead of what was applied", "")                 \
    X(K52, "only the first change of a batch is matched", "")                         \
    X(K53, "watches are not ended when a snapshot is taken over", "")                 \
    X(K54, "a restarted node does not say what it does not keep", "")                 \
    X(K55, "a follower answers before it has applied the leader's index", "")         \
    X(K56, "a disk that is an older copy is believed", "")                            \
    X(K57, "an older copy votes before it has caught up", "")                         \
    X(K58, "a group's time follows its leader's wall clock", "")                      \
    X(K81, "a replica added later acts as a bootstrap replica", "")                   \
    X(K82, "a replica's number comes twice", "")                                      \
    X(K83, "a replica votes before it has caught up", "")                             \
    X(K84, "an old map undoes a change of members", "")                               \
    X(K85, "a frame above the cluster's feature level is sent", "")                   \
    X(K87, "a rescue without a new offset", "")                                       \
    X(K92, "a map alone, however old, makes a node forget a voter", "")               \
    X(K93, "an empty disk opens its predecessor's replica", "")                       \
    X(K94, "an empty disk bootstraps a cluster", "")                                  \
    X(K95, "the feature level is raised above what a node supports", "")              \
    X(K96, "a new disk believes maps from before it was let in", "")                  \
    X(K101, "a vote before its PREPARE is committed", "")                             \
    X(K102, "linearizable reads pass locks", "")                                      \
    X(K103, "a new leader calls a try void before it has applied", "")                \
    X(K104, "a part drops by itself after a timeout", "")                             \
    X(K105, "what a part only reads is not locked", "")                               \
    X(K106, "a decision is forgotten before its last END", "")                        \
    X(K107, "DECIDE keeps no receipt", "")                                            \
    X(K108, "a locked key expires", "")                                               \
    X(K109, "END ignores the revision", "")                                           \
    X(K110, "a cross-group read skips its second pass", "")                           \
    X(K111, "locks are lost with a snapshot or restart", "")                          \
    X(K112, "the younger transaction waits", "")                                      \
    X(K161, "a deposed leader calls a newer try void", "")                            \
    X(K162, "DECIDE counts in a later term", "")                                      \
    X(K163, "a try is void while its DECIDE is in the log", "")                       \
    X(K164, "Redis commands pass locks", "")                                          \
    X(K115, "a fill token survives a change of term", "")                             \
    X(K114, "keepalives share a priority class with a flood", "etcd")                 \
    X(K116, "a replica skips an entry's effect", "etcd 3.5")                          \
    X(K117, "a command overtakes one of its slot", "")                                \
    X(K118, "INCR clears a key's TTL", "")                                            \
    X(K119, "a resent command batch is executed again", "")                           \
    X(K120, "a command batch does not wait for a put of its key", "")                 \
    X(K121, "EXEC ignores watched keys", "")                                          \
    X(K122, "a command batch does not see the previous batch", "")                    \
    X(K123, "a new leader evaluates before it has applied", "")                       \
    X(K124, "a batch with unknown outcome is reported as not applied", "")            \
    X(K125, "answers leave as they come, not in order", "")                           \
    X(K113, "a wait counts as soon as one round has it", "")                          \
    X(K156, "a semaphore stands still when one of its holders does", "")              \
    X(K157, "a waiter outside a deadlock becomes its victim", "")                     \
    X(K158, "some groups do not report their waits to meta", "")                      \
    X(K126, "any revision of a lock's group passes for its token", "")                \
    X(K127, "an empty end is an empty range", "")                                     \
    X(K128, "a transaction is not checked inside", "")                                \
    X(K129, "a fence needs no permission", "")                                        \
    X(K130, "a watch outlives its permission", "")                                    \
    X(K131, "a request without a principal has all permissions", "")                  \
    X(K132, "a forward is checked at neither node", "")                               \
    X(K133, "a restarted node authorizes from its stored users", "")                  \
    X(K134, "a password that was seen outlives its row", "")                          \
    X(K135, "a script has the leader's permissions", "")                              \
    X(K136, "users are created without authentication", "")                           \
    X(K137, "a node that is cut comes back", "")                                      \
    X(K138, "a failed login grants all permissions", "")                              \
    X(K159, "a full queue of writes refuses a release", "")                           \
    X(K160, "a keepalive has no capacity to wait for a leader", "")                   \
    X(K140, "a backup's pages do not name what the watch reported", "")               \
    X(K141, "a backup drops changes that come during a page", "")                     \
    X(K142, "a backup does not wait for the watch to pass its barrier", "")           \
    X(K143, "a backup holds changes from after its barrier", "")                      \
    X(K144, "a backup barrier is not confirmed", "")                                  \
    X(K170, "a backup barrier does not wait for decisions to be applied", "")         \
    X(K171, "transactions are decided during a backup barrier", "")                   \
    X(K172, "a backup barrier counts although a hold has expired", "")                \
    X(K173, "a group resumes while others are read for a barrier", "")                \
    X(K174, "a backup barrier does not wait for what is in the log", "")              \
    X(K153, "a del invalidates no fill token", "")                                    \
    X(K154, "a fill token is given before a write is applied", "")                    \
    X(K155, "a range delete invalidates no fill token", "")                           \
    X(K150, "keys are numbered by the clock", "")                                     \
    X(K151, "the adds of one transaction have one number", "")                        \
    X(K152, "a repeated kv.add names another key", "")                                \
    X(K59, "RELEASE counts at any index", "")                                         \
    X(K60, "RELEASE comes before the last batch is acknowledged", "")                 \
    X(K61, "ACQUIRE is sent for a RELEASE that is only proposed", "")                 \
    X(K62, "a new attempt begins after RELEASE", "")                                  \
    X(K63, "the destination aborts without the source", "")                           \
    X(K64, "an IMPORT of an old attempt counts", "")                                  \
    X(K65, "the rows of an earlier attempt are not purged", "")                       \
    X(K66, "a move does not track deletes", "")                                       \
    X(K67, "receipts stay in the source", "")                                         \
    X(K68, "apply does not check who owns a slot", "")                                \
    X(K69, "RELEASE does not wait for prepared parts", "")                            \
    X(K70, "a retried transaction does not match its other form", "")                 \
    X(K71, "a group is retired with a decision", "")                                  \
    X(K72, "a part waits for a retired coordinator", "")                              \
    X(K73, "a decision waits for a retired participant", "")                          \
    X(K74, "session reads skip the token test", "")                                   \
    X(K75, "ACQUIRE leaves no gap in the revisions", "")                              \
    X(K76, "a session read is served at another version", "")                         \
    X(K77, "a fan-out ignores versions", "")                                          \
    X(K78, "a group that a position lacks is watched from now", "")                   \
    X(K79, "watch positions skip the token test", "")                                 \
    X(K80, "the destination's events do not wait for the source's", "")               \
    X(K88, "a fence trusts a view from before the handoff", "")                       \
    X(K89, "a fence trusts marks from before the handoff", "")                        \
    X(K90, "a fence trusts any token above its barrier", "")                          \
    X(K175, "expiry times are copied untranslated", "")                               \
    X(K176, "ACQUIRE sets no stamp floor", "")                                        \
    X(K177, "the destination expires imported keys", "")                              \
    X(K178, "imported filters have row keys without the slot", "")                    \
    X(K179, "the receipts of Redis sessions stay in the source", "")                  \
    X(K180, "the receipts of range deletes stay in the source", "")                   \
    X(K181, "acquired locks get no lease", "")                                        \
    X(K182, "PURGE emits watch events", "")                                           \
    X(K183, "PURGE deletes transaction decisions", "")                                \
    X(K184, "SCAN ignores the layout", "")                                            \
    X(K185, "a backup barrier ignores the layout", "")                                \
    X(K186, "ACQUIRE invalidates session tokens", "")                                 \
    X(K187, "an unsettled group serves clients", "")                                  \
    X(K188, "a rescue reuses the revisions of a lost ACQUIRE", "")                    \
    X(K189, "IMPORT deletes the receipt of a Redis session", "")                      \
    X(K190, "the stamp floor expires receipts", "")                                   \
    X(K191, "a replaced semaphore holder passes after a handoff", "")                 \
    X(K192, "an old client's watch omits a new group", "")                            \
    X(K193, "entries are sent again after 100 ms without an answer", "")              \
    X(K194, "heartbeats wait behind entries", "")                                     \
    X(K195, "the election timeout ignores the round trip", "")                        \
    X(K196, "a read is confirmed by the next follower, not the nearest", "")          \
    X(K197, "the timeout of a follower read ignores the round trip", "")              \
    X(K198, "the timeouts of a transaction ignore the round trip", "")                \
    X(LATE_ATTEMPT, "a lock attempt leaves no record", "")                            \
    X(RELAY_GAP, "a relay drops events but passes their position", "")                \
    X(COLD_UNHANDLED, "a lock read does not wait for missing pages", "")              \
    X(LEASE_COMMIT_BINDS, "a prepared put binds its key to a lease that has ended",   \
      "")                                                                             \
    X(LEASE_REPLY_EARLY, "a release does not wait for the lease's keys", "")          \
    X(LEASE_NOT_MOVED, "a move drops the lease of a key", "")                         \
    X(SNAPSHOT_UNCHECKED, "a snapshot range ignores changes between its rounds", "")  \
    X(SNAPSHOT_VERSION, "a snapshot range ignores handoffs of slots", "")             \
    X(READ_LOCKS, "a read-only transaction takes logged locks", "kvd 0.4.0")          \
    X(READ_CLAIM_STAYS, "a read claim outlives its deadline", "")                     \
    X(READ_CLAIM_TRUSTED, "a reader with a claim ignores changes of its keys", "")    \
    X(EXPIRY_AWAITS_IDLE, "keys expire only if all entries are applied", "kvd 0.4.0") \
    X(VOTER_CAMPAIGNS, "a voter campaigns before its vote is durable", "kvd 0.4.0")

#ifdef KV_MUTANTS
enum kv_bug {
    KV_BUG_NONE,
#define KV_BUG_ENUM(name, what, seen) KV_BUG_##name,
    KV_BUG_MAP(KV_BUG_ENUM)
#undef KV_BUG_ENUM
    KV_BUGS_COUNT
};
#endif

#endif
