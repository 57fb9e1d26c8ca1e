#!/bin/bash
# tests/e2e/529_program_round.sh - the default faults of kvjepsen -- PROGRAM reach the program's own code.
# Tier: long
# shellcheck disable=SC2016  # for the programs' shells
. "$(dirname "$0")/lib.sh"
. "$e2e/program_lib.sh"
plan 21

# ---- each symptom, as the program sees it ----

cat > "$work/notice.py" << 'END'
import kvd
kv = kvd.Client(timeout=4)
while True:
    try:
        with kv.lock("l", ttl=2) as lock:
            before = int(kv.get("n") or 0)
            try:
                kv.incr("n")
            except (kvd.Unavailable, kvd.OutcomeUnknown) as error:
                print(type(error).__name__, "added", int(kv.get("n") or 0) - before)
            lock.lost.wait(0.3)
    except kvd.Error as error:
        print(type(error).__name__)
        if "refuses" in str(error):
            break
END
exits "a program runs until one of its reads is refused" 0 jepsen --time 10m -- "$python" "$work/notice.py"
ok "a write was refused, and not applied" said "| Unavailable added 0"
ok "a write with an unknown outcome was applied" said "| OutcomeUnknown added 1"
ok "a write after a pause was fenced" said "| LockLost"
counted() { grep -E 'exposure +valid +not_applied=2 unknown=2 lost_locks=1 long_pauses=1 crashes=[1-9]' "$work/exits.out"; }
ok "the verdict counts all five symptoms" counted

cat > "$work/close.py" << 'END'
import os, socket
host, port = os.environ["KVCTL_ENDPOINTS"].split(",")[0].split(":")
with socket.create_connection((host, int(port)), timeout=20) as node:
    node.sendall(b"GET /v1/kv/a HTTP/1.1\r\nHost: kvd\r\nConnection: close\r\n\r\n")
    assert b"NO_LEADER" in node.makefile("rb").read()
END
exits "a refusal closes the connection if the client has asked for that" 0 jepsen --no-kill -- "$python" "$work/close.py"

# ---- crashes ----

# Pipelining aside, no two requests can be closer than these.
cat > "$work/pair.py" << 'END'
import os, socket
host, port = os.environ["KVCTL_ENDPOINTS"].split(",")[0].split(":")
with socket.create_connection((host, int(port))) as node:
    for key in b"a", b"b":
        node.sendall(b"*2\r\n$4\r\nINCR\r\n$1\r\n%s\r\n" % key)
        node.recv(64)
END
# Three runs are killed after `a` was applied, and one of them after `b` too. The last run is complete.
exits "a crash lands before and after each of two Redis commands" 0 \
  jepsen --check 'test "$(kvctl get a) $(kvctl get b)" = "4 2"' -- "$python" "$work/pair.py"
ok "the narration says where" said "copy 1 was killed after incr a, and starts again"
ok "the verdict says what the program never met" said 'It never met: "not applied", "unknown" after an applied write, a lost lock'
steps='kvctl incr a && kvctl incr b'
exits "a script of two steps fails its check" 1 jepsen --check 'test "$(kvctl get a)" = "$(kvctl get b)"' -- sh -c "$steps"
ok "with the remedy for a test suite" said "add --no-kill"
exits "--no-kill starts it only once" 0 jepsen --no-kill --check 'test "$(wc -l < "$KVJEPSEN_DIR/starts")" = 1' \
  -- sh -c 'echo >> "$KVJEPSEN_DIR/starts"; kvctl get a; test $? -gt 1'
exits "a restarted copy gets the remaining seconds" 0 \
  jepsen --time 100 --check 'test "$(head -n 1 "$KVJEPSEN_DIR/left")" = 100 -a "$(tail -n 1 "$KVJEPSEN_DIR/left")" -le 98' \
  -- sh -c 'echo "$KVJEPSEN_SECONDS" >> "$KVJEPSEN_DIR/left"; sleep 1; kvctl put a b'
exits "a killed holder's lock is free at once" 0 jepsen -- kvctl lock l --ttl 1h --wait 0 -- kvctl put a b

# ---- what cannot be aimed ----

exits "a timeout of a minute hides every error" 2 jepsen --no-kill -- kvctl --timeout 1m put a b
inline='node=${KVCTL_ENDPOINTS%%,*}; exec 3<> "/dev/tcp/${node%:*}/${node#*:}"; printf "incr a\r\n" >&3; read -r <&3'
exits "no fault is aimed at inline commands" 2 jepsen -- bash -c "$inline"
ok "and the verdict says so" said "could read none of the program's requests"
exits "a program without locks fails when it is cut off" 1 jepsen --nemesis client-partition:holder \
  -- sh -c 'while kvctl --timeout 5s put a b > /dev/null; do sleep 0.1; done; exit 1'
ok "and the fault's name has no lock" said "latest first: #1 client-partition of a copy from all nodes"
exits "with --secure, crashes come at random times" 0 jepsen --secure --time 12 --quiet 0 --endless \
  -- sh -c 'while :; do kvctl put a b > /dev/null; sleep 0.1; done'
ok "no process has outlived the runs" none_survive
done_testing
