"""After a rollback, frees each packet id at the client before a delivery at QoS 2 gets it.

The client may still hold an id for a delivery that the cluster has lost, and would drop the next message with that id
as a repeat. Nobody knows which ids these are. So each gets a PUBREL once, which a client must answer whether it knows
the id or not (MQTT 5, 4.3.3). The home shard commits the answers before the ids are used: otherwise the next connection
would free an id that is in use, and its message would arrive twice.
"""

from collections.abc import Callable
from typing import Final

from node.broker.effects import StaleIds
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.queues.mqtt.commands import QUEUE_PACKET_ID_MAX
from node.limits import REQUEST_TIMEOUT_MS
from node.protocols.mqtt.session.delivery.outbound import Outbound
from node.protocols.mqtt.session.refusal import Refusal
from node.protocols.mqtt.wire.packets import PacketType
from node.protocols.mqtt.wire.reasons import Reason
from node.session.pending_requests import Script, Signal, Task

IN_FLIGHT_MAX: Final = 256
ATTEMPTS_MAX: Final = 5
"""Some clients ignore a PUBREL of an unknown id, or hang up. After so many connections without an answer, they get
their messages all the same."""
UNANSWERED_TEXT: Final = "the client does not answer PUBREL"
GIVEN_UP_TEXT: Final = (
    f"{UNANSWERED_TEXT}, so it may drop new messages at QoS 2 as repeats of lost ones: start a clean session"
)


class StaleIdRelease:
    """Of one connection."""

    __slots__ = (
        "_answered_signal",
        "_attempts",
        "_awaited_ids",
        "_end",
        "_first_delivery_id",
        "_is_busy",
        "_outbound",
    )

    def __init__(self, outbound: Outbound, stale: StaleIds) -> None:
        self._outbound = outbound
        self._first_delivery_id, self._end, self._attempts = stale
        self._awaited_ids: set[int] = set()
        self._answered_signal = Signal()
        self._is_busy = False

    def has_stale_id_before(self, end_id: int) -> bool:
        """Whether a delivery before `end_id` has a packet id that the client may hold."""
        return self._first_delivery_id < min(end_id, self._end)

    def advance(self, end_id: int, packet_ids_of: Callable[[int, int], list[int]]) -> None:
        """Free the next packet ids, of deliveries before `end_id`. The session is flushed when that is done."""
        if self._is_busy:
            return
        session = self._outbound.session
        packet_ids = packet_ids_of(
            self._first_delivery_id, min(min(end_id, self._end) - self._first_delivery_id, IN_FLIGHT_MAX)
        )
        if self._outbound.stages.keys().isdisjoint(packet_ids):  # else their acks flush the session
            self._is_busy = True
            session.requests.run(self._release, packet_ids, session=session)

    def _release(self, task: Task, packet_ids: list[int]) -> Script:
        session, first = self._outbound.session, self._first_delivery_id + len(packet_ids)
        if self._attempts >= ATTEMPTS_MAX:
            session.log(GIVEN_UP_TEXT)
            first = self._end
        else:
            yield from self._exchange(task, packet_ids)
        if self._awaited_ids:
            session.leave(Refusal(Reason.PROTOCOL_ERROR, UNANSWERED_TEXT))
            return
        reply = yield from task.ask(
            session.home, mqtt_commands.free_stale_ids, session.id, session.uid, first
        )
        if session.is_still_owner(reply):
            self._first_delivery_id, self._is_busy = first, False
            session.flush()
            session.touch()

    def _exchange(self, task: Task, packet_ids: list[int]) -> Script:
        """A bridge may take its time, because it asks its remote broker first.

        So may a client that has answered before, but only while it works on deliveries: it may have held those ids.
        """
        outbound, session = self._outbound, self._outbound.session
        self._awaited_ids, outbound.on_unknown_pubcomp = set(packet_ids), self._on_pubcomp
        session.mqtt.send_acks(PacketType.PUBREL, packet_ids)
        session.touch()
        try:
            if session.is_internal:
                yield from task.wait(self._answered_signal)
            else:
                session.node.submit(
                    session.home,
                    mqtt_commands.free_stale_ids(0, session.id, session.uid, self._first_delivery_id),
                )
                is_excused = True
                while self._awaited_ids and is_excused and not session.ended:
                    is_excused = (
                        bool(outbound.stages) and self._end - self._first_delivery_id < QUEUE_PACKET_ID_MAX
                    )
                    yield from task.wait(self._answered_signal, REQUEST_TIMEOUT_MS)
        finally:
            outbound.on_unknown_pubcomp = None

    def _on_pubcomp(self, packet_ids: list[int]) -> None:
        self._awaited_ids.difference_update(packet_ids)
        if not self._awaited_ids:
            self._answered_signal.fire()
