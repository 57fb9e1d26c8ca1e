#!/bin/bash
# tests/e2e/351_alerts.sh - the alerts pass their tests and use only metrics that kvd exports.
# Tier: long
. "$(dirname "$0")/lib.sh"
plan 16

promtool=$(command -v promtool || echo "$tools/promtool")
if [ -x "$promtool" ]; then
  ok "the alerts pass their tests" "$promtool" test rules ops/alerts_test.yml
else
  skip "the alerts pass their tests" "promtool is not available"
fi
with_target_labels() {
  "$python" "$e2e/target_labels.py" "$1" > "$work/$1.yml" && "$promtool" test rules "$work/$1.yml"
}
if [ -x "$promtool" ] && "$python" -c 'import yaml' 2> /dev/null; then
  ok "also if the targets have labels with the names of kvd's" with_target_labels shared
  ok "also if those labels differ between targets" with_target_labels distinct
  ok "also with honor_labels" with_target_labels honored
else
  skip_all 3 "the alerts with target labels" "promtool or python3-yaml is not available"
fi

untested() {
  local alert
  sed -n 's/^ *- alert: //p' ops/alerts.yml | while read -r alert; do
    grep -q "alertname: $alert, exp_alerts: \[\]" ops/alerts_test.yml || echo "$alert is never silent"
    grep -q "alertname: $alert\$" ops/alerts_test.yml || echo "$alert never fires"
    grep -q "$alert" docs/monitoring.md || echo "$alert is not in docs/monitoring.md"
  done
}
is "each one fires there, stays silent, and is documented" "" untested

SECURE=1 ok "three secured nodes start" up 3
# shows LINE...: /metrics of node 1 has these lines; C stands for the label `cluster`.
shows() {
  local line
  curl -sS --max-time 60 -o /dev/null "http://127.0.0.1:$(http_port 1)/v1/cluster" # Saves 15 s.
  curl -sS --max-time 60 "http://127.0.0.1:$(http_port 1)/metrics" > "$work/metrics" || return
  for line in "$@"; do
    sed -E 's/cluster="[0-9a-f]{16}"/C/' "$work/metrics" | grep -qxF "$line" || { echo "no $line" && return 1; }
  done
}
ok "a healthy cluster tolerates one failure" within 60 shows \
  'kvd_spare_nodes{C} 1' 'kvd_spare_nodes_whole{C} 1' 'kvd_hears{C,node="3"} 1'

# Prints "name label label ..." of each series of kvd in a file, without Prometheus's own labels.
shapes() {
  grep -oE 'kvd_[a-z_]+\{[^}]*\}' "$1" | sed -E 's/="[^"]*"//g; s/[{},]/ /g; s/ (job|instance)\b//g; s/ +$//'
  grep -oE '^kvd_[a-z_]+ ' "$1" | tr -d ' '
}
unknown_names() {
  grep -oE 'kvd_[a-z_]+' ops/alerts.yml | sort -u | grep -vxFf <(grep -oE '^kvd_[a-z_]+' "$work/metrics")
}
unknown_shapes() {
  sorted() { "$python" -c 'import sys; [print(*sorted(line.split())) for line in sys.stdin]'; }
  shapes ops/alerts_test.yml | sorted | sort -u | grep -vxFf <(shapes "$work/metrics" | sorted)
}
recent() {
  awk -v now="$(date +%s)" '/^kvd_note_timestamp_seconds.*note="backup"/ { f = $2 > now - 3600 && $2 <= now + 1 }
    END { exit !f }' "$work/metrics"
}
ok "before the first backup, the backup time is the bootstrap time" recent
noted() {
  ctl backup "$work/backup.jsonl" && shows 'kvd_spare_nodes{C} 1' &&
    awk '/note="backup"/ { backup = $2 } /note="drill"/ { drill = $2 } END { exit !(backup > drill) }' "$work/metrics"
}
ok "a backup advances it" within 60 noted
"$BIN/kvctl" --context "$CLUSTER_DIR/tls/root" --endpoints "$(endpoints)" backup "$work/points/" --follow \
  > "$work/follow.log" 2>&1 &
follower=$!
ok "a continuous backup reports its interval" within 60 shows 'kvd_recovery_point_interval_seconds{C} 10.000'
kill "$follower" && wait "$follower"
exits_with "kvd prints each metric that an alert names" 1 "" unknown_names
exits_with "with the labels that the alerts' tests give it" 1 "" unknown_shapes
has_room() {
  awk '/^kvd_store_[a-z]+_bytes.*env="state"/ { split($1, word, "_"); of[word[3]] = $2 }
    END { exit !(of["free"] > 0 && of["free"] <= of["quota"] - of["used"]) }' "$work/metrics"
}
ok "free bytes do not exceed the remaining quota" has_room
if [ -x "$promtool" ]; then
  check_metrics() { "$promtool" check metrics < "$work/metrics"; }
  ok "promtool finds nothing wrong in the metrics" check_metrics
else
  skip "promtool finds nothing wrong in the metrics" "promtool is not available"
fi

must cluster kill 3
ok "without node 3, no failure is tolerated" within 60 shows \
  'kvd_spare_nodes{C} 0' 'kvd_spare_nodes_whole{C} 1' 'kvd_hears{C,node="3"} 0' 'kvd_hears{C,node="2"} 1'
must cluster start 3
ok "with node 3 back, one failure is tolerated" within 60 shows 'kvd_spare_nodes{C} 1' 'kvd_hears{C,node="3"} 1'
done_testing
