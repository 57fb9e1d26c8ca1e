#!/usr/bin/python3
"""tests/tidy/plain.py [FILE...] - prints the statements that hide effects in expressions.

Without arguments, it checks all product files but those of plain.exempt. It rejects:

  - a call with an effect, an assignment, ++ or -- within a conditional expression;
  - a conditional expression within another, except as a table: a ? x : b ? y : z;
  - a conditional expression that is assigned to, and x = c ? y : x;
  - a call with an effect to the right of && or || in an assignment;
  - a second call in one condition, after a call that returns an error code.

A function of the project counts as having an effect if it is KV_MUST_CHECK, or takes a
pointer to writable memory and does not return a pointer. A library's function counts if it
matches LIBRARY_EFFECTS. The rules read tokens, so they are a floor for review.
"""
import re
import sys
from pathlib import Path

DIRECTORIES = ("common", "raft", "rpc", "storage", "server", "client", "jepsen")
EXEMPT = Path(__file__).with_name("plain.exempt")
LIBRARY_EFFECTS = re.compile(
    r"(open|openat|close|p?read|p?writev?|f?sync|fdatasync|syncfs|f?truncate|(posix_)?fallocate"
    r"|rename(at2?)?|(un|sym)?link(at)?|mkdir(at)?|mkdtemp|mko?stemp|rmdir|f?ch(mod|own)(at)?"
    r"|[fl]?stat(at|v?fs)?|flock|fcntl|ioctl|lseek|mmap|munmap|msync|dup[23]?|pipe2?|fork|kill"
    r"|waitpid|socket|bind|listen|accept4?|connect|send(to|msg)?|recv(from|msg)?|[gs]etsockopt"
    r"|poll|fopen|fclose|fflush|fread|fwrite|fgets|f?puts|fputc|putchar|v?f?printf|v?snprintf"
    r"|(fd)?opendir|readdir|mem(cpy|move|set)|setenv|posix_spawnp?|pthread_create"
    r"|mdb_(?!strerror)\w+|uv_\w+_(init|start|stop|bind|connect|open)|json_\w+_(set|append)\w*)$")
TOKEN = re.compile(
    r"""(?P<skip>/\*.*?\*/|^[ \t]*\#(?:\\\n|[^\n])*)|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'"""
    r"|\w+|->|\+\+|--|<<=|>>=|&&|\|\||[-+*/%&|^=!<>]=|\S", re.S | re.M)
ASSIGNMENTS = {"=", "+=", "-=", "*=", "/=", "%=", "&=", "|=", "^=", "<<=", ">>="}
CLOSERS = {"(": ")", "[": "]", "{": "}"}
SEPARATORS = {",", ";", "return", "else", "do", "case"}


class Node:
    """A token, or a pair of brackets with the nodes between them."""

    def __init__(self, text, line):
        self.text, self.line, self.children = text, line, []


def parse(path):
    """Returns the top-level nodes of a file, without comments and directives."""
    source = path.read_text()
    stack, line, counted = [Node("", 0)], 1, 0
    for match in TOKEN.finditer(source):
        if match["skip"]:
            continue
        line += source.count("\n", counted, match.start())
        counted = match.start()
        if match[0] == CLOSERS.get(stack[-1].text):
            stack.pop()
            continue
        node = Node(match[0], line)
        stack[-1].children.append(node)
        if node.text in CLOSERS:
            stack.append(node)
    return stack[0].children


def texts(nodes):
    return [node.text for node in nodes]


def spelling(nodes):
    return " ".join(f"{node.text} {spelling(node.children)}" for node in nodes)


def split(nodes, separators):
    parts = [[]]
    for node in nodes:
        if node.text in separators:
            parts.append([])
        else:
            parts[-1].append(node)
    return parts


def declarations(nodes):
    """Yields the name of each declared function, whether it has an effect, and whether
    it returns an error code."""
    begin = 0
    for at, node in enumerate(nodes):
        if node.text not in (";", "{"):
            continue
        words = texts(nodes[begin:at])
        if "(" in words[1:] and "=" not in words:
            bracket = words.index("(", 1)
            parameters = map(texts, split(nodes[begin + bracket].children, {","}))
            writes = any("*" in p and (p[0] != "const" or p.count("*") > 1 + p[1:].count("const"))
                         for p in parameters)
            is_checked = "KV_MUST_CHECK" in words
            yield words[bracket - 1], is_checked or (writes and "*" not in words), is_checked
        begin = at + 1


class Checker:
    """Applies the rules to one file. `functions` maps names to what declarations() yields."""

    def __init__(self, functions):
        self.functions = functions
        self.findings = set()

    def calls(self, nodes):
        for at, node in enumerate(nodes):
            if node.text == "(" and at > 0 and texts(nodes[at - 2:at - 1]) not in (["->"], ["."]):
                yield nodes[at - 1]
            yield from self.calls(node.children)

    def effects(self, nodes):
        for call in self.calls(nodes):
            if call.text in self.functions:
                if self.functions[call.text][0]:
                    yield call
            elif LIBRARY_EFFECTS.match(call.text):
                yield call

    def returns_error(self, call):
        return call.text not in self.functions or self.functions[call.text][1]

    def report(self, node, text):
        self.findings.add((node.line, text))

    def check_operands(self, nodes):
        for node in nodes:
            if node.text in ("++", "--"):
                self.report(node, f"{node.text} within ?:; give it its own statement")
            if node.text == "(" and ASSIGNMENTS & set(texts(node.children)):
                self.report(node, "an assignment within ?:; give it its own statement")
            if "?" in texts(node.children):
                self.report(node, "?: within ?:; use if, or name the inner value")
            self.check_operands(node.children)

    def check_conditional(self, target, value):
        for call in self.effects(value):
            self.report(call, f"{call.text}() within ?:; give the call its own statement")
        self.check_operands(value)
        marks = "".join(text for text in texts(value) if text in ("?", ":"))
        if "??" in marks:
            self.report(value[0], "?: within ?:; use if, or name the inner value")
        branches = [branch for part in split(value, {"?"})[1:] for branch in split(part, {":"})]
        if target and spelling(target) in map(spelling, branches):
            self.report(value[0], "x = c ? y : x; use if")

    def check_condition(self, nodes):
        operands = [list(self.effects(operand)) for operand in split(nodes, {"&&", "||"})]
        operands = [calls for calls in operands if calls]
        if len(operands) > 1 and any(self.returns_error(calls[0]) for calls in operands[:-1]):
            self.report(operands[1][0], f"{operands[1][0].text}() shares a condition with "
                        f"{operands[0][0].text}(); give each call its own if")

    def check_expression(self, nodes):
        *targets, value = split(nodes, ASSIGNMENTS)
        target = targets[-1] if targets else []
        if "?" in texts(value):
            self.check_conditional(target, value)
        if texts(target) == ["*", "("] and "?" in texts(target[1].children):
            self.report(target[0], "an assignment to ?:; use if")
        if target:
            for operand in split(value, {"&&", "||"})[1:]:
                for call in self.effects(operand):
                    self.report(call, f"{call.text}() after && or || in an assignment; use if")
        self.check_condition(value)

    def check(self, nodes):
        expression = []
        for node in nodes:
            # The braces of a compound literal follow a cast; the others begin a block.
            is_literal = texts(expression[-1:]) == ["("] and (
                len(expression) == 1 or not expression[-2].text.isidentifier())
            is_label = node.text == ":" and "?" not in texts(expression)
            if node.text in SEPARATORS or is_label or (node.text == "{" and not is_literal):
                self.check_expression(expression)
                expression = []
            else:
                expression.append(node)
            if node.children:
                self.check(node.children)
        self.check_expression(expression)


def main():
    exempt = {line for line in EXEMPT.read_text().splitlines() if not line.startswith("#")}
    product = sorted(path for top in DIRECTORIES for path in Path(top).rglob("*.[ch]"))
    exported = {name: traits for path in product if path.suffix == ".h"
                for name, *traits in declarations(parse(path))}
    for path in map(Path, sys.argv[1:] or product):
        if str(path) in exempt:
            continue
        nodes = parse(path)
        own = {name: traits for name, *traits in declarations(nodes) if name not in exported}
        checker = Checker({**exported, **own})
        checker.check(nodes)
        for line, text in sorted(checker.findings):
            print(f"{path}:{line}: {text}")


if __name__ == "__main__":
    main()
