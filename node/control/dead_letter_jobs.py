"""The two jobs of a leader for dead letters: to forward those that are due, and to take up those that wait."""

from functools import partial

from node.broker.queues.commands.costs import Urgency
from node.broker.queues.state.waiting_letters import ROUTE_WATCH
from node.control.jobs import Growth, Job, JobKind
from node.session.context import SessionContext
from node.session.forwarding import dead_lettering
from node.session.forwarding.dead_letter_retries import TargetRetries
from node.session.forwarding.dead_letter_routing import TemplateCache
from node.session.forwarding.dead_letter_windows import DeadLetterWindows
from node.session.forwarding.dead_lettering import DeadLetterForwarder, Outbox
from node.session.forwarding.route_watch import RouteWatch
from node.session.pending_requests import Script

_GROWTH = Growth("forwarding the dead letters of", "consume or purge the queues that get them")


class DeadLetterJobs:
    """The jobs of all queues share the windows of a node, and its templates."""

    def __init__(self, context: SessionContext) -> None:
        self._context = context
        self._windows = DeadLetterWindows(context.requests)
        self._cache = TemplateCache()

    def forwarding(self) -> JobKind:
        return JobKind(
            lambda machine: machine.with_dead_letters,
            self._forward,
            _GROWTH,
            lambda: dead_lettering.IN_FLIGHT_MAX,
            has_work=lambda machine, uid: uid in machine.with_dead_letters,
        )

    def retries(self) -> JobKind:
        return JobKind(
            lambda machine: machine.awaited_targets,
            self._retry,
            _GROWTH,
            lambda: dead_lettering.IN_FLIGHT_MAX,
            has_work=lambda machine, uid: machine.waiting_letters(uid) is not None,
            may_sleep=True,
        )

    def _forward(self, job: Job, uid: int) -> Script:
        def outbox() -> Outbox:
            job.withdraw()  # the next letters may have other targets
            return job.machine.dead_letters(uid)

        return self._forwarder(DeadLetterForwarder, job, uid).run(job, outbox, job.defer, job.pay)

    def _retry(self, job: Job, key: tuple[int, int]) -> Script:
        uid, target = key
        waiting = partial(job.machine.waiting_letters, uid)

        def pay(letters: int) -> Script:
            return job.spend(letters / dead_lettering.IN_FLIGHT_MAX)

        def outbox() -> Outbox:
            job.withdraw()
            return letters.letters_for(target) if (letters := waiting()) is not None else ()

        if key == ROUTE_WATCH:
            watch = RouteWatch(
                self._context, job.group, job.machine.without_route, job.machine.waiting_letters
            )
            return watch.run(job, pay, job.await_news)
        return self._forwarder(TargetRetries, job, uid).aim_at(target).run(job, outbox, job.defer, job.pay)

    def _forwarder[F: DeadLetterForwarder](self, kind: type[F], job: Job, uid: int) -> F:
        return kind(
            self._context,
            self._windows,
            job.group,
            uid,
            partial(job.machine.trace_flags_of, uid),
            admit=partial(job.admit, uid, 0, Urgency.AWAITED),  # a batch is charged while it is in flight
            cache=self._cache,
            last_number=partial(job.machine.last_letter_number, uid),
            waiting=partial(job.machine.waiting_letters, uid),
        )
