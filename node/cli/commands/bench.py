"""`warren bench`: a short load test of any node, or of several, by clients in this process."""

import argparse
import asyncio
import secrets
import time
from typing import Any, Final
from urllib.parse import urlsplit

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_json, count
from node.cli.http_client import RequestError
from node.cli.load_generator import SILENCE_S_MAX, TIMESTAMP_BYTES, ClientPair, LatencySamples, LoadTarget
from node.cli.output import print_line, print_note, show_json, show_list
from node.cli.quantities import duration_s, size_bytes

SECONDS_MAX: Final = 300
PAIRS_MAX: Final = 100
SIZE_BYTES_MAX: Final = 100_000
"""The body of each message fits into one frame."""
IN_FLIGHT_PER_PAIR: Final = 2000
"""So many messages of each pair are in flight under full load."""
WINDOW_BYTES_MAX: Final = 4 << 20
QUEUE_EXPIRES_MS: Final = 60_000
"""A queue that the test cannot delete deletes itself after this time."""
BUSY_CPU_SHARE: Final = 0.85
"""From this share of a processor on, the clients are what limits the figures."""
POLL_S: Final = 0.01
_COLUMNS = {
    "LOAD": "load",
    "MESSAGES/S": "rate",
    "CONFIRM P50": "confirm_ms.p50",
    "CONFIRM P99": "confirm_ms.p99",
    "DELIVERY P50": "delivery_ms.p50",
    "DELIVERY P99": "delivery_ms.p99",
}


def add_bench(commands: Commands) -> None:
    parser = add_command(
        commands, "bench", _bench, "test how fast a cluster is", "--seconds 20 --size 1000", has_vhost=True
    )
    add_json(parser)
    parser.add_argument(
        "--seconds", type=duration_s, default=10, metavar="DURATION", help="how long (default: 10s)"
    )
    parser.add_argument(
        "--size",
        type=size_bytes,
        default=100,
        metavar="SIZE",
        help="of each message, such as 4KiB (default: 100)",
    )
    parser.add_argument(
        "--pairs", type=count, default=4, metavar="N",
        help="queues, each with a publisher and a consumer (default: 4)",
    )  # fmt: skip
    parser.add_argument(
        "--amqp", metavar="HOST:PORT,...",
        help="where the clients connect, in turns (default: the node that --url names)",
    )  # fmt: skip


def _bench(api: ApiClient, options: argparse.Namespace) -> None:
    for name, least, most in (
        ("seconds", 2, SECONDS_MAX),
        ("size", TIMESTAMP_BYTES, SIZE_BYTES_MAX),
        ("pairs", 1, PAIRS_MAX),
    ):
        if not least <= getattr(options, name) <= most:
            raise RequestError(f"--{name} must be {least} to {most}")
    vhost = options.vhost or "/"
    targets = _amqp_targets(api, options.amqp, vhost)
    names = [f"warren-bench-{secrets.token_hex(4)}" for _ in range(options.pairs)]
    declared: list[str] = []
    try:
        for name in names:
            arguments = {"x-expires": QUEUE_EXPIRES_MS}
            api.put("queues", vhost, name, body={"durable": True, "arguments": arguments})
            declared.append(name)
        pairs = [ClientPair(name, options.size) for name in names]
        results, is_busy = asyncio.run(_measure(pairs, targets, options))
    finally:
        for name in declared:
            api.delete("queues", vhost, name)
    if options.json:
        show_json({"results": results, "limited_by_client": is_busy})
        return
    show_list(results, _COLUMNS, of="results")
    if is_busy:
        print_line("These clients were busy all the time. The cluster may be faster than they are.")


def _amqp_targets(api: ApiClient, amqp: str | None, vhost: str) -> list[LoadTarget]:
    target = api.target
    host = urlsplit(target.where).hostname or ""
    if amqp is None:
        listeners = api.get("overview").get("listeners", [])
        ports = [each["port"] for each in listeners if each["protocol"] == "amqp"]
        if not ports:
            raise RequestError(
                f"{target.where} names no AMQP port without TLS: give one with --amqp host:port"
            )
        addresses = [(host, ports[0])]
    else:
        addresses = [_parse_address(text) for text in amqp.split(",")]
    is_plain = target.where.startswith("http://")
    if api.has_context_login and not (is_plain and all(each == host for each, _ in addresses)):
        raise RequestError(
            "the clients would send the password of the context without TLS, or to another host: "
            "give a login for that with --url"
        )
    if any(each != host for each, _ in addresses):
        target = api.target_for_other_nodes()
    return [LoadTarget(*address, target.user or "", target.password, vhost) for address in addresses]


def _parse_address(text: str) -> tuple[str, int]:
    try:
        parts = urlsplit(f"//{text}")
        if parts.hostname and parts.port:
            return parts.hostname, parts.port
    except ValueError:
        pass
    raise RequestError(f"--amqp: {text!r} is not host:port")


async def _measure(
    pairs: list[ClientPair], targets: list[LoadTarget], options: argparse.Namespace
) -> tuple[list[dict[str, Any]], bool]:
    """Measure single messages first, then full load. Returns both, and whether the clients were busy all the time."""
    try:
        for number, pair in enumerate(pairs):
            await pair.open(targets[number % len(targets)])
        alone_s = max(options.seconds // 4, 1)
        window = max(min(IN_FLIGHT_PER_PAIR, WINDOW_BYTES_MAX // options.size), 2)
        alone, _ = await run_load("one after the other", pairs[:1], 1, alone_s)
        full, busy = await run_load("as many as possible", pairs, window, options.seconds - alone_s)
    finally:
        for pair in pairs:
            pair.close()
    return [alone, full], busy >= BUSY_CPU_SHARE


async def run_load(
    load: str, pairs: list[ClientPair], window: int, seconds: int
) -> tuple[dict[str, Any], float]:
    """Keep `window` messages of each pair in flight for some time. Returns figures, and the share of a processor."""
    before = consumed = sum([pair.consumed for pair in pairs])
    begun_s, used_s = time.monotonic(), time.process_time()
    confirms, deliveries = LatencySamples(), LatencySamples()
    for pair in pairs:
        pair.begin(window, confirms, deliveries)
    for second in range(1, seconds + 1):
        await asyncio.sleep(max(begun_s + second - time.monotonic(), 0))
        _raise_if_failed(pairs)
        now = sum([pair.consumed for pair in pairs])
        print_note(f"{load}: {second} s of {seconds}, {now - consumed} messages in the last one")
        consumed = now
    await _drain(pairs)  # the slowest messages are among those in flight
    consumed, passed_s = sum([pair.consumed for pair in pairs]), time.monotonic() - begun_s
    busy = (time.process_time() - used_s) / passed_s
    figures = {
        "load": load,
        "rate": round((consumed - before) / passed_s),
        "confirm_ms": _percentiles(confirms),
        "delivery_ms": _percentiles(deliveries),
    }
    return figures, busy


def _percentiles(samples: LatencySamples) -> dict[str, float]:
    return {"p50": round(samples.quantile_ms(0.5), 1), "p99": round(samples.quantile_ms(0.99), 1)}


async def _drain(pairs: list[ClientPair]) -> None:
    """Send no more, and wait for the messages in flight."""
    for pair in pairs:
        pair.window = 0
    until_s = time.monotonic() + SILENCE_S_MAX
    while not all(pair.is_idle for pair in pairs):
        _raise_if_failed(pairs)
        if time.monotonic() > until_s:
            raise RequestError(
                f"the cluster has not confirmed and delivered everything after {SILENCE_S_MAX:.0f} s"
            )
        await asyncio.sleep(POLL_S)


def _raise_if_failed(pairs: list[ClientPair]) -> None:
    for pair in pairs:
        if pair.failure:
            raise RequestError(pair.failure)
