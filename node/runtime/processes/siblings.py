"""A process's view of the other processes of its node, through the supervisor. Without one, it is the only process."""

import asyncio
import os
import socket
from dataclasses import replace

from cluster.roster import member_name
from node.config.settings import Config
from node.runtime.address_book import advertised_address, route_hint_hosts
from node.runtime.processes.channel import REASON_CHARACTERS_MAX, Orders, Report, Reports, receive, send
from node.runtime.processes.directories import directory_of
from node.runtime.processes.presence import Presence
from node.runtime.processes.shares import sibling_config, with_process_limits
from node.storage.data_directory import stored_cluster_id
from node.storage.roster_file import read_roster

REPORT_S = 1.0


def process_config(orders: Orders) -> Config:
    """The settings of a supervised process."""
    config = with_process_limits(orders.config, orders.process)
    if orders.process == 1:
        return config
    first = asyncio.run(advertised_address(config, _known_hosts(config)))
    has_cluster = bool(stored_cluster_id(directory_of(config.data, orders.process)))
    return sibling_config(config, orders.process, first, has_cluster=has_cluster)


def _known_hosts(config: Config) -> list[str]:
    """As `LocalRoster.hosts` of the first process, so that all processes advertise one host."""
    seeds = [seed.host for seed in config.seeds]
    if (stored := read_roster(config.data)) is None:
        return seeds
    members = sorted(stored.roster.members.values(), key=lambda member: member.id != stored.node)
    hosts = [each.profile.address.rpartition(":")[0].strip("[]") for each in members if each.profile.store]
    return route_hint_hosts(stored.roster, hosts) + seeds


def _inherit(descriptor: int) -> socket.socket:
    """A copy, because the inherited descriptor must stay open for a restart by exec."""
    inherited = socket.socket(fileno=os.dup(descriptor))
    inherited.setblocking(False)
    return inherited


class Siblings:
    """Attributes: pid: the node's, which is the supervisor's if there is one."""

    def __init__(self, orders: Orders | None) -> None:
        self._orders = orders
        self.is_supervised = orders is not None
        self.process = orders.process if orders is not None else 1
        self.pid = os.getppid() if orders is not None else os.getpid()
        self.node_directory = orders.config.data if orders is not None else None
        self._own_report = Report()
        self._sibling_reports: Reports = {}
        self._channel = _inherit(orders.channel) if orders is not None else None
        self.inbox = _inherit(orders.inbox) if orders is not None else None
        self._inboxes = {number: _inherit(each) for number, each in orders.inboxes.items()} if orders else {}
        self.presence = Presence(orders.presence if orders else None, is_first=self.is_first)

    @property
    def is_first(self) -> bool:
        return self.process == 1

    def start(self) -> None:
        """Begin to exchange reports. They also show the supervisor that the event loop runs."""
        if self._channel is not None:
            asyncio.get_running_loop().add_reader(self._channel, self._receive, self._channel)
            self._report_periodically()

    def _report_periodically(self) -> None:
        self._send()
        asyncio.get_running_loop().call_later(REPORT_S, self._report_periodically)

    def _send(self) -> None:
        if self._channel is not None:
            send(self._channel, {self.process: self._own_report})

    def _receive(self, channel: socket.socket) -> None:
        if (reports := receive(channel)) is not None:
            self._sibling_reports = {
                number: each for number, each in reports.items() if number != self.process
            }

    def report(self, report: Report) -> None:
        reason = report.unready_reason
        report = replace(report, unready_reason=reason and reason[:REASON_CHARACTERS_MAX])
        if report != self._own_report:
            self._own_report = report
            self._send()

    @property
    def is_any_ready(self) -> bool:
        return any(each.unready_reason is None for each in self._sibling_reports.values())

    def inbox_of(self, process: int) -> socket.socket | None:
        """None: that process is not ready for clients."""
        is_ready = self._sibling_reports.get(process, Report()).unready_reason is None
        return self._inboxes.get(process) if is_ready else None

    def clients(self) -> tuple[int, int]:
        """The connections and the channels of the others. Only the first process speaks for the node."""
        reports = list(self._sibling_reports.values()) if self.is_first else []
        return sum([each.connections for each in reports]), sum([each.channels for each in reports])

    def unready_reason(self) -> str | None:
        """Why one of the other processes that the node should have is not ready, phrased to follow "this node"."""
        if self._orders is None or not self.is_first:
            return None
        config = self._orders.config
        for number in range(1, config.processes + 1):
            reason = self._sibling_reports.get(number, Report()).unready_reason
            if number != self.process and reason is not None:
                return f"waits for its process {member_name(config.name, number)}: {reason}"
        return None

    def report_done(self) -> bool:
        """Returns whether all the others are done too."""
        self._own_report = replace(self._own_report, is_done=True)
        self._send()
        return all(each.is_done for each in self._sibling_reports.values())
