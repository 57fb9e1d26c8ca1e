#!/usr/bin/python3
"""tests/e2e/service.py - a stand-in for systemd and systemctl, for one node in $NODE.

  service.py start|stop|restart kvd.service
  service.py show --value -p MainPID|StatusText|User kvd.service
  service.py jail UNIT COMMAND...

It runs $NODE/bin/kvd with $NODE/kvd.conf as ops/kvd.service says: it waits for READY=1,
and applies the unit's filters of system calls, address families and executable memory,
its umask and limit of files. As root also: another user without capabilities, a file
system that is read-only but for $NODE/state, and /proc as the unit has it. A call that the
filter does not name kills, where systemd would answer EPERM: so none goes unnoticed.

In $NODE: journal (stderr), told (sd_notify messages), pid, status (after exit).
$NODE/../turns gets a line "down NAME" before each stop, and "up NAME" at READY=1.
"""
import ctypes
import errno
import mmap
import os
import resource
import select
import signal
import socket
import subprocess
import sys
import time

UNIT = os.path.join(os.path.dirname(os.path.realpath(__file__)), "../../ops/kvd.service")
NODE = os.environ.get("NODE", "")
NOBODY = 65534
libc = ctypes.CDLL(None, use_errno=True)


def settings(unit, name):
    with open(unit) as f:
        return [line.strip().partition("=")[2] for line in f if line.startswith(name + "=")]


def calls_allowed(unit):
    groups, group = {}, []
    text = subprocess.run(["systemd-analyze", "syscall-filter"], capture_output=True, text=True, check=True).stdout
    for line in text.splitlines():
        if line.startswith("@"):
            group = groups[line.strip()] = []
        elif line.startswith("    ") and "#" not in line:
            group.append(line.strip())

    def names(word):
        return {n for w in groups[word] for n in names(w)} if word[0] == "@" else {word}

    allowed = names("@default")
    for value in settings(unit, "SystemCallFilter"):
        words = {n for w in value.lstrip("~").split() for n in names(w)}
        allowed = allowed - words if value[0] == "~" else allowed | words
    return allowed


class Compare(ctypes.Structure):
    _fields_ = [("arg", ctypes.c_uint), ("op", ctypes.c_int), ("a", ctypes.c_uint64), ("b", ctypes.c_uint64)]


ALLOW, KILL, ERRNO = 0x7FFF0000, 0x80000000, 0x00050000
EQUAL, MASKED = 4, 7


def filter_load(seccomp, default, rules):
    """rules: (action, call, Compare or None)"""
    seccomp.seccomp_init.restype = ctypes.c_void_p
    context = ctypes.c_void_p(seccomp.seccomp_init(ctypes.c_uint32(default)))
    for action, call, compare in rules:
        number = seccomp.seccomp_syscall_resolve_name(call.encode())
        if number >= 0 and seccomp.seccomp_rule_add_array(
                context, ctypes.c_uint32(action), number, int(compare is not None), compare and ctypes.byref(compare)):
            sys.exit("service.py: no rule for " + call)
    if seccomp.seccomp_load(context):
        sys.exit("service.py: the kernel takes no filter")


def mount(source, target, kind, flags, data=""):
    if libc.mount(source.encode(), target.encode(), kind.encode(), ctypes.c_ulong(flags), data.encode()):
        sys.exit("service.py: mount %s: %s" % (target, os.strerror(ctypes.get_errno())))


def walls(unit):
    """In a mount namespace of its own."""
    read_only, remount, bind, private = 1, 32, 4096, 1 << 14 | 1 << 18
    state = NODE + "/state"
    mount("", "/", "", private)
    mount(state, state, "", bind)
    options = ["hidepid=" + v for v in settings(unit, "ProtectProc")] + ["subset=" + v for v in settings(unit, "ProcSubset")]
    mount("proc", "/proc", "proc", 0, ",".join(options))
    above = NODE
    while not os.path.ismount(above):
        above = os.path.dirname(above)
    for point in {"/", above}:
        mount("", point, "", remount | bind | read_only)
    os.setgroups([])
    os.setgid(NOBODY)
    os.setuid(NOBODY)


def jail(unit, command):
    allowed = calls_allowed(unit)
    seccomp = ctypes.CDLL("libseccomp.so.2")
    families = {getattr(socket, f) for v in settings(unit, "RestrictAddressFamilies") for f in v.split()}
    rules = [(ERRNO | errno.EAFNOSUPPORT, "socket", Compare(0, EQUAL, f, 0)) for f in range(64) if f not in families]
    if settings(unit, "MemoryDenyWriteExecute") == ["yes"]:
        both = mmap.PROT_WRITE | mmap.PROT_EXEC
        rules += [(KILL, "mmap", Compare(2, MASKED, both, both)),
                  (KILL, "mprotect", Compare(2, MASKED, mmap.PROT_EXEC, mmap.PROT_EXEC))]
    os.umask(int(settings(unit, "UMask")[0], 8))
    for files in settings(unit, "LimitNOFILE"):
        most = min(int(files), resource.getrlimit(resource.RLIMIT_NOFILE)[1])
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    if os.geteuid() == 0 and libc.unshare(0x20000) == 0:
        walls(unit)
    filter_load(seccomp, ALLOW, rules)
    filter_load(seccomp, KILL, [(ALLOW, call, None) for call in sorted(allowed)])
    os.execv(command[0], command)


def read(name):
    try:
        with open(os.path.join(NODE, name)) as f:
            return f.read()
    except FileNotFoundError:
        return ""


def append(name, text):
    with open(os.path.join(NODE, name), "a") as f:
        f.write(text)


def supervise(ready):
    """Runs the node until it exits; writes a byte to `ready` once it has started."""
    name = "kvd-test-%d" % os.getpid()
    address = "\0" + name if os.environ.get("NOTIFY_ABSTRACT") else NODE + "/notify"
    notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    notify.bind(address)
    if address[0] == "/":
        os.chmod(address, 0o666)
    journal = os.open(NODE + "/journal", os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
    stream = os.fstat(journal)
    for fd in (1, 2):
        os.dup2(journal, fd)
    command = [NODE + "/bin/kvd", "--config", NODE + "/kvd.conf"]
    if not os.environ.get("NO_JAIL"):
        command = [sys.executable, __file__, "jail", os.environ.get("UNIT", UNIT)] + command
    node = subprocess.Popen(command, stdin=subprocess.DEVNULL, env={
        "PATH": "/usr/bin:/bin", "NODE": NODE, "NOTIFY_SOCKET": address.replace("\0", "@"),
        "JOURNAL_STREAM": "%d:%d" % (stream.st_dev, stream.st_ino)})
    append("pid", str(node.pid))
    while True:
        has_ended = node.poll() is not None
        if select.select([notify], [], [], 0 if has_ended else 0.05)[0]:
            text = notify.recv(4096).decode()
            append("told", text)
            if "READY=1" in text.split("\n"):
                append("../turns", "up %s\n" % os.path.basename(NODE))
                os.write(ready, b"1")
        elif has_ended:
            break
    append("status", "%d\n" % node.returncode)
    os.unlink(NODE + "/pid")


def start():
    if read("pid"):
        return 0
    for name in ("told", "notify", "status"):
        if os.path.lexists(os.path.join(NODE, name)):
            os.unlink(os.path.join(NODE, name))
    heard, ready = os.pipe()
    if os.fork() == 0:
        os.setsid()
        supervise(ready)
        os._exit(0)
    os.close(ready)
    return 0 if select.select([heard], [], [], 60)[0] and os.read(heard, 1) else 1


def stop():
    pid = read("pid")
    if pid:
        append("../turns", "down %s\n" % os.path.basename(NODE))
        os.kill(int(pid), signal.SIGTERM)
    end = time.monotonic() + 60
    while read("pid") and time.monotonic() < end:
        time.sleep(0.02)
    return 1 if read("pid") else 0


def show(name):
    told = [line[7:] for line in read("told").splitlines() if line.startswith("STATUS=")]
    print({"MainPID": read("pid") or "0", "StatusText": told[-1] if told else "", "User": ""}[name])
    return 0


def main(verb, *words):
    if verb == "jail":
        jail(words[0], words[1:])
    assert words[-1] == "kvd.service"
    if verb == "show":
        return show(words[2])
    return {"start": start, "stop": stop, "restart": lambda: stop() or start()}[verb]()


sys.exit(main(*sys.argv[1:]))
