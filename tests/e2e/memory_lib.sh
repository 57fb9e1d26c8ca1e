#!/bin/bash
# tests/e2e/memory_lib.sh - runs each of three nodes in a memory cgroup. Sourced after lib.sh.

if [ -d /sys/fs/cgroup/memory ]; then
  cgroup=/sys/fs/cgroup/memory/kvd-e2e-$$ limit_file=memory.limit_in_bytes
else
  cgroup=/sys/fs/cgroup/kvd-e2e-$$ limit_file=memory.max
fi

memory_cgroups_remove() {
  [ ! -f "$CLUSTER_DIR/params" ] || cluster kill 1 2 3 > /dev/null 2>&1
  rmdir "$cgroup"-[123] 2> /dev/null
}

# memory_cgroups_create MB
memory_cgroups_create() {
  local i
  at_exit memory_cgroups_remove
  for i in 1 2 3; do
    mkdir "$cgroup-$i" && [ -e "$cgroup-$i/$limit_file" ] && echo "${1}M" > "$cgroup-$i/$limit_file" || return
  done
}

start_limited() { (echo "$BASHPID" > "$cgroup-$1/cgroup.procs" && cluster start "$1"); }

is_ready() { curl -fsS --max-time 60 "http://127.0.0.1:$(http_port "$1")/readyz"; }

all_ready() {
  local i
  for i in 1 2 3; do within 30 is_ready $i > /dev/null || return; done
}

# Prints the highest anonymous memory of a node in MiB, until standard input ends.
peak_mb() {
  "${python:?}" -c '
import glob, re, select, sys
peak = 0
while True:
    for name in glob.glob(sys.argv[1] + "/n*/pid"):
        try:
            status = open("/proc/%d/status" % int(open(name).read())).read()
            peak = max(peak, int(re.search(r"RssAnon:\s*(\d+)", status)[1]))
        except (OSError, ValueError, TypeError):
            pass  # The node is down.
    if select.select([sys.stdin], [], [], 0.02)[0]:
        break
print(peak // 1024)' "$CLUSTER_DIR"
}
