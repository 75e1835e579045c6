"""Scripts, and what they wait for: the reply to a request, a `Signal`, or some time.

Each command that needs a reply carries a request id, and the reply names it. A request completes at most once. A
late reply is dropped: after the deadline, or if nobody waits any more.

Whatever waits is a script, and a `Task` runs it for its owner. A `Sequencer` is one that gets the scripts of a
client's requests, one after the other. `PendingRequests.run` starts any other, of a client or of the node itself.
"""

from collections import OrderedDict, deque
from collections.abc import Callable, Generator
from typing import Any, ClassVar, Concatenate, Final, Protocol

from cluster.types import METADATA_GROUP
from node.broker.events import INTERNAL_USER
from node.errors import AmqpError
from node.limits import NEVER_MS, OVERLOAD_RECHECK_MS
from node.session.clients.connection import ClientConnection
from node.session.clients.timers import BUCKET_MS, Timers
from node.session.faults import Faults, Owner
from node.session.interfaces import NodeInterface

type Script = Generator[None, Any]
"""A script submits a command, yields, and gets the value of the reply. It yields once for each open request."""

SHELL_PSEUDO_GROUP: Final = -1
"""In place of a group: the request is an output for the shell."""


class NoReply(Exception):
    """Raised at a script's `yield`: the deadline has passed (`is_expired`), or it was abandoned; see `Waiter`."""

    def __init__(self, *, is_expired: bool) -> None:
        self.is_expired = is_expired


class Waiter(Protocol):
    """Gets the outcome of a request, unless that is dropped. Scripts are built on it. A `Receipt` is one, for speed."""

    @property
    def session(self) -> ClientConnection | None:
        """The client connection that waits. None: the node itself waits."""

    def answered(self, value: object) -> None: ...

    def expired(self) -> None:
        """The deadline has passed. No reply will come."""

    def abandoned(self) -> None:
        """This node's epoch in the group has ended, and the connection is about to be closed. Or that has ended."""


class Signal:
    """Something that scripts wait for, by `Task.wait`. It keeps no state: who comes late waits for the next time.

    Attributes:
        waits: oldest first. A script that ends while it waits leaves them.
    """

    __slots__ = ("waits",)

    def __init__(self) -> None:
        self.waits: OrderedDict[_Wait, None] = OrderedDict()

    def fire(self) -> None:
        """Resume the scripts that wait now, oldest first."""
        if self.waits:
            for wait in list(self.waits):
                wait.fire()

    def fire_first(self) -> None:
        """Resume only the script that has waited longest, if there is any."""
        if self.waits:
            next(iter(self.waits)).fire()


class _Wait:
    """One call of `Task.wait`. It may have ended by the time that its signal or its timer gets to it."""

    __slots__ = ("_has_deadline", "_signal", "_task", "due_ms", "timer_due_ms")

    def __init__(self, task: Task, signal: Signal, *, has_deadline: bool) -> None:
        self._task = task
        self._signal = signal
        self._has_deadline = has_deadline
        self.due_ms = self.timer_due_ms = NEVER_MS

    def fire(self) -> None:
        if self._signal.waits.pop(self, False) is None:
            self._task.answered(None)

    def on_timer(self, now_ms: int) -> None:
        if now_ms < self.due_ms:
            self._task.requests.timers.at(self.due_ms, self, self._task.owner)
        elif not self._has_deadline:
            self.fire()
        elif now_ms < self.due_ms + self._task.requests.overload_extension_ms:
            self._task.requests.timers.after(OVERLOAD_RECHECK_MS, self, self._task.owner)
        elif self._signal.waits.pop(self, False) is None:
            self._task.expired()

    def abandon(self) -> None:
        if self in self._signal.waits:
            self._task.abandoned()


class Task:
    """Runs a script, and is the `Waiter` of its requests. The script waits by `yield from` on one of these methods.

    An uncaught `NoReply` ends the script, and its later replies are dropped. Any other exception ends `owner` too.

    Attributes:
        user: whom events name as the actor of its commands, if it has no session.
        script: None: it has ended.
    """

    __slots__ = ("owner", "requests", "script", "session", "user")

    barriers_expire: ClassVar = False

    def __init__(
        self,
        requests: PendingRequests,
        session: ClientConnection | None = None,
        owner: Owner | None = None,
        user: str = INTERNAL_USER,
    ) -> None:
        self.requests = requests
        self.session = session
        self.owner = owner or session
        self.user = user
        self.script: Script | None = None

    def run(self, script: Script) -> None:
        """Start a script. It runs until it waits."""
        self.script = script
        self.step(None)

    def step(self, value: object, error: Exception | None = None) -> None:
        """Resume the script with a value, or with an exception. Scripts run nowhere else."""
        if (script := self.script) is None:
            return
        try:
            try:
                script.send(value) if error is None else script.throw(error)
            except StopIteration, NoReply:
                self._drop_script()
            except AmqpError as refusal:
                self._drop_script()
                self.fail(refusal)
        except Exception as fault:  # noqa: BLE001 - the root of a task
            self.script = None
            self.requests.faults.contain(self.owner, fault)

    answered = step

    def expired(self) -> None:
        self.step(None, NoReply(is_expired=True))

    def abandoned(self) -> None:
        self.step(None, NoReply(is_expired=False))

    def fail(self, error: AmqpError) -> None:
        """The script has refused its request. Only one that executes a client's request may."""
        raise error

    def close(self) -> None:
        """End the script where it waits."""
        if (script := self.script) is not None:
            self._drop_script()
            self.requests.faults.guard(self.owner, script.close)

    def _drop_script(self) -> None:
        self.script = None

    @property
    def is_busy(self) -> bool:
        return self.script is not None

    def request(self, group: int, *, has_deadline: bool = False) -> int:
        """Open a request to `group`, and return its id. The script must submit the command next."""
        if self.session is not None:
            self.session.note_effect(self)
        return self._open_request(group, has_deadline=has_deadline)

    def _open_request(self, group: int, *, has_deadline: bool) -> int:
        return self.requests.issue(self, group, has_deadline=has_deadline)

    def ask[**Fields](
        self,
        group: int,
        command: Callable[Concatenate[int, Fields], tuple[bytes, ...]],
        /,
        *args: Fields.args,
        **kwargs: Fields.kwargs,
    ) -> Generator[None, Any, Any]:
        """Submit `command(request_id, ...)` to a group, and return the reply."""
        self.requests.node.submit(group, command(self.request(group), *args, **kwargs))
        return (yield)

    def barrier(self) -> Script:
        """A read barrier: wait until the local metadata has all that was committed before now."""
        self.requests.node.barrier(self._open_request(METADATA_GROUP, has_deadline=self.barriers_expire))
        yield

    def wait(self, signal: Signal, wait_ms_max: int = NEVER_MS, *, has_deadline: bool = False) -> Script:
        """Wait until a signal fires, or the time is over. With `has_deadline` the script expires as at a request."""
        requests, wait = self.requests, _Wait(self, signal, has_deadline=has_deadline)
        owner = self.session.id if self.session is not None else 0
        signal.waits[wait] = requests.waits.setdefault(owner, {})[wait] = None
        if has_deadline or wait_ms_max != NEVER_MS:
            wait.due_ms = requests.node.now_ms() + (requests.timeout_ms if has_deadline else wait_ms_max)
            # Rounded down, so that it is no tick late.
            requests.timers.at(wait.due_ms - BUCKET_MS + 1, wait, self.owner)
        try:
            yield
        finally:
            if wait.timer_due_ms != NEVER_MS:
                requests.timers.drop(wait)
            signal.waits.pop(wait, None)
            del requests.waits[owner][wait]
            if not requests.waits[owner]:
                del requests.waits[owner]

    def sleep(self, time_ms: int) -> Script:
        """Wait for the first tick at which the time is over. For 0 ms, that is the next one."""
        return self.wait(Signal(), time_ms)

    def next_tick(self) -> Script:
        """Pause between two portions of work. A script that expects a change waits for its signal instead."""
        return self.wait(Signal(), 0)

    def shield[*Args, T](
        self,
        script: Callable[[Task, *Args], Generator[None, Any, T]],
        *args: *Args,
        has_deadline: bool = False,
    ) -> Generator[None, Any, T]:
        """Return the result of a script that runs to its end even if this one is given up, or expires, meanwhile."""
        ended, results = Signal(), list[T]()

        def run(task: Task) -> Script:
            try:
                results.append((yield from script(task, *args)))
            except Exception:
                if ended.waits:
                    self.abandoned()
                raise
            ended.fire()

        if self.requests.run(run, session=self.session, owner=self.owner, user=self.user).is_busy:
            yield from self.wait(ended, has_deadline=has_deadline)
        if not results:
            raise NoReply(is_expired=False)
        return results[0]


class PendingRequests:
    """The open requests of one node, by id. `timeout_ms` applies to those that have a deadline.

    Attributes:
        waits: for a signal or a time, by the id of their session; 0: those of the node itself.
        readable: a read that has raised `RepairPending` may succeed now. It fires with each tick, too.
        overload_extension_ms: is added to each deadline for a group, while the cluster is only busy.
    """

    __slots__ = (
        "_open",
        "deadlines",
        "faults",
        "node",
        "overload_extension_ms",
        "readable",
        "timeout_ms",
        "timers",
        "waits",
    )

    def __init__(self, node: NodeInterface, timers: Timers, timeout_ms: int) -> None:
        self.node = node
        self.timers = timers
        self.faults: Faults = timers.faults
        self.timeout_ms = timeout_ms
        self.waits: dict[int, dict[_Wait, None]] = {}
        self.overload_extension_ms = 0
        self.readable = Signal()
        self._open: dict[int, tuple[Waiter, int]] = {}
        # All requests have the same timeout, and the clock is monotonic. So this stays sorted.
        self.deadlines: deque[tuple[int, int]] = deque()

    def __len__(self) -> int:
        return len(self._open) + sum(map(len, self.waits.values()))

    def run[*Args](
        self,
        script: Callable[[Task, *Args], Script],
        *args: *Args,
        session: ClientConnection | None = None,
        owner: Owner | None = None,
        user: str = INTERNAL_USER,
    ) -> Task:
        """Start a script.

        Args:
            session: is closed if a group never replies; see also `abandon_waits`. A bug in the script closes it too.
            owner: is what a bug ends, for a link, or a script that outlasts its connection.
        """
        task = Task(self, session, owner, user)
        task.script = script(task, *args)
        task.step(None)
        return task

    def abandon_waits(self, session: ClientConnection) -> None:
        """A connection has ended, and so do its scripts that wait for a signal or sleep.

        Those of a `Sequencer` go on until that drops them: what a client has sent still takes effect.
        """
        if session.id in self.waits:
            for wait in list(self.waits[session.id]):
                wait.abandon()

    def issue(self, waiter: Waiter, group: int, *, has_deadline: bool, id_flags: int = 0) -> int:
        """Open a request to `group`, and return its id. It has the bits of `id_flags`."""
        request_id = self.node.next_id() | id_flags
        self._open[request_id] = (waiter, group)
        if has_deadline:
            self.deadlines.append((self.node.now_ms() + self.timeout_ms, request_id))
        return request_id

    def answer(self, request_id: int, value: object) -> None:
        """Pass a reply to its waiter, if the request is still open."""
        entry = self._open.pop(request_id, None)
        if entry is not None:
            try:
                entry[0].answered(value)
            except Exception as error:  # noqa: BLE001 - the boundary
                self.faults.contain(entry[0].session, error)

    def waiter(self, request_id: int) -> Waiter | None:
        """The waiter of a request; None: it is not open."""
        entry = self._open.get(request_id)
        return entry[0] if entry is not None else None

    def drop(self, request_id: int) -> None:
        """Close a request without calling its waiter."""
        self._open.pop(request_id, None)

    def expire(self) -> None:
        now_ms = self.node.now_ms() - self.overload_extension_ms
        deadlines = self.deadlines
        while deadlines and (deadlines[0][0] <= now_ms or deadlines[0][1] not in self._open):
            entry = self._open.pop(deadlines.popleft()[1], None)
            if entry is not None:
                self.faults.guard(entry[0].session, entry[0].expired)

    def redirect(self, group: int, successor: int) -> None:
        """The open requests to a group now go to another."""
        self._open |= {
            key: (waiter, successor) for key, (waiter, target) in self._open.items() if target == group
        }

    def take_group(self, group: int) -> list[Waiter]:
        """Remove all requests to a group. Returns their waiters, oldest first."""
        removed = [
            (request_id, waiter) for request_id, (waiter, target) in self._open.items() if target == group
        ]
        for request_id, _ in removed:
            del self._open[request_id]
        return [waiter for _, waiter in removed]
