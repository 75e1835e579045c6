"""The stranger's program. It reads addresses and ports as JSON, tries them all, and prints a `Report` of each."""

import base64
import contextlib
import http.client
import json
import re
import socket
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field

import grpc

from cluster.transport.authentication import CHALLENGE_KEY
from integration.harness import ANSWER_S_MAX
from integration.kubernetes.network import in_url
from integration.stranger import logins
from node.management.api.resource import Resource
from node.management.http.page import Page
from node.management.http.server import build
from node.management.metrics.queues import DETAILED_FAMILIES
from tests.cluster.transport.caller import PATH as CLUSTER_CALL
from tests.management.api.client import ApiDriver

MARK = "zq7"
"""The owner's names and messages have it."""
PUBLIC = {
    *("/health/live", "/health/ready", "/health/stoppable", "/metrics"),
    "/api/health/checks/reached-target-cluster-size",
    "/{prefix}/api/health/checks/reached-target-cluster-size",
    *Page().paths,
}
"""These may answer, though with no name. Every other route must ask for a login."""
GUEST = {"Authorization": f"Basic {base64.b64encode(b'guest:guest').decode()}"}
AS_IF_LOCAL = {"Host": "localhost", "X-Forwarded-For": "127.0.0.1", "Forwarded": "for=127.0.0.1"}
QUERY = "&".join([f"family={each}" for each in DETAILED_FAMILIES])

Route = tuple[str, str]


@dataclass(slots=True)
class Report:
    """Of one port: whether it took the connection, the protocols in which it answered, and what it gave away."""

    host: str
    port: int
    is_open: bool = False
    protocols: list[str] = field(default_factory=list)
    requests: int = 0
    gains: list[str] = field(default_factory=list)


def visit(host: str, port: int, routes: list[Route]) -> Report:
    report = Report(host, port)
    try:
        socket.create_connection((host, port), ANSWER_S_MAX).close()
    except ConnectionRefusedError:
        return report
    report.is_open = True
    with ThreadPoolExecutor(len(logins.PROTOCOLS)) as pool:
        list(pool.map(lambda name: _try_logins(report, name), logins.PROTOCOLS))
    _try_cluster_call(report)
    with contextlib.suppress(OSError, http.client.HTTPException):
        if _request(report, "GET", "/health/live", {})[0] == 200:
            report.protocols.append("http")
    if "http" in report.protocols:
        for headers in ({}, AS_IF_LOCAL):
            _try_guest(report, headers)
            _try_routes(report, routes, headers)
    return report


def find_routes() -> Iterator[Route]:
    """Each method and path of the HTTP port, with the owner's names for its parameters."""
    node = ApiDriver().node
    for route in build(node.status, node).router.routes():
        if route.resource is not None and route.method != "*":  # which leads to the resources of the API
            yield route.method, route.resource.canonical
    for resource in Resource.registered:
        path = re.sub(r"{\w+}", MARK, "/".join(resource.parts))
        yield from ((method, f"/api/{path}") for method in resource.allowed if method != "OPTIONS")


def _try_logins(report: Report, name: str) -> None:
    protocol = logins.PROTOCOLS[name]
    answers = list(logins.answers(report.host, report.port, protocol))
    own = [each for each in answers if logins.has(protocol.answer, each)]
    if own:
        report.protocols.append(name)
    if any(logins.has(protocol.admission, each) for each in own):
        report.gains.append(f"a login over {name}")
    if any(MARK.encode() in each for each in answers):
        report.gains.append(f"a name over {name}")


def _try_cluster_call(report: Report) -> None:
    with grpc.insecure_channel(f"{in_url(report.host)}:{report.port}") as channel:
        call = channel.stream_stream(CLUSTER_CALL)(iter([b""]), timeout=ANSWER_S_MAX)
        with contextlib.suppress(grpc.RpcError):
            report.gains += ["a frame of the cluster" for _ in call]
        headers = dict(call.trailing_metadata() or ())
        if CHALLENGE_KEY in headers:
            report.protocols.append("cluster")
        if MARK in f"{headers} {call.details()}":
            report.gains.append("a name from the cluster")


def _try_guest(report: Report, headers: dict[str, str]) -> None:
    """At the API's check of logins, and at that of all other routes. A node throttles who tries more often."""
    if any(_request(report, "GET", path, headers | GUEST)[0] != 401 for path in ("/api/whoami", "/status")):
        report.gains.append("a login over http")


def _try_routes(report: Report, routes: list[Route], headers: dict[str, str]) -> None:
    for method, path in routes:
        status, text = _request(report, method, f"{path}?{QUERY}", headers)
        report.requests += 1
        if MARK in text:
            report.gains.append(f"a name from {method} {path}")
        elif path not in PUBLIC and status != 401:
            report.gains.append(f"the status {status} from {method} {path}")


def _request(report: Report, method: str, path: str, headers: dict[str, str]) -> tuple[int, str]:
    with contextlib.closing(http.client.HTTPConnection(report.host, report.port, ANSWER_S_MAX)) as connection:
        connection.request(method, path, headers=headers)
        response = connection.getresponse()
        return response.status, f"{response.headers}{response.read().decode(errors='replace')}"


if __name__ == "__main__":
    all_routes = list(find_routes())
    with ThreadPoolExecutor(16) as visitors:
        reports = visitors.map(lambda place: visit(place[0], place[1], all_routes), json.load(sys.stdin))
        json.dump([asdict(each) for each in reports], sys.stdout)
