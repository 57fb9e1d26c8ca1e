# tests/bench/tail.awk - the table of tail.sh. Needs plot.awk.
# A line has: row system per_s p50 p99 p99.9 max gap failed leader_changes ios KB
{
  name = $1 " | " $2
  if (!(name in runs)) names[++count] = name
  runs[name]++
  for (i = 3; i <= NF; i++) cell[name, runs[name], i] = $i
  if ($2 == "kvd" && $9 + $10 > 0) has_failed = 1
}

END {
  split("- - %.0f %.1f %.1f %.1f %.0f %.0f %d %d %.2f %.1f", format, " ")
  print "| Row | System | Puts/s | p50 ms | p99 | p99.9 | Slowest | Longest gap | Failed | Leader changes | I/Os per put | KB per put |"
  print "|---|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|"
  for (k = 1; k <= count; k++) {
    printf "| %s |", names[k]
    for (i = 3; i <= 12; i++) {
      for (r = 1; r <= runs[names[k]]; r++) list[r] = cell[names[k], r, i] + 0
      spread_of(list, runs[names[k]])
      if (i > 10 && names[k] ~ /^local/) printf " |"
      else printf " " format[i] " |", (i >= 7 && i <= 10 ? high : middle)
    }
    print ""
  }
  exit has_failed
}
