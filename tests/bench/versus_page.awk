# tests/bench/versus_page.awk - the table and the plot of docs/benchmarks.md.
#
# Runs after plot.awk and versus.awk. Variables: markdown and svg (the output files), and
# catalog (the rows of versus.sh: the name is the first field, and the label the last).

{
  if ($14 != "-") distinct_add("version", $14)
  distinct_add("date", substr($19, 1, 10))
  distinct_add("cores", $18)
  distinct_add("seconds", $15)
  if ($3 ~ /:/) distinct_add("data", grouped($16) " keys with values of " grouped($17) " bytes")
  if (NF > 19) distinct_add("retention", $21)
  if ($1 > rounds_of[$3]) rounds_of[$3] = $1
}

# Results of several runs may be mixed, so the caption lists every value that occurs.
function distinct_add(what, text) {
  if ((what, text) in distinct_seen) return
  distinct_seen[what, text] = 1
  distinct[what] = distinct[what] (distinct[what] == "" ? "" : " or ") text
}

function grouped(number,    text) {
  text = sprintf("%.0f", number)
  while (match(text, /^[0-9][0-9][0-9][0-9]+/))
    text = substr(text, 1, RLENGTH - 3) "," substr(text, RLENGTH - 2)
  return text
}

# The median of a cell, or "" if it was not measured.
function figure(name, shape, what) {
  if (!spread(name, shape, what)) return ""
  return middle < 100 ? sprintf("%.1f", middle) : grouped(middle)
}

function pair(ours, theirs) {
  return (ours == "" ? "-" : ours) " / " (theirs == "" ? "-" : theirs)
}

function count_of(counts, name, shape) {
  return (name, shape) in counts ? grouped(counts[name, shape]) : ""
}

function faults(shape,    text, j) {
  if (("kvd", shape) in elections || count_of(failed, "kvd", shape) count_of(failed, "etcd", shape) ~ /[1-9]/)
    text = pair(count_of(failed, "kvd", shape), count_of(failed, "etcd", shape)) " failed"
  if (("kvd", shape) in elections)
    text = text ", " pair(count_of(elections, "kvd", shape), count_of(elections, "etcd", shape)) " elections"
  for (j = 1; j <= systems; j++) {
    if (system_of[j] !~ /^(kvd|etcd)$/ && count_of(failed, system_of[j], shape) ~ /[1-9]/)
      text = text (text == "" ? "" : ", ") system_of[j] ": " count_of(failed, system_of[j], shape) " failed"
  }
  return text
}

function label_of(shape,    part) {
  if (shape in labels) return labels[shape]
  split(shape, part, ":")
  return part[1] "s, " part[2] " x " part[3] ", " (part[4] == "" ? "separate" : part[4])
}

# Returns the cells of a system's columns, or "" if no row has measured the system.
function columns(name, cells) {
  return name in seen_system ? " " cells " |" : ""
}

function write_row(shape,    to_etcd, to_lead) {
  if (ratios("kvd", "etcd", shape, "per_s"))
    to_etcd = sprintf(middle < 1 ? "**%.2f** (%.2f to %.2f)" : "%.2f (%.2f to %.2f)", middle, low, high)
  if (ratios("kvd", "lead", shape, "per_s")) to_lead = sprintf("%.2f", middle)
  printf "| %s | %s | %s | %s |%s%s %s | %s | %s |\n", label_of(shape),
    figure("kvd", shape, "per_s"), figure("etcd", shape, "per_s"), to_etcd,
    columns("lead", figure("lead", shape, "per_s") " | " to_lead), columns("redis", figure("redis", shape, "per_s")),
    pair(figure("kvd", shape, "p99_ms"), figure("etcd", shape, "p99_ms")),
    pair(figure("kvd", shape, "cpu_us"), figure("etcd", shape, "cpu_us")), faults(shape) > markdown
}

function write_scaling(    nodes, get, put, text, lost) {
  for (nodes = 3; nodes <= 9; nodes += 3) {
    get = "nodes" nodes "-get"; put = "nodes" nodes "-put"
    if (!(get in seen_shape) && !(put in seen_shape)) continue
    text = text sprintf("| %d | %s | %s |\n", nodes, figure("kvd", get, "busiest_cpu_us"), figure("kvd", put, "busiest_cpu_us"))
    lost += failed["kvd", get] + failed["kvd", put]
  }
  if (text == "") return
  printf "\n| Nodes | Busiest node's CPU µs per get | Busiest node's CPU µs per put |\n|---|---|---|\n%s", text > markdown
  if (lost > 0) printf "\n%d requests of these runs failed.\n", lost > markdown
}

# The row CLIENT-once, beside CLIENT-plain of the same rounds.
function once_row(client,    once, plain, i, share, expired, lost) {
  once = client "-once"; plain = client "-plain"
  if (!(once in seen_shape) && !(plain in seen_shape)) return ""
  for (i = 1; i <= last_round; i++) {
    if (("kvd", once, "per_s", i) in value) value["once", client, "per_s", i] = value["kvd", once, "per_s", i]
    if (("kvd", plain, "per_s", i) in value) value["plain", client, "per_s", i] = value["kvd", plain, "per_s", i]
  }
  if (ratios("once", "plain", client, "per_s")) share = sprintf("%.2f (%.2f to %.2f)", middle, low, high)
  if (spread("kvd", once, "expired")) expired = sprintf("%.2f", middle)
  lost = pair(count_of(failed, "kvd", plain), count_of(failed, "kvd", once))
  return sprintf("| %s | %s | %s | %s | %s | %s | %s |\n", label_of(once), figure("kvd", plain, "per_s"),
    figure("kvd", once, "per_s"), share, pair(figure("kvd", plain, "cpu_us"), figure("kvd", once, "cpu_us")),
    expired, lost ~ /[1-9]/ ? lost " failed" : "")
}

function write_once(    text) {
  text = once_row("libkv") once_row("go")
  if (text == "") return
  printf "\n| Client | Plain puts per second | Exactly-once puts per second | Exactly-once ÷ plain (range) |" > markdown
  printf " CPU µs, plain / exactly-once | Results expired per put | Faults |\n|---|---|---|---|---|---|---|\n%s", text > markdown
  if ("retention" in distinct) printf "\nResults were kept for %s seconds.\n", distinct["retention"] > markdown
}

function write_markdown(    i) {
  for (i = 1; i <= shapes; i++) distinct_add("rounds", rounds_of[shape_of[i]])
  printf "Measured on %s on %s cores%s, with `ROUNDS` %s and `SECONDS_EACH` %s.\n", distinct["date"], distinct["cores"],
    ("version" in distinct ? " against etcd " distinct["version"] : ""), distinct["rounds"], distinct["seconds"] > markdown
  if ("data" in distinct) printf "The plain gets and puts use %s.\n", distinct["data"] > markdown
  printf "\n| Load | kvd per second | etcd per second | kvd ÷ etcd (range) |%s%s",
    columns("lead", "`--lead` per second | kvd ÷ `--lead`"), columns("redis", "Redis per second") > markdown
  printf " p99 ms, kvd / etcd | CPU µs, kvd / etcd | Faults, kvd / etcd |\n|---|---|---|---|---|---|---|%s%s\n",
    ("lead" in seen_system ? "---|---|" : ""), ("redis" in seen_system ? "---|" : "") > markdown
  for (i = 1; i <= shapes; i++)
    if (shape_of[i] !~ /^(nodes|libkv-|go-)/) write_row(shape_of[i])
  write_once()
  write_scaling()
}

# The horizontal position of a ratio. The scale is logarithmic.
function ratio_x(ratio) {
  return 330 + 440 * log(ratio < ratio_min ? 1 : ratio / ratio_min) / log(ratio_max / ratio_min)
}

# One bar per row, from 1 to the median ratio, with the range of the rounds as a line.
function write_svg(    i, bars, bar, tick, y, bottom) {
  ratio_min = 0.5; ratio_max = 8
  for (i = 1; i <= shapes; i++) {
    if (!ratios("kvd", "etcd", shape_of[i], "per_s")) continue
    bar[++bars] = shape_of[i]
    while (low < ratio_min && ratio_min > 1 / 64) ratio_min /= 2
    while (high > ratio_max) ratio_max *= 2
  }
  bottom = 56 + 18 * bars
  printf "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"830\" height=\"%d\" font-family=\"sans-serif\" font-size=\"11\">\n", bottom + 12 > svg
  printf "<rect width=\"100%%\" height=\"100%%\" fill=\"white\"/>\n" > svg
  printf "<text x=\"415\" y=\"20\" text-anchor=\"middle\" font-size=\"13\">Throughput of kvd with default settings, relative to etcd %s (median and range of the rounds)</text>\n", distinct["version"] > svg
  for (tick = ratio_min; tick <= ratio_max; tick *= 2)
    printf "<path d=\"M%.1f 50V%d\" stroke=\"%s\"/><text x=\"%.1f\" y=\"44\" text-anchor=\"middle\">%s</text>\n",
      ratio_x(tick), bottom, (tick == 1 ? "black" : "#ddd"), ratio_x(tick), (tick < 1 ? "1/" (1 / tick) : tick) > svg
  for (i = 1; i <= bars; i++) {
    ratios("kvd", "etcd", bar[i], "per_s")
    y = 44 + 18 * i
    printf "<text x=\"320\" y=\"%d\" text-anchor=\"end\">%s</text>", y + 4, label_of(bar[i]) > svg
    printf "<rect class=\"bar\" x=\"%.1f\" y=\"%d\" width=\"%.1f\" height=\"12\" fill=\"%s\"/>", ratio_x(middle < 1 ? middle : 1), y - 6,
      (middle < 1 ? -1 : 1) * (ratio_x(middle) - ratio_x(1)), svg_colour(middle < 1 ? 2 : 1) > svg
    printf "<path d=\"M%.1f %dH%.1f\" stroke=\"black\"/>", ratio_x(low), y, ratio_x(high) > svg
    printf "<text x=\"%.1f\" y=\"%d\">%.2f</text>\n", ratio_x(high < 1 ? 1 : high) + 6, y + 4, middle > svg
  }
  printf "</svg>\n" > svg
}

END {
  while ((getline line < catalog) > 0) {
    fields = split(line, field, "|")
    if (field[fields] != "") labels[field[1]] = field[fields]
  }
  write_markdown()
  write_svg()
}
