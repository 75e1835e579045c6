"""etcd, the API server, the controllers, the scheduler and DNS, as plain processes in the sandbox."""

import http.client
import json
import secrets
import socket
from contextlib import closing

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from integration.kubernetes.network import Addresses, in_url
from integration.kubernetes.sandbox import COMMAND_S_MAX, Sandbox

CERTIFICATE = "certificates/apiserver.crt"
PROXY = "api.sock"
COREFILE = """\
.:53 {{
    bind {address}
    errors
    kubernetes cluster.local in-addr.arpa ip6.arpa {{
        kubeconfig kubeconfig test
        ttl 30
    }}
    cache 30
}}
"""
"""The times are those of kubeadm. The cache shows faults that a DNS without one hides."""


def start_api_server(sandbox: Sandbox, addresses: Addresses) -> None:
    """Start it with its etcd, and write the one kubeconfig that all parts use."""
    _write_credentials(sandbox, in_url(addresses.hub))
    etcd = "http://127.0.0.1:2379"
    sandbox.start(
        "etcd", "etcd", "--data-dir=/run/etcd", "--unsafe-no-fsync",
        f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}",
    )  # fmt: skip
    sandbox.start(
        "kube-apiserver", "kube-apiserver", f"--etcd-servers={etcd}", "--cert-dir=certificates",
        f"--bind-address={addresses.hub}", f"--advertise-address={addresses.hub}",
        "--token-auth-file=tokens.csv", "--authorization-mode=RBAC",
        f"--service-cluster-ip-range={addresses.services}", "--kubelet-preferred-address-types=InternalIP",
        "--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key",
        "--service-account-issuer=https://kubernetes.default.svc",
    )  # fmt: skip


def start_controllers(sandbox: Sandbox, addresses: Addresses) -> None:
    """Start what needs an API server that answers."""
    common = ("--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0")
    sandbox.start("kube-scheduler", "kube-scheduler", *common)
    sandbox.start(
        "kube-controller-manager", "kube-controller-manager", *common, "--kube-api-qps=200",
        "--service-account-private-key-file=accounts.key", f"--root-ca-file={CERTIFICATE}",
        "--flex-volume-plugin-dir=volume-plugins", "--pvclaimbinder-sync-period=2s",
    )  # fmt: skip
    (sandbox.directory / "Corefile").write_text(COREFILE.format(address=addresses.hub))
    sandbox.start("coredns", "coredns", "-conf", "Corefile")
    sandbox.start("kubectl-proxy", "kubectl", "proxy", f"--unix-socket={PROXY}")


def read(sandbox: Sandbox, path: str) -> bytes:
    """Ask the API server from outside the sandbox. To poll with kubectl would take as much as the cluster itself."""
    with closing(http.client.HTTPConnection("localhost")) as connection:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(COMMAND_S_MAX)
        connection.sock.connect(str(sandbox.directory / PROXY))
        connection.request("GET", path)
        response = connection.getresponse()
        assert response.status == 200, f"{path}: {response.read()!r}"
        return response.read()


def _write_credentials(sandbox: Sandbox, host: str) -> None:
    directory, token = sandbox.directory, secrets.token_hex()
    key = rsa.generate_private_key(public_exponent=65537, key_size=2048).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.NoEncryption(),
    )
    (directory / "accounts.key").write_bytes(key)
    (directory / "tokens.csv").write_text(f"{token},test,test,system:masters\n")
    server = {"server": f"https://{host}:6443", "certificate-authority": str(directory / CERTIFICATE)}
    kubeconfig = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": server}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    (directory / "kubeconfig").touch(mode=0o600)
    (directory / "kubeconfig").write_text(json.dumps(kubeconfig))
