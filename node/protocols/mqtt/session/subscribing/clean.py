"""The subscriptions of a clean session: its filters are in the memory of its node."""

from collections.abc import Mapping, Sequence

from node.broker.topics.filter_trie import FilterTrie
from node.broker.topics.subscriptions import Subscription
from node.protocols.mqtt.session.delivery.backlog import Backlog
from node.protocols.mqtt.session.delivery.outbound import Outbound
from node.protocols.mqtt.session.retained import RetainedScan
from node.protocols.mqtt.session.subscribing.subscriptions import RequestedFilters, Subscriptions, is_shared
from node.session.flow_control import charges
from node.session.pending_requests import Script


class CleanSubscriptions(Subscriptions):
    __slots__ = ("_retained_scan", "backlog")

    def __init__(self, outbound: Outbound) -> None:
        super().__init__(outbound)
        self.backlog = Backlog(outbound)
        self._retained_scan: RetainedScan | None = None  # of the SUBSCRIBE that is not acknowledged yet

    def _charge_of(self, filters: Sequence[str]) -> charges.Charge:
        """A shared subscription is charged as a consumer, when the session joins it."""
        own = [each for each in filters if not is_shared(each)]
        return charges.FILTER.times(len(own), sum(map(len, own)))

    def _add(self, added: Mapping[str, Subscription], retained: RequestedFilters) -> Script:
        session = self.session
        service, vhost, local = session.service, session.vhost, session.context.topics.local
        service.fan_out.before_filters_change()
        if retained:
            self._retained_scan = RetainedScan(service, vhost, retained)
            self.backlog.reserve(self._retained_scan)
        for topic_filter, subscription in added.items():
            if is_shared(topic_filter):
                continue
            session.subscriber = self.backlog
            if vhost not in local:
                local[vhost] = FilterTrie()
            service.subscription_count += self.backlog not in (local[vhost].get(topic_filter) or ())
            if local[vhost].add(topic_filter, self.backlog, subscription):
                service.interest.change(vhost, topic_filter, is_wanted=True)
        yield from service.interest.await_peers(session.script)

    def _remove(self, removed: Sequence[str]) -> Script:
        self._drop_filters(removed)
        self.session.context.memory.release(self.session, self._charge_of(removed))
        yield from ()

    def _drop_filters(self, removed: Sequence[str]) -> None:
        session = self.session
        service, vhost, local = session.service, session.vhost, session.context.topics.local
        for topic_filter in removed:
            if vhost not in local or self.backlog not in (local[vhost].get(topic_filter) or ()):
                continue
            service.fan_out.before_filters_change()
            service.subscription_count -= 1
            if local[vhost].remove(topic_filter, self.backlog):
                service.interest.change(vhost, topic_filter, is_wanted=False)
            if not local[vhost]:
                del local[vhost]

    def begin(self) -> None:
        if self._retained_scan is not None:
            self._retained_scan.is_waiting, self._retained_scan = False, None
        super().begin()

    def flush(self) -> None:
        if self.backlog.size_bytes:
            self.backlog.flush()
        if self._shares is not None:
            super().flush()

    def close(self) -> None:
        self._drop_filters(list(self.filters))
        self.session.subscriber = None
        self.backlog.clear()
        super().close()
