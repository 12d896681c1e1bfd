"""Finds out whether a process has opened a TCP connection on the loopback address.

It asks the kernel for that one socket, as sock_diag(7) describes. Reading /proc/net/tcp takes a
hundred times as long, which stalls a site's devices when many pages arrive.
"""

import contextlib
import os
import socket
import struct

NETLINK_SOCK_DIAG = 4
SOCK_DIAG_BY_FAMILY = 20
NLM_F_REQUEST = 1
LOOPBACK = socket.inet_aton("127.0.0.1")
NO_COOKIE = b"\xff" * 8
RESPONSE_BYTES_MAX = 4096

# The length, type and flags of `nlmsghdr`.
HEADER = struct.Struct("=IHH8x")
# The family and protocol of `inet_diag_req_v2`.
PROTOCOL = struct.Struct("=BB6x")
# The ports, addresses and cookie of `inet_diag_sockid`.
SOCKET_ID = struct.Struct("!HH16s16s4x8s")
# The inode of `inet_diag_msg`.
INODE = struct.Struct("=68xI")


def has_connection(pid: int, source_port: int, destination_port: int) -> bool:
    inode = _find_inode(source_port, destination_port)
    if inode is None:
        return False

    # The process may end, or close a descriptor, at any time.
    folder = f"/proc/{pid}/fd"
    with contextlib.suppress(FileNotFoundError):
        for descriptor in os.listdir(folder):
            with contextlib.suppress(FileNotFoundError):
                if os.readlink(f"{folder}/{descriptor}") == f"socket:[{inode}]":
                    return True
    return False


def _find_inode(source_port: int, destination_port: int) -> int | None:
    request = PROTOCOL.pack(socket.AF_INET, socket.IPPROTO_TCP)
    request += SOCKET_ID.pack(source_port, destination_port, LOOPBACK, LOOPBACK, NO_COOKIE)
    header = HEADER.pack(HEADER.size + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST)

    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(header + request)
        response = kernel.recv(RESPONSE_BYTES_MAX)

    # The response is an error if the sender has closed the connection.
    _, kind, _ = HEADER.unpack_from(response)
    if kind != SOCK_DIAG_BY_FAMILY:
        return None

    (inode,) = INODE.unpack_from(response, HEADER.size)
    return int(inode)
