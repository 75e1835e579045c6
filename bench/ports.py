"""Blocks of ports, so that the clusters of one benchmark, or of several, can run side by side."""

import socket

# Below the ephemeral ports: in that range, a client that polls a closed port may connect to itself.
BLOCKS = range(31000, 32700, 100)


class PortBlock:
    """The 99 ports above `base`. A listener on `base` reserves them until `release`, or the end of the process."""

    def __init__(self) -> None:
        for base in BLOCKS:
            try:
                self._reservation = socket.create_server(("127.0.0.1", base))
            except OSError:
                continue
            self.base = base
            return
        raise OSError(f"all blocks of ports from {BLOCKS.start} to {BLOCKS.stop} are taken")

    def release(self) -> None:
        self._reservation.close()


def is_listening(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0
