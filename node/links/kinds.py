"""The table of the kinds of links. A new kind adds its module, and its row here; spec.py says what a row is."""

from typing import Any, Final

from node.links.federation.kind import FEDERATION
from node.links.mqtt.kind import MQTT_BRIDGE
from node.links.shovel.kind import SHOVEL
from node.links.spec import LinkKind

_ALL_KINDS: Final[list[LinkKind[Any]]] = [
    SHOVEL,
    MQTT_BRIDGE,
    FEDERATION,
]
KINDS: Final = {kind.component: kind for kind in _ALL_KINDS}
COMPANION_PARSERS: Final = {
    component: parse for kind in _ALL_KINDS for component, parse in kind.companions.items()
}
