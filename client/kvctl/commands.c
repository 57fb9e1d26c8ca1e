/* client/kvctl/commands.c - the command table: syntax, help text and entry points.
 *
 * Help lines have at most 78 columns. help_options.c describes the options. */
#include "client/kvctl/auth/commands.h"
#include "client/kvctl/backup/commands.h"
#include "client/kvctl/bench/commands.h"
#include "client/kvctl/cluster/commands.h"
#include "client/kvctl/coord/commands.h"
#include "client/kvctl/demo/commands.h"
#include "client/kvctl/help.h"
#include "client/kvctl/kv/commands.h"
#include "client/kvctl/kvctl.h"

#define OPTIONS_WRITE                                                  \
    (CTL_BIT(W) | CTL_BIT(TOKEN) | CTL_BIT(IDEM) | CTL_BIT(IDEM_TTL) | \
     CTL_BIT(EXPLAIN) | CTL_BIT(TRACE))
#define OPTIONS_FENCED (CTL_BIT(FENCE) | OPTIONS_WRITE)
#define OPTIONS_READ                                                       \
    (CTL_BIT(FENCE) | CTL_BIT(TOKEN) | CTL_BIT(LEVEL) | CTL_BIT(MAX_AGE) | \
     CTL_BIT(EXPLAIN))

/* Sections of `kvctl help`. The commands of a section must be adjacent. */
static const char keys[] = "keys, transactions and watches";
static const char coord[] = "locks and coordination";
static const char cluster[] = "cluster administration";
static const char security[] = "security";
static const char backup[] = "backup and migration";
static const char tools[] = "testing and help";

const struct ctl_command ctl_commands[] = {
    {keys, "put", "KEY VALUE|-", "set the value of a key",
     "Sets KEY to VALUE, or to the bytes of stdin if VALUE is -. A key has up to 480\n"
     "bytes and a value up to 1 MiB. The write replaces any earlier TTL or lease.\n"
     "With --lease, KEY needs the {tag} or the name of the lock. Exit status 1 if\n"
     "--if-rev does not match.\n",
     "  kvctl put greeting hello\n"
     "  kvctl put config - < file\n"
     "  kvctl put --ttl 10s greeting hi    # expires after 10 seconds\n"
     "  kvctl put --if-rev 12 greeting hi  # only if unchanged since revision 12\n"
     "  kvctl put -- offset --5            # a value that looks like an option\n"
     "  kvctl lock {a} -- sh -c 'kvctl put --lease {a}addr host:80 && ./serve'\n",
     CTL_BIT(TTL) | CTL_BIT(LEASE) | CTL_BIT(IF_REV) | OPTIONS_FENCED, 2, 2, ctl_put},
    {keys, "get", "KEY", "print the value of a key",
     "Prints the value and a newline. With -o json, also prints the revision and the\n"
     "remaining TTL. Exit status 1 if the key does not exist. To list the keys with\n"
     "a prefix, use: kvctl range --prefix P\n",
     "  kvctl get greeting\n"
     "  kvctl get --raw blob > file                      # the exact bytes\n"
     "  kvctl get --level quorum --explain greeting      # works without a leader\n"
     "  kvctl get --level stale --max-age 1s greeting    # from any recent replica\n"
     "  kvctl get --level session --token seen greeting  # never older than before\n",
     OPTIONS_READ | CTL_BIT(R) | CTL_BIT(RAW) | CTL_BIT(TRACE), 1, 1, ctl_get},
    {keys, "getset", "KEY VALUE|-", "set a key and print its previous value",
     "Sets KEY to VALUE, or to the bytes of stdin if VALUE is -, and prints the\n"
     "value that it replaced. Exit status 1 if the key did not exist; it is set\n"
     "anyway. Exit status 1 also if --if-rev does not match; then nothing is set.\n",
     "  kvctl getset owner ann\n",
     CTL_BIT(TTL) | CTL_BIT(IF_REV) | CTL_BIT(RAW) | OPTIONS_FENCED, 2, 2, ctl_getset},
    {keys, "del", "KEY | --prefix P | --range BEGIN END",
     "delete a key, a prefix or a range of keys",
     "A prefix or range is not deleted atomically, but in steps of up to 10,000 keys\n"
     "per Raft group, and --timeout applies to each step. kvctl then prints the\n"
     "number of deleted keys or, if interrupted, the --from option that resumes.\n"
     "Exit status 1 if nothing was deleted, and 5 if the cluster failed after some\n"
     "keys were deleted.\n",
     "  kvctl del greeting\n"
     "  kvctl del --prefix user/\n"
     "  kvctl del --range a b             # from a up to, but excluding, b\n"
     "  kvctl del --range a b --from aaz  # resume an interrupted deletion\n",
     CTL_BIT(IF_REV) | CTL_BIT(PREFIX) | CTL_BIT(RANGE) | CTL_BIT(FROM) |
         OPTIONS_FENCED,
     0, 2, ctl_del},
    {keys, "touch", "KEY TIME|never", "set or remove the TTL of a key",
     "Makes KEY expire after TIME (at most 30d), or never. The value and revision do\n"
     "not change, and watches receive no event. Exit status 1 if the key does not\n"
     "exist or --if-rev does not match.\n",
     "  kvctl touch greeting 10s\n"
     "  kvctl touch greeting never\n",
     CTL_BIT(IF_REV) | OPTIONS_FENCED, 2, 2, ctl_touch},
    {keys, "cas", "KEY EXPECTED NEW",
     "set a key if it has the expected value (compare-and-swap)",
     "Either EXPECTED or NEW may be - to read it from stdin. Exit status 1 if the\n"
     "comparison fails; then nothing changes. The key keeps its TTL or lease unless\n"
     "--ttl is given.\n",
     "  kvctl cas greeting hello hi\n"
     "  kvctl cas --absent greeting hello  # create the key if it is missing\n"
     "  kvctl cas --delete greeting hello  # delete the key if its value is hello\n",
     CTL_BIT(ABSENT) | CTL_BIT(DELETE) | CTL_BIT(TTL) | CTL_BIT(KEEP_TTL) |
         OPTIONS_FENCED,
     2, 3, ctl_cas},
    {keys, "incr", "KEY [DELTA]", "add to an integer value and print the result",
     "Atomically adds DELTA (default: 1) to a signed 64-bit decimal value. A missing\n"
     "key counts as 0. The key keeps its TTL or lease unless --ttl is given.\n",
     "  kvctl incr counter\n"
     "  kvctl incr counter -5\n"
     "  kvctl incr visits --idem order-4711  # adds once, even if repeated\n"
     "  kvctl incr hits --ttl 1m --keep-ttl  # counts within a window of one minute\n",
     CTL_BIT(TTL) | CTL_BIT(KEEP_TTL) | OPTIONS_FENCED, 1, 2, ctl_incr},
    {keys, "range", "[BEGIN [END]]", "list keys and values in key order",
     "Lists the keys from BEGIN up to, but excluding, END (default: all keys). Each\n"
     "line has the key, a tab and the value. Unprintable bytes are shown as \\xNN\n"
     "unless --raw is given.\n"
     "\n"
     "A linearizable list is one point in time if it fits a page: 10,000 keys and\n"
     "2 MiB. Otherwise each page is, and kvctl says so on stderr, or with\n"
     "\"paged\":true in JSON. kvctl export reads one point in time at any size.\n"
     "\n"
     "--timeout applies to each page of keys. A page that times out is requested\n"
     "again, smaller. With -o table, each page is a table.\n"
     "If an error ends the listing, JSON output stays incomplete.\n",
     "  kvctl range\n"
     "  kvctl range a b --limit 10\n"
     "  kvctl range --prefix user/ --keys-only\n"
     "  kvctl range --prefix cfg/ --snapshot\n",
     OPTIONS_READ | CTL_BIT(SNAPSHOT) | CTL_BIT(POS) | CTL_BIT(PREFIX) |
         CTL_BIT(LIMIT) | CTL_BIT(KEYS_ONLY) | CTL_BIT(RAW),
     0, 2, ctl_range},
    {keys, "count", "[BEGIN [END]]", "count the keys in a range",
     "Counts the keys from BEGIN up to, but excluding, END (default: all keys). The\n"
     "servers do the counting, so no keys are transferred. A linearizable count of\n"
     "up to 10,000 keys is one point in time. A larger one is made in pages, and says\n"
     "so on stderr, or with \"paged\":true in JSON. --timeout applies to each page.\n",
     "  kvctl count\n"
     "  kvctl count --prefix user/\n",
     OPTIONS_READ | CTL_BIT(PREFIX), 0, 2, ctl_count},
    {keys, "txn", "[if ...] [then ...] [else ...]",
     "run a conditional transaction on several keys",
     "If all comparisons are true, applies the \"then\" operations, otherwise the\n"
     "\"else\" operations. The whole transaction is atomic. Prints one result per\n"
     "operation. Exit status 1 if a comparison was false.\n"
     "\n"
     "Write \"if\" before each comparison. OP is =, !=, '<', '>', '<=' or '>='.\n"
     "  if value KEY OP VALUE        compare the value bytewise\n"
     "  if number KEY OP INTEGER     compare the value as an integer; a missing key\n"
     "                               counts as 0, and any other text makes the\n"
     "                               comparison false\n"
     "  if rev KEY OP N              compare the revision; 0 for a missing key\n"
     "  if exists KEY = true|false   test whether the key exists\n"
     "  if lease KEY OP MS           compare the remaining TTL in ms; 0 if none\n"
     "  if lock NAME = TOKEN         test that the lock is held with this fencing\n"
     "                               token; must be the first comparison\n"
     "\n"
     "Write \"then\" or \"else\" before each operation.\n"
     "  get KEY                      read a key\n"
     "  put KEY VALUE [ttl TIME]     set a key\n"
     "  put KEY VALUE lease          set a key as put --lease does\n"
     "  del KEY                      delete a key\n"
     "  incr KEY DELTA [ttl TIME]    add to an integer value; the key keeps its TTL\n"
     "                               or lease unless TIME is given, or never\n"
     "  range BEGIN END              read a range; with a write, --idem or --w,\n"
     "                               BEGIN and END need the same {tag}\n"
     "  add PREFIX VALUE [ttl TIME]  create a key named PREFIX plus a sequence\n"
     "                               number\n"
     "\n"
     "The keys may belong to any Raft groups. Keys with the same {tag} share a hash\n"
     "slot, so their transaction takes only one round of consensus.\n",
     "  kvctl txn then put ann 100 then put bob 50\n"
     "  kvctl txn then get ann then get bob  # read both atomically\n"
     "  kvctl txn if number ann '>=' 30 then incr ann -30 then incr bob 30\n"
     "  kvctl txn if exists ann = false then put ann 0 else get ann\n"
     "  kvctl txn --one-slot then put {a}x 1 then incr {a}n 5\n",
     OPTIONS_FENCED | CTL_BIT(AT_END) | CTL_BIT(ONE_SLOT), 3, CTL_WORDS_MAX, ctl_txn},
    {keys, "watch", "KEY | --prefix P | --range BEGIN END [-- COMMAND...]",
     "print changes to keys, or run a command for each change",
     "Prints one line per change until interrupted, and reconnects when a node\n"
     "fails. --timeout applies only to the first response. Resuming from a position\n"
     "never misses a change, but may repeat some. Exit status 4 if no node still has\n"
     "the changes after that position.\n"
     "\n"
     "With COMMAND, runs it once per change, with the value on stdin and with\n"
     "KVCTL_EVENT, KVCTL_KEY, KVCTL_REV and KVCTL_POS set. KVCTL_VALUE and\n"
     "KVCTL_PREV are set if they are smaller than 64 KiB and contain no NUL byte. If\n"
     "COMMAND fails, kvctl exits with its status.\n"
     "\n"
     "With --consistent, a line \"mark pos=POSITION\" follows whenever the changes so\n"
     "far contain only whole transactions. The first mark comes even if nothing\n"
     "changes. COMMAND also runs for each mark, with KVCTL_EVENT=mark and KVCTL_POS.\n"
     "--count N exits at the first mark after N changes, and N may be 0.\n"
     "\n"
     "With --state, prints all watched keys as one line of JSON, at the start and\n"
     "after each change, but never within a transaction. COMMAND gets that line on\n"
     "stdin instead. States that pass while it runs are left out. If it fails,\n"
     "kvctl waits for the next state, unless the status is 127. --count N exits\n"
     "after N states, with the status of the last run.\n",
     "  kvctl watch greeting\n"
     "  kvctl watch --prefix user/\n"
     "  kvctl watch --count 3 --pos greeting  # exit after 3 changes\n"
     "  kvctl watch --from 01ab... greeting   # resume at a position from --pos\n"
     "  kvctl watch --prefix user/ --consistent --every 1s\n"
     "  kvctl watch greeting -- ./reload\n"
     "  kvctl watch --prefix cfg/ --state -- ./render-config\n",
     CTL_BIT(PREFIX) | CTL_BIT(RANGE) | CTL_BIT(FROM) | CTL_BIT(PREV) | CTL_BIT(ONLY) |
         CTL_BIT(POS) | CTL_BIT(COUNT) | CTL_BIT(CONSISTENT) | CTL_BIT(EVERY) |
         CTL_BIT(STATE),
     0, CTL_WORDS_MAX, ctl_watch},
    {keys, "history", "KEY | --prefix P", "print the past changes to keys",
     "Prints one line per change that the nodes retain, oldest first: its time, its\n"
     "type (put, del, delrange or expire), the key, the value of a put, and the\n"
     "revision. It includes every write that was acknowledged before the command\n"
     "began. The last line says how far back the history is complete.\n"
     "\n"
     "Needs the permissions read, watch and history. --timeout applies to each page.\n",
     "  kvctl history greeting\n"
     "  kvctl history --prefix user/ | tail\n"
     "  kvctl history --prefix user/ -o json\n",
     CTL_BIT(PREFIX), 0, 1, ctl_history},
    {coord, "lock", "NAME -- COMMAND...",
     "run a command while holding a distributed lock",
     "Acquires the lock, runs COMMAND and renews the lease until COMMAND and all its\n"
     "descendants have exited. If the lease cannot be renewed, they receive SIGTERM\n"
     "before it expires and SIGKILL when it expires. \"kvctl lock info NAME\" shows\n"
     "the holder, with exit status 1 if there is none.\n"
     "\n"
     "COMMAND receives the fencing token as KVCTL_FENCE=NAME:TOKEN, which other\n"
     "kvctl commands use as --fence. Their requests are rejected with exit status 4\n"
     "once the key's group has seen a newer token of this lock or an enclosing one.\n"
     "Nested locks detect deadlocks through KVCTL_UNDER; the last waiter to join the\n"
     "cycle gives up.\n"
     "\n"
     "kvctl exits with the status of COMMAND, but with 143 instead of 0 and 5\n"
     "instead of 4 if the lock was lost. Exit status 1 if --wait elapses or after a\n"
     "deadlock. See docs/locks.md.\n",
     "  kvctl lock backup -- ./backup.sh\n"
     "  kvctl lock backup --wait 0 -- ./backup.sh  # fail if the lock is held\n"
     "  kvctl lock info backup\n",
     CTL_BIT(TTL) | CTL_BIT(WAIT), 1, CTL_WORDS_MAX, ctl_lock},
    {coord, "sem", "NAME N -- COMMAND...",
     "run a command while holding one of N semaphore permits",
     "At most N commands (1 to 512) hold the semaphore at a time. Leases, fencing\n"
     "tokens and exit statuses are those of \"kvctl lock\". \"kvctl sem info NAME\"\n"
     "shows the holders. While an older holder exists, KVCTL_FENCE also has its\n"
     "token, as NAME:TOKEN,OLDEST.\n",
     "  kvctl sem cpu 4 -- make\n"
     "  kvctl sem info cpu\n",
     CTL_BIT(TTL) | CTL_BIT(WAIT), 2, CTL_WORDS_MAX, ctl_sem},
    {coord, "election", "NAME [VALUE -- COMMAND...]",
     "run a command while elected leader, advertising VALUE",
     "Campaigns in the election NAME and runs COMMAND while it is the leader. Other\n"
     "clients can read the leader's VALUE, such as its address. Leases, fencing\n"
     "tokens and exit statuses are those of \"kvctl lock\". With only NAME, shows\n"
     "the current leader, with exit status 1 if there is none.\n",
     "  kvctl election web 10.0.0.7:80 -- ./serve\n"
     "  kvctl election web           # show the leader\n"
     "  kvctl election web --follow  # print each new leader\n",
     CTL_BIT(TTL) | CTL_BIT(WAIT) | CTL_BIT(FOLLOW) | CTL_BIT(COUNT), 1, CTL_WORDS_MAX,
     ctl_election},
    {coord, "locks", "[PREFIX] | release NAME [TOKEN]",
     "list held locks, or force the release of a lock",
     "Lists the held locks, semaphores and elections whose names begin with PREFIX,\n"
     "with holder, fencing token, remaining lease and waiters. Shows only those for\n"
     "which you have the lock permission. --timeout applies to each page of the\n"
     "list.\n"
     "\n"
     "After \"release\", the former holder's fenced writes are rejected and its\n"
     "\"kvctl lock\" stops its command. Exit status 1 if nothing was released. A\n"
     "semaphore with several holders needs TOKEN.\n",
     "  kvctl locks\n"
     "  kvctl locks deploy/ -o json      # one JSON object per line\n"
     "  kvctl locks release deploy 4711  # only if still held with this token\n"
     "  kvctl locks release deploy       # whoever holds the lock\n",
     0, 0, 3, ctl_locks},
    {coord, "waits", "", "show which clients are waiting for which locks",
     "Lists the waiters of all locks, semaphores and elections, longest wait first.\n"
     "Exit status 7 if the list is truncated.\n",
     "  kvctl waits\n", 0, 0, 0, ctl_waits},
    {coord, "queue", "push|work|list|dead|retry|drop NAME ...",
     "push jobs to a work queue, run workers and manage failed jobs",
     "  push NAME VALUE|-        add a job and print its ID; - reads stdin\n"
     "  work NAME -- COMMAND...  run COMMAND for one job after another\n"
     "  list NAME                count ready, running, delayed and dead jobs\n"
     "  dead NAME                list dead jobs, which have failed all attempts\n"
     "  retry NAME ID...|--all   return dead jobs to the queue\n"
     "  drop NAME ID...|--all    delete dead jobs\n"
     "\n"
     "COMMAND reads the job from stdin. KVCTL_JOB is the job's ID and KVCTL_TRY the\n"
     "number of the attempt. Exit status 0 completes the job. A job can run more\n"
     "than once, but a \"kvctl txn --at-end\" in COMMAND is applied exactly once,\n"
     "together with the completion. After one signal the worker finishes its current\n"
     "job and exits; a second signal stops the job. See docs/recipes.md.\n"
     "\n"
     "--w, --fence, --idem, --idem-ttl and --ttl apply only to push.\n",
     "  kvctl queue push mail hello\n"
     "  kvctl queue work mail --lease 1m --tries 3 -- ./send.sh\n"
     "  kvctl queue retry mail --all\n",
     CTL_BIT(LEASE) | CTL_BIT(TRIES) | CTL_BIT(BACKOFF) | CTL_BIT(DRAIN) |
         CTL_BIT(COUNT) | CTL_BIT(ALL) | CTL_BIT(TTL) | CTL_BIT(IDEM) |
         CTL_BIT(IDEM_TTL) | CTL_BIT(FENCE) | CTL_BIT(W),
     1, CTL_WORDS_MAX, ctl_queue},
    {coord, "follow", "NAME [--group G -- COMMAND...]",
     "read the jobs of a queue in order, without removing them",
     "Prints the existing jobs of queue NAME and then each new one.\n"
     "\n"
     "With --group, resumes after the consumer group's stored offset and runs\n"
     "COMMAND for each job, as \"kvctl queue work\" does. One follower per group is\n"
     "active and the others stand by. If COMMAND fails, kvctl exits with its status,\n"
     "and the next follower starts with the same job.\n",
     "  kvctl follow orders\n"
     "  kvctl follow orders --group billing -- ./project.sh\n",
     CTL_BIT(GROUP) | CTL_BIT(LEASE) | CTL_BIT(DRAIN) | CTL_BIT(COUNT) | CTL_BIT(FROM),
     1, CTL_WORDS_MAX, ctl_follow},
    {coord, "service", "join NAME ADDRESS | list NAME | follow NAME",
     "register service instances and discover them",
     "  join NAME ADDRESS [-- COMMAND...]  register an instance until COMMAND or\n"
     "                                     kvctl exits\n"
     "  list NAME                          list the instances; exit status 1 if\n"
     "                                     there are none\n"
     "  follow NAME [-- COMMAND...]        print the list whenever it changes, or\n"
     "                                     pass it to COMMAND on stdin\n"
     "\n"
     "An instance is removed when it exits, when --check has failed three times in a\n"
     "row, or when its registration has not been renewed for --ttl. See\n"
     "docs/recipes.md.\n",
     "  kvctl service join web 10.0.0.7:80 -- ./server\n"
     "  kvctl service join web 10.0.0.7:80 --check 'curl -fs localhost/health'\n"
     "  kvctl service follow web -- ./reload.sh\n",
     CTL_BIT(TTL) | CTL_BIT(CHECK) | CTL_BIT(COUNT), 1, CTL_WORDS_MAX, ctl_service},
    {coord, "cache", "KEY --ttl 5m -- COMMAND...",
     "print a command's cached output, running it on a cache miss",
     "Prints the value of KEY. If KEY is missing, one client runs COMMAND and stores\n"
     "its output (up to 1 MiB) while the other clients wait. If COMMAND fails,\n"
     "nothing is stored and kvctl exits with its status. Exit status 1 if --wait\n"
     "elapses.\n",
     "  kvctl cache rates --ttl 5m -- ./fetch.sh\n"
     "  kvctl cache rates --ttl 5m --stale 1h -- ./fetch.sh\n"
     "  kvctl del rates  # invalidate the cached output\n",
     CTL_BIT(TTL) | CTL_BIT(STALE) | CTL_BIT(WAIT), 1, CTL_WORDS_MAX, ctl_cache},
    {cluster, "status", "", "show the state of all nodes and Raft groups",
     "Exit status 1 if the cluster needs attention, for example because a node does\n"
     "not respond or is cut off from a quorum, a group has no leader, or a move of\n"
     "replicas or slots is stuck. --timeout applies to each round of requests. A\n"
     "node gets a fifth of it to respond, from 2s to 5s, or more on a slow link.\n",
     "  kvctl status\n"
     "  kvctl status -o json\n",
     0, 0, 0, ctl_status},
    {cluster, "check", "", "run health checks and suggest a fix for each finding",
     "Exit status 1 if a finding needs an operator's action. See docs/monitoring.md.\n",
     "  kvctl check\n"
     "  kvctl check --without 2  # is it safe to stop node 2?\n",
     CTL_BIT(ALL) | CTL_BIT(WITHOUT), 0, 0, ctl_check},
    {cluster, "top", "", "show live request rates and latencies for each node",
     "Refreshes every second. Prints one sample and exits if the output is JSON or\n"
     "is not a terminal, unless --count is given.\n",
     "  kvctl top\n"
     "  kvctl top --count 10\n",
     CTL_BIT(COUNT), 0, 0, ctl_top},
    {cluster, "ping", "[KEY]",
     "test reads through each endpoint and show their latency",
     "Reads KEY (default: ping) through each endpoint; the key need not exist. Each\n"
     "read may take a fifth of --timeout, after connecting. This detects a\n"
     "partitioned node, which accepts connections but cannot serve reads. Exit\n"
     "status 6 if the login or the read is denied, 4 if an endpoint does not serve\n"
     "reads, and 3 if none is reachable.\n",
     "  kvctl ping\n"
     "  kvctl ping shop/a --count 100\n",
     CTL_BIT(COUNT) | CTL_BIT(FOLLOW), 0, 1, ctl_ping},
    {cluster, "ring", "[KEY]", "show the hash ring, or the group and replicas of a key",
     "Without KEY, shows each Raft group's share of the consistent hash ring. With\n"
     "KEY, shows its hash slot, group and replicas. During a resharding job, TARGET\n"
     "is the number of slots that a group will own. Each leader comes from an\n"
     "endpoint that knows it; if none does, kvctl says whose view it shows. See\n"
     "docs/sharding.md.\n",
     "  kvctl ring\n"
     "  kvctl ring greeting\n",
     0, 0, 1, ctl_ring},
    {cluster, "cluster", "set-w W | set-replicas N | set-heal TIME | upgrade",
     "change write quorum, replication, healing or feature level",
     "  set-w W|majority   Set the write quorum, from a majority (the default) up to\n"
     "                     all N voters of a group. A quorum read needs N-W+1\n"
     "                     replicas. With W = N, one failed node blocks the group's\n"
     "                     writes.\n"
     "  set-replicas N     Fix the number of replicas per group. By default it\n"
     "                     follows the cluster's size: 3 from three nodes, 5 from\n"
     "                     five.\n"
     "  set-heal TIME|off  Rebuild a node's replicas on other nodes once it has been\n"
     "                     down for TIME (default: off). Needs at least three\n"
     "                     replicas, more nodes than replicas, and W < N. Does not\n"
     "                     act while a second node is down, or for a zone's only\n"
     "                     node.\n"
     "  upgrade            Raise the feature level to the highest that all nodes\n"
     "                     support, after installing a new kvd. This is\n"
     "                     irreversible: an older kvd cannot read the data\n"
     "                     afterwards, and an older kvctl may refuse backups and\n"
     "                     rescues.\n"
     "\n"
     "set-w takes neither --dry-run nor --wait. See docs/membership.md and\n"
     "docs/upgrading.md.\n",
     "  kvctl cluster set-w 3\n"
     "  kvctl cluster set-w majority --group 1\n"
     "  kvctl cluster set-replicas 5 --wait 10m\n"
     "  kvctl cluster set-heal 30m\n"
     "  kvctl cluster upgrade --without 3  # node 3 is permanently down\n",
     CTL_BIT(GROUP) | CTL_BIT(DRY_RUN) | CTL_BIT(WITHOUT) | CTL_BIT(WAIT) | CTL_BIT(W),
     1, 2, ctl_cluster},
    {cluster, "node", "add [NODE] | remove NODE... | replace|drain|undrain NODE",
     "add, remove or drain a node, or replace its lost disk",
     "  add [NODE]      Add a node at --listen, with the ID NODE if given, and print\n"
     "                  the kvd command line that starts it.\n"
     "  remove NODE...  Move the node's replicas to other nodes; the node then\n"
     "                  exits.\n"
     "  replace NODE    Admit a node that was restarted with an empty data\n"
     "                  directory. It votes once it has copied its replicas. Its old\n"
     "                  disk is rejected from then on.\n"
     "  drain NODE      Keep leaders off the node, also after restarts, and wait\n"
     "                  until it leads no group. It still votes and replicates, and\n"
     "                  leads a group that no other node can lead.\n"
     "  undrain NODE    Undo drain, so that the node may lead again.\n"
     "\n"
     "See docs/membership.md and docs/replace-machine.md.\n",
     "  kvctl node add --listen 10.0.0.4:7410\n"
     "  kvctl node remove 2 --wait 10m\n"
     "  kvctl node drain 2\n"
     "  kvctl node replace 3\n"
     "  kvctl node replace 3 --with 10.0.0.9:7410  # on another machine\n",
     CTL_BIT(DRY_RUN) | CTL_BIT(WAIT) | CTL_BIT(LISTEN) | CTL_BIT(ZONE) |
         CTL_BIT(READER) | CTL_BIT(WITH) | CTL_BIT(DISK_IS_GONE),
     1, 1 + CTL_LEAVERS_MAX, ctl_node},
    {cluster, "group", "add [COUNT] | remove ID... | set-count N",
     "add or remove Raft groups while the cluster is serving",
     "  add [COUNT]   Add COUNT groups (default: 1). Adding them in one command\n"
     "                moves fewer keys than adding them one by one.\n"
     "  remove ID...  Move the groups' keys to the other groups, then delete the\n"
     "                groups. IDs are never reused.\n"
     "  set-count N   Add groups, or remove those with the highest IDs, so that N\n"
     "                remain. Unlike add, this is safe to repeat.\n"
     "\n"
     "Each starts a resharding job, which moves only the hash slots that the ring\n"
     "reassigns. The job continues after kvctl exits; \"kvctl moves\" shows it. It\n"
     "progresses only while all nodes are up. With --wait, exit status 1 if the job\n"
     "is canceled. See docs/sharding.md.\n",
     "  kvctl group add --dry-run\n"
     "  kvctl group add 8 --wait 10m\n"
     "  kvctl group remove 3 9\n"
     "  kvctl group set-count 12 --wait 10m\n",
     CTL_BIT(DRY_RUN) | CTL_BIT(WAIT), 1, CTL_WORDS_MAX, ctl_group},
    {cluster, "moves", "[cancel JOB]", "show or cancel replica moves and resharding",
     "Lists the replica moves in progress, and the resharding job as JOB s. Exit\n"
     "status 1 if a move is stuck.\n",
     "  kvctl moves\n"
     "  kvctl moves --wait 10m  # wait until all moves are complete\n"
     "  kvctl moves cancel r4   # leave the replicas of group 4 in place\n"
     "  kvctl moves cancel s    # stop resharding and move the slots back\n",
     CTL_BIT(DRY_RUN) | CTL_BIT(WAIT), 0, 2, ctl_moves},
    {cluster, "rescue", "plan REPORT...",
     "recover from permanent quorum loss (may lose writes)",
     "Stop all nodes and write a report on each surviving node. \"rescue plan\"\n"
     "reads the reports, prints a plan to stdout, and explains on stderr which\n"
     "writes may be lost. Then apply the plan on each surviving node. See\n"
     "docs/rebuild-cluster.md.\n",
     "  kvd --data-dir DIR --report > n1.json  # on each surviving node\n"
     "  kvctl rescue plan --lost 2,3 n1.json > plan\n"
     "  kvd --data-dir DIR --rescue plan       # on each surviving node\n",
     CTL_BIT(LOST), 2, CTL_WORDS_MAX, ctl_rescue},
    {security, "user", "add|del|list|allow|revoke|can|secret|cut|limit ...",
     "manage users, roles, permissions and rate limits",
     "  add USER [PERMISSION...]   create a user and print its secret, once\n"
     "  del USER                   delete a user\n"
     "  list [USER]                show users and their permissions\n"
     "  allow USER PERMISSION...   grant permissions\n"
     "  revoke USER PERMISSION...  revoke permissions\n"
     "  can USER [ACTION KEY]      test a permission; exit status 1 if denied\n"
     "  secret USER                issue a new secret or password; an old password is\n"
     "                             revoked, and old secrets expire within 24 hours\n"
     "  cut USER|root|node/N       revoke all secrets and certificates immediately\n"
     "  limit USER                 set --limit or --connections\n"
     "\n"
     "A PERMISSION is ACTIONS:PREFIX, admin, or like:USER to inherit from a user or\n"
     "role. ACTIONS is a comma-separated list of read, write, delete, lock, watch,\n"
     "all (these five), history (list past changes, with deleted values) and audit\n"
     "(log the user's requests on the prefix). An empty PREFIX covers all keys, and\n"
     "\\xNN stands for any byte.\n"
     "\n"
     "A change returns when every running node has applied it. Exit status 5 if a\n"
     "node has not done so within --timeout. A change that only grants access does\n"
     "not wait for a paused or cut-off node. See docs/security.md.\n",
     "  kvctl user add shop all:shop/ read:rates/\n"
     "  kvctl user add ann admin --password\n"
     "  kvctl user add web all:web/ --no-login  # a role; grant it as like:web\n"
     "  kvctl user allow shop read,watch:pay/\n"
     "  kvctl user can shop write pay/7\n"
     "  kvctl user secret shop --for 30d\n"
     "  kvctl user limit shop --limit 1000/s --connections 50\n",
     CTL_BIT(FOR) | CTL_BIT(NO_LOGIN) | CTL_BIT(PASSWORD) | CTL_BIT(LIMIT) |
         CTL_BIT(CONNECTIONS) | CTL_BIT(NOW),
     1, CTL_WORDS_MAX, ctl_user},
    {security, "login", "URL",
     "log in to a cluster and save the credentials as a context",
     "Prompts for the secret, verifies it with the cluster, and stores it in\n"
     "~/.config/kvctl/ with mode 0600. The new context becomes the current one;\n"
     "--context sets its name (default: USER@HOST, with :PORT unless that is 7410).\n"
     "\"kvctl user add\" prints the URL.\n",
     "  kvctl login 'kvds://shop@10.0.0.1:7410/?ca=9c1e...'\n"
     "  kvctl login 'kvds://shop@db1:7410/?ca=ca.crt' --secret-file -\n",
     0, 1, 1, ctl_login},
    {security, "context", "[NAME | del NAME]",
     "list, select or delete saved endpoints and credentials",
     "A context is a directory with a cluster's endpoints and the credentials for\n"
     "it. NAME is a context in ~/.config/kvctl/, a path that contains a slash, or\n"
     "none.\n"
     "\n"
     "kvctl takes its endpoints from the first of these sources: --endpoints,\n"
     "--context, KVCTL_ENDPOINTS, KVCTL_CONTEXT, the file cluster/endpoints of a\n"
     "local cluster or the current context, a node's kvd.conf. If the local cluster\n"
     "is not that of the context, choose one with --context. With --context NAME,\n"
     "--endpoints may only select among the context's endpoints. The credentials of\n"
     "KVCTL_CONTEXT are used only if all the endpoints belong to that context. So are\n"
     "those of the current context, by kvctl user.\n",
     "  kvctl context                 # list contexts; * marks the current one\n"
     "  kvctl context prod            # select a context\n"
     "  kvctl context prod/user-shop  # select a certificate directory\n"
     "  kvctl context del prod        # delete a context and its secret or key\n",
     0, 0, 2, ctl_context},
    {security, "cert", "create|node|user|root|renew|rotate DIR ...",
     "create a CA, and issue, renew or rotate TLS certificates",
     "  create DIR HOST...     create a CA and certificates for root and for one\n"
     "                         node per HOST\n"
     "  node DIR NODE [HOST]   issue a certificate for a node\n"
     "  user DIR USER          issue a client certificate; run \"kvctl user add\"\n"
     "                         first\n"
     "  root DIR               issue a client certificate with all permissions\n"
     "  renew DIR [SUBDIR...]  renew the named certificates (default: all)\n"
     "  rotate DIR             replace the CA in three steps, one per run\n"
     "\n"
     "DIR is the local directory of the CA. \"create\" names the cluster after DIR\n"
     "and saves a context for root; --context sets that context's name, or none\n"
     "skips it. Write a HOST as NAME[:CLIENT_PORT[:PEER_PORT]], and join several\n"
     "names of one node with +. Each certificate gets a new key, and the previous\n"
     "key moves to DIR/old/. See docs/security.md.\n",
     "  kvctl cert create prod 10.0.0.1 10.0.0.2 10.0.0.3\n"
     "  kvctl cert node prod 4 10.0.0.4+db4.example\n"
     "  kvctl cert user prod shop\n"
     "  kvctl cert root prod --for ann\n"
     "  kvctl cert renew prod node1 root\n",
     CTL_BIT(TTL) | CTL_BIT(FOR) | CTL_BIT(NOW) | CTL_BIT(NEW) | CTL_BIT(YES), 1,
     CTL_WORDS_MAX, ctl_cert},
    {security, "audit", "check DIR",
     "verify that a node's audit log has not been tampered with",
     "DIR is a node's data directory or a copy of its audit/ subdirectory. Verifies\n"
     "the log's hash chain and compares it with the hashes that the node has stored\n"
     "in the cluster, which requires the admin permission. Exit status 1 if a line\n"
     "was changed, removed or added, or a file is missing; the message names the\n"
     "first such line or file.\n",
     "  kvctl audit check /var/lib/kvd/node\n", 0, 1, 2, ctl_audit},
    {backup, "backup", "FILE|DIR/|- | list|log DIR/ | verify|drill FILE",
     "write, list, verify or test point-in-time backups",
     "  FILE           back up all keys and users; only a complete backup replaces an\n"
     "                 existing FILE, which must be empty or of the same cluster\n"
     "  DIR/           back up to a new file in DIR\n"
     "  DIR/ --follow  keep a continuous backup in DIR, until kvctl is stopped;\n"
     "                 SIGTERM makes a last recovery point, and creating the file\n"
     "                 DIR/new-base requests a new base\n"
     "  -              back up to stdout\n"
     "  list DIR/      show what can be restored from DIR\n"
     "  log DIR/ [PREFIX]\n"
     "                 list the recovery points at which keys with PREFIX were\n"
     "                 deleted, changed or added, each with the --at that precedes\n"
     "                 it; exit status 1 if no point has such a key\n"
     "  verify FILE    check that a backup is complete and undamaged; exit status 7\n"
     "                 if it is not\n"
     "  drill FILE     restore a backup into a temporary local node and compare the\n"
     "                 keys\n"
     "\n"
     "verify and drill also take the directory of a continuous backup. The cluster\n"
     "keeps accepting writes during a backup. --timeout applies to each page of keys.\n"
     "See docs/backup.md.\n",
     "  kvctl backup kvd.jsonl\n"
     "  kvctl backup backups/ --keep 7\n"
     "  kvctl backup backups/ --follow --keep-for 7d\n"
     "  kvctl backup log backups/ user/\n"
     "  kvctl backup - | zstd > kvd.jsonl.zst\n"
     "  kvctl backup verify kvd.jsonl\n",
     CTL_BIT(FAST) | CTL_BIT(KEEP) | CTL_BIT(FOLLOW) | CTL_BIT(EVERY) |
         CTL_BIT(KEEP_FOR) | CTL_BIT(UNMONITOR) | CTL_BIT(AT) | CTL_BIT(ALL),
     0, 3, ctl_backup},
    {backup, "restore", "FILE|DIR/|-", "restore a backup into an empty cluster",
     "DIR is the directory of a continuous backup. The cluster rejects other clients\n"
     "until the restore is complete. Repeat the command to resume an interrupted\n"
     "restore. --timeout applies to each request and defaults to 30s. Exit status 4\n"
     "if the cluster already has keys. See docs/backup.md.\n",
     "  kvctl restore kvd.jsonl\n"
     "  kvctl restore backups/ --at '2027-01-05 14:02:30Z'\n"
     "  kvctl restore --abandon  # show how to abandon an unfinished restore\n",
     CTL_BIT(FLIGHT) | CTL_BIT(ABANDON) | CTL_BIT(AT), 0, 1, ctl_restore},
    {backup, "export", "[PREFIX]", "print keys and values as JSON lines",
     "Exports all keys, or those that begin with PREFIX. Bytes that are not UTF-8\n"
     "appear in base64 as key_b64 and value_b64. Leased keys are skipped.\n"
     "\n"
     "The keys are sorted, and show one point in time. Above 10,000 keys or 2 MiB,\n"
     "that needs the watch permission and room for a copy in $TMPDIR. --timeout\n"
     "applies to each page of keys. Exit status 1 if a failure has prevented the one\n"
     "point in time, or if a key is a Bloom filter, whose bits only a backup holds.\n",
     "  kvctl export > all.jsonl\n"
     "  kvctl export user/ --from user/7 >> users.jsonl  # resume an export\n"
     "  kvctl export --level stale > rest.jsonl          # works without a quorum\n",
     CTL_BIT(FENCE) | CTL_BIT(FROM) | CTL_BIT(LEVEL) | CTL_BIT(MAX_AGE) |
         CTL_BIT(EXPLAIN),
     0, 1, ctl_export},
    {backup, "import", "FILE|DIR/|- [PREFIX]",
     "load keys from JSON lines, a backup, or an etcd or Consul dump",
     "Imports all keys of FILE (- is stdin), or those that begin with PREFIX. A JSON\n"
     "line looks like {\"key\":\"user/1\",\"value\":\"ann\",\"ttl_ms\":2000}. ttl_ms\n"
     "is optional, and key_b64 and value_b64 take any bytes in base64. DIR is the\n"
     "directory of a continuous backup.\n"
     "\n"
     "A key that already has its value is normally not written, unless a TTL or a\n"
     "lease is involved. A file of up to 128 lines and 256 KiB, other than a backup,\n"
     "is one transaction unless the summary says otherwise. Any other import stops\n"
     "at the first line that fails, or at Ctrl-C, and prints how to resume. Of\n"
     "several lines with one key, the last wins, or with --missing the first.\n"
     "--timeout applies to each request. Exit status 1 if a key was skipped, or if\n"
     "the input is empty or marked as partial.\n",
     "  kvctl import all.jsonl\n"
     "  kvctl import config.jsonl --dry-run     # list the new and changed keys\n"
     "  kvctl import all.jsonl --skip 1200      # resume an interrupted import\n"
     "  kvctl import kvd.jsonl user/ --missing  # recover deleted keys\n"
     "  kvctl import backups/ user/ --missing --at 10m\n"
     "  consul kv export | kvctl import -\n"
     "  etcdctl get --prefix '' -w json | kvctl import -\n",
     CTL_BIT(FENCE) | CTL_BIT(SKIP) | CTL_BIT(FLIGHT) | CTL_BIT(MISSING) |
         CTL_BIT(LEASED) | CTL_BIT(AT) | CTL_BIT(DRY_RUN),
     1, 2, ctl_import},
    {tools, "bench", "", "measure throughput and latency under load",
     "By default the load is a closed loop: each client keeps --flight requests in\n"
     "flight. With --rate it is an open loop: requests are due at random (Poisson)\n"
     "times, and latency includes any delay after the due time.\n"
     "\n"
     "The keys begin with bench/ and are not deleted afterwards. Ctrl-C stops early\n"
     "and prints the results. Exit status 4, 5 or 6 if no request succeeded.\n",
     "  kvctl bench\n"
     "  kvctl bench --mix get=9,put=1 --fill --flight 16\n"
     "  kvctl bench --mix get=1 --spread zipfian --rate 20000 --duration 30s\n",
     CTL_BIT(MIX) | CTL_BIT(CLIENTS) | CTL_BIT(FLIGHT) | CTL_BIT(RATE) |
         CTL_BIT(DURATION) | CTL_BIT(COUNT) | CTL_BIT(WARMUP) | CTL_BIT(KEYS) |
         CTL_BIT(SPREAD) | CTL_BIT(BYTES) | CTL_BIT(FILL) | CTL_BIT(ROUTING) |
         CTL_BIT(SEED) | CTL_BIT(SESSION) | CTL_BIT(CONNECTIONS),
     0, 0, ctl_bench},
    {tools, "demo", "",
     "run a local cluster under load and inject faults interactively",
     "Starts a temporary cluster on this machine and shows it in the terminal. Keys:\n"
     "  1-5  select a node\n"
     "  k    kill the node\n"
     "  p    pause the node\n"
     "  c    partition the node from the others\n"
     "  b    bring the node back\n"
     "  a    bring all nodes back\n"
     "  q    quit\n"
     "\n"
     "Exit status 1 if an acknowledged write was lost. See docs/demo.md.\n",
     "  kvctl demo\n"
     "  kvctl demo --nodes 3 --script 'k2 3s b2 p1 3s a q'\n",
     CTL_BIT(NODES) | CTL_BIT(SCRIPT) | CTL_BIT(KEEP), 0, 0, ctl_demo},
    {tools, "completion", "bash|zsh|fish",
     "print a completion script for bash, zsh or fish", "",
     "  source <(kvctl completion bash)\n", 0, 1, 1, ctl_completion},
    {tools, "help", "[COMMAND]", "list all commands, or explain a command or topic",
     "Topics such as tls, auth, ttl, lease and replication show the relevant\n"
     "commands.\n",
     "  kvctl help put\n"
     "  kvctl help tls\n",
     CTL_BIT(MAN), 0, 1, ctl_help},
    {tools, "version", "", "print the version of kvctl", "", "", 0, 0, 0, ctl_version},
    {0},
};
