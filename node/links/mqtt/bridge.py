"""An MQTT bridge: a persistent session at each of two brokers, and a `Link` for each direction between them.

    local session:   source ---- outward link ---> destination   :remote session
                destination <--- inward link ----- source

Unlike those of AMQP, these ends never fail: an MQTT session outlasts its connections, and so does what it knows of the
messages in flight. When the owner dies, the brokers repeat those messages; destination.py keeps QoS 2 exact.
"""

import json
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from node.links.interfaces import LinkContext, State, Status, StopReason
from node.links.link import STOP_TIMEOUT_MS, Link, LinkOptions
from node.links.mqtt.notices import Notices
from node.links.mqtt.packets import V5
from node.links.mqtt.session import Checkpoint, Session, SessionOptions
from node.links.mqtt.settings import BridgeSettings
from node.links.mqtt.topics import Rule, TopicMapper


class Bridge:
    """A `RunningLink`.

    Args:
        checkpoint: that of its last `Status`, under whichever owner and settings.
        find_successor: gives the options of the bridge that has its remote session, now that it is deleted, if any.
    """

    def __init__(
        self,
        context: LinkContext,
        settings: BridgeSettings,
        checkpoint: str,
        find_successor: Callable[[], SessionOptions | None] = lambda: None,
    ) -> None:
        self._find_successor = find_successor
        self._context = context
        self._settings = settings
        self._status = Status(since_ms=context.now_ms())
        self._set_state = partial(self._status.show, context.now_ms)
        self._notices = notices = Notices(context.now_ms, self._status)
        checkpoints = (
            [Checkpoint(*each) for each in json.loads(checkpoint)]
            if checkpoint
            else [Checkpoint(), Checkpoint()]
        )
        session = partial(Session, context, on_read=self._advance)
        self._local = local = session(settings.local, checkpoints[0], notices)
        self._remote = remote = session(settings.remote, checkpoints[1], notices)
        local.pair(remote)
        remote.pair(local)
        self._sessions = (local, remote)
        # A direction without rules still forwards what its former rules have left.
        self._links = (
            self._make_link(local, remote, settings.outward, settings.former_outward, "out"),
            self._make_link(remote, local, settings.inward, settings.former_inward, "in"),
        )
        self._stop_reason: StopReason | None = None
        self._last_reachable_ms = context.now_ms()
        self._unreachable_for_ms = 0  # for how long a source has been out of reach

    def _make_link(
        self,
        source: Session,
        destination: Session,
        rules: Sequence[Rule],
        former: Sequence[Rule],
        direction: str,
    ) -> Link:
        local, remote = self._settings.local, self._settings.remote
        way = f"{local.connect.client_id} {direction}" if remote.connect.version == V5 else ""
        options = LinkOptions(
            TopicMapper(
                rules,
                source.subscriptions,
                self._notices,
                former_rules=former,
                drops_refused=remote.drops_refused,
                way=way,
            )
        )
        return Link(self._context, source.source.open, destination.destination.open, options)

    def tick(self) -> None:
        if self._status.state is State.STOPPED:
            return
        for link in self._links:
            link.tick()
        is_deleted = self._stop_reason is StopReason.DELETED
        if is_deleted and not self._remote.has_left and (successor := self._find_successor()):
            self._remote.hand_over(successor)
        self._local.tick(may_dial=self._stop_reason is None)
        # An owner that is cut off from its cluster must not take the remote session from its successor.
        is_owner = self._local.client is not None and self._context.has_lease()
        self._remote.tick(may_dial=self._stop_reason is None and is_owner)
        self._restore_retained()
        self._advance()
        if self._stop_reason is None:
            self._update_state()
        else:
            self._wind_down()

    def stop(self, reason: StopReason) -> None:
        if self._status.state is State.STOPPED:
            return
        if self._stop_reason is not StopReason.DELETED:
            self._stop_reason = reason
        self._set_state(State.STOPPING)
        for link in self._links:
            link.stop(StopReason.HANDED_OVER)

    def abort(self) -> None:
        if self._status.state is State.STOPPED:
            return
        errors = [each.error or "no answer in time" for each in self._sessions if not each.has_left]
        for link in self._links:
            link.abort()
        for session in self._sessions:
            session.close()
        self._set_state(
            State.STOPPED, errors[0] if errors and self._stop_reason is StopReason.DELETED else ""
        )

    def status(self) -> Status:
        links, sessions = [link.status() for link in self._links], self._sessions
        return replace(
            self._status,
            forwarded=sum([each.forwarded for each in links])
            - sum([each.destination.skipped for each in sessions]),
            possible_duplicates=sum([each.possible_duplicates for each in links]),
            pending=sum([each.pending for each in links])
            + sum([len(each.source.inbox) for each in sessions]),
            stalled_ms=max(self._unreachable_for_ms, *[each.stalled_ms for each in links]),
            is_connected=any(each.is_connected for each in links),
            checkpoint=json.dumps([each.checkpoint for each in sessions], ensure_ascii=False),
        )

    def _advance(self) -> None:
        while self._local.advance() | self._remote.advance():
            pass
        for session in self._sessions:
            session.flush()

    def _restore_retained(self) -> None:
        """A broker that has lost the session has probably lost its retained messages, too.

        Where topics also come in, it may have newer values than this side. Those are left alone.
        """
        if self._remote.is_lost and (client := self._local.client) is not None:
            settings, self._remote.is_lost = self._settings, False
            filters = [rule.source_filter for rule in settings.outward if not settings.would_echo(rule)]
            self._local.subscriptions.fetch_retained(client, filters)

    def _wind_down(self) -> None:
        is_connected = all(session.client for session in self._sessions)
        if not is_connected:  # so nothing can be finished
            for link in self._links:
                link.abort()
        # A link sends all that it holds until its deadline, and would repeat what is in flight then.
        for session in self._sessions:
            session.destination.is_draining = (
                self._context.now_ms() >= self._status.since_ms + STOP_TIMEOUT_MS // 8
            )
        may_wait = is_connected and self._context.now_ms() < self._status.since_ms + STOP_TIMEOUT_MS // 2
        if may_wait and any(session.destination.has_open_ids for session in self._sessions):
            return
        if all(link.status().state is State.STOPPED for link in self._links):
            for session in self._sessions:
                session.leave(is_deleted=self._stop_reason is StopReason.DELETED)
        if (
            all(each.has_left for each in self._sessions)
            or self._context.now_ms() >= self._status.since_ms + STOP_TIMEOUT_MS
        ):
            self.abort()

    def _update_state(self) -> None:
        sessions, now_ms = self._sessions, self._context.now_ms()
        sources = [each for each in sessions if each.subscriptions.filters]
        if all(each.client and not each.subscriptions.refusal for each in sources):
            self._last_reachable_ms = now_ms
        self._unreachable_for_ms = now_ms - self._last_reachable_ms
        refusals = [each.subscriptions.refusal for each in sessions]
        refusals += [link.status().reason for link in self._links]
        if error := self._local.error or self._remote.error:
            self._set_state(State.FAILED, error)
        elif refusal := next(filter(None, refusals), ""):
            self._set_state(State.BLOCKED, refusal)
        elif all(each.client and not each.subscriptions.is_busy for each in sessions):
            self._set_state(State.RUNNING)
        else:
            self._set_state(State.STARTING)
