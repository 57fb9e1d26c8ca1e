#!/usr/bin/python3
"""tests/e2e/limits.py - the numbers of docs/limits.md are those of the source.

limits.tsv has a line for each row that has a column "Limit": its item, and a comma-separated
expression for each number in that column. Sizes are in bytes and times in ms. An expression may use:

    NAME                 an enum member or a macro, in any source file
    node.FIELD           a default of node_config_init()
    group.FIELD          a default of group_limits_init()
    setting_max("name")  the highest value of a setting

Fractions such as 1/8 are not checked, and "-" stands for a row without other numbers.
Prints one line per difference.
"""
import collections
import pathlib
import re
import types

UNITS = {"KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "million": 10**6, "ms": 1, "s": 1000,
         "minutes": 60_000, "hour": 3_600_000, "hours": 3_600_000, "days": 86_400_000}

SOURCE = re.sub(r"/\*.*?\*/", "", "\n".join(
    path.read_text() for directory in ("common", "raft", "rpc", "storage", "server", "client")
    for path in sorted(pathlib.Path(directory).rglob("*.[ch]"))), flags=re.S)

DEFINITIONS = collections.defaultdict(list)
for member, text in re.findall(r"^(?: +|enum \{ )([A-Z]\w+) =([^,}]+)", SOURCE, re.M):
    DEFINITIONS[member].append(text)
for macro, text in re.findall(r"^#define (\w+) +(.+)", SOURCE, re.M):
    DEFINITIONS[macro] = [text]  # The last definition is the one for builds without sanitizers.


def evaluate(expression, **names):
    """Returns the value of an integer expression in C."""
    text = re.sub(r"\((?:size_t|u?int\w*)\)|\b(?:step_size|U?INT64_C)\b", "", " ".join(expression.split()))
    text = re.sub(r"(?<=\d)[uUlL]+\b", "", text).replace("/", "//")
    text = re.sub(r"\b[A-Z][A-Z0-9_]+\b", lambda name: str(constant(name[0])), text)
    return eval(text, {"__builtins__": {}}, names)


def constant(name):
    values = {evaluate(definition) for definition in DEFINITIONS[name]}
    if len(values) != 1:
        raise LookupError(f"the source has {len(values)} values for {name}")
    return values.pop()


def defaults(function):
    body = re.search(rf"^void {function}\([^;{{]*\{{(.*?)^\}}", SOURCE, re.M | re.S)[1]
    fields = re.findall(r"\.(\w+) = ([^,]+),", body)
    return types.SimpleNamespace(**{name: evaluate(value) for name, value in fields
                                    if not value.startswith("LEVEL_")})


def setting_max(name):
    return evaluate(re.search(rf'\{{"{name}", CONFIG_\w+,[^,]+,[^,]+,([^,]+),', SOURCE)[1])


def numbers(cell):
    found = re.findall(r"(?<![\w/])(\d+(?:,\d{3})*(?:\.\d+)?)(?![\d/])(?: (\w+))?", cell)
    return [round(float(number.replace(",", "")) * UNITS.get(unit, 1)) for number, unit in found]


def differences():
    page = pathlib.Path("docs/limits.md").read_text()
    tables = re.findall(r"^\| Item \| Limit \|.*\n((?:\|.*\n)+)", page, re.M)
    rows = re.findall(r"^\| (.+?) \| (.+?) \|", "".join(tables), re.M)
    lines = pathlib.Path("tests/e2e/limits.tsv").read_text().splitlines()
    expressions = dict(line.split("\t") for line in lines)
    names = {"node": defaults("node_config_init"), "group": defaults("group_limits_init"),
             "setting_max": setting_max, "day": UNITS["days"]}
    for item in sorted(expressions.keys() ^ dict(rows).keys()):
        yield f"{item}: must be in both docs/limits.md and tests/e2e/limits.tsv"
    for item, cell in rows:
        if item not in expressions:
            continue
        try:
            source = [] if expressions[item] == "-" else evaluate(f"[{expressions[item]}]", **names)
        except (LookupError, AttributeError) as error:
            yield f"{item}: {error}"
            continue
        if numbers(cell) != source:
            yield f"{item}: docs/limits.md has {numbers(cell)}, the source {source}"


for difference in differences():
    print(difference)
