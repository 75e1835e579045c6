"""A fair queue of handshakes that wait for the node: to be admitted, or for a thread of TLS.

Addresses are served round-robin, so a flood from one address delays only itself. A new address goes first. Within an
address the order is LIFO: old clients may be about to time out, and a node that serves those first serves nobody.

A socket waits at most once, and leaves when it is lost. So the node's file descriptors bound the queue.
"""

from collections import OrderedDict

from node.auth.client_address import network_of


class HandshakeQueue[Item]:
    def __init__(self) -> None:
        # By network, the next first.
        self._items_by_network: OrderedDict[str, dict[Item, None]] = OrderedDict()
        self._network_by_item: dict[Item, str] = {}

    def __len__(self) -> int:
        return len(self._network_by_item)

    def add(self, address: str, item: Item) -> None:
        network = self._network_by_item[item] = network_of(address)
        if network not in self._items_by_network:
            self._items_by_network[network] = {}
            self._items_by_network.move_to_end(network, last=False)
        self._items_by_network[network][item] = None

    def take(self) -> Item:
        """The queue must not be empty."""
        network, items = next(iter(self._items_by_network.items()))
        item, _ = items.popitem()
        del self._network_by_item[item]
        if items:
            self._items_by_network.move_to_end(network)
        else:
            del self._items_by_network[network]
        return item

    def discard(self, item: Item) -> None:
        if (network := self._network_by_item.pop(item, None)) is not None:
            del self._items_by_network[network][item]
            if not self._items_by_network[network]:
                del self._items_by_network[network]
