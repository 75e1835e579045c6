"""The chart's hook: gives the cluster the members and replicas of the values, before the StatefulSet changes.

It fails only where going on would do harm or drop a change. So an upgrade that keeps or adds pods can still mend a
cluster that is down. It needs only the standard library, because it must run in whichever image the values name.
"""

import argparse
import http.client
import json
import os
import re
import sys
from base64 import b64encode
from typing import Any, NamedTuple
from urllib.parse import quote

TIMEOUT_S = 15
Json = dict[str, Any]


class Refused(Exception):
    """The text is the reason, for the operator."""


class Unavailable(Refused):
    """The cluster cannot be asked."""


class IsStandby(Exception):
    """The pods have no cluster yet, so any of them may come and go."""


class Node(NamedTuple):
    scheme: str
    address: str
    secret: str

    @property
    def login(self) -> tuple[str, str]:
        return os.environ.get("LOGIN", ""), os.environ.get("PASSWORD", "")

    def request(self, method: str, path: str, body: Json | None = None) -> Json:
        login = b64encode(":".join(self.login).encode()).decode()
        headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
        connect = http.client.HTTPSConnection if self.scheme == "https" else http.client.HTTPConnection
        connection = connect(self.address, timeout=TIMEOUT_S)
        try:
            connection.request(method, f"/api/{path}", body and json.dumps(body), headers)
            response = connection.getresponse()
            status, text = response.status, response.read()
        except (OSError, http.client.HTTPException) as error:
            raise Unavailable(f"{self.address} does not answer: {error}") from None
        finally:
            connection.close()
        if status in (401, 403):
            advice = f"put an administrator's login into the Secret {self.secret}, which restarts no pod"
            raise Unavailable(f"the cluster refuses the login of {self.login[0]!r}: {advice}")
        if status == 400:
            raise Refused(json.loads(text)["reason"])
        if status == 503 and re.search(rb'"error": *"standby"', text):
            raise IsStandby
        if status >= 300:
            raise Unavailable(f"{self.address} answers {status}: {text.decode(errors='replace')}")
        return json.loads(text or "{}")

    def wait_for_drain(self, names: list[str]) -> None:
        """Become the command that shows the progress."""
        user, password = (quote(part, safe="") for part in self.login)
        url = f"{self.scheme}://{user}:{password}@{self.address}"
        os.execvpe("warren", ["warren", "drain", *names], {**os.environ, "WARREN_URL": url})  # noqa: S606, S607


def main(options: argparse.Namespace) -> None:
    installed = int(os.environ.get("INSTALLED_COUNT", "0"))
    if not installed:
        print("no cluster is known here: nothing to prepare")
        return
    pods = [f"{options.stateful_set}-{number}" for number in range(options.count)]
    is_required = options.count < installed or os.environ.get("INSTALLED_REPLICAS") != str(options.replicas)
    try:
        node, cluster = find_node(
            [Node(options.scheme, options.address.format(pod), options.secret) for pod in pods]
        )
        # After a `kubectl scale`, more pods may run than the release has.
        is_required |= any(member["is_up"] for member in surplus(cluster, pods))
        draining = prepare(node, cluster, pods, options.replicas)
    except IsStandby:
        print("a standby has no members to prepare; its pods read cluster.replicas when they start")
        return
    except Refused as error:
        if is_required:
            sys.exit(f"cannot scale to {options.count} pods with {options.replicas} replicas: {error}")
        print(f"going on, since no pod is taken away: {error}")
        return
    print(f"members: {', '.join(pods)}; replicas: {options.replicas}", flush=True)
    if draining and is_required:
        print("If Helm gives up first, the drain goes on: upgrade again, or cancel it with `helm rollback`.")
        sys.stdout.flush()
        node.wait_for_drain(draining)


def find_node(nodes: list[Node]) -> tuple[Node, Json]:
    """The first that knows the present state of the cluster."""
    errors = []
    for node in nodes:
        try:
            cluster = node.request("GET", "cluster")
        except Unavailable as error:
            errors.append(str(error))
            continue
        if cluster["is_current"]:
            return node, cluster
        errors.append(f"{cluster['node']} reaches no majority: start the pods that are missing")
    raise Unavailable("; ".join(dict.fromkeys(errors)))


def surplus(cluster: Json, pods: list[str]) -> list[Json]:
    """The members that are other pods of this StatefulSet. Nodes that joined from elsewhere are not the chart's."""
    ours = re.compile(re.escape(pods[0].removesuffix("0")) + "[0-9]+")
    return [each for each in cluster["members"] if ours.fullmatch(each["name"]) and each["name"] not in pods]


def prepare(node: Node, cluster: Json, pods: list[str], replicas: int) -> list[str]:
    """Let the pods stay or join again, begin to drain the surplus, and return their names."""
    leaving = [member["name"] for member in surplus(cluster, pods)]
    others = [each["name"] for each in cluster["members"] if each["state"] != "leaving"]
    staying = sorted({*pods, *others} - set(leaving))
    if leaving and len(staying) < replicas:
        raise Refused(
            f"too few nodes would be left for the replicas: set cluster.replicas={len(staying)} too"
        )
    # Fewer replicas come first, because they make room for the drain.
    if replicas < cluster["replicas"]:
        node.request("PUT", "cluster/replicas", {"replicas": replicas})
    try:
        node.request("PUT", "cluster/members", {"names": staying})
    except Refused:
        node.request("PUT", "cluster/replicas", {"replicas": cluster["replicas"]})
        raise
    node.request("PUT", "cluster/replicas", {"replicas": replicas})
    return leaving


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--stateful-set", required=True)
    parser.add_argument("--address", required=True, help="of a pod's HTTP port, with {} for its name")
    parser.add_argument("--scheme", choices=("http", "https"), default="http")
    parser.add_argument("--count", type=int, required=True)
    parser.add_argument("--replicas", type=int, required=True)
    parser.add_argument("--secret", required=True, help="the name of the Secret with the login")
    main(parser.parse_args())
