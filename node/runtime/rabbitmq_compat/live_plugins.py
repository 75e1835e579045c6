"""Opens and closes the ports of protocol plugins while a node runs in the image.

`rabbitmq-plugins` edits enabled_plugins, and then connects to a Unix socket of each process of the node. The process
reads its settings again, and answers with a JSON object of `notes` and an `error`.
"""

import asyncio
import json
import logging
import os
from collections.abc import Awaitable, Callable
from contextlib import closing
from importlib import import_module

from node.config.rabbitmq_plugins import PLUGINS_BY_PROTOCOL
from node.config.settings import Config, ConfigError
from node.net.tls.certificates import CertificateError
from node.runtime.protocols import PROTOCOLS
from node.runtime.rabbitmq_compat.sources import read_plugins
from node.storage.data_directory import StartupError
from node.system.local_secret import plugins_socket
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
        self._server: asyncio.Server | None = None

    async def start(self, process: int) -> None:
        """The plugins may have changed during the start, or since a supervisor has read the settings."""
        path = plugins_socket(process)
        try:
            path.unlink(missing_ok=True)
            self._server = await asyncio.start_unix_server(self._answer, path)
            path.chmod(0o600)
            if read_plugins(os.environ) != self._config.plugins:
                await self._apply_plugin_changes()
        except _RELOAD_ERRORS as error:
            logger.warning("changes of the plugins may need a restart: %s", error)

    def close(self) -> None:
        if self._server is not None:
            self._server.close()

    async def _answer(self, _reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            try:
                notes, reason = await self._apply_plugin_changes(), ""
            except _RELOAD_ERRORS as error:
                logger.warning("the plugins stay as they were: %s", error)
                notes, reason = [], str(error)
            if not writer.is_closing():
                writer.write(json.dumps({"notes": notes, "error": reason}).encode())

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
