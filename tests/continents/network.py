"""Hosts on three continents: network namespaces without a name, joined only by relay.c."""
import contextlib
import ctypes
import fcntl
import os
import struct
import subprocess
from collections.abc import Iterator, Sequence

NODES = {"nyc": "us", "iad": "us", "sin": "ap", "fra": "eu", "ams": "eu", "par": "eu"}
HOSTS = {**NODES, "client": "eu"}
EUROPE = [host for host in HOSTS if HOSTS[host] == "eu"]
ABROAD = [host for host in HOSTS if HOSTS[host] != "eu"]
ROUND_TRIPS_MS = {"eu us": 100, "ap us": 150, "ap eu": 200}
NEAR_MS = 2
CLONE_NEWNET, TUNSETIFF, IFF_TUN_NO_PI = 0x40000000, 0x400454CA, 0x1001
libc = ctypes.CDLL(None, use_errno=True)


def number(host: str) -> int:
    return list(HOSTS).index(host) + 1


def ip(host: str) -> str:
    return f"10.77.0.{number(host)}"


def check(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), "network namespaces need root")


class Network:
    """Once it is made, this thread, and what it starts, is on the host `client`."""

    def __init__(self, relay: str, mtu: int) -> None:
        self.spaces: dict[str, int] = {}
        tuns = []
        for host in HOSTS:
            check(libc.unshare(CLONE_NEWNET))
            self.spaces[host] = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
            tuns.append(os.open("/dev/net/tun", os.O_RDWR))
            fcntl.ioctl(tuns[-1], TUNSETIFF, struct.pack("16sH22x", b"wan", IFF_TUN_NO_PI))
            subprocess.run(["ip", "-batch", "-"], check=True, text=True,
                           input=f"link set lo up\naddress add {ip(host)}/24 dev wan\n"
                                 f"link set wan mtu {mtu} txqueuelen 20000 up\n")
        self.relay = subprocess.Popen([relay, *map(str, tuns)], pass_fds=tuns,
                                      stdin=subprocess.PIPE, text=True)
        check(libc.setns(self.spaces["client"], CLONE_NEWNET))

    def close(self) -> None:
        self.relay.kill()
        self.relay.wait()

    @contextlib.contextmanager
    def on(self, host: str) -> Iterator[None]:
        """Sockets, clients and processes that are made in this block belong to `host`."""
        before = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        check(libc.setns(self.spaces[host], CLONE_NEWNET))
        try:
            yield
        finally:
            check(libc.setns(before, CLONE_NEWNET))
            os.close(before)

    def link(self, a: str, b: str, round_trip_ms: int, jitter_ms: int = 0, loss: float = 0,
             bytes_per_s: int = 0) -> None:
        """Sets the direction from `a` to `b`."""
        print(number(a), number(b), round_trip_ms * 500, jitter_ms * 1000, round(loss * 1e6),
              bytes_per_s, file=self.relay.stdin, flush=True)

    def set_links(self, round_trip_ms: int = 0, jitter_ms: int = 0, loss: float = 0,
                  bytes_per_s: int = 0) -> None:
        """Sets all links anew, which ends cuts. The arguments are for those between continents."""
        for a, here in HOSTS.items():
            for b, there in HOSTS.items():
                if here == there:
                    self.link(a, b, NEAR_MS)
                else:
                    usual = ROUND_TRIPS_MS[" ".join(sorted((here, there)))]
                    self.link(a, b, round_trip_ms or usual, jitter_ms, loss, bytes_per_s)

    def cut(self, these: Sequence[str], those: Sequence[str], one_way: bool = False) -> None:
        for a in these:
            for b in those:
                self.link(a, b, 0, loss=1)
                if not one_way:
                    self.link(b, a, 0, loss=1)
