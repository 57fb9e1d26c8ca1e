#!/bin/bash
# tests/bench/links.sh - `make bench-links`: service during slow and lossy links, on real kernels.
#
# README.md describes the rows. It prints a Markdown table, and needs root, nftables, tc
# and /dev/net/tun. Exits with status 1 if kvd misses a target, and with 2 if a row could not
# be measured.
#
# Env: ROWS (all; names, shell patterns, "faults" or "harmless"), CLUSTER_SIZE (3), TLS (0),
#      SECONDS_EACH (25, from the fault on), AT_ONCE (4 rows),
#      SYSTEM (kvd, or etcd), ETCD (the program; default: the etcd 3.5 of `make deps-bench`),
#      KVD (absolute paths of the programs of nodes 1, 2 and so on; the last is for the rest),
#      KVD_ARGS (more flags for kvd), FAULTY (the node of kvd that gets the fault; the one that leads all groups, or 1),
#      LOGS (build/log/links; a directory per row, with the nodes' logs and the late requests).
. "$(dirname "$0")/lib.sh"

PATH=$PATH:/usr/sbin
unshare --net --pid --mount-proc --fork nft list tables || die "it needs root, network namespaces and nftables"
[[ ${SECONDS_EACH:-25} =~ ^[0-9]+$ && ${SECONDS_EACH:-25} -gt 10 ]] || die "SECONDS_EACH must be a whole number above 10"
case ${SYSTEM:-kvd} in
  kvd) ;;
  etcd) etcd_needed ;;
  *) die "SYSTEM: $SYSTEM is unknown; use kvd or etcd" ;;
esac

ETCD=$etcd LOGS=${LOGS:-$BUILD/log/links} PYTHONPATH=client/python:tests/e2e "$python" -B tests/bench/links.py &
wait $! # In the background, so that a signal ends the script at once.
