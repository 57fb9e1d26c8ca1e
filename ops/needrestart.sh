#!/bin/sh
# ops/needrestart.sh - what needrestart runs in place of restarting kvd.service.
#
# A new library reaches all nodes in the same night; they have to take turns.
exec systemctl start --no-block kvd-restart.service
