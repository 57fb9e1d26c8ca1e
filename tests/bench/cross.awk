# tests/bench/cross.awk - the table of cross.sh, from rows: round work:clients per_s p50_us p99_us.
# Needs plot.awk. Exit status 1 if a cross-group transfer takes longer than 3.5 puts.

# The median over all rounds of a column of `shape`, or of its ratio to `base` in the same round.
function median(shape, column, base,    r, list) {
  for (r = 1; r <= rounds; r++) list[r] = v[r, shape, column] / (base == "" ? 1 : v[r, base, column])
  spread_of(list, rounds)
  return middle
}

{
  if (!($2 in seen)) shapes[++shapes_count] = $2
  seen[$2] = 1
  if ($1 > rounds) rounds = $1
  for (i = 3; i <= 5; i++) v[$1, $2, i] = $i
}

END {
  name["put"] = "a put"
  name["slot"] = "a transfer within a slot"
  name["two"] = "a transfer between two groups"
  name["read"] = "reading keys of two groups"
  name["first"] = "transfers, hot key first"
  name["other"] = "transfers, hot key second"
  print "| work | clients | per second | p50 us | p99 us | ratio to puts (p50 with one client, else rate) |"
  print "|---|---|---|---|---|---|"
  for (s = 1; s <= shapes_count; s++) {
    shape = shapes[s]
    split(shape, part, ":")
    printf "| %s | %d | %.0f | %.0f | %.0f |", name[part[1]], part[2], median(shape, 3), median(shape, 4), median(shape, 5)
    if (!(("put:" part[2]) in seen)) { print " |"; continue }
    ratio = median(shape, part[2] == 1 ? 4 : 3, "put:" part[2])
    printf " %.2f (%.2f to %.2f) |\n", ratio, low, high
    if (shape == "two:1" && ratio > 3.5) failed = 1
  }
  if (failed) print "cross: a cross-group transfer takes longer than 3.5 puts" > "/dev/stderr"
  exit failed
}
