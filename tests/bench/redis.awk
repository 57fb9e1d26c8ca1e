# tests/bench/redis.awk - the table of redis.sh, from rows: round shape system per_s us.

# The median over all rounds of `a`, or of its ratio to `b` in the same round.
function median(shape, what, a, b,    r, i, n, x, sorted) {
  for (r = 1; r <= rounds; r++) {
    x = v[r, shape, a, what]
    if (b != "" && v[r, shape, b, what] == 0) continue
    if (b != "") x /= v[r, shape, b, what]
    for (i = ++n; i > 1 && sorted[i - 1] > x; i--) sorted[i] = sorted[i - 1]
    sorted[i] = x
  }
  return (sorted[int((n + 1) / 2)] + sorted[int(n / 2) + 1]) / 2
}

function row(shape, what, format,    part, i) {
  split(shape, part, ":")
  printf "| %s %sx%s | %s |", part[1], part[2], part[3], what
  for (i = 1; i <= count; i++) printf " " format " |", median(shape, what, systems[i], "")
  for (i = 2; i <= count; i++) printf " %.2f |", median(shape, what, "resp", systems[i])
  print ""
}

{
  if (!($2 in seen)) shapes[++shapes_count] = $2
  seen[$2] = 1
  rounds = $1
  v[$1, $2, $3, "ops/s"] = $4
  v[$1, $2, $3, "CPU us/op"] = $5
}

END {
  count = split("resp same any libkv redis", systems, " ")
  print "| work | what | kvd RESP | MessagePack, same work | any node, unnumbered | libkv | redis" \
    " | RESP / same work | RESP / unnumbered | RESP / libkv | kvd RESP / redis |"
  print "|---|---|---|---|---|---|---|---|---|---|---|"
  for (s = 1; s <= shapes_count; s++) row(shapes[s], "ops/s", "%.0f")
  for (s = 1; s <= shapes_count; s++) row(shapes[s], "CPU us/op", "%.1f")
}
