#!/bin/bash
# tests/e2e/294_continuous_backup_0.8.sh - the continuous backup of kvd 0.8.0 is resumed, and restored at each point.
# Tier: long
exec "$(dirname "$0")/294_continuous_backup_0.5.sh" 0.8.0
