"""The login of the commands in a node's container: an administrator whom no node stores, so no script can delete it.

The secret counts under any user name. `warren` gives that of the default user, for whom it acts while that is an
administrator (see `LoginGate`): so what it creates belongs to the user with whom the container's clients log in.
"""

import hmac
import os
import time
from pathlib import Path
from typing import Final, NamedTuple

from node.auth.client_address import is_loopback
from node.session.access.token_scopes import Identity, read_scopes
from node.system.local_secret import SIZE_BYTES, USER, read_secret

SCOPES: Final = ("tag:administrator", "configure:*/*", "write:*/*/*", "read:*/*/*")
VALID_S: Final = 3600


class LocalLogin(NamedTuple):
    """`http_host` is where the node listens: if that is not loopback, local requests come from there."""

    data: Path
    http_host: str

    def identify(self, password: str, address: str) -> Identity | None:
        """None: it is some other login. All processes of a node read the one file, so each check reads it."""
        if len(password) != 2 * SIZE_BYTES or not (is_loopback(address) or address == self.http_host):
            return None
        secret = read_secret(self.data, os.geteuid())
        if secret is None or not password.isascii() or not hmac.compare_digest(secret, password):
            return None
        return Identity(USER, read_scopes(SCOPES, "", int(time.time()) + VALID_S))
