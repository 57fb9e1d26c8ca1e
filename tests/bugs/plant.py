#!/usr/bin/env python3
"""tests/bugs/plant.py - applies the edits of tests/bugs/ (tests/sim/MUTANTS.md).

    plant.py SOURCE [BUG]    prints SOURCE with its planted bugs; BUG is always enabled
    plant.py --check         lists the edits that do not apply

The edits of SOURCE are in tests/bugs/SOURCE.edits, separated by empty lines. As in a diff,
the first character of a line marks it as context (a space), removed (-) or added (+). The
context and the removed lines must occur exactly once. White space and comments are ignored.
"""
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

BUGS = Path("tests/bugs")
TOKEN = re.compile(r'/\*.*?\*/|"(?:\\.|[^"\\])*"|\w+|\S', re.S)
EDIT = re.compile(r"((?: .*\n)*)((?:-.*\n)*)((?:\+.*\n)+)((?: .*\n)*)")


class Change(NamedTuple):
    """Replaces source[begin:end] by `text`."""

    begin: int
    end: int
    text: str


def tokens(code: str) -> list[re.Match[str]]:
    return [t for t in TOKEN.finditer(code) if not t[0].startswith("/*")]


def words(code: str) -> list[str]:
    return [t[0] for t in tokens(code)]


def locate(edit: str, source: list[re.Match[str]]) -> Change:
    """Raises ValueError unless the edit applies in exactly one place."""
    parts = EDIT.fullmatch(edit)
    if parts is None:
        raise ValueError("an edit consists of context, - lines, + lines and context, in this order")
    before, removed, added, after = (re.sub(r"(?m)^.", "", part) for part in parts.groups())
    wanted, found = words(before + removed + after), [t[0] for t in source]
    places = [i for i in range(len(found)) if found[i : i + len(wanted)] == wanted]
    if len(places) != 1:
        raise ValueError(f"the edit matches {len(places)} places; make it match exactly one")
    first = places[0] + len(words(before))
    replaced = source[first : first + len(words(removed))]
    begin = source[first].start()
    return Change(begin, replaced[-1].end() if replaced else begin, added)


def edits(path: Path) -> Iterator[tuple[int, str]]:
    """Yields each edit and the number of its first line."""
    text = path.read_text(encoding="utf-8").rstrip("\n") + "\n"
    for edit in re.finditer(r"(?m)(?:^.+\n)+", text):
        yield text.count("\n", 0, edit.start()) + 1, edit[0]


def plant(source: Path) -> tuple[str, list[str]]:
    """Returns the source with its edits, and a message for each edit that does not apply."""
    path = BUGS / f"{source}.edits"
    if not (source.is_file() and path.is_file()):
        return "", [f"{path}:1: {source} and its edits must both exist; move them together"]
    code = source.read_text(encoding="utf-8")
    found, changes, errors = tokens(code), [], []
    for line, edit in edits(path):
        try:
            changes.append(locate(edit, found))
        except ValueError as error:
            errors.append(f"{path}:{line}: {source}: {error}")
    end = len(code)
    for change in sorted(changes, reverse=True):
        if change.end > end:
            errors.append(f"{path}:1: two edits change the same text; merge them")
        code, end = code[: change.begin] + change.text + code[change.end :], change.begin
    return code, errors


def main(args: list[str]) -> int:
    if args == ["--check"]:
        sources = [p.relative_to(BUGS).with_suffix("") for p in sorted(BUGS.rglob("*.edits"))]
        errors = [error for source in sources for error in plant(source)[1]]
    elif len(args) in (1, 2) and not args[0].startswith("-"):
        code, errors = plant(Path(args[0]))
        always = "".join(f"#define BUG_ALWAYS KV_BUG_{bug}\n" for bug in args[1:])
        if not errors:
            sys.stdout.buffer.write(f'{always}#include "tests/lib/bug.h"\n{code}'.encode())
    else:
        print(__doc__, file=sys.stderr)
        return 2
    for error in errors:
        print(error, file=sys.stderr)
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
