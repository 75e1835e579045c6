"""The certificate that a node presents to other nodes."""


class PeerCertificate:
    """Certificate, private key and CA, all in PEM. After `replace`, new connections use the new ones.

    The certificate must name the host at which the other nodes reach this one.
    """

    def __init__(self, certificate: bytes, key: bytes, ca: bytes) -> None:
        self.replace(certificate, key, ca)

    def replace(self, certificate: bytes, key: bytes, ca: bytes) -> None:
        self.content = certificate, key, ca
