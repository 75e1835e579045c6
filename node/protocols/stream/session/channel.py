"""What the channels of a connection share. It has one for each publisher and subscription, and one for the rest."""

from typing import cast

from node.errors import AmqpError, ConnectionForced, InternalError, NotFound, ResourceError
from node.protocols.stream.connection.connection import Connection
from node.protocols.stream.wire.codes import Code, StreamError
from node.session.channels.channel import ClientChannel
from node.session.clients.client import ClientSession


class StreamChannel(ClientChannel):
    """A client knows nothing of channels, so no limit or statistic counts them."""

    __slots__ = ()

    @property
    def core(self) -> Connection:
        return cast("Connection", self.session.core)

    def fail(self, error: AmqpError) -> None:
        """A MetadataUpdate ends all that the connection has on the stream, so other channels may end too."""
        super().fail(log_refusal(self.session, error))
        self.session.handle(self.core.take_events())

    def expired(self) -> None:
        """Clients take "no such stream" as final, and recover from a closed connection."""
        self.fail(
            ConnectionForced(f"the cluster has not answered in time for {self._subject()}; connect again")
        )

    def update_held_bytes(self) -> None:
        self.session.set_held_output(self.core.held_bytes)

    def _subject(self) -> str:
        return f"a stream in vhost '{self.session.vhost}'"


def log_refusal(session: ClientSession, error: AmqpError) -> AmqpError:
    """Log a refusal, because the client gets only a code. Returns the error whose code that is.

    A lack of memory refuses one request: the connection may have hundreds of subscriptions, which go on.
    """
    error.drop_traceback()
    if not isinstance(error, NotFound | InternalError):
        session.log(error.text)
    return StreamError(Code.UNAVAILABLE, error.text) if isinstance(error, ResourceError) else error
