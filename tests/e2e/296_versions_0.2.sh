#!/bin/bash
# tests/e2e/296_versions_0.2.sh - the tests of 295_versions.sh against kvd 0.2.0 (62f777f).
exec "$(dirname "$0")/295_versions.sh" 0.2.0
