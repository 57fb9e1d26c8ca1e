/* client/kvctl/commands.c - each command with its words, options and help. */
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

const struct ctl_command ctl_commands[] = {
    {"put", "KEY VALUE|-", "set a key",
     "  kvctl put greeting hello\n"
     "  kvctl put config - < file      the value comes from stdin, any bytes\n"
     "  kvctl put -- KEY --VALUE       -- ends the options\n"
     "  kvctl put --w 3 greeting hello done when 3 replicas hold it\n"
     "  kvctl put --if-rev 12 greeting hi  status 1 if somebody wrote since\n"
     "  kvctl put --ttl 10s greeting hi    ends after that, unless written again\n",
     CTL_BIT(TTL) | CTL_BIT(IF_REV) | OPTIONS_FENCED, 2, 2, ctl_put},
    {"getset", "KEY VALUE|-", "set a key, print what it held",
     "  kvctl getset owner me\n"
     "Exit status 1 when there was no such key: it is set all the same.\n",
     CTL_BIT(TTL) | CTL_BIT(IF_REV) | CTL_BIT(RAW) | OPTIONS_FENCED, 2, 2, ctl_getset},
    {"get", "KEY", "print the value of a key",
     "  kvctl get greeting\n"
     "  kvctl get --raw blob > file    exactly the bytes, no newline\n"
     "  kvctl get --level quorum --explain greeting     without the leader\n"
     "  kvctl get --level stale --max-age 1s greeting   from the node that is asked\n"
     "  kvctl get --level session --token seen greeting what `seen` says, at least\n"
     "Exit status 1 when there is no such key.\n",
     OPTIONS_READ | CTL_BIT(R) | CTL_BIT(RAW) | CTL_BIT(TRACE), 1, 1, ctl_get},
    {"del", "KEY | --prefix P | --range BEGIN END", "delete a key, or many",
     "  kvctl del greeting\n"
     "  kvctl del --prefix user/\n"
     "  kvctl del --range a b                  keys from a on, b not included\n"
     "  kvctl del --range a b --from aaz       goes on where one ended\n"
     "Many keys are deleted in steps, 1,000 of each group at a time, and not at one\n"
     "moment; prints how many they were. --timeout is for each step.\n"
     "Exit status 1 when there was no such key.\n",
     CTL_BIT(IF_REV) | CTL_BIT(PREFIX) | CTL_BIT(RANGE) | CTL_BIT(FROM) |
         OPTIONS_FENCED,
     0, 2, ctl_del},
    {"touch", "KEY TIME|never", "give a key another time to live",
     "  kvctl touch greeting 10s\n"
     "Value and revision stay, and no watch wakes. Exit status 1 when there is no\n"
     "such key.\n",
     CTL_BIT(IF_REV) | OPTIONS_FENCED, 2, 2, ctl_touch},
    {"cas", "KEY EXPECTED NEW", "set a key if it holds the expected value",
     "  kvctl cas greeting hello hi\n"
     "  kvctl cas --absent greeting hello    only if there is no such key\n"
     "  kvctl cas --delete greeting hello    deletes it if it holds hello\n"
     "EXPECTED or NEW may be - for stdin. Exit status 1 when it held something else.\n",
     CTL_BIT(ABSENT) | CTL_BIT(DELETE) | OPTIONS_FENCED, 2, 3, ctl_cas},
    {"incr", "KEY [DELTA]", "add to a number, print the sum",
     "  kvctl incr counter\n"
     "  kvctl incr counter -5\n"
     "  kvctl incr visits --idem order-4711    again: the same answer, added once\n"
     "A key that does not exist counts as 0.\n",
     OPTIONS_FENCED, 1, 2, ctl_incr},
    {"range", "[BEGIN [END]]", "list keys in order, END not included",
     "  kvctl range\n"
     "  kvctl range a b --limit 10\n"
     "  kvctl range --prefix user/\n"
     "Prints KEY, a tab, VALUE; unprintable bytes as \\xNN unless --raw.\n",
     OPTIONS_READ | CTL_BIT(PREFIX) | CTL_BIT(LIMIT) | CTL_BIT(KEYS_ONLY) |
         CTL_BIT(RAW),
     0, 2, ctl_range},
    {"count", "[BEGIN [END]]", "print how many keys there are, END not included",
     "  kvctl count\n"
     "  kvctl count --prefix user/\n"
     "The servers count: no key is sent.\n",
     OPTIONS_READ | CTL_BIT(PREFIX), 0, 2, ctl_count},
    {"txn", "[if ...] [then ...] [else ...]", "compare and change keys at once",
     "  kvctl txn then put ann 100 then put bob 50\n"
     "  kvctl txn if value ann = 100 then incr ann -30 then incr bob 30 else get ann\n"
     "  kvctl txn if number ann '>=' 30 then incr ann -30    only if ann has enough\n"
     "  kvctl txn then get ann then get bob            both of one moment\n"
     "  kvctl txn --one-slot then put {a}x 1 then incr {a}n 5\n"
     "Each item begins with its word:\n"
     "  if value KEY OP VALUE | if rev KEY OP N | if exists KEY = true|false\n"
     "  if number KEY OP INTEGER | if lock NAME = TOKEN | if lease KEY OP MS\n"
     "  then|else  get KEY | put KEY VALUE [ttl 10s] | del KEY | incr KEY DELTA |\n"
     "             range BEGIN END | add PREFIX VALUE [ttl 10s]\n"
     "OP is = != '<' '>' '<=' or '>='. Where all that stands behind `if` is true,\n"
     "what stands behind `then` is carried out, else what stands behind `else`; all\n"
     "of it at one moment, or nothing. Any keys will do; those of one {tag} take one\n"
     "round, not three. BEGIN and END need one {tag}, and `if lock` stands first.\n"
     "`value` compares bytes. `number` compares integers: a missing key counts as 0,\n"
     "and a value that is not an integer makes the compare false.\n"
     "Prints one line per operation. Exit status 1 when a compare was false.\n",
     OPTIONS_FENCED | CTL_BIT(AT_END) | CTL_BIT(ONE_SLOT), 3, CTL_WORDS_MAX, ctl_txn},
    {"cache", "KEY --ttl 5m -- COMMAND...",
     "print a command's output; one of all runs it",
     "  kvctl cache rates --ttl 5m -- ./fetch.sh\n"
     "  kvctl cache rates --ttl 5m --stale 1h -- ./fetch.sh   the old output at once\n"
     "  kvctl del rates                                       the next one runs it\n"
     "Others wait while the command runs; status 1 when --wait is over. A command\n"
     "that fails stores nothing, and kvctl has its status. Up to 1 MiB is kept.\n",
     CTL_BIT(TTL) | CTL_BIT(STALE) | CTL_BIT(WAIT), 1, CTL_WORDS_MAX, ctl_cache},
    {"queue", "push|work|list|dead|retry|drop NAME ...", "hand out jobs to workers",
     "  kvctl queue push mail hello        prints the job's ID; - is stdin\n"
     "  kvctl queue work mail --lease 30s --tries 5 -- ./send.sh\n"
     "  kvctl queue list mail              how many are ready, at work, later, dead\n"
     "  kvctl queue dead mail              those whose tries are used up\n"
     "  kvctl queue retry mail --all       or some IDs; the same for drop\n"
     "The command reads the job from stdin. It gets KVCTL_JOB, alike in all tries,\n"
     "and KVCTL_TRY. Status 0 ends the job. It may run more than once; what it notes\n"
     "with kvctl txn --at-end is done once. One signal lets it finish, two end it.\n",
     CTL_BIT(LEASE) | CTL_BIT(TRIES) | CTL_BIT(BACKOFF) | CTL_BIT(DRAIN) |
         CTL_BIT(COUNT) | CTL_BIT(ALL) | CTL_BIT(TTL) | CTL_BIT(IDEM) |
         CTL_BIT(IDEM_TTL) | CTL_BIT(FENCE) | CTL_BIT(W),
     1, CTL_WORDS_MAX, ctl_queue},
    {"follow", "NAME [--group G -- COMMAND...]", "read all that is pushed, in order",
     "  kvctl follow orders                prints all, then what comes; --from ID\n"
     "  kvctl follow orders --group billing -- ./project.sh\n"
     "Each group goes on behind its own offset; one follower of it runs, others wait.\n"
     "The command is run as by queue work. If it fails, follow ends with its status,\n"
     "and the next one begins with the same job. Nothing is deleted.\n",
     CTL_BIT(GROUP) | CTL_BIT(LEASE) | CTL_BIT(DRAIN) | CTL_BIT(COUNT) | CTL_BIT(FROM),
     1, CTL_WORDS_MAX, ctl_follow},
    {"lock", "NAME -- COMMAND...", "run a command under a lock",
     "  kvctl lock backup -- ./backup.sh        waits as long as somebody answers\n"
     "  kvctl lock backup --wait 0 -- true      not at all; status 1 when it is held\n"
     "  kvctl lock info backup                  who holds it\n"
     "The command gets KVCTL_FENCE=NAME:TOKEN, which kvctl get, put... take as\n"
     "--fence: they are refused (status 4) once a newer holder of this lock, or of\n"
     "one around it, was seen. The lock is held until the command and all that it\n"
     "started have exited. Before the lock is lost they get SIGTERM, and SIGKILL\n"
     "when the lease ends. kvctl has the command's status; 143 instead of 0 if the\n"
     "lock was lost. See docs/commands.md.\n"
     "A lock within the command knows of this one by KVCTL_UNDER: of those that wait\n"
     "for each other, the last that came ends with status 1, and says why.\n",
     CTL_BIT(TTL) | CTL_BIT(WAIT), 1, CTL_WORDS_MAX, ctl_lock},
    {"sem", "NAME N -- COMMAND...", "the same, for up to N commands at a time",
     "  kvctl sem cpu 4 -- make\n"
     "  kvctl sem info cpu\n",
     CTL_BIT(TTL) | CTL_BIT(WAIT), 2, CTL_WORDS_MAX, ctl_sem},
    {"election", "NAME [VALUE -- COMMAND...]", "the same, and VALUE is shown",
     "  kvctl election web 10.0.0.7:80 -- ./serve   runs while it leads\n"
     "  kvctl election web                          who leads\n"
     "  kvctl election web --follow                 and who leads next\n",
     CTL_BIT(TTL) | CTL_BIT(WAIT) | CTL_BIT(FOLLOW) | CTL_BIT(COUNT), 1, CTL_WORDS_MAX,
     ctl_election},
    {"locks", "[PREFIX] | release NAME [TOKEN]", "list held locks, or release one",
     "  kvctl locks                      with holder, token, lease and waiters\n"
     "  kvctl locks deploy/ -o json      names that begin with deploy/; a line each\n"
     "  kvctl locks release deploy 4711  only if it is still held with this token\n"
     "  kvctl locks release deploy       whoever holds it now\n"
     "Includes semaphores and elections, if you have the lock permission for them.\n"
     "After a release the holder's fenced writes are refused, and its kvctl lock\n"
     "stops the command. Exit status 1 when there was nothing to release. --timeout\n"
     "is for each page of the list.\n",
     0, 0, 3, ctl_locks},
    {"waits", "", "show who waits for which lock",
     "  kvctl waits\n"
     "  kvctl waits -o json\n"
     "Locks, semaphores and elections of all groups, the longest wait first.\n",
     0, 0, 0, ctl_waits},
    {"service", "join NAME ADDRESS | list NAME | follow NAME",
     "say where a service runs, and find it",
     "  kvctl service join web 10.0.0.7:80 --ttl 15s -- ./server    while that runs\n"
     "  kvctl service join web 10.0.0.7:80 --check 'curl -fs localhost/health'\n"
     "  kvctl service list web\n"
     "  kvctl service follow web -- ./reload.sh    each new list on its stdin\n"
     "An instance is gone when it ends, when its check has failed three times, or\n"
     "--ttl (15s) after it was last heard. See docs/services.md.\n",
     CTL_BIT(TTL) | CTL_BIT(CHECK) | CTL_BIT(COUNT), 1, CTL_WORDS_MAX, ctl_service},
    {"status", "", "show nodes and groups",
     "  kvctl status\n"
     "  kvctl status -o json\n"
     "Exit status 1 when a node does not answer, a group has no leader, or a move is\n"
     "stuck.\n",
     0, 0, 0, ctl_status},
    {"check", "", "say what needs doing, and how",
     "  kvctl check\n"
     "  kvctl check --all          also what is in order\n"
     "  kvctl check --without 2    would all groups go on without node 2?\n"
     "Exit status 1 when somebody has to do something.\n",
     CTL_BIT(ALL) | CTL_BIT(WITHOUT), 0, 0, ctl_check},
    {"top", "", "show what each node does, every second",
     "  kvctl top\n"
     "  kvctl top --count 10   ten tables, one below the other\n"
     "  kvctl top -o json      once, as always without a terminal\n",
     CTL_BIT(COUNT), 0, 0, ctl_top},
    {"ring", "[KEY]", "show where keys live",
     "  kvctl ring             each group's share of the ring\n"
     "  kvctl ring greeting    slot, group and replicas of a key\n",
     0, 0, 1, ctl_ring},
    {"cluster", "set-w W | set-replicas N | set-heal TIME | upgrade",
     "change what holds for the whole cluster",
     "  kvctl cluster set-w 3              of every group that owns keys\n"
     "  kvctl cluster set-w 2 --group 1    of one\n"
     "  kvctl cluster set-w majority\n"
     "W can be the majority of a group's voters up to all of them. A quorum read asks\n"
     "N-W+1 of them. With W = N one node that is down stops the group's writes.\n"
     "  kvctl cluster set-replicas 5       of each group; --wait 10m, --dry-run\n"
     "  kvctl cluster set-replicas 5 --w majority    where W was set by hand\n"
     "Until it is set, the number of replicas follows the nodes: 3 from three nodes\n"
     "on, 5 from five. A cluster that an older kvd formed keeps its number.\n"
     "  kvctl cluster set-heal 30m         then others take what a silent node has\n"
     "  kvctl cluster set-heal off\n"
     "It heals with three replicas or more, a node to spare, and W below all; not\n"
     "while a second node is down, or the node is all of its zone.\n"
     "  kvctl cluster upgrade              to what all nodes speak, after a new kvd\n"
     "  kvctl cluster upgrade --without 3  though node 3 is down for good\n"
     "There is no way back: no older kvd can read what is written from then on.\n",
     CTL_BIT(GROUP) | CTL_BIT(DRY_RUN) | CTL_BIT(WITHOUT) | CTL_BIT(WAIT) | CTL_BIT(W),
     1, 2, ctl_cluster},
    {"node", "add [NODE] | remove NODE... | replace NODE",
     "let nodes come, go, or have a new disk",
     "  kvctl node add --listen 10.0.0.4:7410    prints how to start it there\n"
     "  kvctl node remove 2 --wait 10m     others take what it has, then it ends\n"
     "  kvctl node replace 3               node 3 was started with an empty data-dir\n"
     "  kvctl node replace 3 --wait 10m    until all is copied\n"
     "  kvctl node replace 3 --with 10.0.0.9:7410    on another machine\n"
     "The other nodes copy its data to it; it votes once it has all. The lost disk is\n"
     "refused from then on.\n",
     CTL_BIT(DRY_RUN) | CTL_BIT(WAIT) | CTL_BIT(LISTEN) | CTL_BIT(ZONE) |
         CTL_BIT(READER) | CTL_BIT(WITH) | CTL_BIT(DISK_IS_GONE),
     1, 1 + CTL_LEAVERS_MAX, ctl_node},
    {"moves", "[cancel JOB]", "show replicas on their way to other nodes",
     "  kvctl moves\n"
     "  kvctl moves --wait 10m     until there are none\n"
     "  kvctl moves cancel r4      group 4 stays where it is\n"
     "Exit status 1 when one is stuck.\n",
     CTL_BIT(DRY_RUN) | CTL_BIT(WAIT), 0, 2, ctl_moves},
    {"rescue", "plan REPORT...", "go on though a majority is lost for good",
     "Stop all nodes. On each that is left, then here, then there again:\n"
     "  kvd --data-dir DIR --report > n1.json\n"
     "  kvctl rescue plan --lost 2,3 n1.json > plan\n"
     "  kvd --data-dir DIR --rescue plan\n"
     "The plan says on stderr what may be missing. See docs/recovery.md.\n",
     CTL_BIT(LOST), 2, CTL_WORDS_MAX, ctl_rescue},
    {"user", "add|del|list|allow|revoke|can|secret|cut|limit ...",
     "say who may do what",
     "  kvctl user add shop all:shop/ read:rates/    prints his secret, once\n"
     "  kvctl user add ann admin --password          asks for it, or reads stdin\n"
     "  kvctl user add web all:web/ --no-login       a role; others get like:web\n"
     "  kvctl user allow shop read,watch:pay/        and back: revoke\n"
     "  kvctl user can shop write pay/7              status 1 if he cannot\n"
     "  kvctl user secret shop --for 30d   the old ones end in 24 h, or --now\n"
     "  kvctl user cut shop                his secrets and certificates end now;\n"
     "                                     also: cut root, cut node/3\n"
     "  kvctl user limit shop --limit 1000/s --connections 50    0: no limit\n"
     "A right is ACTIONS:PREFIX, admin, or like:USER. Actions are read, write, "
     "delete,\n"
     "lock, watch, all of these, and audit, which notes what he does there. all: with\n"
     "no prefix is for every key; \\xNN is any byte. It returns when each node that "
     "is\n"
     "up has the change; status 5 if one has not after 5 s.\n",
     CTL_BIT(FOR) | CTL_BIT(NO_LOGIN) | CTL_BIT(PASSWORD) | CTL_BIT(LIMIT) |
         CTL_BIT(CONNECTIONS) | CTL_BIT(NOW),
     1, CTL_WORDS_MAX, ctl_user},
    {"login", "URL", "log in, and keep that as a context",
     "  kvctl login 'kvds://shop@10.0.0.1:7410/?ca=9c1e...'    as user add prints it\n"
     "  kvctl login 'kvds://shop@db1:7410/?ca=ca.crt' --secret-file - --context shop\n"
     "It asks for the secret, tries it, and keeps it in ~/.config/kvctl/ (0600).\n",
     0, 1, 1, ctl_login},
    {"context", "[NAME | del NAME]", "list or change where kvctl goes, and as whom",
     "  kvctl context             lists them; * is the current one\n"
     "  kvctl context prod        or none, or a folder: prod/user-shop\n"
     "  kvctl context del prod    forgets it, with its secret or key\n"
     "The first of these counts: --endpoints, KVCTL_ENDPOINTS, --context,\n"
     "KVCTL_CONTEXT, a local cluster/, the current context, /etc/kvd/kvd.conf. With\n"
     "--context, endpoints that are among its own choose the node that is asked.\n",
     0, 0, 2, ctl_context},
    {"cert", "create|node|user|root|renew|rotate DIR ...", "make certificates",
     "  kvctl cert create prod 10.0.0.1 10.0.0.2 10.0.0.3    all that a cluster needs\n"
     "  kvctl cert node prod 4 10.0.0.4+db4.example    one more node, or other names\n"
     "  kvctl cert user prod shop          a login for a year; run user add before it\n"
     "  kvctl cert root prod --for ann     every right, for 7 days; --ttl up to 31d\n"
     "  kvctl cert renew prod              all that is in prod/; or: node1 root\n"
     "  kvctl cert rotate prod             a new authority: one of three steps per "
     "run\n"
     "DIR is a folder here; create names the cluster after it, and writes a context\n"
     "(--context NAME, or none). Its hosts may have ports: HOST:CLIENT[:PEER]. Each\n"
     "certificate has a new key; the one before is kept in DIR/old/.\n",
     CTL_BIT(TTL) | CTL_BIT(FOR) | CTL_BIT(NOW) | CTL_BIT(NEW) | CTL_BIT(YES), 1,
     CTL_WORDS_MAX, ctl_cert},
    {"audit", "check DIR", "see that a node's audit log is as it was written",
     "  kvctl audit check /var/lib/kvd    its data folder, or a copy of its audit/\n"
     "Holds the lines against their hashes, and against the seals in the cluster; so "
     "it\n"
     "needs an administrator. Status 1: it names the first line that was changed,\n"
     "removed or added, or the file that is missing.\n",
     0, 1, 2, ctl_audit},
    {"backup", "FILE|DIR/|- | verify FILE | drill FILE",
     "save all keys and users as of one moment",
     "  kvctl backup kvd.jsonl           what fails leaves the old file alone\n"
     "  kvctl backup backups/ --keep 7   a new file there; older ones go\n"
     "  kvctl backup - | zstd > kvd.jsonl.zst\n"
     "  kvctl backup verify kvd.jsonl    is it whole? Status 7 if not\n"
     "  kvctl backup drill kvd.jsonl     restores it into a node here, and compares\n"
     "Writes go on meanwhile. --timeout is for each page. See docs/backup.md.\n",
     CTL_BIT(FAST) | CTL_BIT(KEEP), 1, 2, ctl_backup},
    {"restore", "FILE|-", "fill an empty cluster from a backup",
     "  kvctl restore kvd.jsonl\n"
     "The cluster is closed to all others until it is whole. If kvctl ends before,\n"
     "the same command goes on. Status 4 if the cluster has keys.\n"
     "  kvctl restore --abandon    says how to give up one that has begun\n"
     "See docs/restore.md.\n",
     CTL_BIT(FLIGHT) | CTL_BIT(ABANDON), 0, 1, ctl_restore},
    {"export", "[PREFIX]", "print keys and values as JSON lines",
     "  kvctl export > all.jsonl\n"
     "  kvctl export user/ --from user/7 >> users.jsonl    goes on where one ended\n"
     "Bytes that are not UTF-8 are key_b64, value_b64. Each page is read by itself:\n"
     "what is written meanwhile may be in it or not. --timeout is for each page.\n"
     "  kvctl export --level stale > rest.jsonl    without a majority: what is left\n",
     CTL_BIT(FENCE) | CTL_BIT(FROM) | CTL_BIT(LEVEL) | CTL_BIT(MAX_AGE) |
         CTL_BIT(EXPLAIN),
     0, 1, ctl_export},
    {"import", "FILE|- [PREFIX]", "put keys from JSON, a backup, etcd or Consul",
     "  kvctl import all.jsonl\n"
     "  kvctl import all.jsonl --skip 1200    goes on where one ended, as it was told\n"
     "  kvctl import kvd.jsonl user/ --missing    what somebody deleted there\n"
     "  consul kv export | kvctl import -\n"
     "  etcdctl get --prefix '' -w json | kvctl import -\n"
     "A line looks like: {\"key\":\"user/1\",\"value\":\"ann\",\"ttl_ms\":2000}\n"
     "Only key and value are needed; key_b64 and value_b64 take any bytes.\n"
     "Keeps --flight puts (64) under way. Lines of the same key are done in their\n"
     "order. It ends at the first line that cannot be done, or by Ctrl-C, and says\n"
     "which are. --timeout is for each put.\n",
     CTL_BIT(FENCE) | CTL_BIT(SKIP) | CTL_BIT(FLIGHT) | CTL_BIT(MISSING) |
         CTL_BIT(LEASED),
     1, 2, ctl_import},
    {"ping", "[KEY]", "show which endpoints serve, and how fast",
     "  kvctl ping\n"
     "  kvctl ping shop/a --count 100\n"
     "  kvctl ping --follow              a line whenever one changes\n"
     "Reads KEY (ping; it need not exist) 5 times through each endpoint; a read has a\n"
     "fifth of --timeout. A node that is cut off answers, but does not serve.\n"
     "Exit status 4 when one does not serve, 3 when none is reached.\n",
     CTL_BIT(COUNT) | CTL_BIT(FOLLOW), 0, 1, ctl_ping},
    {"bench", "", "measure the cluster under load",
     "  kvctl bench                                          64 clients, puts\n"
     "  kvctl bench --mix get=9,put=1 --fill --flight 16\n"
     "  kvctl bench --mix get=1 --spread zipfian --rate 20000 --duration 30s\n"
     "Closed loop: each client keeps --flight calls under way. With --rate, calls\n"
     "are due at times of their own and latency counts from there, also for those\n"
     "that had to wait. Keys begin with bench/ and stay. Ctrl-C ends it early, with\n"
     "numbers. Without --session on, a write has no number.\n"
     "Exit status 4, 5 or 6 when no call was done.\n",
     CTL_BIT(MIX) | CTL_BIT(CLIENTS) | CTL_BIT(FLIGHT) | CTL_BIT(RATE) |
         CTL_BIT(DURATION) | CTL_BIT(COUNT) | CTL_BIT(WARMUP) | CTL_BIT(KEYS) |
         CTL_BIT(SPREAD) | CTL_BIT(BYTES) | CTL_BIT(FILL) | CTL_BIT(ROUTING) |
         CTL_BIT(SEED) | CTL_BIT(SESSION),
     0, 0, ctl_bench},
    {"watch", "KEY | --prefix P | --range BEGIN END [-- COMMAND...]",
     "print changes of keys as they happen",
     "  kvctl watch greeting                    one key\n"
     "  kvctl watch --prefix user/              all keys that begin with user/\n"
     "  kvctl watch --range a b                 keys from a on, b not included\n"
     "  kvctl watch --count 3 --pos greeting    ends after 3 changes\n"
     "  kvctl watch --from 01ab... greeting     goes on where --pos said\n"
     "  kvctl watch greeting -- ./reload        runs a command for each change\n"
     "The command reads the value from stdin, any bytes, and gets KVCTL_EVENT,\n"
     "KVCTL_KEY, KVCTL_REV, KVCTL_POS; KVCTL_VALUE and KVCTL_PREV where they are text\n"
     "of less than 64 KiB. When it fails the watch ends with its status. Positions\n"
     "are behind what was told in full: going on from one misses nothing.\n"
     "It goes on by itself when nodes die. Exit status 4 when no node keeps what came\n"
     "behind the position any more. --timeout is for the first answer only.\n",
     CTL_BIT(PREFIX) | CTL_BIT(RANGE) | CTL_BIT(FROM) | CTL_BIT(PREV) | CTL_BIT(ONLY) |
         CTL_BIT(POS) | CTL_BIT(COUNT),
     0, CTL_WORDS_MAX, ctl_watch},
    {"demo", "", "run five nodes that you may kill, pause and cut off",
     "  kvctl demo\n"
     "  kvctl demo --nodes 3 --script 'k2 3s b2 p1 3s a q'\n"
     "1-5 choose a node; k kills it, p pauses it, c cuts it off, b brings it back;\n"
     "a brings all back, q ends. Exit status 1 if an acknowledged write was lost.\n",
     CTL_BIT(NODES) | CTL_BIT(SCRIPT) | CTL_BIT(KEEP), 0, 0, ctl_demo},
    {"completion", "bash|zsh|fish", "print what lets a shell complete commands",
     "  source <(kvctl completion bash)\n", 0, 1, 1, ctl_completion},
    {"help", "[COMMAND]", "show this, or more on a command",
     "  kvctl help put\n"
     "  kvctl help tls    or another topic: auth, ttl, backup, lease, replication\n",
     CTL_BIT(MAN), 0, 1, ctl_help},
    {"version", "", "print the version", "", 0, 0, 0, ctl_version},
    {NULL, NULL, NULL, NULL, 0, 0, 0, NULL},
};
