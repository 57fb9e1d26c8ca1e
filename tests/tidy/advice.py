#!/usr/bin/python3
"""tests/tidy/advice.py - prints the suggested commands that are not safe to paste.

kvctl adds the user's cluster to a command only in the formats of ctl_say(), ctl_fail() and
ctl_text(), and in the argument of ctl_advice() (client/kvctl/core/advice.h). No program may
put its own quotes around a word of a command.
"""
import re
from pathlib import Path

ADVICE = Path("client/kvctl/core/advice.c")
# The functions that complete commands, with the position of the text among their arguments.
COMPLETING = {("ctl_say", 0), ("ctl_fail", 1), ("ctl_text", 1), ("ctl_advice", 1), ("strstr", 1)}
# Help and manual pages, and the rescue of a cluster that no kvctl can reach.
EXEMPT = {"commands.c", "completion.c", "help.c", "help_options.c", "man.c", "rescue_decide.c"}
LITERAL = r'"(?:\\.|[^"\\])*"'
TOKEN = re.compile(rf"/\*.*?\*/|(?:{LITERAL}\s*)+|'(?:\\.|[^'\\])*'|\w+\(|[(){{}},]", re.DOTALL)
OWN_QUOTES = re.compile(r"\b(kvctl|kvd|kvjepsen|make|chown|chmod|cp|mv|rm) [-a-zA-Z0-9 ]*'[^' ]*%s")


def literals(path):
    """Yields the line, the text and the enclosing call of each string literal."""
    code, calls = path.read_text(encoding="utf-8"), [("", 0)]
    for token in TOKEN.finditer(code):
        text = token[0]
        if text[0] == '"':
            joined = "".join(part[1:-1] for part in re.findall(LITERAL, text))
            yield code.count("\n", 0, token.start()) + 1, joined, calls[-1]
        elif text[0] in "/'":
            continue
        elif text[-1] in "({":
            calls.append((text[:-1], 0))
        elif text == ",":
            calls[-1] = (calls[-1][0], calls[-1][1] + 1)
        elif len(calls) > 1:
            calls.pop()


def main():
    rows = dict(re.findall(r'\{"([a-z ]+)", EFFECT_(\w+)\}', ADVICE.read_text(encoding="utf-8")))
    command = re.compile(rf"(?<!usage: )\bkvctl ({'|'.join(rows)})\b")
    for top in "client", "common", "jepsen", "rpc", "server", "storage":
        for path in sorted(Path(top).rglob("*.c")):
            is_kvctl = path.parts[:2] == ("client", "kvctl")
            if is_kvctl and path.name in EXEMPT:
                continue
            for line, text, call in literals(path):
                if OWN_QUOTES.search(text):
                    print(f"{path}:{line}: quote this word with shell_quote() or ctl_quoted()")
                effects = {rows[name] for name in command.findall(text)} - {"LOCAL"}
                if is_kvctl and effects and call not in COMPLETING:
                    print(f"{path}:{line}: this command would lose the user's cluster; "
                          "pass the text to ctl_advice()")


if __name__ == "__main__":
    main()
