"""Each long-running kvctl command against outages, a restore, replaced nodes, a load
balancer, SIGTERM and SIGKILL. Every event has a cluster and a thread of its own.

    long_running.py BIN WORK PORT_BASE    prints "ok" or "not ok" for each table cell
    long_running.py count                 prints the number of cells
"""

import contextlib
import itertools
import os
import pty
import re
import select
import signal
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

# An event that needs no expiry has leases of an hour. One that tests renewals takes as
# long as a lease, which must outlast any stall of the machine.
SHORT_LEASE_S, RENEWED_LEASE_S, LONG_LEASE_S = 10, 60, 3600
LEASE = "{lease_s}s"

# A start script. It exits 0 at once on SIGTERM; its server takes 0.3 s to stop.
SCRIPT = """
trap 'exit 0' TERM
sh -c 'trap "sleep 0.3; exit 0" TERM; sleep 600 & echo $$ >> "$0.pids"; wait' "$1" &
wait
"""
RUN = "-- sh script"

COMMANDS = {
    "lock": f"lock l --ttl {LEASE} {RUN} lock",
    "sem": f"sem s 2 --ttl {LEASE} {RUN} sem",
    "election": f"election e leader --ttl {LEASE} {RUN} election",
    "standby": f"election e standby --ttl {LEASE} {RUN} standby",
    "election-follow": "election e --follow",
    "queue-work": f"queue work jobs --lease {LEASE} --backoff 1ms {RUN} queue-work",
    "follow-group": f"follow feed --group g --lease {LEASE} {RUN} follow-group",
    "follow": "follow feed",
    "service-join": f"service join web a:80 --ttl {LEASE} {RUN} service-join",
    "service-follow": "service follow web -o json",
    "watch": "watch key",
    "watch-command": f"watch trigger --pos {RUN} watch-command",
    "cache": f"cache value --ttl 1h {RUN} cache",
    "cache-waiter": "cache value --ttl 1h -- echo computed",
    "backup-follow": "backup backups/ --follow --every 1s -o json",
    "top": "top",
    "ping-follow": "ping --follow",
    "node-wait": "node add 9 --listen 127.0.0.1:{unused_port} --wait 1h",
}
FIRST_OUTPUT = {
    "election-follow": "leader", "follow": "first", "service-follow": "a:80",
    "top": "reported by node", "ping-follow": "serving", "node-wait": "start there",
    "backup-follow": "point",
}
HOLDERS = ["lock", "sem", "election"]
WORKERS = ["queue-work", "follow-group"]
WITH_SCRIPT = HOLDERS + WORKERS + ["service-join", "watch-command", "cache"]


def wait_until(condition, what):
    began = time.monotonic()
    while not condition():
        assert time.monotonic() - began < 120, f"never true: {what}"
        time.sleep(0.1)


def is_alive(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rsplit(") ", 1)[1][0] != "Z"
    except OSError:
        return False


def has_socket(pid):
    try:
        return any(os.readlink(fd).startswith("socket:")
                   for fd in Path(f"/proc/{pid}/fd").iterdir())
    except OSError:
        return False


class Balancer:
    """A round-robin TCP proxy."""

    def __init__(self, port, backend_ports):
        self.listener = socket.create_server(("127.0.0.1", port), backlog=128)
        self.backends = itertools.cycle(backend_ports)
        self.peers = {}
        self.must_cut = threading.Event()
        threading.Thread(target=self.serve, daemon=True).start()

    def accept(self):
        client = self.listener.accept()[0]
        try:
            node = socket.create_connection(("127.0.0.1", next(self.backends)))
        except OSError:
            client.close()
            return
        self.peers.update({client: node, node: client})

    def close(self, end):
        other = self.peers.pop(end)
        del self.peers[other]
        end.close()
        other.close()

    def relay(self, end):
        with contextlib.suppress(OSError):
            if data := end.recv(65536):
                self.peers[end].sendall(data)
                return
        self.close(end)

    def serve(self):
        while True:
            for end in select.select([self.listener, *self.peers], [], [], 0.1)[0]:
                if end is self.listener:
                    self.accept()
                elif end in self.peers:
                    self.relay(end)
            if self.must_cut.is_set():
                while self.peers:
                    self.close(next(iter(self.peers)))
                self.must_cut.clear()

    def cut_connections(self):
        self.must_cut.set()
        wait_until(lambda: not self.must_cut.is_set(), "connections are cut")


class Site:
    """A directory with a cluster and all commands."""

    def __init__(self, directory, programs, ports, unused_port):
        self.dir, self.programs = directory, programs
        self.ports, self.unused_port = ports, unused_port
        self.dir.mkdir()
        (self.dir / "script").write_text(SCRIPT)
        self.env = dict(os.environ)
        self.lease_s = None
        self.processes = {}
        self.all_processes = []

    def take_port(self):
        """Returns the first of three consecutive free ports."""
        return next(self.ports)

    def spawn(self, name, argv, stdout=None):
        with open(self.dir / f"{name}.out", "a") as out:
            with open(self.dir / f"{name}.err", "a") as err:
                self.processes[name] = subprocess.Popen(
                    argv, cwd=self.dir, env=self.env, stdin=subprocess.DEVNULL,
                    stdout=stdout or out, stderr=err)
        self.all_processes.append(self.processes[name])

    def close(self):
        for process in reversed(self.all_processes):
            process.kill()
            process.wait()

    def read(self, file):
        path = self.dir / file
        return path.read_text(errors="replace") if path.exists() else ""

    def try_kvctl(self, words):
        return subprocess.run([f"{self.programs}/kvctl", *words.split()], cwd=self.dir,
                              env=self.env, capture_output=True, text=True, check=False)

    def kvctl(self, words):
        done = self.try_kvctl(f"--timeout 60s {words}")
        assert done.returncode == 0, f"kvctl {words}: {done.returncode} {done.stderr}"
        return done.stdout

    def is_missing(self, words):
        return self.try_kvctl(f"--timeout 60s {words}").returncode == 1

    def start_node(self, number, flags):
        self.spawn(f"n{number}", [f"{self.programs}/kvd", "--data-dir", f"n{number}",
                                  "--journal-bytes", "8M", "--reserve-bytes", "1M",
                                  *flags.split()])

    def stop_node(self, number):
        self.processes[f"n{number}"].terminate()
        self.processes[f"n{number}"].wait()

    def start_cluster(self, ports, flags=""):
        members = ",".join(f"{i}=127.0.0.1:{port}:{port + 1}"
                           for i, port in enumerate(ports, 1))
        for i in range(1, len(ports) + 1):
            lead = "--lead" if i == 2 else ""
            self.start_node(i, f"--id {i} --groups 2 --initial-cluster {members} {flags} {lead}")
        if "KVCTL_CONTEXT" not in self.env:
            self.env["KVCTL_ENDPOINTS"] = f"127.0.0.1:{ports[0]}"
        wait_until(lambda: self.try_kvctl("count").returncode == 0, "the cluster serves")

    def start_command(self, name):
        words = COMMANDS[name].format(unused_port=self.unused_port,
                                      lease_s=self.lease_s).split()
        terminal = None
        if name == "top":
            screen, terminal = pty.openpty()
            threading.Thread(target=self.record, args=(screen,), daemon=True).start()
        self.spawn(name, [f"{self.programs}/kvctl", *words], terminal)
        if terminal is not None:
            os.close(terminal)

    def record(self, screen):
        with contextlib.suppress(OSError), open(self.dir / "top.out", "ab", 0) as out:
            while data := os.read(screen, 65536):
                out.write(data)

    def has_started(self, name):
        assert self.runs(name), f"{name} has exited"
        if name == "watch-command" and "pos " in self.read(f"{name}.err"):
            self.kvctl("put trigger 1")
        if name == "service-join":
            return self.servers(name) and self.is_listed()
        if name == "standby":
            return "1 waiting" in self.kvctl("election e")
        if name == "watch":
            return self.hears_put("before") and self.runs(name)
        if name == "cache-waiter":
            if not has_socket(self.processes[name].pid):
                return False
            # Nothing shows its first answer. It takes 1.25 s, after up to 1 s to connect.
            time.sleep(2.5)
            return self.runs(name)
        if name in WITH_SCRIPT:
            return self.servers(name)
        return FIRST_OUTPUT.get(name, "") in self.read(f"{name}.out")

    def start_commands(self, lease_s):
        self.lease_s = lease_s
        self.kvctl("txn then add {jobs}q/ job then add {feed}q/ first")
        for name in COMMANDS:
            self.start_command(name)
            wait_until(lambda name=name: self.has_started(name), f"{name} starts")

    def is_listed(self):
        return "a:80" in self.try_kvctl("service list web").stdout

    def servers(self, name):
        return [int(pid) for pid in self.read(f"{name}.pids").split()]

    def await_output(self, name, text, suffix=".out"):
        wait_until(lambda: text in self.read(name + suffix) or not self.runs(name),
                   f"{name} prints {text}")
        assert text in self.read(name + suffix), f"{name} has exited"

    def hears_put(self, value):
        self.kvctl(f"put key {value}")
        return value in self.read("watch.out") or not self.runs("watch")

    def runs(self, name):
        return self.processes[name].poll() is None

    def await_exit(self, name, *statuses):
        wait_until(lambda: not self.runs(name), f"{name} exits")
        status = self.processes[name].returncode
        assert status in statuses, f"exit status {status}, not {statuses}"

    def await_servers_gone(self, name):
        wait_until(lambda: not any(map(is_alive, self.servers(name))), "servers are gone")

    def check_servers_gone(self, name):
        assert not any(map(is_alive, self.servers(name))), "a server outlives kvctl"

    def check_continues(self, name):
        """The command still does its work. The order of COMMANDS matters here."""
        if name == "cache-waiter":
            self.processes["cache"].terminate()
            self.await_exit(name, 0)
            assert self.read(f"{name}.out") == "computed\n"
            return
        if name in WITH_SCRIPT:
            assert [is_alive(pid) for pid in self.servers(name)] == [True], "was stopped"
        if name == "standby":
            self.processes["election"].terminate()
            wait_until(lambda: self.servers(name) or not self.runs(name), "it leads")
        elif name == "election-follow":
            self.await_output(name, "standby")
        elif name == "follow":
            self.kvctl("queue push feed second")
            self.await_output(name, "second")
        elif name == "service-join":
            wait_until(self.is_listed, "the instance is listed")
        elif name == "service-follow":
            self.kvctl("put {svc/web}/b:80 0")
            self.await_output(name, "b:80")
            assert all("a:80" in line for line in self.read(f"{name}.out").splitlines())
        elif name == "watch":
            wait_until(lambda: self.hears_put("after"), "watch prints a change")
        elif name == "backup-follow":
            seen = self.read(f"{name}.out")
            wait_until(lambda: self.read(f"{name}.out") != seen or not self.runs(name),
                       "the backup adds a recovery point")
            assert "gap" not in self.read(f"{name}.err"), "it reports a gap"
        elif name == "top":
            seen = len(self.read("top.out"))
            wait_until(lambda: "NODE" in self.read("top.out")[seen:], "top shows a table")
        assert self.runs(name), f"exit status {self.processes[name].returncode}"


# An event starts the commands, disturbs them, and returns the check of one command.


def outage(site, begin, end):
    site.start_commands(SHORT_LEASE_S)
    begin()
    time.sleep(SHORT_LEASE_S + 1)  # The outage itself.
    for name in HOLDERS:
        site.await_exit(name, 143)
    end()

    def check(name):
        if name in HOLDERS:
            site.check_servers_gone(name)
        elif name in WORKERS:
            wait_until(lambda: len(site.servers(name)) == 2, "the job runs again")
            assert not is_alive(site.servers(name)[0]), "the first attempt still runs"
        else:
            site.check_continues(name)

    return check


def pause(site):
    site.start_cluster([site.take_port()])
    node = site.processes["n1"]
    return outage(site, lambda: node.send_signal(signal.SIGSTOP),
                  lambda: node.send_signal(signal.SIGCONT))


def restart(site):
    ports = [site.take_port()]
    site.start_cluster(ports)
    check_outage = outage(site, lambda: site.stop_node(1),
                          lambda: site.start_cluster(ports))

    def check(name):
        if name != "watch":
            check_outage(name)
            return
        wait_until(lambda: site.hears_put("after"), "watch prints a change or exits")
        assert site.runs(name), site.read("watch.err")

    return check


def restore(site):
    """With TLS and a login by secret, which the restored cluster accepts as well."""
    ports = [site.take_port()]
    site.kvctl(f"cert create prod 127.0.0.1:{ports[0]}:{ports[0] + 1} --context none")
    as_root = site.env = dict(site.env, KVCTL_CONTEXT="prod/root")
    site.start_cluster(ports, "--tls prod/node1")
    added = site.kvctl("user add ann all: admin")
    url, secret = re.search(r"kvds://[^']*", added)[0], re.search(r"kvd_\w+", added)[0]
    site.kvctl("backup backup.jsonl --fast")
    site.env = dict(os.environ, KVCTL_ENDPOINTS=url.replace("@", f":{secret}@", 1))
    site.start_commands(SHORT_LEASE_S)
    site.env = as_root
    for name in COMMANDS:  # Else some would be denied before the user is restored.
        site.processes[name].send_signal(signal.SIGSTOP)
    site.stop_node(1)
    (site.dir / "n1").rename(site.dir / "lost")
    site.start_cluster(ports, "--tls prod/node1")
    site.kvctl("restore backup.jsonl")
    for name in COMMANDS:
        site.processes[name].send_signal(signal.SIGCONT)

    def check(name):
        if name == "ping-follow":
            site.await_output(name, "another cluster")
        elif name in ("watch-command", "cache"):  # They let their command finish.
            site.check_continues(name)
        elif name in HOLDERS:
            site.await_exit(name, 143)
            site.check_servers_gone(name)
        else:
            site.await_exit(name, 3)
            remedy = "another directory" if name == "backup-follow" else "restart this command"
            assert remedy in site.read(f"{name}.err")
            site.check_servers_gone(name)

    return check


def replaced_nodes(site):
    site.start_cluster([site.take_port()])
    site.start_commands(RENEWED_LEASE_S)
    address = f"127.0.0.1:{site.take_port()}"
    added = site.kvctl(f"node add 2 --listen {address}")
    site.start_node(2, added.split("--data-dir DIR")[1])
    wait_until(lambda: f"{address}  up " in site.try_kvctl("status").stdout, "it joins")
    site.kvctl("node remove 1 --wait 10m")  # Its only endpoint is removed.
    site.await_exit("n1", 0)
    site.env["KVCTL_ENDPOINTS"] = address
    time.sleep(RENEWED_LEASE_S)  # A lease that is not renewed expires meanwhile.
    return site.check_continues


def load_balancer(site):
    ports = [site.take_port() for _ in range(3)]
    site.start_cluster(ports)
    # A change of leader would end the fill token of `cache`.
    wait_until(lambda: re.search(r"\n2 .* up +2 of 2", site.try_kvctl("status").stdout),
               "node 2 leads")
    port = site.take_port()
    balancer = Balancer(port, ports)
    site.env["KVCTL_ENDPOINTS"] = f"127.0.0.1:{port}"
    site.start_commands(RENEWED_LEASE_S)
    for _ in range(3):  # One lease in all.
        balancer.cut_connections()
        time.sleep(RENEWED_LEASE_S / 3)
    return site.check_continues


def signaled(site, number):
    site.start_cluster([site.take_port()])
    site.start_commands(LONG_LEASE_S)
    for name in ["standby", "cache-waiter"]:  # First, or they would start their commands.
        site.processes[name].send_signal(number)
        site.await_exit(name, -number)

    def check(name):
        site.processes[name].send_signal(number)
        if number == signal.SIGTERM and name in WORKERS:
            site.await_output(name, "a second signal stops the job now", ".err")
            site.check_continues(name)
            site.processes[name].send_signal(number)
        site.await_exit(name, -number)
        if number == signal.SIGTERM and name not in ("watch-command", "cache"):
            site.check_servers_gone(name)
        site.await_servers_gone(name)
        if number == signal.SIGTERM and name in HOLDERS:
            lock = COMMANDS[name].split()[1]
            assert site.is_missing(f"lock info {lock}"), "still held"
        elif name == "queue-work":
            assert site.kvctl("count --prefix {jobs}q/") == "1\n", "the job is gone"
        elif name == "follow-group":
            assert site.is_missing("get {feed}o/g"), "the offset has moved"
        elif name == "backup-follow":
            site.start_command(name)
            site.await_output(name, "resuming after", ".err")
            site.check_continues(name)

    return check


def sigterm(site):
    return signaled(site, signal.SIGTERM)


def sigkill(site):
    return signaled(site, signal.SIGKILL)


EVENTS = [pause, restart, restore, sigterm, sigkill]
if os.environ.get("KV_TEST_LONG") == "1":
    EVENTS += [replaced_nodes, load_balancer]


def run_event(event, site, lines):
    try:
        check = event(site)
        for name in COMMANDS:
            try:
                check(name)
                lines.append(f"ok {event.__name__}: {name}")
            except AssertionError as error:
                lines += [str(error), *site.read(f"{name}.err").splitlines()[-5:],
                          f"not ok {event.__name__}: {name}"]
    except AssertionError as error:
        for path in sorted(site.dir.glob("*.err")):
            lines += [f"{path.name}: {line}" for line in site.read(path).splitlines()[-3:]]
        lines += [str(error), f"not ok {event.__name__}"]
    finally:
        site.close()


def main(programs, work, port_base):
    ports = iter(range(int(port_base) + 10, int(port_base) + 75, 3))
    unused_port = int(port_base) + 77
    sites = [Site(Path(work) / event.__name__, programs, ports, unused_port)
             for event in EVENTS]
    reports = [[] for _ in EVENTS]
    threads = [threading.Thread(target=run_event, args=args, daemon=True)
               for args in zip(EVENTS, sites, reports)]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        for thread in threads:
            thread.start()
        for thread, lines in zip(threads, reports):
            thread.join()
            print("\n".join(lines), flush=True)
    finally:
        for site in sites:
            site.close()


if __name__ == "__main__":
    if sys.argv[1:] == ["count"]:
        print(len(EVENTS) * len(COMMANDS))
    else:
        main(*sys.argv[1:])
