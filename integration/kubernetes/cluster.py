"""A real Kubernetes of three machines on one Linux host, in a sandbox. No image is pulled.

Each machine is a set of namespaces with a containerd, a kubelet and a kube-proxy of its own. So scheduling, draining,
Services, DNS and cuts in the network are real. NetworkPolicies are not enforced.
"""

import contextlib
import json
import os
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from integration.kubernetes import control_plane, images, machines, network, programs
from integration.kubernetes.network import MACHINES, Addresses
from integration.kubernetes.sandbox import Sandbox

Json = dict[str, Any]

IMAGE = os.environ.get("TEST_IMAGE", "warren:dev")
WAIT_S_MAX = 480
"""For what must happen. It only ends a test that hangs, and says nothing of speed."""
POLL_S = 0.5
VOLUMES = 120
"""A volume that was used is not used again."""
GROUPS = {"statefulsets": "apis/apps/v1", "jobs": "apis/batch/v1", "poddisruptionbudgets": "apis/policy/v1"}


class Kubernetes:
    """A running Kubernetes, with a default StorageClass."""

    def __init__(self, sandbox: Sandbox, addresses: Addresses) -> None:
        self.sandbox = sandbox
        self.addresses = addresses

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        return self.sandbox.run("kubectl", *arguments, stdin=stdin)

    def get(self, kind: str, name: str = "", *, namespace: str = "", **query: str) -> Json:
        """One object, or a list. `kind` and `query` are those of the API, such as `pods` and `labelSelector`."""
        parts = GROUPS.get(kind, "api/v1"), namespace and f"namespaces/{namespace}", kind, name
        path = "/".join(filter(None, parts))
        return json.loads(control_plane.read(self.sandbox, f"/{path}?{urlencode(query)}"))

    def wait_until(self, what: str, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + WAIT_S_MAX
        while not condition():
            self.sandbox.check_daemons()
            assert time.monotonic() < deadline, f"waited {WAIT_S_MAX} s until {what}\n{self.sandbox.logs()}"
            time.sleep(POLL_S)

    @contextlib.contextmanager
    def cut(self, pod: Json, *others: Json) -> Iterator[None]:
        """Drop all packets between a pod and other pods, in both directions. Clients and probes still reach it."""
        own = pod["status"]["podIP"]
        theirs = ",".join(other["status"]["podIP"] for other in others)
        iptables = (*network.on(pod["spec"]["nodeName"]), self.addresses.iptables, "--table", "raw")
        try:
            self.sandbox.run(*iptables, "--append", "PREROUTING", "-s", own, "-d", theirs, "-j", "DROP")
            self.sandbox.run(*iptables, "--append", "PREROUTING", "-s", theirs, "-d", own, "-j", "DROP")
            yield
        finally:
            self.sandbox.run(*iptables, "--flush", "PREROUTING")


@contextlib.contextmanager
def running(
    addresses: Addresses, *, disks: int = 0, other_images: Sequence[str] = ()
) -> Iterator[Kubernetes]:
    """Start a Kubernetes whose machines have IMAGE and the other images. Raises Missing if this host cannot.

    With `disks`, it has just so many volumes, and each is a file system of its own.
    """
    programs.check_system()
    with Sandbox(programs.find_or_install()) as sandbox:
        kubernetes = Kubernetes(sandbox, addresses)
        network.connect(sandbox, addresses)
        control_plane.start_api_server(sandbox, addresses)
        images.write_pause(sandbox.directory / "pause.tar")
        for number, image in enumerate((IMAGE, *other_images)):
            images.save(image, sandbox.directory / f"warren-{number}.tar")
        volumes = _volumes(sandbox, disks)  # first: a machine sees no mount that is made after its start
        for name in MACHINES:
            machines.start(sandbox, addresses, name)
        kubernetes.wait_until(
            "the API server answers",
            lambda: sandbox.attempt("kubectl", "get", "--raw=/readyz").returncode == 0,
        )
        control_plane.start_controllers(sandbox, addresses)
        (sandbox.directory / "api-ready").touch()
        kubernetes.kubectl("create", "--validate=false", "--filename=-", stdin=json.dumps(_storage(volumes)))
        kubernetes.wait_until("the proxy listens", (sandbox.directory / control_plane.PROXY).exists)
        kubernetes.wait_until("all machines take pods", lambda: _schedulable(kubernetes) == len(MACHINES))
        yield kubernetes


def is_ready(pod_or_node: Json) -> bool:
    conditions = pod_or_node["status"].get("conditions", [])
    return any(each["type"] == "Ready" and each["status"] == "True" for each in conditions)


def _schedulable(kubernetes: Kubernetes) -> int:
    return sum(is_ready(node) and not node["spec"].get("taints") for node in kubernetes.get("nodes")["items"])


def _volumes(sandbox: Sandbox, disks: int) -> list[Path]:
    directories = [sandbox.directory / "volumes" / str(number) for number in range(disks or VOLUMES)]
    for directory in directories:
        directory.mkdir(parents=True)
        if disks:
            sandbox.run("mkfs.ext4", "-q", directory.with_suffix(".img"), "2G")
            sandbox.run("mount", "-o", "loop", directory.with_suffix(".img"), directory)
    return directories


def _storage(volumes: list[Path]) -> Json:
    """Volumes that every machine can mount, so that they follow their pods as network disks do."""
    default = {"storageclass.kubernetes.io/is-default-class": "true"}
    items: list[Json] = [
        {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": "local", "annotations": default},
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
        }
    ]
    anywhere = {"matchExpressions": [{"key": "kubernetes.io/os", "operator": "In", "values": ["linux"]}]}
    for number, directory in enumerate(volumes):
        spec = {
            "storageClassName": "local",
            "capacity": {"storage": "8Gi"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": str(directory)},  # unlike hostPath, it respects fsGroup
            "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}},
        }
        metadata = {"name": f"volume-{number}"}
        items.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec})
    return {"apiVersion": "v1", "kind": "List", "items": items}
