# tests/bench/growth.awk - table, JSON and curves from growth.sh's rows.
#
# A row: part, how many (keys, groups, nodes), round, puts per second, bytes written per
# put, share of a processor that one node took; "-" for what was not measured.

BEGIN { FS = "\t"; split("per_s bytes_per_put processor_per_node", what_of, " ") }

{
  point = $1 SUBSEP $2
  if (!(point in seen)) { seen[point] = 1; part_of[++points] = $1; x_of[points] = $2 }
  for (i = 1; i <= 3; i++)
    if ($(i + 3) != "-") value[point, i, ++count[point, i]] = $(i + 3) + 0
}

# Sets low, middle, high of one figure at one point; false when it was not measured.
function spread(p, what,    i, n, list) {
  n = count[part_of[p], x_of[p], what]
  for (i = 1; i <= n; i++) list[i] = value[part_of[p], x_of[p], what, i]
  return spread_of(list, n)
}

function write_table(    p) {
  printf "%-7s %9s %8s %18s %14s %16s\n", "part", "count", "puts/s", "(min-max)", "bytes per put", "CPU/node"
  for (p = 1; p <= points; p++) {
    printf "%-7s %9d", part_of[p], x_of[p]
    if (spread(p, 1)) printf " %8.0f %18s", middle, sprintf("(%.0f-%.0f)", low, high)
    if (spread(p, 2)) printf " %14.0f", middle
    if (spread(p, 3)) printf " %59s", sprintf("%.2f %% (%.2f-%.2f)", 100 * middle, 100 * low, 100 * high)
    printf "\n"
  }
}

function write_json(    p, i) {
  printf "{\n \"when\": \"%s\", \"cores\": %d, \"seconds\": %s, \"value_bytes\": %d,\n \"points\": [", when, cores, seconds, bytes > json
  for (p = 1; p <= points; p++) {
    printf "%s\n  {\"part\": \"%s\", \"count\": %d", (p > 1 ? "," : ""), part_of[p], x_of[p] > json
    for (i = 1; i <= 3; i++)
      if (spread(p, i)) printf ", \"%s\": %s", what_of[i], spread_json() > json
    printf "}" > json
  }
  printf "\n ]\n}\n" > json
}

# The points of a part stand side by side, joined by a line; the spread is a line upright.
function write_svg(    p, i, x, at) {
  svg_open(svg, 100 + 90 * points)
  svg_legend(svg, 1, "puts/s")
  svg_legend(svg, 2, "bytes written per put, all nodes")
  for (p = 1; p <= points; p++) {
    x = 100 + 90 * (p - 1)
    printf "<text x=\"%d\" y=\"%d\" text-anchor=\"middle\">%d %s</text>\n", x, plot_base + 16, x_of[p], part_of[p] == "idle" ? "idle groups" : part_of[p] > svg
    for (i = 1; i <= 2; i++) {
      if (!spread(p, i)) continue
      if (part_of[p] == part_of[p - 1])
        printf "<path d=\"M%d %.1fL%d %.1f\" stroke=\"%s\" stroke-width=\"2\"/>", x - 90, at[i], x, svg_y(middle), svg_colour(i) > svg
      at[i] = svg_y(middle)
      printf "<path d=\"M%d %.1fV%.1f\" stroke=\"black\"/>", x, svg_y(low), svg_y(high) > svg
      printf "<circle cx=\"%d\" cy=\"%.1f\" r=\"4\" fill=\"%s\"/>", x, at[i], svg_colour(i) > svg
      printf "<text x=\"%d\" y=\"%.1f\">%.0f</text>\n", x + 7, at[i] - 6, middle > svg
    }
    if (spread(p, 3))
      printf "<text x=\"%d\" y=\"%d\" text-anchor=\"middle\">%.2f %% of a core</text>\n", x, plot_base - 8, 100 * middle > svg
  }
  printf "</svg>\n" > svg
}

END {
  write_table()
  if (json != "") write_json()
  if (svg != "") write_svg()
}
