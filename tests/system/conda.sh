#!/bin/bash
# tests/system/conda.sh - an ordinary user builds with conda-forge's packages, by following only what the build prints.
#
# For `make conda-test`; needs root, to hide Debian's development files. A local repository with
# the sources of Debian's node-llhttp takes the place of llhttp's own. The result has no optional
# library, and then shares a cluster with full builds.
. "$(dirname "$0")/../e2e/lib.sh" || exit 1
. "$e2e/patient.sh"
tests=16
plan $tests
skip_rest() { skip_all $tests conda "$1" && done_testing; }
if ! { hash micromamba && unshare -m true && [ -e /usr/share/llhttp/llhttp.c ]; } 2> /dev/null; then
  skip_rest "needs root, micromamba and the node-llhttp of Debian 12"
fi

home=$work/home
mkdir -p "$home"/{kvd,llhttp/{src,include}}
git -C "$checkout" ls-files | tar -c -C "$checkout" -T - | tar -x -C "$home/kvd"
cp /usr/share/llhttp/*.c "$home/llhttp/src"
cp /usr/share/include/llhttp/llhttp.h "$home/llhttp/include"
sed '/^## Partition it/q' README.md > "$home/first.md"
chown -R nobody "$home"
chmod 755 "$work"

as_user() {
  unshare -m sh -ec 'for dir in /usr/include /usr/lib/gcc /usr/share/llhttp /usr/share/include /usr/lib/*/pkgconfig; do
    mount -t tmpfs none "$dir"; done; exec "$@"' - setpriv --reuid nobody --regid nogroup --clear-groups \
    env -u BIN -u BUILD -u MAKEFLAGS -u WERROR -u CLUSTER_DIR -u XDG_CONFIG_HOME HOME="$home" MAMBA_ROOT_PREFIX="$home/mamba" \
    PATH="$(dirname "$(command -v micromamba)"):/usr/bin" PORT_BASE="$PORT_BASE" MAMBA_ALWAYS_YES=true bash -ec "cd ~/kvd; $1"
}
manual() { grep "^micromamba $1" docs/install.md; }
activated() { as_user "eval \"\$(micromamba shell hook -s bash)\"; $(manual activate); $1"; }

as_user "$(manual create)" > "$work/create.log" 2>&1 || skip_rest "micromamba cannot install the compiler"
activated 'make up' 2>&1 | tee "$work/advice" | sed 's/^/# /'
read -r branch url < <(sed -n 's/^  git clone.* --branch //p' "$work/advice")
must as_user "git config --global url.\$HOME/llhttp.insteadOf $url; cd ~/llhttp; git init -b $branch; git add .
  git -c user.name=test -c user.email=test@kvd.invalid commit -m sources"
ok "the commands that make prints succeed" activated "$(grep '^  ' "$work/advice")" || done_testing
at_exit activated 'make down > /dev/null'
run_clients activated "tests/e2e/readme.sh run '^make (test|partition-test)' ~/first.md"
must activated 'make down'
minimal=$home/kvd/build
says "kvd --version says what it lacks" 0 '*without Lua*without liburing*without ISA-L' "$minimal/kvd" --version

# ---- a mixed cluster ----

restart() { cluster stop "$1" && BIN=$2 cluster start "$1" && cluster wait; }
has_finding() { ctl check --all -o json | grep -F "$1"; }
is_refused() { redis_at "$1" "${@:2}" | grep 'built without Lua'; }
some_key_is_refused() { is_refused 2 eval 'return 1' 1 "key$RANDOM"; }
must up 3
must ctl put first full
must within 20 ctl_at 1 get --level stale first
must restart 1 "$minimal"
is "it opens the data of a full build" full ctl_at 1 get --level stale first
ok "check warns that the nodes differ" within 20 has_finding "node 1: Redis scripts are refused"
ok "the error for a script names the build" is_refused 1 eval 'return 1' 0
ok "also that of SCRIPT LOAD" is_refused 1 script load 'return 1'
ok "and that of a forwarded script" within 30 some_key_is_refused
must ctl_at 1 put second minimal
must within 20 ctl_at 1 get --level stale second
must restart 1 "$BIN"
is "a full build opens its data" minimal ctl_at 1 get --level stale second
ok "and finds no damage" has_finding "no damage found"
must cluster down

printf '#!/bin/bash\n[[ " $* " != *" --id 1 "* ]] || { touch %q && exec %q "$@"; }\nexec %q "$@"\n' \
  "$work/was-minimal" "$minimal/kvd" "$BIN/kvd" > "$work/mixed"
chmod +x "$work/mixed"
mixed_faults() {
  "$built/kvjepsen" --kvd "$work/mixed" --nodes 3 --workload register --nemesis partition,kill --time 30 --rate-min 1 \
    --store "$work/store" && [ -e "$work/was-minimal" ]
}
ok "one minimal and two full builds are linearizable under partitions and crashes" mixed_faults
done_testing
