"""The configuration of a machine's containerd, kubelet and kube-proxy, which machine.sh starts."""

import json
from pathlib import Path

from integration.kubernetes import images, programs
from integration.kubernetes.network import MACHINES, Addresses, on
from integration.kubernetes.sandbox import HERE, Sandbox

CONTAINERD = """\
version = 2
[plugins."io.containerd.internal.v1.opt"]
path = "/var/lib/containerd/opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{pause}"
restrict_oom_score_adj = true
disable_apparmor = true
disable_hugetlb_controller = true
cni.bin_dir = "{plugins}"
cni.conf_dir = "{directory}/cni"
"""


def start(sandbox: Sandbox, addresses: Addresses, name: str) -> None:
    """Start a machine. It imports the images, and joins when the file `api-ready` exists."""
    directory, number = sandbox.directory / name, MACHINES[name]
    address = addresses.machine.format(number)
    (directory / "cni").mkdir(parents=True)
    files = {
        "address": address,
        "containerd.toml": CONTAINERD.format(pause=images.PAUSE, plugins=programs.CNI, directory=directory),
        "cni/pods.conflist": json.dumps(_pod_network(addresses.pods.format(number))),
        "kubelet.json": json.dumps(_kubelet(addresses, address)),
        "kube-proxy.json": json.dumps(_kube_proxy(addresses, address, sandbox.directory / "kubeconfig")),
    }
    for file, text in files.items():
        (directory / file).write_text(text)
    unshare = ("unshare", "--mount", "--uts", "--ipc", "--pid", "--fork", "--mount-proc")
    sandbox.start(
        name, *on(name), *unshare, HERE / "machine.sh", directory, f"{sandbox.directory.name}-{name}"
    )


def _pod_network(subnet: str) -> dict[str, object]:
    bridge = {"type": "bridge", "bridge": "cni0", "isDefaultGateway": True, "hairpinMode": True}
    addresses = {"type": "host-local", "ranges": [[{"subnet": subnet}]]}
    return {"cniVersion": "0.4.0", "name": "pods", "plugins": [{**bridge, "ipam": addresses}]}


def _kubelet(addresses: Addresses, address: str) -> dict[str, object]:
    signals = ("memory.available", "nodefs.available", "nodefs.inodesFree", "imagefs.available")
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": address,
        "cgroupDriver": "cgroupfs",
        "clusterDNS": [addresses.hub],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        "volumePluginDir": "/var/lib/kubelet/volume-plugins",
        # The host is not the kubelet's: it changes no setting there, and does not judge its disk or memory.
        "protectKernelDefaults": True,
        "oomScoreAdj": 0,
        "failSwapOn": False,
        "imageGCHighThresholdPercent": 100,
        "evictionHard": dict.fromkeys(signals, "0%"),
        "localStorageCapacityIsolation": False,
        # Only the sandbox reaches this network.
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "nodeStatusUpdateFrequency": "2s",
    }


def _kube_proxy(addresses: Addresses, address: str, kubeconfig: Path) -> dict[str, object]:
    return {
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "clientConnection": {"kubeconfig": str(kubeconfig)},
        "bindAddress": address,
        "mode": "iptables",
        "clusterCIDR": addresses.all_pods,
        # With 0, it leaves these settings of the host alone.
        "conntrack": {"maxPerCore": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
        "oomScoreAdj": 0,
    }
