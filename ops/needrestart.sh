#!/bin/sh
# ops/needrestart.sh - run by needrestart instead of restarting kvd.service.
#
# A library update may reach all nodes at once, but they must restart one at a time.
exec systemctl start --no-block kvd-restart.service
