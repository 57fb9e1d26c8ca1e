"""tests/bench/links_network.py - hosts in network namespaces, and the router between them.

The calling process must have its own network and mount namespaces. It is the router and the host of the clients.
Faults apply only to the packets that it forwards, so clients always reach every node.
"""

import collections
import fcntl
import os
import select
import struct
import subprocess
import sys
import time
from collections.abc import Sequence

Path = tuple[int, int]  # One direction of a link: the sending and the receiving node.

PACKET_BYTES = 1514
QUEUE_MS = 50  # Of a narrow link.
UPLINK_QUEUE_MS = 200
QUEUE_PACKETS_MIN = 8
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000


def address(node: int) -> str:
    return f"10.0.{node}.2"


def on_host(node: int) -> list[str]:
    """The prefix of a command that runs on this node's host."""
    return ["nsenter", f"--net=/run/netns/host{node}"]


def feed(command: str, lines: Sequence[str]) -> None:
    subprocess.run(command.split(), input="\n".join(lines) + "\n", text=True, check=True)


def create(nodes: Sequence[int], has_offload: bool) -> None:
    """With segmentation offload, the hosts are faster, but the router sees up to 64 KiB as one packet."""
    subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
    for setting, value in ("ip_forward", 1), ("conf/all/rp_filter", 0), ("conf/default/rp_filter", 0):
        with open(f"/proc/sys/net/ipv4/{setting}", "w") as file:
            print(value, file=file)
    segments = "" if has_offload else "gso_max_segs 1"
    for node in nodes:
        feed("ip -batch -", [f"netns add host{node}",
                             f"link add port{node} up type veth peer name eth0 netns host{node}",
                             f"address add 10.0.{node}.1/24 dev port{node}"])
        feed(f"ip -netns host{node} -batch -", ["link set lo up", f"link set eth0 {segments} up",
                                                f"address add {address(node)}/24 dev eth0",
                                                f"route add 10.0.0.0/16 via 10.0.{node}.1 congctl cubic"])


def drop(paths: Sequence[Path], condition: str = "") -> None:
    """From now on, drops only the packets of these paths that meet the nftables condition."""
    rules = [f"ip saddr {address(source)} ip daddr {address(target)} {condition} drop" for source, target in paths]
    feed("nft -f -", ["flush ruleset", "table ip faults {", "chain forwarded {", "type filter hook forward priority 0;",
                      *rules, "}", "}"])


def limit(paths: Sequence[Path], mbit_per_s: int) -> None:
    queue_bytes = max(mbit_per_s * 125 * QUEUE_MS, QUEUE_PACKETS_MIN * PACKET_BYTES)
    lines = [f"qdisc add dev port{target} root handle 1: htb" for target in {target for _, target in paths}]
    for source, target in paths:
        port = f"dev port{target}"
        lines += [f"class add {port} parent 1: classid 1:{source} htb rate {mbit_per_s}mbit quantum {PACKET_BYTES}",
                  f"qdisc add {port} parent 1:{source} bfifo limit {queue_bytes}",
                  f"filter add {port} parent 1: protocol ip u32 match ip src {address(source)} flowid 1:{source}"]
    feed("tc -batch -", lines)


def uplinks_limit(nodes: Sequence[int], mbit_per_s: int) -> None:
    """Gives each host one deep queue for all that it sends to the other hosts."""
    for node in nodes:
        feed(f"tc -netns host{node} -batch -", [
            "qdisc add dev eth0 root handle 1: htb",
            f"class add dev eth0 parent 1: classid 1:1 htb rate {mbit_per_s}mbit quantum {PACKET_BYTES}",
            f"qdisc add dev eth0 parent 1:1 bfifo limit {mbit_per_s * 125 * UPLINK_QUEUE_MS}",
            *(f"filter add dev eth0 parent 1: protocol ip u32 match ip dst {address(other)} flowid 1:1"
              for other in nodes)])


def delay(paths: Sequence[Path], delay_ms: float) -> None:
    """Routes the paths through a process behind a tun device, because not every kernel has netem."""
    tun = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH22x", b"detour", IFF_TUN | IFF_NO_PI))
    carrier = subprocess.Popen([sys.executable, "-B", __file__, str(tun), str(delay_ms)], pass_fds=[tun],
                               stdout=subprocess.PIPE)
    os.close(tun)
    assert carrier.stdout
    carrier.stdout.readline()
    feed("ip -batch -", ["link set detour txqueuelen 10000 up", "route add default dev detour table 100",
                         *(f"rule add iif port{source} to {address(target)} lookup 100" for source, target in paths)])


def sent_bytes() -> int:
    """What all hosts have sent, with the headers from Ethernet on."""
    with open("/proc/net/dev") as lines:
        return sum(int(line.split(":")[1].split()[0]) for line in lines if line.lstrip().startswith("port"))


def carry(tun: int, delay_s: float) -> None:
    """Returns each packet to the router after the delay."""
    held: collections.deque[tuple[float, bytes]] = collections.deque()
    print("ready", flush=True)
    while True:
        wait_s = max(held[0][0] - time.monotonic(), 0) if held else None
        if select.select([tun], [], [], wait_s)[0]:
            held.append((time.monotonic() + delay_s, os.read(tun, PACKET_BYTES)))
        while held and held[0][0] <= time.monotonic():
            os.write(tun, held.popleft()[1])


if __name__ == "__main__":
    carry(int(sys.argv[1]), float(sys.argv[2]) / 1000)
