#!/bin/bash
# tests/e2e/545_memory_purposes.sh - the metrics explain at least 80 % of a loaded node's anonymous memory, and no more than all.
# Tier: ci
#
# KV_TEST_LONG=1 runs larger loads, and more kinds of them. The sanitizers replace malloc, so the script cannot run under them.
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/memory_lib.sh"
export KVD_ARGS="--redis-deadline-ms 60000" # A busy machine needs seconds for 50 large values.
plan 12

# explained "sentence" ARG...: one test, with the arguments of memory_purposes.py. The figures are always shown.
explained() {
  ok "$1" "$python" "$e2e/memory_purposes.py" "${@:2}" && sed 's/^/# /' "$work/ok.out"
}

# renew NODES: replaces the cluster, so that a load does not find the free memory of the previous one.
renew() {
  [ ! -f "$CLUSTER_DIR/params" ] || { must cluster down && must cluster wipe; }
  must up "$1"
  puts=("$BIN/kvctl" --endpoints "$(endpoints)" bench --warmup 0s --connections shared)
  [ ! -d "$CLUSTER_DIR/tls" ] || puts+=(--context "$CLUSTER_DIR/tls/root")
}

if [ "${KV_TEST_LONG:-}" != 1 ]; then
  renew 1
  explained "puts of 1,000 bytes" deltas=8,journal=8,log_tails=1,history=1 "${puts[@]}" --flight 4 --bytes 1000 --count 30000
  explained "large values" deltas=8 "${puts[@]}" --clients 8 --bytes 100000 --keys 200 --count 200
  skip_all 10 "further loads" "needs KV_TEST_LONG=1"
  done_testing
fi

renew 3
explained "small puts" deltas=16,journal=15,log_tails=4,log_index=1,history=2,lmdb=1 "${puts[@]}" --flight 4 --count 250000
explained "idle after small puts" journal=15 sleep 15

renew 3
explained "values of 100 KB" deltas=16,peers=1 "${puts[@]}" --clients 16 --bytes 100000 --keys 2000 --count 3000
explained "values of 1 MiB" deltas=16 "${puts[@]}" --clients 8 --bytes 1048576 --keys 200 --count 300
explained "idle after large values" journal=15 sleep 15

SECURE=1 renew 3
explained "3,000 connections with TLS" --clients connections 3000 tls=24,connections=2 "${puts[@]}" --count 50000

renew 3
explained "30,000 watches" --clients watches 30000 watches=8 "${puts[@]}" --flight 4 --count 50000

renew 3
explained "50,000 locks" --clients locks 50000 locks=2

renew 3
if command -v redis-benchmark > /dev/null; then
  explained "Redis clients with values of 200 KB" connections=2 \
    redis-benchmark -h 127.0.0.1 -p "$(client_port 1)" -t set,get -d 200000 -c 50 -n 1000 -r 200 -q
else
  skip "Redis clients" "needs redis-benchmark"
fi

NGROUPS=64 renew 3
explained "64 groups" groups=4 "${puts[@]}" --flight 4 --count 150000

if memory_cgroups_create 256 2> /dev/null; then
  renew 3
  must cluster down
  for i in 1 2 3; do must start_limited $i; done
  must all_ready
  explained "a limit of 256 MiB" lmdb=4 "${puts[@]}" --flight 4 --bytes 1000 --keys 100000 --count 150000
  explained "a limit of 256 MiB and large values" deltas=4 "${puts[@]}" --clients 16 --bytes 100000 --keys 2000 --count 2000
else
  skip_all 2 "a limit of 256 MiB" "needs a memory cgroup"
fi
done_testing
