"""Stands between the node and a `Backend`: it caches answers, bounds requests, and keeps a slow server from spreading.

Equal requests share one. Logins and questions have queues of their own, so a storm of logins delays nobody who is in.
What a connection was allowed before stays allowed while the server is slow or down. A server that was not reached
several times in a row gets one request at a time, for which nobody waits long.
"""

import asyncio
import hmac
import logging
import secrets
from collections import OrderedDict, deque
from collections.abc import Callable, Coroutine, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from cluster.rate_limited_log import RateLimitedLog
from node.auth.client_address import network_of
from node.auth.fair_queue import FairQueue, weight_of
from node.auth.login_throttle import LoginThrottle
from node.auth.remote.backend import Account, Backend, Login, Unavailable
from node.broker.metadata.records import NAME_SIZE_MAX
from node.session.access.remote_grant import CACHED_ANSWERS_MAX, AccessQuestion, Answers, RemoteGrant
from node.session.access.token_scopes import TryLater
from node.session.interfaces import BAD_CREDENTIALS, CheckAccess

logger = logging.getLogger(__name__)


ALLOWED_CACHE_MAX: Final = 100_000
REFUSED_CACHE_MAX: Final = 10_000
"""Refusals have their own cache, so that guessing cannot evict what was allowed."""
GRANT_TTL_MS_MIN: Final = 5000
"""A connection keeps what it is allowed for so long at least, also without a cache."""
SHORT_TIMEOUT_S: Final = 0.1
"""How long one waits who was allowed the same before, and anybody while the server is down."""
FAILURES_MAX: Final = 3
QUESTIONS_AT_ONCE_MAX: Final = 8
"""New ones, of one batch."""
THROTTLED_ANSWER: Final = TryLater("its login was not checked, because too many others have failed")


class _Verdict(NamedTuple):
    """`value` is false for a refusal."""

    value: Any
    ends_s: float


_Request = asyncio.Future[_Verdict | None]
_Work = Callable[[], Coroutine[Any, Any, Any]]


class RemoteServer:
    """One for each backend of a node. With `ttl_ms` 0, nothing is cached."""

    def __init__(self, backend: Backend, *, ttl_ms: int, timeout_ms: int, caches_refusals: bool) -> None:
        self.backend = backend
        self._ttl_s = ttl_ms / 1000
        self._timeout_s = timeout_ms / 1000
        self._caches_refusals = caches_refusals
        self._digest_key = secrets.token_bytes(32)
        self._allowed_cache: OrderedDict[bytes, _Verdict] = OrderedDict()  # by digest, oldest first
        self._refused_cache: OrderedDict[bytes, _Verdict] = OrderedDict()
        self._requests: dict[bytes, _Request] = {}  # in flight
        bounds = {"running_max": backend.requests_max, "running_per_address_max": backend.requests_max // 2}
        self._login_queue: FairQueue[_Verdict | None] = FairQueue(**bounds)
        self._access_check_queue: FairQueue[_Verdict | None] = FairQueue(**bounds)
        self._guess_throttle = LoginThrottle()
        # Passwords that have counted as guesses.
        self._wrong_passwords: OrderedDict[bytes, None] = OrderedDict()
        self._failures = 0  # in a row
        self._probe: _Request | None = None
        self._tasks: set[asyncio.Task[Any]] = set()
        self._log = RateLimitedLog(logger, backend.name, 60.0)

    async def close(self) -> None:
        self._login_queue.close()
        self._access_check_queue.close()
        for task in self._tasks:
            task.cancel()
        await self.backend.close()

    def grant(self, account: Account, login: Login) -> RemoteGrant:
        principal = Principal(self, account, address=login.address.strip("[]"), client_id=login.client_id)
        return RemoteGrant(
            principal, account.tags, self.backend.open_kinds, has_topics=self.backend.has_topics
        )

    def start[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """A task that ends with the node."""
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    # Logins

    async def log_in(self, login: Login) -> Account | str:
        """The account, or the reason for the refusal."""
        user = login.user
        if not (user.strip() and user.isprintable() and len(user.encode()) <= NAME_SIZE_MAX):
            return f"a user name must be printable, and have 1 to {NAME_SIZE_MAX} bytes"
        key = self._digest(user, login.password, login.vhost, login.client_id)
        address = network_of(login.address)
        weight = weight_of(user + login.client_id, login.password or "")
        work = partial(self._log_in, login, address)
        verdict = await self._await_verdict(
            key, partial(self._submit, key, self._login_queue, address, work, weight)
        )
        if verdict is None:
            return TryLater(f"its login was not checked: {self.backend.name} does not answer, or is busy")
        return verdict.value or BAD_CREDENTIALS

    async def _log_in(self, login: Login, address: str) -> Account | TryLater | None:
        """Only different wrong passwords count as guesses: devices with an old one must not lock out the others."""
        now_s, name = asyncio.get_running_loop().time, "".join(login.user.casefold().split())
        if self._guess_throttle.is_spent(address, name, now_s()):
            return THROTTLED_ANSWER
        account = await self.backend.log_in(login)
        if account is None and (digest := self._digest(name, login.password)) not in self._wrong_passwords:
            _put_bounded(self._wrong_passwords, digest, None, REFUSED_CACHE_MAX)
            self._guess_throttle.wait_s(address, name, now_s())
        return account

    # Questions

    async def decide(self, principal: Principal, question: AccessQuestion) -> _Verdict | None:
        """None: the server has not decided."""
        return await self._await_verdict(*self._prepare_access_check(principal, question))

    def renew(self, principal: Principal, question: AccessQuestion) -> _Verdict | _Request | None:
        """The cached verdict or a request for one, without waiting. None: the server is down, and is being tried."""
        key, submit = self._prepare_access_check(principal, question)
        return self._cached(key) or self._requests.get(key) or (None if self._is_probing else submit())

    def _prepare_access_check(
        self, principal: Principal, question: AccessQuestion
    ) -> tuple[bytes, Callable[[], _Request]]:
        account, client_id = principal.account, principal.client_id
        address = principal.address if question.kind == "vhost" else ""
        key = self._digest(account, account.bind, question, address, client_id)
        work = partial(self.backend.decide, account, question, address=address, client_id=client_id)
        return key, partial(
            self._submit, key, self._access_check_queue, f"{account.user}\n{client_id}", work, 1
        )

    # Requests

    @property
    def is_down(self) -> bool:
        return self._failures >= FAILURES_MAX

    @property
    def _is_probing(self) -> bool:
        return self.is_down and self._probe is not None and not self._probe.done()

    async def _await_verdict(self, key: bytes, submit: Callable[[], _Request]) -> _Verdict | None:
        if verdict := self._cached(key):
            return verdict
        if self._probe is not None and self._is_probing:
            await asyncio.wait([self._probe], timeout=SHORT_TIMEOUT_S)
            if self.is_down:
                return None
        request = self._requests.get(key) or submit()
        await asyncio.wait([request], timeout=SHORT_TIMEOUT_S if self.is_down else None)
        return _result_of(request)

    def _submit(
        self, key: bytes, queue: FairQueue[_Verdict | None], lane: str, work: _Work, weight: int
    ) -> _Request:
        """It waits for its turn as long as it may then run. If the server goes down meanwhile, it never runs."""
        now_s, is_probe = asyncio.get_running_loop().time, self.is_down
        ends_s = now_s() + self._timeout_s
        request = self._requests[key] = queue.submit(
            lane,
            partial(self._run, key, work),
            lambda: now_s() < ends_s and (is_probe or not self.is_down),
            weight,
        )
        request.add_done_callback(lambda _: self._requests.pop(key, None))
        if is_probe:
            self._probe = request
        return request

    async def _run(self, key: bytes, work: _Work) -> _Verdict | None:
        if task := asyncio.current_task():
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        try:
            async with asyncio.timeout(self._timeout_s):
                value = await work()
        except TimeoutError:
            self._fail(Unavailable(f"no answer within auth_timeout_ms, {self._timeout_s:g} s", is_down=True))
            return None
        except Unavailable as error:
            self._fail(error)
            return None
        except Exception:  # the root of a task, whose clients must get an answer
            logger.exception("%s could not be asked", self.backend.name)
            return None
        verdict = _Verdict(value, asyncio.get_running_loop().time() + self._ttl_s)
        if value is THROTTLED_ANSWER:
            return verdict
        if self.is_down:
            logger.info("%s answers again", self.backend.name)
        self._failures = 0
        if self._ttl_s and value:
            _put_bounded(self._allowed_cache, key, verdict, ALLOWED_CACHE_MAX)
        elif self._ttl_s and self._caches_refusals:
            _put_bounded(self._refused_cache, key, verdict, REFUSED_CACHE_MAX)
        return verdict

    def _fail(self, error: Unavailable) -> None:
        self._failures = self._failures + 1 if error.is_down else 0
        text = f"{self.backend.name} has failed: {error}"
        self._log.warn(text, text)

    def _cached(self, key: bytes) -> _Verdict | None:
        """All verdicts last equally long, so the expired ones are the first."""
        now_s = asyncio.get_running_loop().time()
        for cache in (self._allowed_cache, self._refused_cache):
            while cache and next(iter(cache.values())).ends_s <= now_s:
                cache.popitem(last=False)
        return self._allowed_cache.get(key) or self._refused_cache.get(key)

    def _digest(self, *parts: object) -> bytes:
        """An HMAC, which reveals nothing of a password."""
        return hmac.digest(self._digest_key, repr(parts).encode(), "sha256")


class Principal:
    """The user of one connection, or of one request of the HTTP API, as its server knows it."""

    __slots__ = ("_revoked", "_server", "account", "address", "client_id")

    def __init__(self, server: RemoteServer, account: Account, *, address: str, client_id: str) -> None:
        self._server = server
        self.account = account
        self.address = address
        self.client_id = client_id
        self._revoked: OrderedDict[AccessQuestion, None] | None = None  # by refusals that came too late

    def answer(self, request: CheckAccess, result: Callable[[int, Answers, int], None]) -> None:
        """Call `result` with what `Frontend.access_result` takes."""

        async def report() -> None:
            result(request.request_id, *await self.ask(request.questions))

        self._server.start(report())

    async def ask(self, questions: Mapping[AccessQuestion, bool]) -> tuple[Answers, int]:
        """An answer to each, and for how many ms they hold. `questions` has whether each was allowed before."""
        verdicts: dict[AccessQuestion, _Verdict | None] = dict.fromkeys(questions)
        revoked = self._revoked or ()
        old = {each: None for each, was_allowed in questions.items() if was_allowed and each not in revoked}
        new = deque(each for each in questions if each not in old)
        workers = [self._ask_new(new, verdicts) for _ in range(min(len(new), QUESTIONS_AT_ONCE_MAX))]
        await asyncio.gather(self._ask_again(list(old), verdicts), *workers)
        answers = {each: verdict and bool(verdict.value) for each, verdict in verdicts.items()}
        if not all(answers.values()):
            return answers, 0
        ends_s = min(verdict.ends_s for verdict in verdicts.values() if verdict is not None)
        return answers, max(int((ends_s - asyncio.get_running_loop().time()) * 1000), GRANT_TTL_MS_MIN)

    async def _ask_new(
        self, questions: deque[AccessQuestion], verdicts: dict[AccessQuestion, _Verdict | None]
    ) -> None:
        """After one failure the others are not tried: each might take the whole timeout."""
        while questions:
            question = questions.popleft()
            verdict = verdicts[question] = await self._server.decide(self, question)
            if verdict is None:
                questions.clear()
            elif verdict.value and self._revoked:
                self._revoked.pop(question, None)

    async def _ask_again(
        self, questions: list[AccessQuestion], verdicts: dict[AccessQuestion, _Verdict | None]
    ) -> None:
        outcomes = {question: self._server.renew(self, question) for question in questions}
        requests = [each for each in outcomes.values() if isinstance(each, asyncio.Future)]
        if requests and not self._server.is_down:
            await asyncio.wait(requests, timeout=SHORT_TIMEOUT_S)
        for question, outcome in outcomes.items():
            if isinstance(outcome, asyncio.Future):
                if not outcome.done():
                    outcome.add_done_callback(partial(self._on_late_verdict, question))
                outcome = _result_of(outcome)
            verdicts[question] = outcome or _Verdict(True, 0)

    def _on_late_verdict(self, question: AccessQuestion, request: _Request) -> None:
        if (verdict := _result_of(request)) is not None and not verdict.value:
            self._revoked = self._revoked or OrderedDict()
            _put_bounded(self._revoked, question, None, CACHED_ANSWERS_MAX)


async def decided[T](grant: object, check: Callable[[], T]) -> T:
    """As `node.session.access.remote_checks.decided`, for a request of the HTTP API. Raises Unavailable."""
    if not isinstance(grant, RemoteGrant):
        return check()
    assert isinstance(grant.principal, Principal)
    answers: dict[AccessQuestion, bool | None] = {}
    while True:
        result, wanted = grant.attempt(check)
        if not wanted:
            return result
        answers.update((await grant.principal.ask(wanted))[0])
        if None in answers.values():
            raise Unavailable("a question was not answered")
        grant.learn(answers)


def _result_of(request: _Request) -> _Verdict | None:
    return request.result() if request.done() and not request.cancelled() else None


def _put_bounded[T](cache: OrderedDict[Any, T], key: object, value: T, size_max: int) -> None:
    cache[key] = value
    cache.move_to_end(key)
    if len(cache) > size_max:
        cache.popitem(last=False)
