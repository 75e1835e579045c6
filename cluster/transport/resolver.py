"""Resolves the host name of a peer in the background.

A look-up cannot be cancelled, and takes many seconds if a name server is silent. In a pool of threads it would hold up
the look-ups of other names, and the end of the process. So each has a daemon thread, and a name has one at a time.
"""

import asyncio
import contextlib
import ipaddress
import socket
import threading
from collections.abc import Callable

ADDRESSES_MAX = 8
"""Addresses of one name that are tried. Each takes a file descriptor while it is."""
_NO_SUCH_NAME_ERRNOS = (socket.EAI_NONAME, socket.EAI_NODATA)


def is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def resolve(host: str) -> list[str]:
    """The IP addresses of a name. It blocks. Raises OSError or UnicodeError."""
    infos = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return list(dict.fromkeys([str(address[0]) for *_, address in infos]))


class Resolver:
    """The DNS state of one host.

    Args:
        on_answer: is called in the event loop when a look-up has ended.

    Attributes:
        addresses: as of the last look-up that has ended.
        error: why the last look-up failed; "" if it did not.
        is_absent: DNS has answered that the name has no address. A name server that fails says nothing of that.
        is_busy: a look-up is running.
    """

    def __init__(self, host: str, on_answer: Callable[[], None], addresses_max: int = ADDRESSES_MAX) -> None:
        self._addresses_max = addresses_max
        self._host = host
        self._on_answer = on_answer
        self._is_dns_name = not is_ip_address(host)
        self.addresses = [] if self._is_dns_name else [host]
        self.error = ""
        self.is_absent = False
        self.is_busy = False

    def refresh(self) -> None:
        """Begin a look-up, unless one is running: a container or a pod may come back with another address."""
        if self._is_dns_name and not self.is_busy:
            loop = asyncio.get_running_loop()
            threading.Thread(
                target=self._resolve_in_thread, args=(loop,), name="resolver", daemon=True
            ).start()
            self.is_busy = True

    def _resolve_in_thread(self, loop: asyncio.AbstractEventLoop) -> None:
        try:
            addresses, error = resolve(self._host), None
        except (OSError, UnicodeError) as failure:
            addresses, error = [], failure
        with contextlib.suppress(RuntimeError):  # the loop has been closed meanwhile
            loop.call_soon_threadsafe(self._set_result, addresses, error)

    def _set_result(self, addresses: list[str], error: Exception | None) -> None:
        self.addresses = addresses[: self._addresses_max]
        self.error, self.is_busy = str(error or ""), False
        self.is_absent = isinstance(error, socket.gaierror) and error.errno in _NO_SUCH_NAME_ERRNOS
        self._on_answer()
