"""Replaces the outdated pods on which a rolling update would wait for ever.

rollout.py CREDENTIALS_DIRECTORY STATEFUL_SET FAILURES_TOLERATED

Kubernetes replaces one pod, and waits until it is ready. In a cluster that is down it never is, because one node has no
majority. This program replaces the pods that are not ready, leaves the others to Kubernetes, and ends when no pod is
outdated. It needs only the standard library, because it must run in whichever image the values name.
"""

import http.client
import json
import os
import ssl
import sys
import time
from pathlib import Path
from typing import Any, NamedTuple

POLL_S = 1
SETTLE_S = 10
"""A node that runs gets this time to become ready. It outlasts an election, and a pod's usual stop."""
KUBELET_REASONS = ("ContainersNotReady", "ReadinessGatesNotReady")
"""Why a pod is not ready, although its node may serve."""
Json = dict[str, Any]


class Pod(NamedTuple):
    """`has_started` and `is_serving` are about the node's container, and `is_ready` is about all containers."""

    name: str
    uid: str
    version: str
    is_outdated: bool
    is_stopping: bool
    has_started: bool
    is_serving: bool
    is_ready: bool

    @classmethod
    def of(cls, pod: Json, revision: str) -> "Pod":  # noqa: UP037
        metadata, status = pod["metadata"], pod["status"]
        node: Json = next(
            (each for each in status.get("containerStatuses", []) if each["name"] == "warren"), {}
        )
        ready: Json = next((each for each in status.get("conditions", []) if each["type"] == "Ready"), {})
        # On a machine that is lost, nobody updates the containers' status. Only the pod's condition changes.
        is_lost = ready.get("status") != "True" and ready.get("reason") not in KUBELET_REASONS
        return cls(
            metadata["name"],
            metadata["uid"],
            metadata["resourceVersion"],
            is_outdated=metadata["labels"].get("controller-revision-hash") != revision,
            is_stopping="deletionTimestamp" in metadata,
            has_started=node.get("started", False),
            is_serving=node.get("ready", False) and not is_lost,
            is_ready=ready.get("status") == "True",
        )


class Rollout:
    """Decides which pods go, from one look at them after the other."""

    def __init__(self, failures_tolerated: int) -> None:
        self._failures_tolerated = failures_tolerated
        self._unready_since_s: dict[str, float] = {}
        self._seen_serving: set[str] = set()

    def choose(self, pods: list[Pod], count: int, now_s: float) -> list[Pod]:
        """The pods to replace now. `count` is how many there should be."""
        self._seen_serving.update(pod.uid for pod in pods if pod.is_serving)
        stuck = [pod for pod in pods if pod.is_outdated and not pod.is_ready and not pod.is_stopping]
        self._unready_since_s = {pod.uid: self._unready_since_s.get(pod.uid, now_s) for pod in stuck}
        # A pod that has served can come back by itself, so it gets no template with which no node has started yet.
        is_proven = any(pod.has_started and not pod.is_outdated for pod in pods)
        if dead := [
            pod for pod in stuck if not pod.has_started and (is_proven or pod.uid not in self._seen_serving)
        ]:
            return dead
        settled = [pod for pod in stuck if now_s - self._unready_since_s[pod.uid] >= SETTLE_S]
        serving = {pod.name for pod in pods if pod.is_serving}
        # Some releases of Kubernetes do not even replace the first pod while one is not ready.
        is_untried = len(pods) == count and all(pod.is_outdated for pod in pods)
        if not (is_proven or is_untried):
            return []
        if is_proven and not serving:
            return settled
        # A node that runs may vote although it is not ready, so those that serve must be a majority without it.
        spare = [
            pod
            for pod in settled
            if not serving or count - len(serving - {pod.name}) <= self._failures_tolerated
        ]
        if spare:
            self._unready_since_s.clear()
        return spare[-1:]


class Api(NamedTuple):
    credentials: Path

    def request(self, method: str, group: str, path: str, body: Json | None = None) -> Json:
        """Empty if the object is gone, or has changed. Raises OSError."""
        namespace, token = ((self.credentials / name).read_text() for name in ("namespace", "token"))
        connection = http.client.HTTPSConnection(
            os.environ["KUBERNETES_SERVICE_HOST"],
            int(os.environ["KUBERNETES_SERVICE_PORT"]),
            timeout=15,
            context=ssl.create_default_context(cafile=self.credentials / "ca.crt"),
        )
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        try:
            connection.request(
                method, f"/{group}/namespaces/{namespace}/{path}", body and json.dumps(body), headers
            )
            response = connection.getresponse()
            if response.status in (404, 409):
                return {}
            if response.status >= 300:
                raise OSError(f"the API server answers {response.status} {response.reason} for {path}")
            return dict(json.load(response))
        finally:
            connection.close()


def advance(api: Api, name: str, rollout: Rollout) -> bool:
    """Replace what is due. Returns whether no outdated pod is left."""
    stateful_set = api.request("GET", "apis/apps/v1", f"statefulsets/{name}")
    if (
        not stateful_set
        or stateful_set["status"].get("observedGeneration") != stateful_set["metadata"]["generation"]
    ):
        return False
    spec = stateful_set["spec"]
    if spec["updateStrategy"].get("rollingUpdate", {}).get("partition"):
        print("the StatefulSet has a partition, so whoever has set it rolls it out")
        return True
    found = [api.request("GET", "api/v1", f"pods/{name}-{number}") for number in range(spec["replicas"])]
    pods = [Pod.of(each, stateful_set["status"]["updateRevision"]) for each in found if each]
    for pod in rollout.choose(pods, spec["replicas"], time.monotonic()):
        unchanged = {"preconditions": {"uid": pod.uid, "resourceVersion": pod.version}}
        if api.request("DELETE", "api/v1", f"pods/{pod.name}", unchanged):
            print(f"replacing {pod.name}, which is outdated and not ready", flush=True)
    return not any(pod.is_outdated for pod in pods)


def main(credentials: str, name: str, failures_tolerated: str) -> None:
    api, rollout = Api(Path(credentials)), Rollout(int(failures_tolerated))
    problem = ""
    while True:
        try:
            if advance(api, name, rollout):
                print("no pod is left to replace")
                return
        except (OSError, http.client.HTTPException) as error:
            if str(error) != problem:
                print(f"trying again: {error}", flush=True)
            problem = str(error)
        time.sleep(POLL_S)


if __name__ == "__main__":
    main(*sys.argv[1:])
