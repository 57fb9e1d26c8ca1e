#!/bin/bash
# tests/e2e/350_web_page.sh - the web page in a real browser, while the nodes of a secured cluster fail.
# Tier: long
#
# With PICTURES=DIR, saves a screenshot of each state, width and color scheme there.
. "$(dirname "$0")/lib.sh"
count=17
plan $count

browser=
for name in chromium-headless-shell chromium chromium-browser google-chrome; do
  command -v "$name" > /dev/null && browser=$name && break
done
if [ -z "$browser" ]; then
  skip_all $count "the page" "no chromium"
  done_testing
elif ! has_library axe-core; then
  skip_all $count "the page" "no axe-core from npm"
  done_testing
fi

zone='</script><img/src=x>"\&amp;'
export KVD_ARGS="--zone $zone"
SECURE=1 ok "three nodes start" up 3
secret=$(ctl --timeout 60s user add eye read:none/ | grep -o 'kvd_[A-Za-z0-9]*')

places=()
for key in '{user1}.name' 'a{}{b}' 'größe' foo; do
  places+=("$key" "$(ctl --timeout 60s -o json ring "$key" |
    "$python" -c 'import json,sys; print("slot {slot}, group {group}".format(**json.load(sys.stdin)))')")
done

for ((i = 0; ; i++)); do
  ctl_at 1 put "k$i" value
  ctl_at 1 get k1
  sleep 0.5
done > /dev/null 2>&1 &

export NODE_PATH=$tools/npm/node_modules
run_clients node "$e2e/page.js" "$browser" "$work/browser" \
  "http://127.0.0.1:$(http_port 1)/" "$zone" "$secret" "${places[@]}"
done_testing
