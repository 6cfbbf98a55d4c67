"""A fake node that has a join token or a learner's key, and sends messages that no real daemon would. It uses
openssl(1) for TLS, and encodes the messages of fs/wire/lockfs.proto by hand."""

import base64
import hashlib
import hmac
import os
import re
import select
import struct
import subprocess
import time

from cluster_test import t

JOINING = 2**64 - 1
REFUSED_REMOVED = 8
PING_MARK = b"\0\0P"

with open(os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../fs/wire/format.h")) as _file:
    FORMAT = int(re.search(r"FORMAT = (\d+)", _file.read())[1])

# ---- protocol buffers, as lists of (number, value)


class Fixed(bytes):
    """A fixed32 or fixed64."""


def _varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)


def encode(*fields):
    def one(number, value):
        if isinstance(value, int):
            return _varint(number << 3) + _varint(value)
        if isinstance(value, Fixed):
            return _varint(number << 3 | {8: 1, 4: 5}[len(value)]) + value
        return _varint(number << 3 | 2) + _varint(len(value)) + value
    return b"".join(one(*field) for field in fields)


def decode(data):
    def varint():
        nonlocal data
        length = 1 + next(i for i, byte in enumerate(data) if byte < 128)
        number = sum((byte & 127) << 7 * i for i, byte in enumerate(data[:length]))
        data = data[length:]
        return number

    fields = []
    while data:
        number, kind = divmod(varint(), 8)
        if kind == 0:
            fields.append((number, varint()))
            continue
        length = varint() if kind == 2 else {1: 8, 5: 4}[kind]
        fields.append((number, data[:length] if kind == 2 else Fixed(data[:length])))
        data = data[length:]
    return fields


def keys_in(cluster):
    """The keys of an encoded Cluster, as (number, bytes)."""
    keys = [dict(decode(value)) for number, value in decode(cluster) if number == 15]
    return [(key[1], key[2]) for key in keys]


def stored_cluster(node):
    with open(os.path.join(node.data, "cluster"), "rb") as file:
        return file.read()[20:]


# ---- connections


def frame(payload):
    length = struct.pack("<I", len(payload))
    crc = 0xffffffff
    for byte in length + payload:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82f63b78 * (crc & 1)
    return length + struct.pack("<I", crc ^ 0xffffffff) + payload


def ping(*fields):
    return frame(PING_MARK + encode(*fields))


class Connection:
    """A TLS connection to a member. `received` holds all data read so far, decrypted."""

    count = 0

    def __init__(self, address, identity, psk):
        Connection.count += 1  # vary the source address, since members limit the connection rate of each
        source = "127.0.%d.%d:0" % (1 + Connection.count // 250, 1 + Connection.count % 250)
        self.process = subprocess.Popen(
            ["openssl", "s_client", "-quiet", "-tls1_3", "-bind", source, "-connect", address,
             "-psk_identity", identity, "-psk", psk.hex(), "-ciphersuites", "TLS_CHACHA20_POLY1305_SHA256"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, bufsize=0)
        self.received = b""
        self.is_open = True
        self.welcome = self.refusal = None

    def send(self, data):
        """Returns False if the connection has ended."""
        return t.outcome(self.process.stdin.write, data) == len(data)

    def read(self, timeout_s):
        if self.is_open and select.select([self.process.stdout], [], [], timeout_s)[0]:
            got = self.process.stdout.read(1 << 20)
            self.received += got
            self.is_open = bool(got)
        return self.is_open

    def greet(self, sender, to, *fields):
        """Sends a hello message, and sets `welcome` or `refusal` from the reply. Sets neither if the peer hangs up."""
        self.send(frame(encode((1, Fixed(b"lckP")), (2, FORMAT), (3, sender), (4, to), *fields)))
        end = time.monotonic() + 60
        while len(self.received) < 8 + int.from_bytes(self.received[:4], "little"):
            if not self.read(1):
                return self
            if time.monotonic() > end:
                raise RuntimeError("a hello is not answered")
        answer = dict(decode(self.received[8:8 + int.from_bytes(self.received[:4], "little")]))
        if 1 in answer:
            self.refusal = dict(decode(answer[1]))[1]
        else:
            self.welcome = dict(decode(answer[2]))[4]
        return self

    def close(self):
        self.process.kill()
        self.process.wait()
        self.process.stdin.close()
        self.process.stdout.close()
        return self


def derive(key, text):
    return hmac.digest(key, text.encode(), hashlib.sha256)


class Impostor:
    """Joins the cluster through the member with this address and ID. `fields` are added to its first hello message."""

    def __init__(self, join_token, address, member, *fields):
        self.address, self.member = address, member
        code = base64.b64decode(join_token[-64:])
        psk = bytes(a ^ b for a, b in zip(code[16:], code[:8] + bytes(24)))
        identity = "lockfs-1 join %d" % int.from_bytes(code[8:16], "little")
        secret = os.urandom(32)

        def ask():
            return Connection(address, identity, psk).greet(JOINING, JOINING, (85, secret), *fields).close().welcome
        self.welcome = t.wait_until(ask, 60)
        self.cluster = dict(decode(self.welcome))
        self.id = self.cluster[1]
        self.identity = Fixed(hashlib.sha256(secret).digest()[:8])
        self.key_number, self.key = keys_in(self.welcome)[0]

    def connect(self, *about_itself, prove=None, say=None, as_learner=True):
        """Connects to the member. The TLS handshake claims the ID `prove`, and the hello message claims `say`, a pair
        of ID and identity. Both default to the true values. `about_itself` are extra fields of its ClusterMember."""
        prove = prove or self.id
        sender, identity = say or (self.id, self.identity)
        name = "lockfs-1 key %d from %d to %d" % (self.key_number, prove, self.member)
        name += " learner %d" % prove if as_learner else ""
        said = encode((1, sender), *((number, self.cluster[number]) for number in (3, 4, 5, 12)),
                      (7, encode((1, sender), (2, identity), (3, b"127.0.0.1:9"), *about_itself)))
        return Connection(self.address, name, derive(self.key, name)).greet(sender, self.member, (7, said))
