"""What a device's last message has proved for its next one (ADR 91).

Most devices send one message at a time, to one topic. A read that begins with the same bytes as the last has the same
header, permission and subscribers. So it is neither decoded nor routed, and only joins the run for these subscribers.
"""

from node.connection.lifecycle import OPEN
from node.protocols.mqtt.connection.inbound import PublishLayout, resize_publish
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.session.client import MqttClient
from node.protocols.mqtt.session.delivery.fan_out import Way
from node.protocols.mqtt.session.delivery.options import size_of
from node.session.publishing.route_cache import CacheEntry


class Permit:
    """Its holder drops it with any other request of the client, and when the client's permissions expire.

    So while it exists, no byte, request or acknowledgement of the client waits, and no topic alias has changed.
    """

    __slots__ = ("_entry", "_header", "_layout", "_overhead_bytes", "_routes_version", "_way")

    def __init__(
        self, layout: PublishLayout, header: Header, entry: CacheEntry, way: Way, routes_version: int
    ) -> None:
        self._layout = layout
        self._header = header
        self._entry = entry
        self._way = way
        self._routes_version = routes_version
        self._overhead_bytes = size_of(header, [b""])

    def take(self, session: MqttClient, data: bytes) -> bool:
        """Publish and acknowledge `data`, if it is just another such message. False: nothing has happened.

        While anything must see or count each message, they all go the ordinary way.
        """
        layout = self._layout
        if len(data) != layout[0]:
            resized = resize_publish(layout, len(data), session.service.options.packet_bytes_max)
            if resized is None:
                return False
            layout = self._layout = resized
        size, start, id_at, properties_at, properties, payload_at = layout
        context, mqtt, entry = session.context, session.mqtt, self._entry
        packet_id, size_bytes = data[id_at:properties_at], size - payload_at + self._overhead_bytes
        if (
            data[:id_at] != start
            or packet_id == b"\0\0"
            or (properties and data[properties_at:payload_at] != properties)
            or self._routes_version != session.node.metadata.routes_version
            or not entry.is_cached
            or context.taps.open
            or session.vhost in context.firehose.vhosts
            or context.pressure.blocks
            or session.throttle is not None
            or mqtt.state is not OPEN
            or not session.service.fan_out.gather(
                self._way, self._header, [data[payload_at:]], size_bytes, session
            )
        ):
            return False
        context.counters.sizes.add(size_bytes)
        entry.count += 1
        mqtt.answer_repeat(packet_id, session.node.clock.now_ms)
        if packet_id:
            traffic = session.traffic
            traffic.publish_confirm += 1
            traffic.confirm += 1
            context.dirty[session.conn] = session
        return True
