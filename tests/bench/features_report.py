"""Prints the results of features.sh as Markdown tables: features_report.py RESULTS.tsv

Each figure is the median of the rounds, and a ratio is computed within a round.
"""

import collections
import statistics
import sys

Run = collections.namedtuple("Run", "rate client_us operations write_p50_ms write_p99_ms nodes_total_us")
TITLES = {"libkv": "libkv and etcd's Go client", "go": "Go", "python": "Python", "asyncio": "asyncio and python-etcd3"}


def figure(value):
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def medians(systems, value_of):
    return [statistics.median(map(value_of, systems[name])) for name in ("kvd", "etcd")]


def ratio_of(systems):
    return statistics.median(ours.rate / theirs.rate for ours, theirs in zip(systems["kvd"], systems["etcd"]))


def print_row(*cells):
    print("| " + " | ".join(cells) + " |")


def print_table(client, rows):
    print(f"**{TITLES[client]}**\n")
    print_row("Row", "kvd, per s", "etcd, per s", "Ratio", "Target", "Client CPU µs: kvd", "etcd", "Nodes' CPU µs: kvd", "etcd")
    print_row("---", *["--:"] * 8)
    for (name, target), systems in rows.items():
        ratio = ratio_of(systems)
        if client != "go" or target == "-":
            target = ""
        elif ratio < float(target):
            target += ", missed"
        print_row(f"`{name}`", *map(figure, medians(systems, lambda run: run.rate)), f"{ratio:.2f}", target,
                  *map(figure, medians(systems, lambda run: run.client_us)),
                  *map(figure, medians(systems, lambda run: run.nodes_total_us / run.operations)))
    print()
    for (name, _), systems in rows.items():
        p50, p99 = medians(systems, lambda run: run.write_p50_ms), medians(systems, lambda run: run.write_p99_ms)
        if any(p50):
            print(f"The inserts of `{name}` take {figure(p50[0])} ms at the median and {figure(p99[0])} ms at p99; "
                  f"in etcd, {figure(p50[1])} and {figure(p99[1])} ms.\n")


def summary_cell(systems):
    rate, ratio = figure(medians(systems, lambda run: run.rate)[0]), ratio_of(systems)
    return f"{rate} ({ratio:.2f})" if ratio >= 1 else f"{rate} (**{ratio:.2f}**)"


def print_summary(tables):
    """The table of docs/benchmarks.md: kvd's rate through each client, and its ratio to etcd's."""
    print_row("Row", *(client if client in ("libkv", "asyncio") else TITLES[client] for client in tables))
    print_row("---", *["--:"] * len(tables))
    for row in next(iter(tables.values())):
        print_row(f"`{row[0]}`", *(summary_cell(rows[row]) for rows in tables.values()))


def main(path):
    tables = {}
    with open(path) as lines:
        for line in lines:
            _, client, name, target, system, *figures = line.split()
            systems = tables.setdefault(client, {}).setdefault((name, target), {})
            systems.setdefault(system, []).append(Run(*map(float, figures)))
    for client, rows in tables.items():
        print_table(client, rows)
    if len(tables) > 1:
        print_summary(tables)


if __name__ == "__main__":
    main(*sys.argv[1:])
