"""Finds the IP address at which a peer answers, for a connection and for discovery.

The name in `peers` may have several addresses, of which some are silent. It may also be unknown for half a minute, or
lead to an old address, as in Kubernetes after a pod has restarted. So all addresses are probed at once, and there
are fallbacks beside those of the name (ADR 48):

- the address at which the peer answered last,
- the address from which it has called this node,
- the address from which it has called another node, which that node sends as an address hint.

A wrong fallback does no harm, because whoever answers must prove that it is the peer (authentication.py). But an
address from which the peer has only called cannot show that it is dead or wrongly configured: several nodes may call
from one.
"""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial

import grpc

from cluster.transport.handshake import NotThePeerError
from cluster.transport.probe import ProbeResult, probe_port
from cluster.transport.resolver import Resolver

_logger = logging.getLogger(__name__)

FALLBACK_DELAY_MS = 250
"""The fallbacks are tried after this time, or as soon as the addresses of the name have failed."""

CONNECTION_ERRORS = (grpc.aio.AioRpcError, asyncio.InvalidStateError, TimeoutError, ConnectionError)
"""What a call raises if its connection fails."""


class UnreachableError(Exception):
    """The peer answers at no address."""


@dataclass(slots=True)
class _Attempt:
    """One call of `Dialer.dial`.

    Args:
        fallback_due_s, end_s: when the fallbacks are probed at the latest, and when it is given up; times of the loop.
        failures: open addresses at which the peer did not answer; with an error if somebody else did.
    """

    fallback_due_s: float
    end_s: float
    probes: dict[str, asyncio.Task[ProbeResult]] = field(default_factory=dict)
    failures: dict[str, NotThePeerError | None] = field(default_factory=dict)

    def probe_result(self, address: str) -> ProbeResult:
        """SILENT while the probe is pending."""
        probe = self.probes.get(address)
        return probe.result() if probe is not None and probe.done() else ProbeResult.SILENT


class Dialer:
    """All addresses that the peer `node` may have.

    Args:
        host, port: as `peers` or the roster has them.
        on_refused: is called when the peer's address refuses connections, which means that its process has ended.
    """

    def __init__(
        self, node: int, host: str, port: int, on_refused: Callable[[], None] = lambda: None
    ) -> None:
        self.host, self.port = host, port
        self._node = node
        self._on_refused = on_refused
        self._probe_event = asyncio.Event()  # a look-up or a probe has ended, or there is more to probe
        self._resolver = Resolver(host, self._on_resolved)
        self._last_good_address = ""  # where the peer answered last
        self._caller_address = ""  # from where it has called this node
        self._hinted_address = ""  # from where it has called another node
        self._wrong_addresses: set[str] = set()  # those of the three above at which somebody else answers
        self._attempt: _Attempt | None = None
        self._logged_error = ""

    def move(self, host: str, port: int) -> None:
        """The peer has another address from now on."""
        self.host, self.port = host, port
        self._resolver = Resolver(host, self._on_resolved)
        self._wrong_addresses.clear()
        if self._attempt is not None:
            self._attempt.failures.clear()
            self._resolver.refresh()

    def note_caller_address(self, address: str) -> bool:
        """The peer has called this node from an IP address. Returns whether the address is new."""
        is_new, self._caller_address = address != self._caller_address, address
        # It may have been fixed since.
        self._wrong_addresses = set() if is_new else self._wrong_addresses - {address}
        return is_new

    def note_address_hint(self, address: str) -> bool:
        """The peer has called another node from an IP address. Returns whether the address is new."""
        is_new, self._hinted_address = address != self._hinted_address, address
        if is_new:
            self._wrong_addresses.clear()
        return is_new

    def probe_again(self) -> None:
        """Make a running `dial` repeat the probes that have not found an open port."""
        if (attempt := self._attempt) is not None:
            for address in [
                each for each in attempt.probes if attempt.probe_result(each) is not ProbeResult.OPEN
            ]:
                attempt.probes.pop(address).cancel()
            self._probe_event.set()

    async def probe_last_address(self) -> ProbeResult:
        """Probe the address at which the peer answered last. If that refuses, the process that answered has ended."""
        return await probe_port(self._last_good_address, self.port)

    async def dial[T](self, connect: Callable[[str], Awaitable[T]], timeout_ms: int) -> T:
        """Call `connect` with one open address after the other, and return its first result. One call at a time.

        Args:
            connect: does the handshake at an IP address, with a timeout of its own.
            timeout_ms: how long to wait for the look-up and the probes.

        Raises:
            RefusedError: the peer rejects this node, or somebody else answers at the address of its name.
            UnreachableError
        """
        loop = asyncio.get_running_loop()
        self._resolver.refresh()
        attempt = self._attempt = _Attempt(
            loop.time() + FALLBACK_DELAY_MS / 1000, loop.time() + timeout_ms / 1000
        )
        try:
            while address := await self._next_open_address(attempt):
                began_s = loop.time()
                try:
                    result = await connect(address)
                except NotThePeerError as error:
                    attempt.failures[address] = error
                    if address in self._fallbacks():
                        self._wrong_addresses.add(address)
                except CONNECTION_ERRORS as error:
                    attempt.failures[address] = None
                    _logger.debug("node %d at %s: %r", self._node, address, error)
                else:
                    self._last_good_address = address
                    self._wrong_addresses.discard(address)
                    return result
                # Otherwise one silent address would use up the time of all others.
                attempt.end_s += loop.time() - began_s
            raise self._attempt_error(attempt)
        finally:
            self._attempt = None
            for task in attempt.probes.values():
                task.cancel()
            attempt.failures.clear()  # the traceback of an error refers to this frame

    async def _next_open_address(self, attempt: _Attempt) -> str:
        """Probe each address as it becomes known, until one is open that has not failed. "": there is none."""
        loop = asyncio.get_running_loop()
        while True:
            self._probe_event.clear()
            if address := self._first_open_address(attempt, self._resolver.addresses):
                return address
            has_head_start = loop.time() < attempt.fallback_due_s and self._is_waiting(attempt)
            if not has_head_start and (address := self._first_open_address(attempt, self._fallbacks())):
                return address
            if loop.time() >= attempt.end_s or not self._is_waiting(attempt):
                return ""
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(attempt.fallback_due_s if has_head_start else attempt.end_s):
                    await self._probe_event.wait()

    def _first_open_address(self, attempt: _Attempt, addresses: list[str]) -> str:
        for address in addresses:
            if address not in attempt.probes:
                probe = attempt.probes[address] = asyncio.create_task(probe_port(address, self.port))
                probe.add_done_callback(partial(self._on_probed, address))
        untried = [each for each in addresses if each not in attempt.failures]
        return next((each for each in untried if attempt.probe_result(each) is ProbeResult.OPEN), "")

    def _is_waiting(self, attempt: _Attempt) -> bool:
        return self._resolver.is_busy or not all(task.done() for task in attempt.probes.values())

    def _attempt_error(self, attempt: _Attempt) -> Exception:
        """The error of a failed attempt.

        If the peer has never answered, one address that refuses does not show that it is dead. It may listen only on
        another one, which is cut off.
        """
        resolved = self._resolver.addresses
        for address in resolved:
            if (failure := attempt.failures.get(address)) is not None:
                return failure
        is_unknown = not self._last_good_address or self._last_good_address in self._wrong_addresses
        results = {attempt.probe_result(each) for each in resolved} - {ProbeResult.UNUSABLE}
        if is_unknown and results == {ProbeResult.REFUSED}:
            self._on_refused()
        return UnreachableError()

    def _fallbacks(self) -> list[str]:
        known = dict.fromkeys([self._caller_address, self._hinted_address, self._last_good_address])
        return [each for each in known if each not in ("", *self._wrong_addresses, *self._resolver.addresses)]

    def _on_probed(self, address: str, probe: asyncio.Task[ProbeResult]) -> None:
        self._probe_event.set()
        if (
            address == self._last_good_address
            and not probe.cancelled()
            and probe.result() is ProbeResult.REFUSED
        ):
            self._on_refused()

    def _on_resolved(self) -> None:
        error = self._resolver.error
        if error and error != self._logged_error:
            _logger.warning("cannot resolve the name %r of node %d: %s", self.host, self._node, error)
        self._logged_error = error
        self._probe_event.set()
