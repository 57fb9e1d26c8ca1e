"""tests/bench/overload_limits.py - the bottlenecks of overload.py. Each node has its own links, disk and CPU quota."""

import itertools
import os
import pathlib
import signal
import subprocess
import time
from collections.abc import Callable

import links_network as network
from fleet_cluster import Unmeasured
from links_stores import DATA, Store

LINK_MBIT = int(os.environ.get("LINK_MBIT", 2))
DISK_MB = int(os.environ.get("DISK_MB", 2))
DISK_GIB, DISK_LATENCY_US, DISK_IOPS = 4, 1000, 3000
CPU_PERCENT = float(os.environ.get("CPU_PERCENT", 4))
CPU_PERIOD_US = 25000  # Shorter than a heartbeat. The kernel's least quota is 1 ms.


def prepare(bottleneck: str, store: Store) -> Callable[[], None]:
    """Must precede the start of the nodes. Returns the function that applies the limit to the running nodes."""
    if bottleneck == "link":
        return lambda: network.limit(list(itertools.permutations(store.nodes, 2)), LINK_MBIT)
    if bottleneck == "uplink":
        return lambda: network.uplinks_limit(store.nodes, 2 * LINK_MBIT)
    if bottleneck == "cpu":
        return lambda: cpu_limit(store)
    volumes = [volume_mount(f"{DATA}/node{node}") for node in store.nodes]
    return lambda: volumes_limit(volumes)


def volume_mount(directory: str) -> "subprocess.Popen[bytes]":
    """The kernel releases the loop device when the mount namespace ends."""
    image = pathlib.Path(f"{directory}.image")
    image.touch()
    os.mkdir(directory)
    volume = subprocess.Popen([f"{os.environ['BIN']}/kvvolume", image,
                               *map(str, [DISK_GIB, DISK_LATENCY_US, DISK_IOPS, DISK_MB])])
    while image.stat().st_size == 0:
        if volume.poll() is not None:
            raise Unmeasured('cannot set up a volume; use ROWS="link uplink cpu"')
        time.sleep(0.05)
    subprocess.run(["mkfs.ext4", "-q", "-b", "4096", "-N", "4096", "-J", "size=16",
                    "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=1", image], check=True)
    subprocess.run(["mount", "-o", "loop", image, directory], check=True)
    os.rmdir(f"{directory}/lost+found")
    return volume


def volumes_limit(volumes: list["subprocess.Popen[bytes]"]) -> None:
    for volume in volumes:
        volume.send_signal(signal.SIGUSR1)


def cpu_limit(store: Store) -> None:
    """overload.sh removes the cgroups."""
    quota_us = round(CPU_PERIOD_US * CPU_PERCENT / 100)
    for node, process in store.processes.items():
        cgroup = pathlib.Path(f"{os.environ['CGROUPS']}-{node}")
        cgroup.mkdir(exist_ok=True)
        if (cgroup / "cpu.max").exists():
            (cgroup / "cpu.max").write_text(f"{quota_us} {CPU_PERIOD_US}")
        else:
            (cgroup / "cpu.cfs_period_us").write_text(str(CPU_PERIOD_US))
            (cgroup / "cpu.cfs_quota_us").write_text(str(quota_us))
        (cgroup / "cgroup.procs").write_text(str(process.pid))
