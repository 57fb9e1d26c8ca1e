#!/bin/bash
# tests/e2e/294_cluster_0.8.sh - the data directories and the backup of kvd 0.8.0 are read without loss.
# Tier: ci
exec "$(dirname "$0")/293_cluster_0.2.sh" 0.8.0
