#!/bin/bash
# tests/e2e/294_cluster_0.7.sh - the data directories and the backup of kvd 0.7.0 are read without loss.
# Tier: ci
exec "$(dirname "$0")/293_cluster_0.2.sh" 0.7.0
