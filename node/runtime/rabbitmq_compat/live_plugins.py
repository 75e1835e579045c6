"""Opens and closes the ports of protocol plugins while a node runs in the image.

`rabbitmq-plugins` edits enabled_plugins, and then tells each process of the node (tool_socket.py), which reads its
settings again.
"""

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable
from importlib import import_module

from node.config.rabbitmq_plugins import PLUGINS_BY_PROTOCOL
from node.config.settings import Config, ConfigError
from node.net.tls.certificates import CertificateError
from node.runtime.protocols import PROTOCOLS
from node.runtime.rabbitmq_compat.sources import read_plugins
from node.runtime.rabbitmq_compat.tool_socket import ToolError
from node.storage.data_directory import StartupError
from node.system.logs import warn_always

logger = logging.getLogger(__name__)

_RELOAD_ERRORS = (ConfigError, StartupError, CertificateError, OSError)


class LivePlugins:
    """`reload` reads the settings.

    `apply` serves their ports, or raises one of `_RELOAD_ERRORS` and changes nothing.
    """

    def __init__(
        self, config: Config, reload: Callable[[], Config], apply: Callable[[Config], Awaitable[None]]
    ) -> None:
        self._config = config
        self._reload_config = reload
        self._apply = apply
        self._lock = asyncio.Lock()

    async def catch_up(self) -> None:
        """The plugins may have changed during the start, or since a supervisor has read the settings."""
        try:
            if read_plugins(os.environ) != self._config.plugins:
                await self._apply_plugin_changes()
        except _RELOAD_ERRORS as error:
            logger.warning("changes of the plugins may need a restart: %s", error)

    async def reload(self) -> list[str]:
        """Raises ToolError."""
        try:
            return await self._apply_plugin_changes()
        except _RELOAD_ERRORS as error:
            logger.warning("the plugins stay as they were: %s", error)
            raise ToolError(str(error)) from None

    async def _apply_plugin_changes(self) -> list[str]:
        """Returns the warnings that the node did not have at its start."""
        async with self._lock:
            fresh = await asyncio.to_thread(self._load)
            config = with_ports_of(self._config, fresh)
            await self._apply(config)
            self._config = config
        notes = [note for note in fresh.notes if note not in config.notes]
        for note in notes:
            warn_always(logger, note)
        return notes

    def _load(self) -> Config:
        """On the event loop, the import of a protocol or of TLS would hold up peers and clients."""
        fresh = self._reload_config()
        for protocol, plugins in PLUGINS_BY_PROTOCOL.items():
            if fresh.plugins.intersection(plugins):
                import_module(f"node.protocols.{protocol}.session.session")
        if fresh.tls_certificate_file is not None:
            import_module("node.net.tls.watched_files")
        return fresh


def with_ports_of(config: Config, fresh: Config) -> Config:
    """A port that opens brings the settings of its protocol, and of TLS if it has that. Others need a restart."""
    names: set[str] = set()
    for protocol in PLUGINS_BY_PROTOCOL:
        for port in PROTOCOLS[protocol].ports:
            if getattr(fresh, port.setting) is None:
                names.add(port.setting)
            elif getattr(config, port.setting) is None:
                prefixes = (f"{protocol}_", f"web_{protocol}_", *(["tls_"] if port.has_tls else []))
                names |= {port.setting, *(name for name in Config.model_fields if name.startswith(prefixes))}
    return config.model_copy(update={name: getattr(fresh, name) for name in names})
