#!/bin/bash
# tests/tidy/selftest.sh - plants one violation of each rule and demands that tidy
# finds it, as TAP. A check that cannot fail is worthless.
#
# The tree is copied to a temporary folder; each violation gets a file of its own
# there, and the check must name that file.
# Env: BIN (build) has the release libraries.
set -u
here=$(cd "$(dirname "$0")" && pwd)
tree=$here/../..
bin=$(cd "${BIN:-build}" 2> /dev/null && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/bin"
n=0
failed=0

say() {
  n=$((n + 1))
  if [ "$1" -eq 0 ]; then
    echo "ok $n - $2"
  else
    echo "not ok $n - $2"
    failed=1
  fi
}

fresh() {
  rm -rf "$work/tree"
  mkdir -p "$work/tree"
  (cd "$tree" && cp -r --parents common raft rpc storage server client jepsen tests scripts .ci "$work/tree" 2> /dev/null)
}

tidy() {
  TIDY_ROOT=$work/tree BIN=$work/bin "$here/tidy.sh" "$@" 2>&1
}

# plant CHECK FILE TEXT PATTERN SENTENCE: FILE with TEXT must draw PATTERN from CHECK.
plant() {
  mkdir -p "$work/tree/$(dirname "$2")"
  printf '%b' "$3" > "$work/tree/$2"
  tidy "$1" > "$work/out"
  grep -E "^$2:[0-9]*: .*$4" "$work/out" > /dev/null
  say $? "$1: $5"
  rm -f "$work/tree/$2"
}

# spare CHECK FILE TEXT SENTENCE: FILE with TEXT must draw nothing.
spare() {
  mkdir -p "$work/tree/$(dirname "$2")"
  printf '%b' "$3" > "$work/tree/$2"
  tidy "$1" > "$work/out"
  ! grep -F "$2:" "$work/out" > /dev/null
  say $? "$1: $4"
  rm -f "$work/tree/$2"
}

# An object of C TEXT, put into a copy of an archive; the check must name PATTERN.
plant_object() {
  rm -f "$work/bin/"*
  cp "$bin/libbase.a" "$bin/libraft.a" "$work/bin/"
  printf '%b' "$4" > "$work/zz_planted.c"
  gcc -std=gnu11 -O0 -fPIE -c "$work/zz_planted.c" -o "$work/zz_planted.o" &&
    ar rs "$work/bin/$2" "$work/zz_planted.o" 2> /dev/null
  tidy "$1" | grep -E "$3" > /dev/null
  say $? "$1: $5"
}

# plant_call CALLER CALLEE: builds both files with a call between them and runs the check.
plant_call() {
  rm -rf "$work/calls"
  mkdir -p "$work/calls/$(dirname "$1")" "$work/calls/$(dirname "$2")"
  echo 'void zz_callee(void); void zz_caller(void) { zz_callee(); }' > "$work/calls/$1"
  echo 'void zz_callee(void) {}' > "$work/calls/$2"
  gcc -c "$work/calls/$1" -o "$work/calls/${1%.c}.o" && gcc -c "$work/calls/$2" -o "$work/calls/${2%.c}.o" &&
    TIDY_ROOT=$work/calls BIN=$work/calls "$here/tidy.sh" layers
}

fresh
touch "$work/tree/raft/README.md" "$work/tree/tests/README.md"
plant includes raft/zz.c '#include "storage/store.h"\n' 'may not include' 'the core looks up to storage'
plant includes raft/zz.c '#include <stdio.h>\n' 'may not include' 'the core includes stdio'
plant includes common/base/zz.c '#include "raft/raft.h"\n' 'may not include' 'the floor looks up to raft'
plant includes rpc/zz.c '#include "server/node.h"\n' 'may not include' 'rpc looks up to the server'
plant includes rpc/zz.c '#include "raft/zz_inner.h"\n' 'may not include' 'rpc looks into the core'
plant includes storage/zz.c '#include "rpc/msg.h"\n' 'may not include' 'storage looks sideways to rpc'
plant includes server/zz.c '#include "storage/delta.h"\n' 'may not include' 'the server looks into storage'
plant includes server/zz.c '#include "client/kv.h"\n' 'may not include' 'the server looks sideways to the client'
plant includes client/zz.c '#include "raft/raft.h"\n' 'may not include' 'the client looks into raft'
plant includes jepsen/zz.c '#include "server/node.h"\n' 'may not include' 'jepsen looks into the server'
plant includes server/zz.c '#include "node.h"\n' 'repository root' 'a path that is not from the root'
plant includes server/apply/zz.c '#include "server/node.h"\n' 'may not include' 'the state machine looks at the node'
plant includes server/apply/zz.c '#include "server/request/request.h"\n' 'may not include' 'the state machine looks at a request'
plant includes server/apply/zz.c '#include "storage/failpoint.h"\n' 'may not include' 'the state machine looks at a failpoint'
plant includes server/zz.c '#include <uv.h>\n' 'belongs to' 'libuv outside the seam'
plant includes server/zz.c '#include <lmdb.h>\n' 'belongs to' 'LMDB outside storage'
plant includes rpc/zz.c '#include <xxhash.h>\n' 'belongs to' 'xxhash outside base/hash'
plant includes storage/zz.c '#include <msgpack.h>\n' 'belongs to' 'msgpack in storage'
spare includes server/uv/zz.c '#include <uv.h>\n#include "server/env.h"\n' 'the seam may include libuv'
plant includes client/zz.c '#include "rpc/admin/health.h"\n' 'may not include' 'libkv includes the health checks'
plant_call server/group/zz.c server/redis/zz.c | grep -q '^server/group/zz.c:1: upward call .* zz_callee'
say $? "layers: a group calls the Redis front end"
plant_call server/redis/zz.c server/group/zz.c > /dev/null
say $? "layers: the Redis front end may call a group"
plant_call client/kvctl/backup/zz.c client/kvctl/auth/zz.c | grep -q '^client/kvctl/backup/zz.c:1: calls zz_callee'
say $? "layers: one command family of kvctl calls another"
plant_call client/kvctl/backup/zz.c client/kvctl/core/zz.c > /dev/null
say $? "layers: a command family may call core/"
if [ -f "$bin/libraft.a" ]; then
  plant_object purity libraft.a 'zz_planted.o: reaches time' '#include <time.h>\nlong zz(void);long zz(void){return time(0);}\n' 'the core reads a clock'
  plant_object purity libraft.a 'zz_planted.o: reaches malloc' '#include <stdlib.h>\nvoid*zz(void);void*zz(void){return malloc(9);}\n' 'the core allocates'
  plant_object purity libraft.a 'zz_planted.o: reaches printf' '#include <stdio.h>\nvoid zz(int);void zz(int i){printf("%%d", i);}\n' 'the core prints'
  plant_object base libbase.a 'zz_planted.o: calls malloc' '#include <stdlib.h>\nvoid*zz(void);void*zz(void){return malloc(9);}\n' 'malloc outside the arena'
  plant_object globals libraft.a 'zz_planted.o: mutable global zz_count' 'static int zz_count;int zz(void);int zz(void){return zz_count++;}\n' 'a static counter'
  plant_object globals libraft.a 'zz_planted.o: mutable global zz_table' 'int zz_table[3] = {1, 2, 3};\n' 'a table without const'
  plant_object globals libraft.a 'zz_planted.o: mutable global zz_tls' '__thread int zz_tls;\n' 'a thread-local'
plant_object release libbase.a 'failpoint_hit is for test builds' 'void failpoint_hit(void);\nvoid failpoint_hit(void)\n{\n}\n' 'a failpoint in a release library'
else
  for i in 1 2 3 4 5 6 7 8; do say 1 "libraft.a is not built ($i)"; done
fi
plant bugs raft/zz.c 'bool f(void)\n{\n    return KV_BUG(VOTE_TWICE);\n}\n' 'with an edit' "a planted bug in the product's source"

plant features server/txn/zz.c 'void zz(struct group *g) { g->lock_state->term = 0; }\n' 'feature lock' "a transaction writes the state of locks"
plant features server/feature/zz.c 'struct group_barrier *zz;\n' 'feature barrier' "a small feature uses the state of another"
plant features server/group/zz.c 'bool zz(struct group *g) { return g->move_state->is_paused; }\n' 'feature move' "the replica reads a feature's state"
plant path server/group/group_submit_zz.c '#include "server/lock/group_lock.h"\n' 'names a feature' "the write path includes a feature"
plant path server/group/group_apply_zz.c 'void zz(struct group *g) { group_ttl_flush(g); }\n' 'names a feature' "the write path calls a feature"
spare features server/lock/zz.c 'void zz(struct group *g) { g->lock_state->term = 0; }\n' "a feature uses its own state"
plant memory server/zz.c 'void f(void)\n{\n    p = malloc(10);\n}\n' 'malloc\(\)' 'malloc in the server'
plant memory client/zz.c 'void f(void)\n{\n    free (p);\n}\n' 'free\(\)' 'free in the client'
plant memory rpc/zz.c 'char *f(void)\n{\n    return strdup(s);\n}\n' 'strdup\(\)' 'strdup in rpc'
spare memory server/zz.c '/* malloc(1) */\nvoid f(void)\n{\n    kv_mem_free(p); x->free(q); puts_("free(x)");\n}\n' 'words in comments, strings and other names'
plant banned server/zz.c 'void f(void)\n{\n    strcpy(a, b);\n}\n' 'strcpy' 'strcpy'
plant banned server/zz.c 'void f(void)\n{\n    n = atoi(a);\n}\n' 'atoi' 'atoi'
plant banned server/zz.c 'void f(void)\n{\n    t = time(NULL);\n}\n' 'time' 'time()'
plant banned raft/zz.c 'void f(void)\n{\n    x = rand();\n}\n' 'rand' 'rand'
plant banned storage/zz.c 'void f(void)\n{\n    assert(x);\n}\n' 'KV_ASSERT' 'assert'
plant banned rpc/zz.c 'void f(void)\n{\n    printf("x");\n}\n' 'only programs print' 'printf in a library'
plant banned server/zz.c 'void f(void)\n{\n    signal(1, g);\n}\n' 'sigaction' 'signal'
spare banned server/zz.c 'void f(void)\n{\n    env_time(x); wall_time(y); e->time(z); snprintf(a, 1, "time(0)");\n    KV_ASSERT(x);\n}\n' 'other names that end alike'
plant text raft/zz.c "/* $(printf 'x%.0s' $(seq 90)) */\n" '88 columns' 'a long line'
plant text raft/zz.c '\tint x;\n' 'tab' 'a tab'
plant text raft/zz.c 'int x; \n' 'blanks' 'blanks at the end'
plant text raft/zz.c 'int x; // note\n' 'block comments' 'a // comment'
plant text raft/zz.c '/* TODO: later */\n' 'finish it' 'a leftover'
plant text raft/zz.c '#if 0\n#endif\n' 'dead code' '#if 0'
spare text raft/zz.c 'const char *url = "http://x"; /* // fine */\n' '// in a string or comment'
plant size raft/zz.c "$(seq 1001 | sed 's/.*/int x&;/')\n" '1,000 lines' 'a file of 1,001 lines'
plant size raft/zz.c "void f(void)\n{\n$(seq 71 | sed 's/.*/    x();/')\n}\n" 'function of 71' 'a function of 71 lines'
spare size raft/zz.c "void f(void)\n{\n$(seq 70 | sed 's/.*/    x();/')\n}\n" 'a function of 70 lines'
plant head raft/zz.h '/* raft/zy.h - copied */\n#ifndef KV_RAFT_ZZ_H\n' 'begin with' 'another path in the first line'
plant head raft/zz.h '/* raft/zz.h - x */\n#ifndef ZZ_H\n' 'guard' 'another guard'
mkdir "$work/tree/server/zz" && touch "$work/tree/server/zz/zz.c"
tidy readmes | grep -q '^server/zz:1: has no README.md'
say $? "readmes: a source directory without a README"
rm -r "$work/tree/server/zz"
plant paths raft/zz/README.md 'see `raft/nothing.c`\n' 'does not exist' 'a README that names a file that is gone'
spare paths raft/zz/README.md 'see `raft/raft.h`, `raft/zz/README.md` and `tests/zz_<file>.c`\n' 'paths that exist, and patterns'
plant mirror rpc/zz.c 'int x;\n' 'has no tests/rpc/test_zz.c' 'a source without a test'
plant mirror server/lock/router.c 'int x;\n' 'has no tests/server/lock/test_router.c' 'a test of that name in another directory'
mkdir "$work/tree/tests/server/zz" && touch "$work/tree/tests/server/zz/test_"{1..41}.c
tidy mirror > "$work/out"
grep -q '^tests/server/zz:1: there is no directory server/zz' "$work/out"
say $? "mirror: a directory of tests that the server does not have"
grep -q '^tests/server/zz:1: has more than 40 files' "$work/out"
say $? "mirror: a directory of 41 files"
rm -r "$work/tree/tests/server/zz"
plant scripts scripts/zz.sh '#!/bin/bash\n# something\nif\n' '(executable|parse|say)' 'a script without its name'
plant guards tests/e2e/999_zz.sh 'reboot\n' 'stops the machine' 'an end-to-end script that reboots'
plant guards tests/system/zz_guest.sh '# zz\ntrue\n' 'has no guard' 'a script for a virtual machine without the guard'
plant guards tests/system/zz.sh '. "../e2e/lib.sh"\n' 'without lib.sh' 'a system test that continues without lib.sh'
plant tiers tests/e2e/999_zz.sh '#!/bin/bash\n# zz\nplan 1\n' 'states no tier' 'a script without a tier'
plant tiers tests/e2e/999_zz.sh '#!/bin/bash\n# Tier: nightly\n' 'unknown tier' 'a script with an unknown tier'
plant tiers tests/e2e/999_zz.sh '#!/bin/bash\n# Tier: ci, no-tsan\n' 'unknown tier' 'a script with a word for unit tests'
plant tiers tests/e2e/999_zz.sh '#!/bin/bash\n# Tier: ci\n# Tier: long\n' 'once' 'a script with two tiers'
spare tiers tests/e2e/999_zz.sh '#!/bin/bash\n# zz\n# Tier: long, asan-long\nplan 1\n' 'a script with a known tier'
plant tiers tests/raft/test_zz.c '/* zz\n * Tier: slow */\n' 'unknown tier' 'a unit test with an unknown tier'
plant tiers tests/raft/test_zz.c '/* zz */\n/* zz\n * Tier: ci */\n' 'first comment' 'a tier after the first comment'
spare tiers tests/raft/test_zz.c '/* zz */\n' 'a unit test in the default tier'
plant waits tests/e2e/999_zz.sh 'within 5 test -e x\n' 'must' 'a wait whose timeout is discarded'
spare waits tests/e2e/999_zz.sh 'must within 5 test -e x\nwithin 5 test -e x || exit\n' 'waits whose timeout counts'
plant plain storage/zz.c 'int f(void) { return a ? 0 : fdatasync(fd); }\n' 'fdatasync.. within' 'a system call in a branch'
plant plain storage/zz.c 'int g(struct s *s);\nint f(void) { return g(s) == 0 ? 1 : 2; }\n' 'g.. within' 'a writing call in a condition'
plant plain storage/zz.c 'int n = a ? b ? 1 : 2 : 3;\n' 'name the inner' 'a nested conditional'
plant plain storage/zz.c 'int n = a ? 1 : 2 + (b ? 3 : 4);\n' 'name the inner' 'a nested conditional in parentheses'
plant plain storage/zz.c 'void f(void) { n = a ? i++ : 0; }\n' 'own statement' 'an increment in a branch'
plant plain storage/zz.c 'void f(void) { s->n = a ? 1 : s->n; }\n' 'use if' 'a conditional that keeps the old value'
plant plain storage/zz.c 'void f(void) { *(a ? &b : &c) = 1; }\n' 'assignment to' 'a conditional target'
plant plain storage/zz.c 'void f(void) { ok = ok && close(fd) == 0; }\n' 'after &&' 'a chain in an assignment'
plant plain storage/zz.c 'void f(void) { if (fsync(fd) || close(fd)) {} }\n' 'own if' 'two system calls in a condition'
spare plain storage/zz.c 'int g(const struct s *s);\nint n = a ? 1 : b ? g(s) : 3;\n' 'a table of values'
spare plain storage/zz.c 'void f(void) { write(a ? 1 : 2, "?", b ? 1 : 0); }\n' 'conditional arguments'
plant advice client/kvctl/zz.c 'void f(void) { puts("see: kvctl status"); }\n' 'would lose' 'a command that nothing completes'
plant advice server/zz.c 'char *s = "run: chown \x27%s\x27";\n' 'quote this word' 'a word quoted by hand'
spare advice client/kvctl/zz.c 'void f(void) { ctl_say("see: kvctl status"); }\n' 'a command in a format'
plant steps server/zz.c 'int n = step_size(ZZ);\n' 'needs a row' 'a step size that is not listed'
plant steps tests/SIZES.md '## Step sizes\n| \x60RAFT_READS_MAX\x60 | raft/read.c | x | sim |\n' 'does not pass' 'a fixed size listed as a step'
plant steps tests/SIZES.md '| \x60ZZ\x60 | raft/read.c | x | sim |\n' 'has no ZZ' 'a size that does not exist'
plant mutants tests/mutants.tsv 'zz\traft/raft.h\ts/no such text//\traft\tnothing\n' 'changes nothing' 'an edit that does not apply'
plant mutants tests/mutants.tsv 'zz\traft/read.c\tVOTE_TWICE\traft\tnothing\n' 'changes nothing' 'a bug of another file'
plant mutants tests/bugs/raft/log.c.edits '-no such text\n+return 1;\n' 'matches 0 places' 'a planted bug that does not apply'
plant mutants tests/bugs/raft/log.c.edits '-return\n+return 1 +\n' 'matches [1-9][0-9]* places' 'an ambiguous planted bug'
plant mutants tests/bugs/raft/zz.c.edits '-a\n+b\n' 'must both exist' 'a planted bug without its source'
mkdir -p "$work/tree/tests/zz"
tidy readmes | grep -q '^tests/zz:'
say $? "readmes: a test folder that tests/README.md does not list"
"$tree/scripts/mistakes.py" > "$work/out"
say $? "mutate: the mistakes that it makes in a little text$(sed 's/^/; /' "$work/out" | tr -d '\n')"

# Each linter names the file on a line of its own, and then comes `not ok`.
rm -rf "$work/tree"
mkdir -p "$work/tree/"{raft,scripts,tests}
cp "$tree/.clang-tidy" "$tree/.shellcheckrc" "$work/tree"
build=$(realpath -m "${BUILD:-build}")
cd "$work/tree" || exit 1
lint() { BUILD=$build XDG_CACHE_HOME=$work/cache "$here/lint.sh" > "$work/out" 2>&1; }
finds() { grep -q "$1" "$work/out" && grep -q "^not ok . - $2" "$work/out"; }

printf '#define ZZ_POINTER (&value)\n' > raft/zz.h
printf '#include "zz.h"\nint zz(int value)\n{\n    int *p = ZZ_POINTER;\n\n    return *p;\n}\n' > raft/zz.c
lint && [ -n "$(ls "$work/cache/kvd-lint")" ]
say $? "lint: clean files pass and are cached"
printf '#define ZZ_POINTER 0\n' > raft/zz.h
printf 'static inline int zy(int a)\n{\n    if (a)\n        return 1;\n    return 0;\n}\n' > raft/zy.h
printf '#!/bin/bash\nrm -- $1\n' > scripts/zz.sh
printf 'def zz(a):\n    return a\n' > scripts/zz.py
echo 'print(missing)' > tests/zz.py
echo 'missing();' > tests/zz.js
printf 'module zz\n' > tests/go.mod
printf 'package zz\nfunc zz(a int) { a = a }\n' > tests/zz.go
lint
say $((! $?)) "lint: its exit status"
finds '^scripts/zz.sh:2:.*SC2086' shellcheck
say $? "lint: a word that is not quoted"
finds 'raft/zz.c:6:.*NullDereference' clang-tidy
say $? "lint: a cached file reads a null pointer after its header has changed"
finds 'raft/zy.h:3:.*braces' clang-tidy
say $? "lint: a header that nothing includes"
finds '^scripts/zz.py:1:.*no-untyped-def' mypy
say $? "lint: Python without type annotations"
finds '^tests/zz.py:1:.*missing' pyflakes3
say $? "lint: an undefined name in Python"
finds 'no-undef' eslint
say $? "lint: an undefined name in JavaScript"
finds '^diff.*zz.go' gofmt && finds 'zz.go:2:.*self-assignment' 'go$'
say $? "lint: Go that is not formatted, and assigns a variable to itself"

commit() { git add . && git -c user.name=test -c user.email=test@example.org commit -q -m "$1"; }
git init -q && commit released && cp scripts/zz.sh scripts/committed.sh && commit later && cp scripts/zz.sh scripts/untracked.sh
cp raft/zy.h raft/untracked.h
LINT_SINCE=HEAD~1 lint
[ "$(sed -n 's/:2:.*SC2086.*//p' "$work/out" | xargs)" = "scripts/committed.sh scripts/untracked.sh" ]
say $? "lint: LINT_SINCE selects the committed and the untracked changes"
finds 'raft/untracked.h:3:.*braces' clang-tidy && ! grep -q raft/zy.h "$work/out"
say $? "lint: LINT_SINCE runs clang-tidy on the changed C files only"
echo "1..$n"
exit $failed
