"""A cluster that speaks TLS, with a CA of its own and certificates for clients."""

import ssl
from pathlib import Path
from typing import Any

import pika

from integration.harness import HOST, Cluster, Node
from node.net.tls.ca import CertificateAuthority

ABOVE = 3000
"""A node's port for AMQP with TLS lies so far above that without."""


class TlsCluster(Cluster):
    """Three nodes. Clients may log in with a certificate, and the nodes show theirs to each other."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.ca = CertificateAuthority(directory / "certs")
        for node in self.nodes:
            certificate, key = self.ca.make(node.name, (HOST, "localhost"))
            lines = {"amqps": f"{HOST}:{node.amqp + ABOVE}", "https": f"{HOST}:{node.http + ABOVE}"}
            for purpose in ("tls", "cluster"):
                lines[f"{purpose}_certificate_file"] = str(certificate)
                lines[f"{purpose}_key_file"] = str(key)
                lines[f"{purpose}_ca_file"] = str(self.ca.file)
            with node.file.open("a") as file:
                file.writelines(f'{name} = "{value}"\n' for name, value in lines.items())

    def context(self, user: str = "") -> ssl.SSLContext:
        """What a client needs to trust the nodes. Args: user: shows a certificate of this name, too."""
        context = ssl.create_default_context(cafile=self.ca.file)
        if user:
            context.load_cert_chain(*self.ca.make(user))
        return context

    def parameters(self, node: Node, user: str = "", **more: Any) -> pika.ConnectionParameters:
        """For pika. Args: user: logs in with a certificate of this name."""
        if user:
            more["credentials"] = pika.credentials.ExternalCredentials()
        protection = pika.SSLOptions(self.context(user), HOST)
        return pika.ConnectionParameters(HOST, node.amqp + ABOVE, ssl_options=protection, **more)
