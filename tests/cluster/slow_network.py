"""
A network with adjustable latency between network namespaces, for cluster tests and benchmarks.

Each host has an interface `wire`, which leads to the port `portN` of a bridge in the namespace of
the switch. Hosts are numbered from 1. Both ends are TAP devices, and one process copies the frames
between them, since not every kernel has netem. TCP therefore sees the delay as it would on a real
network: in its handshake, its acknowledgements and its windows. The copying adds some 0.1 ms to a
round trip, and more on a busy machine.
"""

import contextlib
import ctypes
import fcntl
import heapq
import itertools
import math
import mmap
import os
import select
import struct
import subprocess
import sys
import time

CLONE_NEWNET = 0x40000000
PR_SET_TIMERSLACK = 29
TUNSETIFF, TUNSETOFFLOAD = 0x400454ca, 0x400454d0
IFF_TAP, IFF_NO_PI, IFF_VNET_HDR = 0x0002, 0x1000, 0x4000
TUN_F_CSUM, TUN_F_TSO4 = 0x01, 0x02

# A frame follows a virtio header of 10 bytes, and the sender's MAC address ends with its number.
SENDER_OFFSET = 10 + 11
FRAME_BYTES_MAX = 1 << 17

_libc = ctypes.CDLL(None, use_errno=True)


def _check(result):
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


# ---- network namespaces, represented by file descriptors


def namespace_of(pid="thread-self"):
    return os.open("/proc/%s/ns/net" % pid, os.O_RDONLY)


@contextlib.contextmanager
def inside(namespace):
    """Temporarily moves this thread into a network namespace. Programs that it starts there inherit the namespace."""
    home = namespace_of()
    try:
        _check(_libc.setns(namespace, CLONE_NEWNET))
        yield
    finally:
        _check(_libc.setns(home, CLONE_NEWNET))
        os.close(home)


def new_namespace():
    home = namespace_of()
    with inside(home):
        _check(_libc.unshare(CLONE_NEWNET))
        _ip("link set lo up")
        made = namespace_of()
    os.close(home)
    return made


def _ip(*commands):
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


def _make_tap(name):
    fd = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(fd, TUNSETIFF,
                struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI | IFF_VNET_HDR))
    # With these offloads a bulk transfer needs few frames, as it does on a veth.
    fcntl.ioctl(fd, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
    _ip("link set %s addrgenmode none txqueuelen 10000" % name)
    return fd


# ---- the network


def address(number):
    return "10.77.%d.%d" % divmod(number, 256)


def make_bridge(switch):
    with inside(switch):
        _ip("link add bridge type bridge forward_delay 0", "link set bridge up")


class SlowNetwork:
    """Connects the hosts to the bridge of the switch. There is no delay at first."""

    def __init__(self, switch, hosts):
        self.hosts = dict(enumerate(hosts, 1))
        taps = []
        for number, host in self.hosts.items():
            with inside(host):
                taps.append(_make_tap("wire"))
                _ip("link set wire address 02:00:00:00:00:%02x up" % number,
                    "address add %s/24 dev wire" % address(number))
            with inside(switch):
                taps.append(_make_tap("port%d" % number))
                _ip("link set port%d master bridge up" % number)
        shared = os.memfd_create("delays")
        os.ftruncate(shared, 8 * 256 * 256)
        self._delays = _map_delays(shared)
        # The forwarding process exits when its standard input is closed, so it does not outlive this one.
        self.process = subprocess.Popen(
            [sys.executable, "-B", __file__, *map(str, (shared, *taps))], stdin=subprocess.PIPE,
            pass_fds=(shared, *taps), start_new_session=True)
        for fd in (shared, *taps):
            os.close(fd)

    def set_round_trip(self, ms, *numbers):
        """Sets the round-trip time between these hosts, by default all, and every other. math.inf drops all frames."""
        for a in numbers or self.hosts:
            for b in self.hosts:
                self._delays[a, b] = self._delays[b, a] = ms / 2000

    def wire_bytes(self, number):
        """Returns how many bytes the host has sent and received, including TCP, IP and Ethernet headers."""
        with inside(self.hosts[number]), open("/proc/thread-self/net/dev") as file:
            fields = file.read().split("wire:")[1].split()
        return int(fields[0]) + int(fields[8])

    def stop(self):
        self.process.kill()
        self.process.communicate()


# ---- the process that copies frames


def _map_delays(fd):
    """Maps the shared table of one-way delays in seconds, which is indexed by sender and receiver."""
    return memoryview(mmap.mmap(fd, 0)).cast("d", (256, 256))


def _forward(delays, wires, ports):
    """Copies frames. They enter the switch immediately, and are delayed between the switch and the receiver."""
    port_of = dict(zip(wires, ports))
    receiver_at = {port: number for number, port in enumerate(ports, 1)}
    poller = select.epoll()
    for fd in (sys.stdin.fileno(), *wires, *ports):
        poller.register(fd, select.EPOLLIN)
    waiting, last_due, order = [], {}, itertools.count()
    while True:
        # select(2) does the waiting, because epoll_wait(2) rounds up to milliseconds.
        select.select([poller], [], [],
                      max(0, waiting[0][0] - time.monotonic()) if waiting else None)
        for fd, _ in poller.poll(0):
            if fd == sys.stdin.fileno():
                return
            for frame in _frames(fd):
                if fd in port_of:
                    _send(port_of[fd], frame)
                    continue
                pair = frame[SENDER_OFFSET], receiver_at[fd]
                due = time.monotonic() + delays[pair]
                if due < math.inf:
                    # Keep the frames in order, even if the delay has just been reduced.
                    last_due[pair] = max(due, last_due.get(pair, 0))
                    heapq.heappush(waiting, (last_due[pair], next(order), pair[1], frame))
        while waiting and waiting[0][0] <= time.monotonic():
            _, _, receiver, frame = heapq.heappop(waiting)
            _send(wires[receiver - 1], frame)


def _frames(fd):
    with contextlib.suppress(BlockingIOError):
        while True:
            yield os.read(fd, FRAME_BYTES_MAX)


def _send(fd, frame):
    """Writes a frame, or drops it if the interface is down."""
    with contextlib.suppress(OSError):
        os.write(fd, frame)


def _main(shared, *taps):
    # Raise the priority, because any wait for a CPU adds to the requested delay.
    with contextlib.suppress(PermissionError):
        os.nice(-10)
    _libc.prctl(PR_SET_TIMERSLACK, 1)
    _forward(_map_delays(shared), taps[0::2], taps[1::2])


if __name__ == "__main__":
    _main(*map(int, sys.argv[1:]))
