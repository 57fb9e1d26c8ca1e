#!/usr/bin/python3
"""tests/tidy/steps.py - prints where tests/SIZES.md and the source disagree."""
import re
from pathlib import Path

LIST = "tests/SIZES.md"


def sites():
    """Yields the file, the line and the argument's identifiers of each step_size()."""
    for directory in ("server", "raft", "storage", "rpc"):
        for path in sorted(Path(directory).rglob("*.[ch]")):
            text = path.read_text()
            for call in re.finditer(r"step_size\((?!\))", text):
                end, depth = call.end(), 1
                while depth > 0:
                    depth += {"(": 1, ")": -1}.get(text[end], 0)
                    end += 1
                yield str(path), text.count("\n", 0, end) + 1, re.findall(r"\w+", text[call.end():end])


def main():
    calls = list(sites())
    tests = {path.stem for path in Path("tests").rglob("test_*.c")}
    listed, is_step = set(), False
    for number, line in enumerate(Path(LIST).read_text().splitlines(), 1):
        if line.startswith("## "):
            is_step = line == "## Step sizes"
        if not line.startswith("| `"):
            continue
        _, sizes, file, _, reached_by, _ = (cell.strip() for cell in line.split("|"))
        words = set(re.findall(r"\w+", Path(file).read_text())) if Path(file).is_file() else ()
        for name in re.findall(r"`(\w+)`", sizes):
            if name not in words:
                print(f"{LIST}:{number}: {file} has no {name}")
        for name in re.findall(r"`(\w+)`", sizes.split("(")[0]) if is_step else ():
            listed.add((file, name))
            if not any(path == file and name in names for path, _, names in calls):
                print(f"{LIST}:{number}: {file} does not pass {name} to step_size()")
        for test in set(re.findall(r"\btest_\w+", reached_by)) - tests:
            print(f"{LIST}:{number}: there is no {test}.c")
    for path, number, names in calls:
        if not any((path, name) in listed for name in names):
            print(f'{path}:{number}: this step_size() needs a row under "Step sizes" in {LIST}')


if __name__ == "__main__":
    main()
