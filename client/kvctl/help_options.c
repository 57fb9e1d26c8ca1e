/* client/kvctl/help_options.c - the help text of each option, by command. */
#include "client/kvctl/help.h"
#include "common/util/suggest.h"

/* The first matching row applies, so the last row of an option names no commands. */
static const struct help_option rows[] = {
    {CTL_OPT_ENDPOINTS, NULL, "LIST",
     "nodes to connect to; HOST:PORT,... or a kvds:// URL (default: "
     "$KVCTL_ENDPOINTS)"},
    {CTL_OPT_TIMEOUT, NULL, "TIME",
     "time limit for the whole command; some commands apply it to each step; "
     "connecting to a node may take a twentieth of it, from 1s to 5s (default: 5s)"},
    {CTL_OPT_OUTPUT, NULL, "FORMAT",
     "output format; simple, json or table (default: $KVCTL_OUTPUT, or simple)"},
    {CTL_OPT_CONTEXT, NULL, "NAME",
     "saved endpoints and credentials to use (default: $KVCTL_CONTEXT, or the "
     "current context)"},
    {CTL_OPT_SECRET_FILE, NULL, "FILE", "read the user's secret from FILE; - is stdin"},
    {CTL_OPT_RAW, " range ", "", "print keys and values without escaping"},
    {CTL_OPT_RAW, NULL, "", "print the exact bytes of the value, without a newline"},
    {CTL_OPT_ABSENT, NULL, "", "require that the key does not exist; omit EXPECTED"},
    {CTL_OPT_DELETE, NULL, "", "delete the key instead of setting it; omit NEW"},
    {CTL_OPT_PREFIX, NULL, "P", "select all keys that begin with P"},
    {CTL_OPT_RANGE, NULL, "",
     "select the keys from BEGIN up to, but excluding, END; an empty END is "
     "unbounded"},
    {CTL_OPT_SNAPSHOT, NULL, "",
     "fail unless all keys are of one point in time; up to 10,000 keys and 2 MiB"},
    {CTL_OPT_KEYS_ONLY, NULL, "", "print keys without their values"},
    {CTL_OPT_LIMIT, " user ", "N/s",
     "maximum requests per second for the user at each node; 0 is unlimited "
     "(default: 0)"},
    {CTL_OPT_LIMIT, NULL, "N", "print at most N keys (default: all)"},
    {CTL_OPT_LEVEL, " get ", "LEVEL",
     "consistency level; linearizable, quorum, session or stale (default: "
     "$KVCTL_LEVEL, or linearizable)"},
    {CTL_OPT_LEVEL, " export ", "LEVEL",
     "consistency level; linearizable, session or stale (default: linearizable, "
     "falling back to $KVCTL_LEVEL if that fails)"},
    {CTL_OPT_LEVEL, NULL, "LEVEL",
     "consistency level; linearizable, session or stale (default: $KVCTL_LEVEL, or "
     "linearizable)"},
    {CTL_OPT_MAX_AGE, NULL, "TIME",
     "maximum staleness of a session or stale read (default: $KVCTL_MAX_AGE, or "
     "unlimited)"},
    {CTL_OPT_R, NULL, "N",
     "replicas that must respond to a quorum read (default: the fewest that overlap "
     "every write quorum)"},
    {CTL_OPT_W, " cluster ", "W",
     "write quorum to set together with set-replicas; a number or majority"},
    {CTL_OPT_W, NULL, "N",
     "wait until N replicas have the write; exit status 5 if fewer confirm it "
     "(default: the group's write quorum)"},
    {CTL_OPT_IF_REV, NULL, "N",
     "write only if the key has revision N; 0 requires that the key does not exist"},
    {CTL_OPT_FENCE, NULL, "NAME:TOKEN",
     "fencing token; reject the request if the key's group has seen a newer token "
     "of lock NAME (default: $KVCTL_FENCE)"},
    {CTL_OPT_TOKEN, NULL, "FILE",
     "keep the session token in FILE; later session reads then see at least this "
     "state"},
    {CTL_OPT_IDEM, NULL, "KEY",
     "idempotency key; a repeated write with this key is applied only once"},
    {CTL_OPT_IDEM_TTL, NULL, "TIME",
     "how long the cluster remembers the --idem key (default and maximum: 24h)"},
    {CTL_OPT_EXPLAIN, NULL, "",
     "print to stderr which node and revision served the request; for a quorum read "
     "also N, W, R and the nodes that replied"},
    {CTL_OPT_TRACE, NULL, "", "print the request's latency by stage to stderr"},
    {CTL_OPT_AT_END, NULL, "",
     "defer the transaction until the current job completes; only within a command "
     "of \"queue work\" or \"follow\", without \"else\", leased keys or other "
     "options; a compared lock must have the queue's {tag}"},
    {CTL_OPT_ONE_SLOT, NULL, "",
     "reject the transaction if its keys span several hash slots"},
    {CTL_OPT_KEEP_TTL, NULL, "", "apply --ttl only if the key has no TTL or lease"},
    {CTL_OPT_TTL, " lock sem election ", "TIME",
     "lease duration, renewed automatically (default: 10s, minimum: 1s)"},
    {CTL_OPT_TTL, " queue ", "TIME",
     "expire the pushed job after TIME (default: never)"},
    {CTL_OPT_TTL, " service ", "TIME",
     "lifetime of the registration, renewed automatically (default: 15s, minimum: "
     "300ms)"},
    {CTL_OPT_TTL, " cache ", "TIME", "how long the cached output is fresh (required)"},
    {CTL_OPT_TTL, " cert ", "TIME",
     "with node, user or root, the validity of the certificate (default: 5 years for "
     "a node, 1 year for a user, 7d for root; at most 31d for root)"},
    {CTL_OPT_TTL, " cas incr ", "TIME",
     "expire the key after TIME, or with \"never\" remove its TTL or lease (default: "
     "keep it)"},
    {CTL_OPT_TTL, NULL, "TIME",
     "expire the key after TIME (default: never, maximum: 30d)"},
    {CTL_OPT_WAIT, " lock sem election ", "TIME",
     "maximum wait to acquire; 0 tries once (default: unlimited)"},
    {CTL_OPT_WAIT, " cache ", "TIME",
     "maximum wait for another client that is running the command (default: "
     "unlimited)"},
    {CTL_OPT_WAIT, " node ", "TIME",
     "wait up to TIME for the change to complete; exit status 5 if it is still in "
     "progress (default: do not wait; for drain, --timeout)"},
    {CTL_OPT_WAIT, NULL, "TIME",
     "wait up to TIME for the change to complete; exit status 5 if it is still in "
     "progress (default: do not wait)"},
    {CTL_OPT_COUNT, " watch ", "N", "exit after N changes (default: unlimited)"},
    {CTL_OPT_COUNT, " election ", "N",
     "with --follow, exit after N lines (default: unlimited)"},
    {CTL_OPT_COUNT, " queue follow ", "N",
     "exit after processing N jobs (default: unlimited)"},
    {CTL_OPT_COUNT, " service ", "N",
     "with follow, exit after N lists (default: unlimited)"},
    {CTL_OPT_COUNT, " top ", "N", "print N samples, one below the other, and exit"},
    {CTL_OPT_COUNT, " ping ", "N",
     "reads per endpoint (default: 5, or unlimited with --follow)"},
    {CTL_OPT_COUNT, NULL, "N",
     "stop after N requests (default: stop after --duration)"},
    {CTL_OPT_FROM, " watch ", "POSITION",
     "resume after a position that --pos has printed"},
    {CTL_OPT_FROM, " follow ", "ID",
     "start after the job with this ID; not with --group"},
    {CTL_OPT_FROM, NULL, "KEY", "resume an interrupted run at KEY"},
    {CTL_OPT_FOLLOW, " ping ", "",
     "keep reading, and print a line when an endpoint's state changes"},
    {CTL_OPT_FOLLOW, " backup ", "", "keep writing changes and recovery points to DIR"},
    {CTL_OPT_FOLLOW, NULL, "", "print a line whenever the leader changes"},
    {CTL_OPT_PREV, NULL, "", "include the previous value in each change"},
    {CTL_OPT_ONLY, NULL, "put|del", "report only puts, or only deletions"},
    {CTL_OPT_POS, " range ", "",
     "print the snapshot's position to stderr, for use with watch --from"},
    {CTL_OPT_POS, NULL, "", "print the watch position to stderr, for use with --from"},
    {CTL_OPT_CONSISTENT, NULL, "",
     "also report marks: positions at which the keys have a state that existed"},
    {CTL_OPT_EVERY, " backup ", "TIME",
     "with --follow, the time between recovery points; 100ms to 1h (default: 10s)"},
    {CTL_OPT_EVERY, " watch ", "TIME",
     "the minimum time between marks or states (default: no minimum)"},
    {CTL_OPT_STATE, NULL, "",
     "report all watched keys at the start, and then once per consistent state"},
    {CTL_OPT_STALE, NULL, "TIME",
     "serve expired output for TIME longer while it is refreshed in the background "
     "(default: 0)"},
    {CTL_OPT_LEASE, " put ", "",
     "delete the key when the enclosing lock, or that of --fence, is released or lost"},
    {CTL_OPT_LEASE, NULL, "TIME",
     "how long after a worker's failure another may take over (default: 30s, "
     "minimum: 1s)"},
    {CTL_OPT_TRIES, NULL, "N",
     "attempts per job before it is marked dead (default: 5)"},
    {CTL_OPT_BACKOFF, NULL, "TIME",
     "delay before the first retry of a job; doubles with each retry, up to 1h "
     "(default: 1s)"},
    {CTL_OPT_DRAIN, NULL, "", "exit when no jobs are left"},
    {CTL_OPT_CHECK, NULL, "COMMAND",
     "health check, run by sh; the instance is listed only while it succeeds"},
    {CTL_OPT_GROUP, " follow ", "G",
     "consumer group, whose offset is stored in the cluster"},
    {CTL_OPT_GROUP, NULL, "G",
     "apply set-w only to Raft group G (default: all groups that own keys)"},
    {CTL_OPT_ALL, " queue ", "", "retry or drop all dead jobs"},
    {CTL_OPT_ALL, " backup ", "", "for list, also show each recovery point"},
    {CTL_OPT_ALL, NULL, "", "also list the checks that passed"},
    {CTL_OPT_WITHOUT, " cluster ", "NODE",
     "upgrade although this node is permanently down"},
    {CTL_OPT_WITHOUT, NULL, "NODE", "evaluate the cluster as if this node were down"},
    {CTL_OPT_DRY_RUN, NULL, "", "show what would change, without changing it"},
    {CTL_OPT_LISTEN, NULL, "HOST:PORT",
     "client address of the node to add (required for add)"},
    {CTL_OPT_ZONE, NULL, "NAME", "failure zone to put in the printed kvd command line"},
    {CTL_OPT_READER, NULL, "", "add a non-voting node that replicates every group"},
    {CTL_OPT_WITH, NULL, "HOST:PORT",
     "client address of the machine that replaces the node"},
    {CTL_OPT_DISK_IS_GONE, NULL, "",
     "stop waiting for the node's lost disk where the write quorum needs it; you "
     "must confirm that no kvd still runs on that disk"},
    {CTL_OPT_LOST, NULL, "NODES",
     "IDs of the nodes whose disks are permanently lost, such as 2,3 (required)"},
    {CTL_OPT_FOR, " user ", "TIME", "lifetime of the new secret (default: unlimited)"},
    {CTL_OPT_FOR, NULL, "PERSON", "record in root's certificate who will use it"},
    {CTL_OPT_NO_LOGIN, NULL, "",
     "create a role, which has permissions but cannot log in"},
    {CTL_OPT_PASSWORD, NULL, "",
     "set a password instead of generating a secret; prompts for it, or reads stdin"},
    {CTL_OPT_CONNECTIONS, " bench ", "MODE",
     "separate, like one process per client, or shared, like the clients of one "
     "process (default: separate)"},
    {CTL_OPT_CONNECTIONS, NULL, "N",
     "maximum connections for the user at each node; 0 is unlimited (default: 0)"},
    {CTL_OPT_NOW, " user ", "", "with secret, revoke the old secrets immediately"},
    {CTL_OPT_NOW, NULL, "",
     "rotate in one step; nodes and clients cannot connect until they have the new "
     "files"},
    {CTL_OPT_NEW, NULL, "", "start a rotation although ca.key is lost"},
    {CTL_OPT_YES, NULL, "",
     "confirm for rotate that all clients have the new ca.crt, without a prompt"},
    {CTL_OPT_FAST, NULL, "",
     "do not pause between pages; increases the latency of other clients"},
    {CTL_OPT_KEEP, " backup ", "N",
     "keep this cluster's newest N backups in the directory and delete its older ones "
     "(default: keep all)"},
    {CTL_OPT_KEEP, NULL, "DIR",
     "store the nodes' data and logs in DIR and keep them afterwards"},
    {CTL_OPT_KEEP_FOR, NULL, "TIME",
     "with --follow, delete the files that no recovery point of this period needs; the "
     "units are s, m, h, d and w, and with the ambiguous M nothing is deleted "
     "(default: keep all)"},
    {CTL_OPT_UNMONITOR, NULL, "",
     "tell the cluster that the continuous backup was stopped on purpose, which ends "
     "its warnings"},
    {CTL_OPT_AT, NULL, "TIME",
     "in a continuous backup, use the last recovery point up to this time, such as "
     "'2027-01-05 14:02:30Z', @1799157750, the output of date, or 10m for ten minutes "
     "ago (default: the latest)"},
    {CTL_OPT_ABANDON, NULL, "",
     "abandon an unfinished restore and admit clients to the partial data; needs the "
     "backup's ID instead of FILE"},
    {CTL_OPT_SKIP, NULL, "N", "skip the first N lines; not for a backup"},
    {CTL_OPT_MISSING, NULL, "",
     "import only keys that do not exist; from a backup, they keep their expiry time"},
    {CTL_OPT_LEASED, NULL, "",
     "also import keys that had a lease; they will not expire"},
    {CTL_OPT_FLIGHT, " import restore ", "N",
     "fixed number of puts in flight (default: as many as are answered quickly)"},
    {CTL_OPT_FLIGHT, NULL, "N", "requests in flight per client (default: 1)"},
    {CTL_OPT_MIX, NULL, "WEIGHTS",
     "weights of get, put, del, incr, cas and range; for example get=9,put=1 "
     "(default: put=1)"},
    {CTL_OPT_CLIENTS, NULL, "N", "number of clients (default: 64)"},
    {CTL_OPT_RATE, NULL, "N",
     "total requests per second, in an open loop (default: closed loop)"},
    {CTL_OPT_DURATION, NULL, "TIME",
     "length of the measurement (default: 10s, or unlimited with --count)"},
    {CTL_OPT_WARMUP, NULL, "TIME",
     "unmeasured load before the measurement (default: 1s)"},
    {CTL_OPT_KEYS, NULL, "N", "number of distinct keys (default: 100000)"},
    {CTL_OPT_SPREAD, NULL, "KIND",
     "key distribution; uniform, zipfian[:SKEW], sequential or hot[:PERCENT] "
     "(default: uniform; SKEW 0.99, PERCENT 90)"},
    {CTL_OPT_BYTES, NULL, "N", "value size in bytes (default: 256)"},
    {CTL_OPT_FILL, NULL, "", "write every key once before the measurement"},
    {CTL_OPT_ROUTING, NULL, "MODE",
     "where to send requests; leader, or endpoints, which forward them (default: "
     "leader)"},
    {CTL_OPT_SEED, NULL, "N",
     "random seed for keys, operations and values (default: 1)"},
    {CTL_OPT_SESSION, NULL, "on|off",
     "use client sessions, which deduplicate retried writes (default: off)"},
    {CTL_OPT_NODES, NULL, "N", "number of nodes, 3 or 5 (default: 5)"},
    {CTL_OPT_SCRIPT, NULL, "STEPS",
     "keys to press and pauses between them; k2 kills node 2, and 3s waits (required "
     "without a terminal)"},
    {CTL_OPT_MAN, NULL, "", "print the manual page kvctl(1) in roff format"},
};

const struct help_option *help_option_find(const struct ctl_command *command,
                                           int option)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        if ((int)rows[i].option == option &&
            (rows[i].commands == NULL ||
             (command != NULL && suggest_one_of(command->name, rows[i].commands)))) {
            return &rows[i];
        }
    }
    return NULL;
}

const struct help_option *help_option_next(const struct ctl_command *command,
                                           const struct help_option *previous)
{
    ctl_bits bits = command != NULL ? command->options : HELP_GLOBAL;

    for (const struct help_option *o = previous != NULL ? previous + 1 : rows;
         o < rows + KV_ARRAY_COUNT(rows); o++) {
        if ((bits >> o->option & 1) != 0 &&
            o == help_option_find(command, (int)o->option)) {
            return o;
        }
    }
    return NULL;
}
