"""The permissions of a connection that a server decides (LDAP, an HTTP service), one question at a time.

A check never waits. If the answer to its question is not here, it refuses, and notes the question. Whoever can wait
runs it by `decided` (`node.session.access.remote_checks`), which asks the server and checks again.
"""

from collections.abc import Callable, Iterable, Mapping
from itertools import islice
from typing import Final, NamedTuple, TypeVar

from node.broker.metadata.accounts.permissions import (
    resource_access_error,
    topic_access_error,
    vhost_access_error,
)
from node.broker.topics.names import routing_key_of
from node.errors import AccessRefused, AmqpError, NotAllowed
from node.limits import NEVER_MS

T = TypeVar("T")
Error = TypeVar("Error", bound=AmqpError)

KINDS: Final = ("vhost", "queue", "exchange", "topic")
ANSWERS_MAX: Final = 1024
"""That a connection keeps. The node has a cache behind it."""
NAME_CHARS_MAX: Final = 1024
"""A longer name or topic is refused without a question."""
UNANSWERED: Final = ", because the server that decides this does not answer"


class Question(NamedTuple):
    """May the user do this? `kind` is one of `KINDS`; the `name` of a topic is that of its exchange."""

    kind: str
    vhost: str
    name: str = ""
    action: str = ""
    routing_key: str = ""


Answers = Mapping[Question, bool | None]
"""None: the server has not answered."""


class RemoteGrant:
    """It stands where the `Grant` of a token does.

    Args:
        principal: who the user is for the server. Only the shell reads it.
        open_kinds: what is allowed without a question.
        has_topics: False if the server is never asked for a routing key. The user is then like a token without keys.

    Attributes:
        on_expiry: called when the answers have expired, to drop what was derived from them.
    """

    __slots__ = (
        "_answers", "_current", "_is_reconsidering", "_vhosts", "_wanted", "has_topics", "on_expiry", "open_kinds",
        "principal", "tags", "timer_due_ms",
    )  # fmt: skip

    ends_s: Final = NEVER_MS
    subject: Final = ""

    def __init__(
        self, principal: object, tags: tuple[str, ...], open_kinds: frozenset[str], *, has_topics: bool = True
    ) -> None:
        self.principal = principal
        self.tags = tags
        self.open_kinds = open_kinds
        self.has_topics = has_topics
        self.timer_due_ms = NEVER_MS
        self.on_expiry: Callable[[], None] | None = None
        self._vhosts: dict[Question, bool | None] = {}  # only `reconsider` asks for these again
        self._answers: dict[Question, bool | None] = {}  # the last ones, oldest first
        self._current: set[Question] = set()  # the answers of both kinds that have not expired
        self._is_reconsidering = False
        self._wanted: dict[Question, bool] | None = None

    # Questions and answers

    def attempt(self, check: Callable[[], T]) -> tuple[T, dict[Question, bool]]:
        """The result of a check, and the questions that it has missed, each with whether it was allowed before."""
        wanted = self._wanted = {}
        try:
            return check(), wanted
        finally:
            self._wanted = None

    def reconsider(self, check: Callable[[], T]) -> T:
        """Run the check of something that was allowed, and goes on. Only a refusal counts, also one of the vhost."""
        self._is_reconsidering = True
        try:
            return check()
        finally:
            self._is_reconsidering = False

    def learn(self, answers: Answers) -> None:
        """All of them stay until the next call at least, however many they are."""
        for question in answers:
            self._answers.pop(question, None)
        surplus = len(self._answers) + len(answers) - ANSWERS_MAX
        for question in list(islice(self._answers, max(surplus, 0))):
            del self._answers[question]
            self._current.discard(question)
        for question, answer in answers.items():
            if question.kind != "vhost":
                self._answers[question] = answer
            elif answer is not None or question not in self._vhosts:
                self._vhosts[question] = answer
            self._current.add(question)

    @property
    def is_unanswered(self) -> bool:
        """Whether a refusal may come from a question that the server has not answered."""
        return None in self._vhosts.values() or any(
            self._answers.get(each, False) is None for each in self._current
        )

    def on_timer(self, _now_ms: int) -> None:
        self._current.clear()
        if self.on_expiry is not None:
            self.on_expiry()

    def allows(self, question: Question) -> bool:
        if question.kind in self.open_kinds:
            return True
        answers = self._vhosts if question.kind == "vhost" else self._answers
        if question in self._current:
            answer = answers[question]
            return self._is_reconsidering if answer is None else answer
        if question in self._vhosts and not self._is_reconsidering:
            return bool(self._vhosts[question])
        if self._wanted is not None and len(question.name) + len(question.routing_key) <= NAME_CHARS_MAX:
            self._wanted[question] = bool(answers.get(question))
        return False

    # Checks, as those of a `Grant`

    def may_enter(self, vhost: str) -> bool:
        return self.allows(Question("vhost", vhost))

    def check_vhost(self, user: str, vhost: str, _now_ms: int) -> NotAllowed | None:
        question = Question("vhost", vhost)
        return None if self.allows(question) else self._explain(question, vhost_access_error(vhost, user))

    def check_access(
        self, user: str, vhost: str, action: str, kind: str, name: str, **_unused: object
    ) -> AccessRefused | None:
        question = Question(kind, vhost, name or "amq.default", action)
        if self.allows(question):
            return None
        return self._explain(question, resource_access_error(kind, name, vhost, user))

    def check_topic(
        self,
        user: str,
        vhost: str,
        action: str,
        exchange: str,
        routing_keys: Iterable[str],
        **_unused: object,
    ) -> AccessRefused | None:
        questions = [Question("topic", vhost, exchange, action, key) for key in routing_keys]
        refused = [question for question in questions if not self.allows(question)]
        if not refused:
            return None
        return self._explain(refused[0], topic_access_error(refused[0].routing_key, exchange, vhost, user))

    def topic_rules(
        self, vhost: str, action: str, exchange: str, _client_id: str | None
    ) -> "list[RemoteRule]":
        return [RemoteRule(self, Question("topic", vhost, exchange, action))]

    def pattern(self, _action: str, _vhost: str) -> str:
        """No pattern tells what the server will say, so any name is worth a try."""
        return ".*"

    def _explain(self, question: Question, error: Error) -> Error:
        answers = self._vhosts if question.kind == "vhost" else self._answers
        return type(error)(error.text + UNANSWERED) if answers.get(question, False) is None else error


class RemoteRule(NamedTuple):
    """The `TopicRule` of a server. It is asked for the text of a filter, and not for the topics that this matches."""

    grant: RemoteGrant
    question: Question

    @property
    def allows_all(self) -> bool:
        return "topic" in self.grant.open_kinds

    def allows(self, topic: str) -> bool:
        return self.grant.allows(self.question._replace(routing_key=routing_key_of(topic)))

    def may_allow_longer(self, _head: str) -> bool:
        return True
