#!/bin/bash
# tests/e2e/400_queue.sh - sequential keys, queues and feeds, while workers and nodes are killed.
# Tier: long
#
# Leases are long, and after killing a worker the test deletes its lease key, so nothing
# depends on the machine's speed. One case lets a lease expire.
# shellcheck disable=SC2016,SC2317,SC1010  # scripts for other shells; functions that ok() calls; txn's then
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 80

ok "three nodes start" up 3
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS OUTSIDE=$work/outside
mkdir "$OUTSIDE"
run() { timeout 120 "$@"; }
values() { kvctl range --prefix "$1" | cut -f 2 | paste -sd ,; }
counts() { kvctl queue list "$1" | sed 's/  oldest.*//'; }
# keys_left NAME: counts a queue's keys, except for an announcement that is about to expire.
keys_left() { kvctl range --prefix "{$1}" --keys-only > "$work/keys" && grep -cv w/idle "$work/keys"; }
shows() { [ "$(counts "$1")" = "$2" ]; }
holds() { [ "$(kvctl get "$1")" = "$2" ]; }
# said PATTERN: what the last `exits` has printed.
said() { grep -E -- "$1" "$work/exits.out"; }
nodes() { cat "$CLUSTER_DIR"/n*/pid; }

# ---- sequential keys ----

two=$(kvctl txn then add '{n}q/' a then put '{n}x' 1 then add '{n}q/' b | paste -sd ' ')
ok "an add returns its key, made of the revision and a position" grep -E '^\{n\}q/([0-9a-f]{16})00 OK \{n\}q/\102$' <<< "$two"
added() { "$python" "$e2e/rpc.py" call "127.0.0.1:$(client_port 2)" kv.add '{n}q/' c | grep '"key": "{n}q/'; }
ok "so does kv.add" added
is "keys are in the order of their commits" a,b,c values '{n}q/'
exits "a prefix without a tag is refused" 4 kvctl txn then add q/ a
ok "the error suggests a tag" said 'CROSS_SLOT.*add a \{tag\}'
first=$(kvctl queue push n once --idem order-1)
is "a push that is repeated is the same job" "$first" kvctl queue push n once --idem order-1
must kvctl queue push n brief --ttl 100ms
is_four() { [ "$(values '{n}q/')" = a,b,c,once ]; }
ok "a job with a TTL expires" within 30 is_four

# ---- keys of other groups ----

# Here {post} is not in the first group: its key has the number of an earlier entry.
key=$(kvctl txn then put order/0 x then add '{post}q/' first | tail -n 1)
rev=$(kvctl get -o json "$key" | sed 's/.*"rev":\([0-9]*\).*/\1/')
ok "a job that is pushed with a key of another group is numbered before it is written" test $((16#${key:8:16})) -lt "$rev"
must kvctl queue push post second
is "follow resumes after that job" second sh -c 'kvctl follow post --from "$0" --drain | cut -f 2' "${key:8}"
must run kvctl queue work post --drain -- sh -c 'kvctl txn --at-end if value order/0 = x then put "mailed/$(cat)" 1 then incr mailed 1'
is "workers complete jobs atomically with writes to any group" "2 1,1 0" echo "$(kvctl get mailed) $(values mailed/) $(kvctl count --prefix '{post}')"

# ---- one job after the other ----

id=$(kvctl queue push mail '{"to":"ann"}')
printf 'two\0lines\n' | kvctl queue push mail - > /dev/null
ok "list shows the counts and the age" grep -Ex 'ready 2  at work 0  later 0  dead 0  oldest [0-9.ms]+' <(kvctl queue list mail)
is "a worker passes the value, the ID and the attempt to its command" "{\"to\":\"ann\"} $id 1" \
  run kvctl queue work mail --lease 1h --tries 5 --count 1 -- sh -c 'echo "$(cat) $KVCTL_JOB $KVCTL_TRY"'
is "values are binary-safe, and --drain exits when the queue is empty" 'two_lines' run kvctl queue work mail --drain -- tr '\0' _
is "and no key stays" 0 kvctl count --prefix '{mail}'

id=$(kvctl queue push mail bad)
exits "a missing command takes no job" 2 kvctl queue work mail -- ./no-such-thing
exits "nor does a directory" 2 run kvctl queue work mail --count 1 -- "$work"
exits "nor an empty word" 2 run kvctl queue work mail --count 1 -- ''
is "a job that fails is tried again" $'1\n2\n3' run kvctl queue work mail --drain --tries 3 --backoff 10ms -- \
  sh -c 'kvctl txn --at-end then incr {mail}n 1; echo $KVCTL_TRY; exit 9'
ok "and its worker said why" grep "job $id, attempt 3: exit status 9; marked as dead" "$work/is.err"
exits "its deferred transaction is not applied" 1 kvctl get '{mail}n'
is "then it is dead" "$id"$'\tbad' kvctl queue dead mail
is "a dead job can be retried" 1 kvctl queue retry mail "$id"
must run kvctl queue work mail --count 1 --backoff 1h -- false
must kvctl queue push mail good
is "a job for later" "ready 1  at work 0  later 1  dead 0" counts mail
is "hides no other" good run kvctl queue work mail --count 1 -- cat
must kvctl del --prefix '{mail}w/'
exits "a rejected --at-end transaction fails the attempt" 0 run kvctl queue work mail --drain --tries 2 -- \
  kvctl txn --at-end then put half 1 then incr order/0 1
ok "and said so" said "attempt 2: its txn --at-end was rejected; marked as dead"
exits "no part of it is done" 1 kvctl get half
is "dead jobs can be dropped" "1 0" echo "$(kvctl queue drop mail --all) $(keys_left mail)"
exits "--at-end is for jobs" 2 kvctl txn --at-end then put a 1

for i in $(seq 40); do printf 'then add {far}q/ %s ' "$i"; done | xargs kvctl txn > /dev/null
must run kvctl queue work far --count 39 --backoff 1h -- false
is "several pages of delayed jobs hide no ready job" 40 run kvctl queue work far --count 1 -- cat

kvctl del "$(kvctl range --prefix '{far}q/' --keys-only | sed -n 7p)" > /dev/null
must kvctl queue push far 41
is "a job that is gone during its backoff is not counted" "ready 1  at work 0  later 38  dead 0" counts far

# ---- idle workers and signals ----

kvctl queue work idle -- sh -c 'cat > "$OUTSIDE/began"; until [ -e "$OUTSIDE/go" ]; do sleep 0.05; done' 2> "$work/idle.err" &
worker=$!
watches() { curl -s "127.0.0.1:$(http_port 1)/metrics" "127.0.0.1:$(http_port 2)/metrics" "127.0.0.1:$(http_port 3)/metrics" |
  awk '/^kvd_watches / { n += $2 } END { exit n < 1 }'; }
ok "an idle worker watches" within 30 watches
must kvctl queue push idle wake
ok "and is woken" within 20 grep wake "$OUTSIDE/began"
is "its job is at work" "ready 0  at work 1  later 0  dead 0" counts idle
kill -TERM $worker
must within 30 grep 'exiting after job' "$work/idle.err"
touch "$OUTSIDE/go"
wait $worker 2> /dev/null
is "a signal lets it finish" "143 0" echo "$? $(keys_left idle)"
must kvctl queue push idle long
kvctl queue work idle -- sh -c 'cat > "$OUTSIDE/began"; sleep 600' 2> "$work/idle.err" &
worker=$!
must within 30 grep long "$OUTSIDE/began"
kill -TERM $worker
must within 30 grep 'exiting after job' "$work/idle.err"
kill -TERM $worker
wait $worker 2> /dev/null
is "a second signal returns the job without counting the attempt" 1 run kvctl queue work idle --drain -- sh -c 'echo $KVCTL_TRY'

# ---- workers that die ----

# Attempt N of each job kills its worker before the Nth command of its script, or after the last.
cat > "$work/die.bash" <<'END'
die_step() { [ $((++die_count)) -ne "$KVCTL_TRY" ] || kill -9 "${KVCTL_AT_END%%:*}" $$; }
if [ -n "${KVCTL_TRY:-}" ]; then
  die_count=0
  set -T
  trap : EXIT
  trap die_step DEBUG
fi
END
# dying NAME COMMAND...: restarts the worker until it exits normally; prints how often it was killed.
dying() {
  local deaths=0 rc
  while :; do
    BASH_ENV=$work/die.bash run "${@:2}" > /dev/null 2>&1
    rc=$?
    [ $rc -eq 137 ] || break
    kvctl del --prefix "{$1}w/" > /dev/null
    deaths=$((deaths + 1))
  done 2> /dev/null
  echo "status $rc, $deaths deaths"
}
cat > "$work/job.sh" <<'END'
#!/bin/bash
name=$(cat)
echo "$name" >> "$OUTSIDE/runs"
kvctl txn --at-end then incr "done/$name" 1 then add '{post}q/' "$name"
END
chmod +x "$work/job.sh"
once() { # COUNT: this many jobs are done, each exactly once in kvd and at least once externally.
  [ "$(kvctl range --prefix done/ | cut -f 2 | sort | uniq -c | xargs)" = "$1 1" ] &&
    [ "$(sort -u "$OUTSIDE/runs" | wc -l)" = "$1" ] && [ "$(keys_left kill)" = 0 ] &&
    [ "$(kvctl range --prefix '{post}q/' | grep -cv pushed)" = "$1" ]
}

for i in 1 2; do kvctl queue push kill "step-$i" > /dev/null; done
is "workers are killed before and after each step" "status 0, 8 deaths" dying kill kvctl queue work kill --drain --tries 9 -- "$work/job.sh"
ok "each job's transaction is applied once" once 2
is "its external effects happen more often" 6 grep -c step "$OUTSIDE/runs"

must kvctl queue push kill lease
{ BASH_ENV=$work/die.bash run kvctl queue work kill --lease 1s -- "$work/job.sh"; } 2> /dev/null
ok "a dead worker's lease expires, and the next worker takes its job" run kvctl queue work kill --drain -- "$work/job.sh"

must kvctl queue push kill late
kvctl queue work kill --count 1 -- sh -c '"$0"; kill -STOP "${KVCTL_AT_END%%:*}"; touch "$OUTSIDE/stopped"' "$work/job.sh" 2> "$work/late.err" &
worker=$!
must within 30 test -e "$OUTSIDE/stopped"
must kvctl del --prefix '{kill}w/'
must run kvctl queue work kill --drain -- "$work/job.sh"
kill -CONT $worker
wait $worker
ok "a worker that resumes after losing its lease completes nothing" grep 'another worker has taken over the job' "$work/late.err"

# The job's completion waits in the socket of a paused node when its worker is killed.
must kvctl queue push kill unanswered
kvctl queue work kill -- sh -c '"$0"; kill -STOP $1; touch "$OUTSIDE/frozen"' "$work/job.sh" "$(nodes)" &
worker=$!
must within 30 test -e "$OUTSIDE/frozen"
unread() { awk -v ports="$(printf ':%04X|' "$(client_port 1)" "$(client_port 2)" "$(client_port 3)")" '
  index(ports, substr($2, length($2) - 4)) && $4 == "01" && $5 !~ /:00000000$/ { f = 1 } END { exit !f }' /proc/net/tcp; }
ok "a worker sends a job's completion to paused nodes" within 30 unread
{ kill -9 $worker && wait $worker; } 2> /dev/null
nodes | xargs kill -CONT
# No lease is left, and the status is 1, if a node has applied the completion.
must fits '[01]' '*' kvctl del --prefix '{kill}w/'
must run kvctl queue work kill --drain -- "$work/job.sh"
ok "the worker is killed, and every job is still done once" once 5

must kvctl queue push poison x
is "a job that kills its workers" "status 0, 2 deaths" dying poison kvctl queue work poison --drain --tries 2 -- sh -c 'kill -9 $PPID'
is "is marked as dead after its last attempt" "ready 0  at work 0  later 0  dead 1" counts poison

# ---- feeds ----

for i in 1 2 3; do last=$(kvctl queue push orders "o$i"); done
is "follow prints all in order" o1,o2,o3 sh -c 'kvctl follow orders --drain | cut -f 2 | paste -sd ,'
exits "-- without a command moves no offset" 2 run kvctl follow orders --group odd --drain --
exits "a false comparison in --at-end makes a follower exit" 1 run kvctl follow orders --group odd --count 2 -- \
  kvctl txn --at-end if exists order/0 = false then put half 1
ok "which names the job" said "job [0-9a-f]{18}: a comparison in its txn --at-end was false; group odd will resume"
exits "so does a rejected transaction" 4 run kvctl follow orders --group odd --drain -- kvctl txn --at-end then incr order/0 1
ok "and names it" said "job [0-9a-f]{18}: its txn --at-end was rejected"
is "a follower whose offset is changed resumes from the new offset" o1 run kvctl follow orders --group odd --drain -- \
  sh -c 'cat; kvctl put {orders}o/odd "$0" > /dev/null' "$last"
project='v=$(cat); echo "$KVCTL_JOB" >> "$OUTSIDE/$0"; kvctl txn --at-end then add "{$0}q/" "$v"'
exits "a follower exits with the status of a failed command" 9 run kvctl follow orders --group billing -- \
  sh -c "$project"'; [ $v != o2 ] || exit 9' billing
{ run kvctl follow orders --group billing --lease 1h -- sh -c "$project"'; [ $v != o3 ] || kill -9 $PPID' billing; } 2> /dev/null
kvctl follow orders --group billing -- sh -c "$project" billing 2> "$work/follow.err" &
follower=$!
kvctl follow orders --group billing -- sh -c "$project" billing 2>> "$work/follow.err" &
standby=$!
run kvctl follow orders --group stock --drain -- sh -c "$project" stock
is "groups are independent, and one waits for a dead follower's lease" "o1,o2,o3 o1,o2" echo "$(values '{stock}q/') $(values '{billing}q/')"
must kvctl del '{orders}l/billing'
ok "that group resumes once the lease is gone" within 20 holds '{orders}o/billing' "$last"
is "with the last one again, under the same ID" "1 2 2" sh -c 'uniq -c "$OUTSIDE/billing" | awk "{ print \$1 }" | xargs'

# ---- nodes that die ----

# Jobs are pushed with keys of other groups. Their completions and plain pushes form a feed.
kvctl follow post > "$work/post" 2> "$work/post.err" &
workers=($!)
for i in 1 2 3; do
  kvctl queue work kill --lease 2s --tries 100 -- "$work/job.sh" 2>> "$work/workers.err" &
  workers+=($!)
done
for round in 1 2 3; do
  for i in $(seq 10); do printf 'then put order/%s x then add {kill}q/ %s ' "$round-$i"{,}; done | xargs kvctl txn > /dev/null
  last=$(kvctl queue push orders "r$round")
  must cluster kill "$round"
  for i in 1 2 3 4 5; do must kvctl queue push post pushed; done
  must within 60 grep "^$round-" "$OUTSIDE/runs"
  must up 3
done
ok "three workers continue while each node is killed" within 90 shows kill "ready 0  at work 0  later 0  dead 0"
ok "each job is done once" once 35
is "their feed has all" 50 kvctl count --prefix '{post}q/'
ok "and its follower has skipped none" within 90 sh -c 'kvctl follow post --drain | cmp - "$0"' "$work/post"
ok "two followers of a group also continue" within 90 holds '{orders}o/billing' "$last"
is "in order, each once" o1,o2,o3,r1,r2,r3 values '{billing}q/'
kill -TERM "${workers[@]}" $follower $standby
wait "${workers[@]}" $follower $standby 2> /dev/null
is "a follower releases its lease when it exits" 0 kvctl count --prefix '{orders}l/'

# ---- the examples ----

ok "outbox.sh runs" grep -c 'thank you' <(OUTSIDE='' TMPDIR=$work run docs/examples/outbox.sh | tail -n 1)
must docs/examples/outbox.sh order 7 lamp
exits "a repeated order is refused" 1 docs/examples/outbox.sh order 7 lamp
ok "its relay is killed at each step" grep -E '^status 0, [4-9] deaths' <(dying shop docs/examples/outbox.sh relay --tries 99)
is "an order has one mail" "3 order 7: thank you for the lamp" echo "$(kvctl get mails/sent) $(cat "$OUTSIDE"/mail-*)"

trips='rome: flight booked,venice: flight booked,rome: hotel booked,venice: hotel booked,rome: car booked'
trips+=',venice: car refused,venice: hotel cancelled,venice: flight cancelled'
is "saga.sh books one trip, and cancels the other" "$trips,trip/rome"$'\tbooked,trip/venice\tcancelled' \
  paste -sd , <(OUTSIDE='' TMPDIR=$work run docs/examples/saga.sh)
must kvctl del --prefix '{diary}'
must docs/examples/saga.sh start rome
must docs/examples/saga.sh start venice
ok "its workers are killed at each step" grep -E '^status 0, [0-9]{2,} deaths' <(dying trips docs/examples/saga.sh work --tries 99)
is "the outcome is the same, in kvd and externally" "$trips rome-car rome-flight rome-hotel" \
  echo "$(values '{diary}q/') $(find "$OUTSIDE" -name 'rome-*' -printf '%f\n' -o -name 'venice-*' -printf '%f\n' | sort | xargs)"
ln -s missing/file "$OUTSIDE/oslo-hotel"
must docs/examples/saga.sh start oslo
must docs/examples/saga.sh work --backoff 10ms
is "a booking that keeps failing cancels the trip" cancelled echo "$(ctl get trip/oslo)$(find "$OUTSIDE" -name 'oslo-*')"

# ---- after a restore, with users ----

must kvctl backup "$work/backup.jsonl"
must nodes_end
secured() { SECURE=1 up 1 && ctl restore "$work/backup.jsonl"; }
ok "a backup is restored into a new cluster" secured
unset KVCTL_ENDPOINTS
# as USER ...: runs kvctl as a user with the permissions that docs/recipes.md lists.
as() { run kvctl --endpoints "$(grep -o "kvds://[^']*" "$work/$1")" --secret-file <(grep -o 'kvd_[A-Za-z0-9]*' "$work/$1") "${@:2}"; }
ctl user add shop 'write:{orders}' > "$work/shop"
ctl user add clerk 'read,write,delete,watch:{orders}' > "$work/clerk"
ok "the write permission is enough to push" as shop queue push orders new
exits "but not to another" 6 as shop queue push mail x
exits "nor work" 6 as shop queue work orders -- true
is "a denied watch is reported at most once" "" sed -n '/watch: /{x;/./p;}' "$work/exits.out"
is "a group resumes with the new job" new as clerk follow orders --group billing --drain -- cat
is "the new job sorts after all restored jobs" o1o2o3r1r2r3new as clerk queue work orders --drain -- cat
ctl user add narrow 'read,write,delete,watch:{slim}q/' 'read,write,delete,watch:{slim}w/' \
  'read,write,delete:{slim}t/' 'delete:{slim}s/' > "$work/narrow"
must ctl queue push slim x
is "a worker that may watch only q/ and w/ waits for a delayed job" 2 \
  as narrow queue work slim --count 2 --backoff 300ms -- sh -c '[ $KVCTL_TRY = 2 ] && echo $KVCTL_TRY'
done_testing
