#!/usr/bin/env python3
# scripts/mistakes.py - finds where a C text could have a small, ordinary mistake; for scripts/mutate.py.
#
#   mistakes.py          compares those of a little text with the expected ones
#
# What it knows of C is enough for files that clang-format has formatted.
import bisect
import re
import sys
from collections.abc import Iterator
from typing import NamedTuple

Ends = dict[int, int]  # The offset of each opening bracket, and that of its closing bracket.
Swap = tuple[int, int, int, int]  # Start and end of an argument, then of the argument before it.
Edit = tuple[str, int, int, str | Swap]  # Kind, start, end, replacement.


# put replaces text[start:end]; old and new are the whole lines around it. Its statement
# begins in the line `probe`, the first one of its function in `entry`.
class Place(NamedTuple):
    file: str
    function: str
    line: int
    kind: str
    old: str
    new: str
    start: int
    end: int
    put: str
    probe: int
    entry: int


LEXEMES = re.compile(r'/\*.*?\*/|"(?:\\.|[^"\\])*"|\'(?:\\.|[^\'\\])*\'|^[ \t]*#(?:\\\n|[^\n])*', re.S | re.M)
APART = re.compile(r"\b(KV_ASSERT\w*|_Static_assert|KV_UNREACHABLE|KV_FAILPOINT\w*|pthread_mutex_(?:init|destroy)"
                   r"|node_log|group_log|uv_env_log|kv_client_log)\s*\(")
HEAD = re.compile(r"(if|while|for|switch|(?!return\b)\w+(?=\s*\([^;{}]*\)\s*\{))\s*(?=\()")
LABEL = re.compile(r"(?:else|do)\b|(?:case\b[^:;]*|\w+)\s*:")
EXPRESSION = re.compile(r"(?:\(void\)\s*)?(?!(?:return|goto|break|continue|sizeof)\b)"
                        r"(?:\+\+|--|(?:\(\*\w+\)|\*?\w+)(?:->\w+|\.\w+|\[[^;=]*?\])*\s*(?:\(|\+\+|--|[-+*/%&|^]?=|<<=|>>=))")
CALL = re.compile(r"\b(?!(?:if|while|for|switch|return|sizeof|KV_MIN|KV_MAX)\b)[A-Za-z_]\w*\(")
# Not `fd < 0` nor `fd >= 0`: descriptor 0 is taken in every process.
COMPARE = re.compile(r"(?<!fd )(?<=\s)(<=?|>=?)(?=\s)")
NUMBER = re.compile(r"(?<!fd < )(?<!fd >= )(?:(?<=\s[-+<>] )|(?<=[<>=!]= ))(\d+)(?=[uUlL]*\b)(?!\.|x)")
IS_ZERO = re.compile(r"\s[!=]= 0\b")
TURNED = {"<": "<=", "<=": "<", ">": ">=", ">=": ">", "==": "!=", "!=": "=="}


def blank(match: re.Match[str]) -> str:
    """The same length without meaning: strings stay one word, the rest becomes blanks."""
    text = match.group()
    if text[0] in "\"'":
        return text[0] + "_" * (len(text) - 2) + text[0]
    return re.sub(r"[^\n]", " ", text)


def pairs(code: str) -> Ends:
    """Maps each opening bracket to its closing one."""
    ends, stack = {}, []
    for match in re.finditer(r"[][(){}]", code):
        if match.group() in "([{":
            stack.append(match.start())
        elif stack:
            ends[stack.pop()] = match.start()
    return ends


def split(code: str, ends: Ends, start: int, end: int, separator: re.Pattern[str]) -> Iterator[tuple[int, int]]:
    """Yields the parts between separators that are in no inner brackets, without blanks."""
    at = first = start
    while at <= end:
        match = separator.match(code, at) if at < end else None
        if match or at == end:
            part = code[first:at]
            yield first + len(part) - len(part.lstrip()), first + len(part.rstrip())
            at = first = match.end() if match else end + 1
        else:
            at = ends.get(at, at) + 1


def statements(code: str, ends: Ends, at: int, end: int, level: int = 0) -> Iterator[tuple[int, str, int, int]]:
    """Yields (level, word, start, end): a head as `if (...)` with its word, others with ''."""
    while at < end:
        if code[at].isspace():
            at += 1
        elif code[at] == "{":
            yield from statements(code, ends, at + 1, ends[at], level + 1)
            at = ends[at] + 1
        elif match := HEAD.match(code, at, end):
            yield level, match.group(1), at, ends[match.end()] + 1
            at = ends[match.end()] + 1
        elif match := LABEL.match(code, at, end):
            at = match.end()
        else:
            start = at
            while at < end and code[at] != ";":
                at = ends.get(at, at) + 1
            yield level, "", start, at + 1
            at += 1


def functions(code: str, ends: Ends) -> Iterator[tuple[str, bool, int, int]]:
    """Yields (name, returns nothing, start, end) of each function's body."""
    at = 0
    while (at := code.find("{", at)) >= 0:
        head = code[max(code.rfind(";", 0, at), code.rfind("}", 0, at)) + 1 : at]
        if head.rstrip().endswith(")"):
            name = re.search(r"\b([a-z]\w*)\(", re.sub(r"__attribute__\(\(.*?\)\)", "", head))
            yield name.group(1) if name else "", re.match(r"\s*(?:\w+\s+)*?void\s+\w+\(", head) is not None, at + 1, ends[at]
        at = ends[at] + 1


def edits_of_statements(code: str, ends: Ends, void: bool, start: int, end: int) -> Iterator[Edit]:
    """Yields (kind, start, end, new text) for conditions, left out statements and early ends."""
    for level, word, a, b in statements(code, ends, start, end):
        text = code[a:b]
        if word in ("if", "while"):
            for c, d in split(code, ends, code.index("(", a) + 1, b - 1, re.compile(r"&&|\|\|")):
                plain = re.fullmatch(r"!([\w.]|->)+(\(.*\))?", code[c:d], re.S)
                yield ("condition", c, c + 1, "") if plain else ("condition", c, d, "!({})")
        elif text in ("break;", "continue;"):
            yield "loop", a, b, "continue;" if text == "break;" else "break;"
        elif not word and EXPRESSION.match(text):
            yield "left out", a, b, ";"
        if void and level == 0 and (word or EXPRESSION.match(text)):
            yield "return", a, a, "return; "


def asks_equality(code: str, ends: Ends, call: re.Match[str]) -> bool:
    """Whether a call says if its first two arguments are equal: then their order does not matter."""
    compares = re.fullmatch(r"(?:str|strn|mem)cmp\(|kv_bytes_compare\(", call.group())
    return call.group() == "kv_bytes_equal(" or bool(compares and IS_ZERO.match(code, ends[call.end() - 1] + 1))


def edits_of_words(code: str, ends: Ends, start: int, end: int) -> Iterator[Edit]:
    """Yields (kind, start, end, new text) for bounds, comparisons and arguments."""
    for match in COMPARE.finditer(code, start, end):
        yield "bound", *match.span(), TURNED[match.group()]
    for match in NUMBER.finditer(code, start, end):
        value = int(match.group())
        if value or code[match.start() - 2] != "=":  # rc == 0 is no bound.
            yield "bound", *match.span(), str(value - 1 if value else 1)
    for match in re.finditer(r"(?<=\s)[!=]=(?=\s)", code[start:end]):
        a, b = start + match.start(), start + match.end()
        if not re.match(r"\s*(?:\}? ?else )?(?:if|while) \(", code[code.rfind("\n", 0, a) + 1 : a]):
            yield "condition", a, b, TURNED[match.group()]
    for match in CALL.finditer(code, start, end):
        arguments = list(split(code, ends, match.end(), ends[match.end() - 1], re.compile(",")))
        for (a, b), (c, d) in list(zip(arguments, arguments[1:]))[asks_equality(code, ends, match) :]:
            yield "arguments", a, d, (c, d, a, b)


def edit(text: str, start: int, end: int, new: str | Swap) -> str:
    """The new text for an edit; it has as many lines, so that __LINE__ stays."""
    if isinstance(new, tuple):
        c, d, a, b = new
        return text[c:d] + text[b:c] + text[a:b]
    new = new.replace("{}", text[start:end])
    return new + "\n" * (text.count("\n", start, end) - new.count("\n"))


def probes(code: str, ends: Ends, first: int, last: int) -> Iterator[tuple[int, int, str]]:
    """Yields (where its statement begins, where a probe fits, what ends it) for a function."""
    for _, word, a, b in statements(code, ends, first, last):
        if word in ("if", "while"):
            yield a, code.index("(", a) + 1, ", "
        elif code[a:b] != ";":
            yield a, a, "; "


def probed(text: str, base: int) -> tuple[str, list[int]]:
    """Returns a text in which each statement sets probe_reached[base + its line], and those lines."""
    code = LEXEMES.sub(blank, text)
    ends, parts, lines, done, line = pairs(code), [], set(), 0, 1
    for _, _, first, last in functions(code, ends):
        for start, at, end in probes(code, ends, first, last):
            line += text.count("\n", done, start)
            parts += [text[done:at], f"probe_reached[{base + line}] = 1{end}"]
            lines.add(line)
            done = at
    return "extern char probe_reached[]; " + "".join(parts) + text[done:], sorted(lines)


def places(file: str, text: str) -> Iterator[Place]:
    """Yields every mistake that can be made in a file."""
    code = LEXEMES.sub(blank, text)
    ends = pairs(code)
    apart = [(m.start(), ends[m.end() - 1]) for m in APART.finditer(code)]
    for function, void, first, last in functions(code, ends):
        edits = [*edits_of_statements(code, ends, void, first, last), *edits_of_words(code, ends, first, last)]
        starts = [start for start, _, _ in probes(code, ends, first, last)]
        for kind, start, end, new in edits:
            if any(start <= b and end >= a for a, b in apart):
                continue
            put = edit(text, start, end, new)
            a, b = text.rfind("\n", 0, start) + 1, text.find("\n", end)
            if put != text[start:end]:
                after = text[a:start] + put + text[end:b]
                line, probe, entry = (text.count("\n", 0, at) + 1
                                      for at in (start, starts[bisect.bisect_right(starts, start) - 1], starts[0]))
                yield Place(file, function, line, kind, text[a:b], after, start, end, put, probe, entry)


# ---- its test ----

SAMPLE = """/* if (a) { b(); } */
#define TWICE(x) if (x) { x++; }
static const int table[] = {1 + 1};
static void f(struct a *a, int n)
{
    int i = n + 1;

    KV_ASSERT(n < 3);
    while (i <= n && !a->done) { /* x = 1; */
        puts("if (n < 2) { x = 1; }");
        break;
    }
}
static int h(int n)
{
    if (n == 0) {
        a.b[n] = g(n, "," /* , */);
    }
    return n == 7;
}
static int i(const char *s)
{
    return strcmp(s, "i") != 0;
}
static int j(struct a *a, int fd)
{
    return fd < 0 || a->fd >= 0;
}
"""
EXPECTED = """9 condition while (!(i <= n) && !a->done) { /* x = 1; */
9 condition while (i <= n && a->done) { /* x = 1; */
9 return return; while (i <= n && !a->done) { /* x = 1; */
10 left out ;
11 loop continue;
9 bound while (i < n && !a->done) { /* x = 1; */
6 bound int i = n + 0;
16 condition if (!(n == 0)) {
17 left out ;
19 bound return n == 6;
19 condition return n != 7;
23 condition return strcmp(s, "i") == 0;
17 arguments a.b[n] = g(",", n /* , */);
probe_reached[106] = 1; int i = n + 1;
while (probe_reached[109] = 1, i <= n && !a->done) { /* x = 1; */
probe_reached[111] = 1; break;
"""


def selftest() -> int:
    """Says whether the mistakes of a little text are the expected ones; returns the exit status."""
    text = "".join(f"{p.line} {p.kind} {p.new.strip()}\n" for p in places("sample.c", SAMPLE))
    text += "".join(probed(SAMPLE, 100)[0].splitlines()[line - 1].strip() + "\n" for line in (6, 9, 11))
    made, expected = set(text.splitlines()), set(EXPECTED.splitlines())
    for line in sorted(made ^ expected):
        print("not expected:" if line in made else "missing:", line)
    return 0 if made == expected else 1


if __name__ == "__main__":
    sys.exit(selftest())
