#!/bin/bash
# tests/system/python_versions.sh - the Python client works on each supported version, and refuses an older one.
#
# The interpreters come from `scripts/deps.sh python`.
. "$(dirname "$0")/../e2e/lib.sh" || exit 1
. "$e2e/patient.sh"

plan 6
export PYTHONPATH=$checkout/client/python PYTHONDONTWRITEBYTECODE=1 KVCTL_ENDPOINTS
# From 3.14 on, the option lets threads inherit the context, as in a free-threaded build.
passes() { "$1" tests/clients/python_test.py && "$1" -X thread_inherit_context=1 tests/clients/python_fences_test.py -k pool; }
for version in 3.9 3.10 3.11 3.12.1 3.13 3.14; do # 3.12.1 refuses new threads at exit.
  program=$tools/python$version/bin/python
  if [ ! -x "$program" ]; then
    skip "Python $version" "micromamba cannot install it"
  elif [ $version = 3.9 ]; then
    says "Python $version is refused" 1 '*ImportError: kvd needs Python 3.10*' "$program" -c 'import kvd'
  else
    NGROUPS=2 must up 1
    KVCTL_ENDPOINTS=$(endpoints)
    ok "Python $version passes its tests" passes "$program"
    must cluster wipe
  fi
done
done_testing
