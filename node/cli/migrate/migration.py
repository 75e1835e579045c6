"""The control loop of a migration: survey both brokers, decide, and make the shovels match.

All that it remembers is in Warren, and every round can be repeated. So it may be interrupted at any point.
"""

import math
import time
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import cycle
from typing import Any, Final

from node.cli.http_client import NotFound, RequestError, Target, Unavailable
from node.cli.migrate.brokers import Broker, Probes, read_queue
from node.cli.migrate.decisions import (
    Queue,
    QueueName,
    QuietPeriod,
    Shovel,
    SkipForcePatterns,
    Survey,
    Verdict,
    compensating_arguments,
    decide,
    has_messages_to_move,
    is_drained,
    without_own_connections,
)
from node.cli.migrate.definitions import EntitiesByKey
from node.cli.migrate.delays import DelayCounter
from node.cli.migrate.importer import Importer
from node.cli.migrate.inspection import inspect_brokers, missing_tag_notes
from node.cli.migrate.ledger import Ledger
from node.cli.migrate.policies import Policies
from node.cli.migrate.reading import field_loss_notes, source_uri
from node.cli.migrate.relay import SUBSCRIBERS_BACK_NOTE, SUBSCRIBERS_NOTE, Relays
from node.cli.migrate.report import Report, describe_totals
from node.cli.migrate.settings import show_value
from node.cli.migrate.shovels import Shovels, shovel_definition
from node.cli.migrate.streams import (
    NOT_COPIED_BACK_REASON,
    UNREADABLE_REASON,
    missing_message_notes,
    with_progress,
)
from node.cli.output import print_note
from node.links.link import STOP_TIMEOUT_MS
from node.links.rabbitmq.options import KEEP_AMQP10_OPTION, SKIP_GAPS_OPTION
from node.links.rabbitmq.stream_port import STREAM_PORT_OPTION, stream_port_of
from node.links.uri import Uri

ROUND_SLEEP_S_MIN: Final = 1.0
"""The shortest rest between two rounds."""
ROUND_SLEEP_S_MAX: Final = 10.0
REPORT_S: Final = 5.0
IMPORT_INTERVAL_S: Final = 10.0
PAUSE_POLL_S: Final = 0.2
SHOVEL_PAUSE_TIMEOUT_S: Final = 3 * STOP_TIMEOUT_MS / 1000
PARALLEL_QUEUE_CHANGES: Final = 8
_DIRECTIONS: Final = ("forward", "back")


@dataclass(slots=True, frozen=True)
class Options:
    """`nodes`: Warren's HTTP APIs, which are tried in turn. `remote_nodes`: those of RabbitMQ's other nodes."""

    choices: SkipForcePatterns
    is_back: bool
    settle_s: int
    nodes: Sequence[Target]
    remote_nodes: Sequence[str]


class Migration:
    def __init__(self, options: Options, probes: Probes, *, warren: Broker, remote: Broker) -> None:
        self._options, self._probes = options, probes
        self._warren, self._remote = warren, remote
        self._old_broker, self._new_broker = (warren, remote) if options.is_back else (remote, warren)
        self._remote_id = remote.read_cluster_id()
        self._ledger = Ledger(warren.api, self._remote_id)
        self._shovels = Shovels(warren, self._ledger)
        self._delays = DelayCounter(self._old_broker, options.remote_nodes, options.choices)
        self._report = Report()
        self._relays = Relays(self._report, self._remote_id, old=remote, new=warren)
        self._importer = Importer(
            self._ledger, self._report, old=self._old_broker, new=self._new_broker, is_back=options.is_back
        )
        self._quiet_period = QuietPeriod(options.settle_s * 1000)
        self._claimed_vhosts: set[str] = set()  # those that it has claimed
        self._queues_at_last_import: set[QueueName] = set()  # the old queues at the last import
        # Streams whose last message crashes RabbitMQ's channel.
        self._unreadable_streams: set[QueueName] = set()
        self._mismatch_count = 0  # queues, at the end
        self._imported_s = self._reported_s = -math.inf

    def rehearse(self) -> None:
        """Report what `run` would do now."""
        self._ledger.load()
        self._check_direction(self._old_broker.vhosts())
        definitions = self._importer.rehearse()
        survey = self._survey()
        survey = replace(survey, new={**survey.new, **self._predict_queues(survey, definitions)})
        self._report_caveats(survey)
        self._report.progress(survey, decide(survey, self._options.choices))

    def _predict_queues(self, survey: Survey, definitions: EntitiesByKey) -> dict[QueueName, Queue]:
        """The queues of the new broker once it has these definitions, and they are adjusted."""
        policies, foreseen = Policies(definitions, self._new_broker.release), {}
        for name, old in survey.old.items():
            if entity := definitions.get(("queues", *name)):
                declared = read_queue(entity, self._new_broker.major, lambda: policies)
                new = replace(survey.new.get(name, declared), settings=declared.settings)
                changes = self._argument_changes(old, new)
                foreseen[name] = replace(new, settings={**new.settings, **changes})
        return foreseen

    def run(self) -> None:
        if not self._options.is_back:
            self._repeat_until_done(self._begin_relays)
        self._repeat_until_done(self._run_round)
        self._repeat_until_done(self._clean_up)
        if self._mismatch_count:
            raise RequestError(
                f"the settings of {self._mismatch_count:,} of the queues differ between the brokers, so their messages "
                "have not moved: make the settings equal and run this again, or use --force or --skip"
            )

    def stop(self) -> None:
        """End the migration in either direction, and with it any command that runs it."""
        self._ledger.load()
        self._release_vhosts()
        self._report.line(f"stopped: {describe_totals(self._pause_all_shovels())}")
        self._repeat_until_done(self._clean_up)

    def _repeat_until_done(self, step: Callable[[], bool]) -> None:
        """Until it returns True. It waits for a broker as long as the operator does."""
        nodes = cycle(self._options.nodes)
        failures: set[str] = set()
        while True:
            begun_s = time.monotonic()
            try:
                if step():
                    return
                failures.clear()
            except Unavailable as error:
                if str(error) not in failures:
                    failures.add(str(error))
                    print_note(f"{error}; trying again")
                self._quiet_period.reset()
                self._warren.api.target = next(nodes)
            # A slow broker is asked less often.
            time.sleep(min(ROUND_SLEEP_S_MIN + time.monotonic() - begun_s, ROUND_SLEEP_S_MAX))

    def _begin_relays(self) -> bool:
        """Before the first import, because a subscriber may move as soon as the new broker has its exchange."""
        self._claim()
        self._relays.update(Survey(self._old_broker.queues(), self._new_broker.queues()))
        return True

    def _run_round(self) -> bool:
        """Returns whether the migration is done."""
        if self._remote.read_cluster_id() != self._remote_id:
            raise RequestError(
                "--from now leads to another broker: run this again with RabbitMQ's own address"
            )
        self._claim()
        if time.monotonic() >= self._imported_s + IMPORT_INTERVAL_S:
            self._import()
        survey = self._survey()
        if any(
            not survey.old[name].obstacle
            for name in survey.old.keys() - survey.new.keys() - self._queues_at_last_import
        ):
            self._import()
            survey = self._survey()
        if self._adjust_queue_arguments(survey):
            survey = self._survey()
        if self._shovels.is_remote_warren and not self._remote.is_warren:
            self._pause_all_shovels()
            raise RequestError(
                f"for the nodes, {self._probes.uri} is a Warren: give RabbitMQ's address with --from-amqp"
            )
        decisions = decide(survey, self._options.choices)
        if time.monotonic() >= self._reported_s + REPORT_S:
            if self._reported_s == -math.inf:
                self._report_caveats(survey)
            self._report.progress(survey, decisions)
            self._reported_s = time.monotonic()
        if self._quiet_period.is_over(survey, decisions, int(time.monotonic() * 1000)):
            return self._try_finish()
        self._claim()  # a survey takes time
        moving = {
            name: shovel_definition(
                name,
                self._source_uri(name, survey.old[name]),
                is_back=self._options.is_back,
                offset=self._ledger.offset(name) if survey.old[name].is_stream else None,
                is_relay=survey.old[name].is_relay,
            )
            for name, decision in decisions.items()
            if decision.verdict is Verdict.MOVES
        }
        self._shovels.pause(
            [name for name, each in survey.shovels.items() if each.is_active and name not in moving]
        )
        self._shovels.run(moving)
        if not self._options.is_back:
            self._relays.update(survey)
        return False

    def _source_uri(self, name: QueueName, queue: Queue) -> Uri:
        old, is_forced = self._old_broker, self._options.choices.forces(name)
        return source_uri(
            self._probes.uri, queue, major=old.major, overview=old.overview, is_forced=is_forced
        )

    def _shovel_connection_count(self, name: QueueName, queue: Queue) -> int:
        """Of its shovel."""
        options = self._source_uri(name, queue).options
        has_port = queue.is_stream and options.get(STREAM_PORT_OPTION, "0") != "0"
        return 1 + (has_port or options.get(KEEP_AMQP10_OPTION) == "true")

    def _try_finish(self) -> bool:
        """Without clients and shovels no message is unacknowledged or on its way, so the counts stand still."""
        self._pause_all_shovels()
        self._import()
        survey = self._survey(is_final=True)
        decisions = decide(survey, self._options.choices)
        if self._adjust_queue_arguments(survey) or not is_drained(survey, decisions):
            # The connections of the paused shovels may still be listed, which is no reason to run those again.
            if has_messages_to_move(survey, decisions):
                self._report.progress(survey, decisions)
                self._quiet_period.reset()
            return False
        self._mismatch_count = sum(each.verdict is Verdict.DIFFERS for each in decisions.values())
        self._report.notes(
            missing_message_notes(
                survey, lambda name: SKIP_GAPS_OPTION in self._source_uri(name, survey.old[name]).options
            )
        )
        self._report.summary(survey, decisions)
        return True

    def _clean_up(self) -> bool:
        self._ledger.load()
        self._release_vhosts()
        self._shovels.delete(self._shovels.read())
        self._relays.delete()
        return True

    def _claim(self) -> None:
        """Mark each vhost with the direction of its migration."""
        self._ledger.load()
        way, vhosts = _DIRECTIONS[self._options.is_back], self._old_broker.vhosts()
        if any((way, vhost) not in self._ledger for vhost in self._claimed_vhosts):
            raise RequestError("another command has ended this migration")
        self._check_direction(vhosts)
        self._ledger.add((way, vhost) for vhost in vhosts)
        self._claimed_vhosts.update(vhosts)

    def _check_direction(self, vhosts: Collection[str]) -> None:
        for vhost in vhosts:
            if (_DIRECTIONS[not self._options.is_back], vhost) in self._ledger:
                raise RequestError(
                    f"the virtual host {vhost!r} is moving the other way: end that first, with --stop"
                )

    def _release_vhosts(self) -> None:
        vhosts = {*self._claimed_vhosts, *self._warren.vhosts(), *self._remote.vhosts()}
        self._ledger.remove((way, vhost) for way in _DIRECTIONS for vhost in vhosts)

    def _import(self) -> None:
        # The operator may have opened the stream port.
        self._old_broker.overview = self._old_broker.api.get("overview")
        queues = self._old_broker.queues()
        self._importer.run({name for name, queue in queues.items() if "expires" in queue.settings})
        self._queues_at_last_import = set(queues)
        self._imported_s = time.monotonic()

    def _adjust_queue_arguments(self, survey: Survey) -> bool:
        """Give Warren's queues what RabbitMQ's have by its own rules. Returns whether one has changed."""
        wanted = {
            name: changes
            for name, old in survey.old.items()
            if name in survey.new and (changes := self._argument_changes(old, survey.new[name]))
        }

        def change(name: QueueName) -> None:
            arguments = {f"x-{key}": value for key, value in wanted[name].items()}
            with suppress(NotFound):
                self._warren.api.change("PATCH", "queues", *name, body={"arguments": arguments})

        with ThreadPoolExecutor(PARALLEL_QUEUE_CHANGES) as pool:
            list(pool.map(change, wanted))
        return bool(wanted)

    def _argument_changes(self, old: Queue, new: Queue) -> dict[str, Any]:
        changes = compensating_arguments(old, new)
        self._report.notes(
            f"queues that have {key} {show_value(changes, key)} by RabbitMQ's own rules get it as a live argument"
            for key in changes
        )
        return changes

    def _report_caveats(self, survey: Survey) -> None:
        old, new = [] if self._old_broker.is_warren else self._old_broker.nodes(), self._new_broker.nodes()
        if self._old_broker.is_non_admin:
            self._report.notes(missing_tag_notes(self._old_broker.user, self._old_broker.has_tag))
        self._report.notes(inspect_brokers(survey, self._importer.source, old_nodes=old, new_nodes=new))
        if not self._new_broker.is_warren:
            self._report.notes(["on RabbitMQ, a moved message has the name of its queue as its routing key"])
        if any(each.is_subscriber for each in survey.old.values()):
            self._report.notes([SUBSCRIBERS_BACK_NOTE if self._options.is_back else SUBSCRIBERS_NOTE])

    def _survey(self, *, is_final: bool = False) -> Survey:
        """Read against the flow from new to old, so that no message counts twice against a limit."""
        clients, delayed, shovels = self._old_broker.clients(), self._delays.count(), self._shovels.read()
        choices, new = self._options.choices, self._new_broker.queues()
        old = self._old_broker.queues(needs_totals=not clients)
        if self._old_broker.overview.get("disable_stats"):
            own = [
                *self._probes.vhosts,
                *[
                    name.vhost
                    for name, each in shovels.items()
                    if not each.is_paused
                    for _ in range(self._shovel_connection_count(name, old.get(name, Queue())))
                ],
            ]
            clients = without_own_connections(clients, self._probes.uri.user, own)
        if self._options.is_back:
            old |= {
                name: replace(each, obstacle=NOT_COPIED_BACK_REASON)
                for name, each in old.items()
                if each.is_stream
            }
        else:
            old |= self._relays.marked(old)
        names = [
            name for name, each in old.items() if each.is_relay or not (each.obstacle or choices.skips(name))
        ]
        if self._options.is_back:
            new = self._probes.recount(new, [name for name in names if name in new and old[name].ready])
        survey = Survey(old, new, shovels, clients, delayed)
        if not self._options.is_back:
            survey = replace(survey, old=self._recount_old(survey, names, is_final=is_final))
        self._report.notes(field_loss_notes(survey, self._old_broker.major))
        return survey

    def _recount_old(
        self, survey: Survey, names: list[QueueName], *, is_final: bool
    ) -> dict[QueueName, Queue]:
        """The old queues, with the counts that AMQP gives for those of `names`."""
        old = dict(survey.old)
        # The question would keep an abandoned queue from expiring.
        asked = [
            name
            for name in names
            if "expires" not in old[name].settings
            or is_final
            or old[name].is_stream
            or old[name].is_relay
            or (old[name].held is None and not survey.clients)
            or self._options.choices.forces(name)
            or survey.new.get(name, Queue()).consumers
        ]
        old = self._probes.recount(old, asked)
        answering = [name for name in asked if not old[name].is_down]
        old |= {
            name: self._stream_progress(name, old[name], survey.shovels.get(name), is_final=is_final)
            for name in answering
            if old[name].is_stream
        }
        if is_final:
            old = self._probes.confirm_empty(old, answering)
            with suppress(
                Unavailable
            ):  # for the count of what is left; the user may lack the permission to ask
                old = self._probes.recount(old, old.keys() - asked)
        return old

    def _stream_progress(
        self, name: QueueName, stream: Queue, shovel: Shovel | None, *, is_final: bool
    ) -> Queue:
        """A count of 0 may be old, but checking it takes a second. So only the last survey does."""
        end = None
        uri, is_asked = self._source_uri(name, stream), stream.ready or is_final
        port = stream_port_of(uri) if is_asked and not self._old_broker.is_warren else 0
        if tail := self._probes.of(name.vhost).tail_via_stream_protocol(port, name.queue, stream.ready):
            end = tail.end
            self._unreadable_streams.discard(name)
        elif name not in self._unreadable_streams and is_asked:
            try:
                end = self._probes.of(name.vhost).end_of(name.queue, stream.ready)
            except Unavailable as error:
                if not str(error).endswith(": INTERNAL_ERROR"):
                    raise
                self._unreadable_streams.add(name)
        if name in self._unreadable_streams:
            return replace(stream, consumers=0, doubt=UNREADABLE_REASON)
        offset = max(shovel.offset if shovel else 0, self._ledger.offset(name))
        # Without a known end, all that shows a complete copy is a running shovel that has nothing to do.
        is_reading = shovel is not None and (is_final or shovel.state == "running")
        is_forced = is_reading and self._options.choices.forces(name)
        return with_progress(stream, end=end, offset=offset, is_forced=is_forced)

    def _pause_all_shovels(self) -> dict[QueueName, Shovel]:
        """Returns when their counts are final. A command that is being stopped may still add some."""
        deadline_s = math.inf
        while time.monotonic() < deadline_s:
            self._ledger.load()
            shovels = self._shovels.read()
            self._shovels.pause([name for name, each in shovels.items() if each.is_active])
            deadline_s = min(deadline_s, time.monotonic() + SHOVEL_PAUSE_TIMEOUT_S)
            if all(each.is_paused for each in shovels.values()):
                return shovels
            time.sleep(PAUSE_POLL_S)
        raise Unavailable("a shovel does not stop: see warren links")
