#!/usr/bin/python3
"""tests/e2e/complete.py - types lines into a real shell and presses Tab after each.

  complete.py bash|zsh|fish DIRECTORY LINE...

DIRECTORY has kvctl's completion as make install names it. Prints each completed line.
"""
import os
import pty
import re
import select
import sys

shell, directory, lines = sys.argv[1], sys.argv[2], sys.argv[3:]
# Each has a kvctl that prints its words.
start, setup = {
    "bash": (["bash", "--norc"], 'source %s/kvctl; kvctl() { echo "<""$*>"; }'),
    "zsh": (["zsh", "-f"], 'fpath=(%s $fpath); autoload compinit; compinit -u -D; kvctl() { echo "<""$*>"; }'),
    "fish": (["fish", "--no-config"], 'source %s/kvctl.fish; function kvctl; echo "<""$argv>"; end'),
}[shell]
pid, terminal = pty.fork()
if pid == 0:
    os.execvpe(start[0], start, dict(os.environ, TERM="vt100", COLUMNS="300", HOME=directory))


def answer(keys):
    os.write(terminal, keys.encode())
    seen = ""
    while select.select([terminal], [], [], 60)[0]:
        seen += os.read(terminal, 4096).decode(errors="replace")
        found = re.search(r'<([^"<>\x1b]*)>\r', seen)
        if found:
            return found[1]
    sys.exit("%s has not answered: %r" % (shell, seen))


answer(setup % directory + "; kvctl ready\n")
for line in lines:
    print(answer("kvctl " + line + "\t\n"))
os.close(terminal)
os.waitpid(pid, 0)
