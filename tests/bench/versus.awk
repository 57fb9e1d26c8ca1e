# tests/bench/versus.awk - medians and ratios of versus.sh's results, as text and JSON.
#
# A result has the fields: round, system, row, per_s, p50, p99, p99.9, max (ms), failed
# requests, CPU time of all nodes per request (in 1/100 us), load average. compare.sh and
# cross.sh write only these. versus.sh adds: elections ("-" if not counted), CPU time of
# the busiest node per request (in 1/100 us), etcd's version, seconds per run, keys, value
# bytes, cores, date; and for exactly-once rows, the results that expired per request and
# their retention in seconds. Ratios are of the first system to the others.

BEGIN { FS = "\t" }

{
  round = $1; name = $2; shape = $3
  if (!(shape in seen_shape)) { seen_shape[shape] = 1; shape_of[++shapes] = shape }
  if (!(name in seen_system)) { seen_system[name] = 1; system_of[++systems] = name }
  value[name, shape, "per_s", round] = $4
  value[name, shape, "p50_ms", round] = $5
  value[name, shape, "p99_ms", round] = $6
  value[name, shape, "p999_ms", round] = $7
  value[name, shape, "cpu_us", round] = $10 / 100
  if (NF > 11) {
    if ($12 != "-") elections[name, shape] += $12
    value[name, shape, "busiest_cpu_us", round] = $13 / 100
    seconds = $15; keys = $16; bytes = $17; cores = $18; when = $19
  }
  if (NF > 19) value[name, shape, "expired", round] = $20
  failed[name, shape] += $9
  if (round > last_round) last_round = round
  if ($11 > load_most) load_most = $11
  if (load_least == "" || $11 < load_least) load_least = $11
}

# Sets low, middle, high of what one cell gave in all rounds; false when there is nothing.
function spread(name, shape, what,    n, i, list) {
  n = 0
  for (i = 1; i <= last_round; i++)
    if ((name, shape, what, i) in value) list[++n] = value[name, shape, what, i] + 0
  return spread_of(list, n)
}

# Ratios of one system to another, round by round.
function ratios(a, b, shape, what,    i) {
  for (i = 1; i <= last_round; i++) {
    delete value["ratio", shape, what, i]
    if (((a, shape, what, i) in value) && ((b, shape, what, i) in value) && value[b, shape, what, i] > 0)
      value["ratio", shape, what, i] = value[a, shape, what, i] / value[b, shape, what, i]
  }
  return spread("ratio", shape, what)
}

function cell_json(name, shape, what) {
  if (!spread(name, shape, what)) return
  printf "%s\"%s\": %s", comma, what, spread_json() > json
  comma = ", "
}

function write_json(    i, j, line) {
  printf "{\n \"when\": \"%s\", \"cores\": %d, \"rounds\": %d, \"seconds\": %s, \"keys\": %d, \"value_bytes\": %d,\n", when, cores, last_round, seconds, keys, bytes > json
  printf " \"load_average\": [%s, %s],\n \"anonymous_kb\": [", load_least, load_most > json
  while (memory != "" && (getline line < memory) > 0) {
    split(line, part, " ")
    printf "%s{\"system\": \"%s\", \"kb\": %d}", sep, part[1], part[2] > json
    sep = ", "
  }
  printf "],\n \"shapes\": [" > json
  for (i = 1; i <= shapes; i++) {
    printf "%s\n  {\"shape\": \"%s\"", (i > 1 ? "," : ""), shape_of[i] > json
    for (j = 1; j <= systems; j++) {
      if (!((system_of[j], shape_of[i]) in failed)) continue
      comma = ""
      printf ",\n   \"%s\": {", system_of[j] > json
      cell_json(system_of[j], shape_of[i], "per_s")
      cell_json(system_of[j], shape_of[i], "p50_ms")
      cell_json(system_of[j], shape_of[i], "p99_ms")
      cell_json(system_of[j], shape_of[i], "p999_ms")
      cell_json(system_of[j], shape_of[i], "cpu_us")
      cell_json(system_of[j], shape_of[i], "busiest_cpu_us")
      cell_json(system_of[j], shape_of[i], "expired")
      if ((system_of[j], shape_of[i]) in elections) printf ", \"elections\": %d", elections[system_of[j], shape_of[i]] > json
      printf ", \"failed\": %d}", failed[system_of[j], shape_of[i]] > json
    }
    for (j = 2; j <= systems; j++) {
      if (ratios(system_of[1], system_of[j], shape_of[i], "per_s"))
        printf ",\n   \"%s/%s\": {\"median\": %.4g, \"least\": %.4g, \"most\": %.4g}", system_of[1], system_of[j], middle, low, high > json
    }
    printf "}" > json
  }
  printf "\n ]\n}\n" > json
}

function write_table(    i, j) {
  printf "%-16s", "shape"
  for (j = 1; j <= systems; j++) printf " | %-6s per_s (min-max)         p50    p99 ms cpu us", system_of[j]
  for (j = 2; j <= systems; j++) printf " | %s/%s per_s (min-max), cpu", system_of[1], system_of[j]
  printf "\n"
  for (i = 1; i <= shapes; i++) {
    printf "%-16s", shape_of[i]
    for (j = 1; j <= systems; j++) {
      if (!spread(system_of[j], shape_of[i], "per_s")) { printf " | %-48s", "-"; continue }
      printf " | %7.0f (%7.0f-%7.0f)", middle, low, high
      spread(system_of[j], shape_of[i], "p50_ms"); printf " %7.2f", middle
      spread(system_of[j], shape_of[i], "p99_ms"); printf " %7.2f", middle
      spread(system_of[j], shape_of[i], "cpu_us"); printf " %6.1f", middle
      if (failed[system_of[j], shape_of[i]] > 0) printf " FAILED %d", failed[system_of[j], shape_of[i]]
    }
    for (j = 2; j <= systems; j++) {
      if (ratios(system_of[1], system_of[j], shape_of[i], "per_s")) printf " | %5.2f (%.2f-%.2f)", middle, low, high
      else printf " | -"
      if (ratios(system_of[1], system_of[j], shape_of[i], "cpu_us")) printf ", %.2f (%.2f-%.2f)", middle, low, high
    }
    printf "\n"
  }
  printf "load average while it ran: %s to %s\n", load_least, load_most
}

END {
  if (markdown == "") write_table()
  if (json != "") write_json()
}
