#!/bin/bash
# tests/e2e/294_cluster_0.6.sh - the data directories and the backup of kvd 0.6.0 are read without loss.
# Tier: long
exec "$(dirname "$0")/293_cluster_0.2.sh" 0.6.0
