# tests/bench/tls.awk - the table of tls.sh, from rows: round shape way per_s us.

# The median over all rounds of `a`, or of its ratio to `b` in the same round.
function median(shape, what, a, b,    r, i, n, x, sorted) {
  for (r = 1; r <= rounds; r++) {
    x = v[r, shape, a, what] / (b == "" ? 1 : v[r, shape, b, what])
    for (i = ++n; i > 1 && sorted[i - 1] > x; i--) sorted[i] = sorted[i - 1]
    sorted[i] = x
  }
  return (sorted[int((n + 1) / 2)] + sorted[int(n / 2) + 1]) / 2
}

function row(shape, what, format,    part) {
  split(shape, part, ":")
  printf "| %s %sx%s | %s | " format " | " format " | " format " | %.2f | %.2f | %.2f |\n",
    part[1], part[2], part[3], what,
    median(shape, what, "open", ""), median(shape, what, "root", ""), median(shape, what, "user", ""),
    median(shape, what, "root", "open"), median(shape, what, "user", "root"), median(shape, what, "user", "open")
}

{
  if (!($2 in seen)) shapes[++shapes_count] = $2
  seen[$2] = 1
  rounds = $1
  v[$1, $2, $3, "ops/s"] = $4
  v[$1, $2, $3, "CPU us/op"] = $5
}

END {
  print "| work | what | open | TLS, root | TLS, user | root / open | user / root | user / open |"
  print "|---|---|---|---|---|---|---|---|"
  for (s = 1; s <= shapes_count; s++) row(shapes[s], "ops/s", "%.0f")
  for (s = 1; s <= shapes_count; s++) row(shapes[s], "CPU us/op", "%.1f")
}
