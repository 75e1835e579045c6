"""Runs a program that cannot open netlink sockets: `python without_netlink.py PROGRAM ARGUMENT...`.

On Linux, Chromium follows the machine's addresses through netlink. When one comes or goes, as when another test starts
a container, it fails each request that waits for a connection with ERR_NETWORK_CHANGED, even one to 127.0.0.1. No flag
turns that off. Without netlink it assumes a network that never changes.

The means is a seccomp filter, which needs no privileges and is inherited.
"""

import ctypes
import errno
import os
import platform
import socket
import struct
import sys

SOCKET_SYSCALLS = {"x86_64": 41, "aarch64": 198}
"""The number of socket(2). Both machines are little-endian."""

# From linux/prctl.h, linux/seccomp.h and linux/bpf_common.h.
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS, SECCOMP_MODE_FILTER = 22, 38, 2
RET_ERRNO, RET_ALLOW = 0x0005_0000, 0x7FFF_0000
SYSCALL_OFFSET, FIRST_ARGUMENT_OFFSET = 0, 16
LOAD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06


def main() -> None:
    if sys.platform == "linux" and platform.machine() in SOCKET_SYSCALLS:
        deny_netlink(SOCKET_SYSCALLS[platform.machine()])
    os.execvp(sys.argv[1], sys.argv[1:])


def deny_netlink(socket_syscall: int) -> None:
    # Operation, instructions to skip if equal, and if not, operand.
    instructions = [
        (LOAD, 0, 0, SYSCALL_OFFSET),
        (JUMP_IF_EQUAL, 0, 3, socket_syscall),
        (LOAD, 0, 0, FIRST_ARGUMENT_OFFSET),
        (JUMP_IF_EQUAL, 0, 1, socket.AF_NETLINK),
        (RETURN, 0, 0, RET_ERRNO | errno.EAFNOSUPPORT),
        (RETURN, 0, 0, RET_ALLOW),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *each) for each in instructions))
    program = ctypes.create_string_buffer(struct.pack("HP", len(instructions), ctypes.addressof(code)))
    _prctl(PR_SET_NO_NEW_PRIVS, 1, 0)
    _prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, ctypes.addressof(program))


def _prctl(option: int, first: int, second: int) -> None:
    if ctypes.CDLL(None, use_errno=True).prctl(option, *map(ctypes.c_ulong, (first, second, 0, 0))) != 0:
        raise OSError(ctypes.get_errno(), f"prctl {option}: {os.strerror(ctypes.get_errno())}")


if __name__ == "__main__":
    main()
