#!/usr/bin/python3
"""scripts/changed.py - prints the files whose content changed after a commit.

    changed.py COMMIT

CI lints these files and plants bugs in them. A file that only moved is not printed. Neither is a C file that differs
only in comments, includes, white space, the text of strings or consistently renamed identifiers.
Exit status: 0, or 2 if git does not know the commit.
"""
import re
import subprocess
import sys

TOKEN = re.compile(
    r"""(?P<ignored>/\*.*?\*/|^\#\s*include[^\n]*|\\\n)
      | (?P<string>(?:"(?:[^"\\\n]|\\.)*"\s*)+)
      | (?P<name>[A-Za-z_]\w*)
      | '(?:[^'\\\n]|\\.)*' | \d\w* | \S""",
    re.DOTALL | re.MULTILINE | re.VERBOSE,
)
# Replacing one of these words changes the code, however consistently it is done.
RESERVED = re.compile(
    r"break|continue|return|if|while|true|false|NULL|const|static|volatile|signed|unsigned|bool|char|short|int|long"
    r"|float|double|\w+_t"
)


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], check=True, capture_output=True, errors="replace").stdout


def structure(source: str) -> list[str]:
    """The tokens of a C file, with each identifier replaced by the rank of its first occurrence."""
    ranks: dict[str, int] = {}
    tokens = []
    for match in TOKEN.finditer(source):
        if match["string"]:
            tokens.append('""')
        elif match["name"] and not RESERVED.fullmatch(match["name"]):
            tokens.append(f"name{ranks.setdefault(match['name'], len(ranks))}")
        elif not match["ignored"]:
            tokens.append(match[0])
    return tokens


def is_changed(commit: str, status: str, old: str, new: str) -> bool:
    if status == "A" or not new.endswith((".c", ".h")):
        return status != "R100"
    with open(new, errors="replace") as file:
        return structure(git("show", f"{commit}:{old}")) != structure(file.read())


def main(commit: str) -> int:
    try:
        rows = git("diff", "--name-status", "--find-renames=30%", "-l0", "--diff-filter=d", commit, "--")
    except subprocess.CalledProcessError:
        print(f"changed.py: git does not know the commit {commit}", file=sys.stderr)
        return 2
    for row in rows.splitlines():
        status, *paths = row.split("\t")
        if is_changed(commit, status, paths[0], paths[-1]):
            print(paths[-1])
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]) if len(sys.argv) == 2 else "usage: changed.py COMMIT")
