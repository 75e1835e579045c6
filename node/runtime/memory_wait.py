"""A node whose starts run out of memory in spite of swapping says so on its HTTP ports, and waits before the next."""

import asyncio

from node.auth.oauth.setup import make_sign_on
from node.config.settings import Config
from node.management.http.server import AdminServer, build
from node.runtime.bootstrap_status import BootstrapStatus
from node.runtime.discovery import pause
from node.runtime.out_of_memory import OomRecovery
from node.runtime.startup import Resources
from node.system.memory import LIMIT_INTERVAL_S


async def wait_for_memory(
    config: Config, resources: Resources, recovery: OomRecovery, status: BootstrapStatus, stop: asyncio.Event
) -> bool:
    """False: the node was stopped."""
    if not recovery.reason_to_wait():
        return True
    admin = AdminServer(build(status, trusts_loopback=config.trust_loopback, sign_on=make_sign_on(config)))
    http, https = ([each.dup() for each in sockets] for sockets in (resources.http, resources.https))
    await admin.start(http, https, resources.tls.wrap_for_http)
    try:
        while (reason := recovery.reason_to_wait()) and not stop.is_set():
            status.set_reason(reason)
            await pause(stop, LIMIT_INTERVAL_S)
    finally:
        await admin.close()
    return not stop.is_set()
