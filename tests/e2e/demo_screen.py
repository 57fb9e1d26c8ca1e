#!/usr/bin/python3
"""tests/e2e/demo_screen.py - kvctl demo on a terminal: keystrokes, resizing, and terminal state on exit.

demo_screen.py KVCTL prints one "ok" or "not ok" line per test.
"""
import fcntl
import os
import re
import select
import signal
import struct
import subprocess
import sys
import termios
import time

KVCTL = sys.argv[1]
ENTER, LEAVE = b"\033[?1049h", b"\033[?7h\033[?25h\033[?1049l"


class Demo:
    """A demo in the foreground of a terminal of its own, below a stand-in for a shell."""

    def __init__(self):
        self.master, self.slave = os.openpty()
        self.modes = termios.tcgetattr(self.slave)
        self.resize(24, 100)
        self.out = b""
        self.shell = os.fork()
        if self.shell == 0:
            self.become_shell()
        self.pid = int(self.wait(lambda: re.search(rb"pid (\d+)\r", self.out))[1])

    def become_shell(self):
        os.close(self.master)
        os.login_tty(self.slave)
        pid = os.fork()
        if pid == 0:
            os.setpgid(0, 0)
            signal.signal(signal.SIGTTOU, signal.SIG_IGN)
            os.tcsetpgrp(0, os.getpid())
            for name in "SIGTTOU", "SIGINT", "SIGTSTP", "SIGHUP":
                signal.signal(getattr(signal, name), signal.SIG_DFL)
            os.write(1, b"pid %d\n" % os.getpid())
            os.execve(KVCTL, [KVCTL, "demo", "--nodes", "3"], {**os.environ, "TERM": "xterm"})
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        os._exit(code if code >= 0 else 128 - code)

    def resize(self, rows, columns):
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("4H", rows, columns, 0, 0))

    def wait(self, condition):
        end = time.monotonic() + 120
        while not (result := condition()):
            if time.monotonic() > end:
                raise TimeoutError(self.out[-2000:])
            if self.master < 0:
                time.sleep(0.05)
            elif select.select([self.master], [], [], 0.05)[0]:
                self.out += os.read(self.master, 65536)
        return result

    def frame(self):
        frames = re.findall(rb"\033\[H(.*?)\033\[J", self.out[-16384:], re.S)
        return re.sub(r"\033\[[0-9;]*[mK]|\r", "", frames[-1].decode()) if frames else ""

    def shows(self, pattern):
        return self.wait(lambda: re.search(pattern, self.frame()))

    def type(self, keys):
        os.write(self.master, keys)

    def is_as_found(self):
        return (self.out.rfind(LEAVE) > self.out.rfind(ENTER)
                and termios.tcgetattr(self.slave) == self.modes)

    def state(self):
        try:
            with open(f"/proc/{self.pid}/stat", encoding="ascii") as file:
                return file.read().rsplit(") ", 1)[1][0]
        except OSError:
            return "Z"

    def end(self):
        self.wait(lambda: self.state() == "Z")
        return os.waitstatus_to_exitcode(os.waitpid(self.shell, 0)[1])


def ok(sentence, is_true):
    print("ok" if is_true else "not ok", sentence, flush=True)


def keys(d):
    first = d.shows(r"--endpoints (\S+) status")[1]
    d.shows(r"[1-9][0-9,]* acknowledged")
    d.type(b"1c")
    d.shows(r"> node 1 +cut off")
    other = d.shows(r"--endpoints (\S+) status")[1]
    put = subprocess.run([KVCTL, "--endpoints", other, "--timeout", "60s", "put", "k", "v"],
                         capture_output=True, text=True, check=False)
    if put.returncode != 0:
        print(f"put at {other}: status {put.returncode}\n{put.stderr}{d.frame()}")
    ok("the address on the screen is that of a node that serves", put.returncode == 0)
    termios.tcflow(d.slave, termios.TCOOFF)
    d.type(b"b")
    get = [KVCTL, "--endpoints", first, "get", "k", "--level", "stale"]
    ok("b reconnects the node, which catches up although terminal output is blocked",
       d.wait(lambda: subprocess.run(get, capture_output=True, check=False).returncode == 0))
    termios.tcflow(d.slave, termios.TCOON)
    d.type(b"k\033[Bp")
    ok("it says that the majority is gone",
       d.shows(r"node 1 +killed.*\n > node 2 +paused(.|\n)*No majority: 2 of 3"))
    d.resize(9, 30)
    ok("a small terminal gets a small screen", d.wait(
        lambda: len(lines := d.frame().split("\n")) <= 9 and max(map(len, lines)) <= 30))
    d.type(b"\032")
    ok("Ctrl-Z leaves the terminal as it was",
       d.wait(lambda: d.state() == "T" and d.is_as_found()))
    os.kill(d.pid, signal.SIGCONT)
    d.wait(lambda: d.out.count(ENTER) == 2)
    d.type(b"q")
    d.wait(lambda: re.search(rb"q: read back [0-9,]+ acknowledged writes, 0 lost", d.out))
    ok("q reads all back without a majority, and leaves the terminal as it was",
       d.is_as_found() and d.end() == 0)


def interrupt(d):
    d.shows("acknowledged")
    d.type(b"\003")
    d.wait(lambda: b"0 lost. Deleted" in d.out)
    ok("so does Ctrl-C, and the demo exits by SIGINT", d.is_as_found() and d.end() == 130)


def hang_up(d):
    directory = d.wait(lambda: re.search(rb"nodes in (\S+)\r", d.out))[1]
    d.shows("acknowledged")
    os.close(d.master)
    d.master = -1
    d.end()
    ok("closing the terminal stops the demo and deletes its directory", not os.path.exists(directory))


for test in keys, interrupt, hang_up:
    demo = Demo()
    try:
        test(demo)
    except TimeoutError as error:
        print(error)
        ok(f"{test.__name__} finishes", False)
        if demo.state() != "Z":
            os.kill(demo.pid, signal.SIGKILL)
