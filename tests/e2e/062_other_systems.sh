#!/bin/bash
# tests/e2e/062_other_systems.sh - the build's advice on other systems, its optional libraries, and kvd as process 1.
# Tier: ci
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 14
unset MAKEFLAGS CONDA_PREFIX

# build HIDDEN-MODULES MAKE-ARGUMENT...
build() {
  printf '#!/bin/bash\n[[ ! $* =~ %s ]] && exec pkg-config "$@"\n' "$1" > "$work/pkg-config"
  chmod +x "$work/pkg-config"
  make BUILD="$work/build" MODE=release PKG_CONFIG="$work/pkg-config" "${@:2}" 2>&1
}
says "one run names all missing libraries, and the sources of llhttp" 2 '*jansson*llhttp*openssl*libuv*git clone*' \
  build 'libuv|jansson|openssl|llhttp' -n server LLHTTP_DIR=none
says "it names a missing compiler" 2 '*needs no-cc.*' build none -n server CC=no-cc
printf 'Name: j\nDescription: j\nVersion: 2.13.1\nLibs: -ljansson\n' > "$work/jansson.pc"
PKG_CONFIG_PATH=$work says "an old version is named, without a useless command" 2 \
  '*jansson >= 2.14 (found 2.13.1).?Without root*' build none -n server
ok "LMDB needs no pkg-config file" grep -c -e -llmdb <(build lmdb -n server)
ok "flags can replace such a file" build jansson -n server LIBS_jansson=-ljansson
ok "a build says which optional libraries it lacks" grep 'built without.*Lua.*liburing.*ISA-L' \
  <(build 'cjson|uring|isal' -n server)
ok "its own code compiles" build none WITHOUT='lua uring isal' \
  "$work"/build/{server/main,server/redis/eval/without_lua,common/base/crc32c}.o

for command in 'dnf install * libuv-devel' 'pacman -S --needed * libuv' 'apk add * libuv-dev'; do
  manager=${command%% *}
  mkdir "$work/$manager"
  ln -s "$(command -v id)" "$work/$manager"
  ln -s /bin/false "$work/$manager/$manager"
  says "the command for $manager" 0 "*$command?Without*" env PATH="$work/$manager" scripts/missing.sh uv:libuv:1
done

is "the manifests and the manual have this version as the image tag" "$("$BIN/kvd" --version | sed -n '1s/kvd //p')" \
  sh -c "grep -ohP '(newTag: | kvd:)\K\d+\.[\d.]+' ops/kubernetes/kustomization.yaml docs/kubernetes.md | sort -u"
if git -C "$checkout" rev-parse HEAD > /dev/null 2>&1; then
  ok "core.autocrlf changes no script" cmp <(git -C "$checkout" show HEAD:scripts/deps.sh) \
    <(git -C "$checkout" -c core.autocrlf=true cat-file --filters HEAD:scripts/deps.sh)
else
  skip "core.autocrlf changes no script" "not a checkout"
fi

printf '%s\n' 'openssl_conf = a' 'config_diagnostics = 1' '[a]' 'alg_section = b' '[b]' 'foreign = yes' > "$work/openssl.cnf"
says "the OpenSSL configuration of another system is named" 2 '*unset OPENSSL_CONF*' \
  env OPENSSL_CONF="$work/openssl.cnf" "$BIN/kvd" --id 1 --data-dir "$work/data" --tls "$work" --check

# Opening the pipe returns when kvd reads its settings.
terminated_early() {
  mkfifo "$work/settings"
  unshare -rpf --kill-child "$BIN/kvd" --config "$work/settings" &
  { pkill -TERM -P $!; } > "$work/settings"
  wait $!
}
if unshare -rpf true 2> /dev/null; then
  exits "as process 1, kvd obeys a SIGTERM during its start" 143 terminated_early
else
  skip "as process 1, kvd obeys a SIGTERM during its start" "no PID namespaces"
fi
done_testing
