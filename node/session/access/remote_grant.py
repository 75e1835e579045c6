"""The permissions of a connection that a server decides (LDAP, an HTTP service), one question at a time.

A check never waits. If the answer to its question is not here, it refuses, and notes the question. Whoever can wait
runs it by `decided` (`node.session.access.remote_checks`), which asks the server and checks again.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import ClassVar, Final, NamedTuple

from node.broker.metadata.accounts.permissions import (
    resource_access_error,
    topic_access_error,
    vhost_access_error,
)
from node.broker.topics.names import routing_key_of
from node.errors import AccessRefused, AmqpError, NotAllowed
from node.limits import NEVER_MS

KINDS: Final = ("vhost", "queue", "exchange", "topic")
CACHED_ANSWERS_MAX: Final = 1024
"""That a connection keeps. The node has a cache behind it."""
NAME_CHARS_MAX: Final = 1024
"""A longer name or topic is refused without a question."""
UNANSWERED_SUFFIX: Final = ", because the server that decides this does not answer"


class AccessQuestion(NamedTuple):
    """May the user do this? `kind` is one of `KINDS`; the `name` of a topic is that of its exchange."""

    kind: str
    vhost: str
    name: str = ""
    action: str = ""
    routing_key: str = ""


Answers = Mapping[AccessQuestion, bool | None]
"""None: the server has not answered."""


@dataclass(slots=True, eq=False, repr=False)
class RemoteGrant:
    """It stands where the `Grant` of a token does.

    Args:
        principal: who the user is for the server. Only the shell reads it.
        open_kinds: what is allowed without a question.
        has_topics: False if the server is never asked for a routing key. The user is then like a token without keys.

    Attributes:
        on_expiry: called when the answers have expired, to drop what was derived from them.
    """

    ends_s: ClassVar[int] = NEVER_MS
    subject: ClassVar[str] = ""

    principal: object
    tags: tuple[str, ...]
    open_kinds: frozenset[str]
    has_topics: bool = True
    timer_due_ms: int = NEVER_MS
    on_expiry: Callable[[], None] | None = None
    # Only `reconsider` asks for these again.
    _vhost_answers: dict[AccessQuestion, bool | None] = field(default_factory=dict)
    _answers: dict[AccessQuestion, bool | None] = field(default_factory=dict)  # the last ones, oldest first
    # The answers of both kinds that have not expired.
    _unexpired_questions: set[AccessQuestion] = field(default_factory=set)
    _is_reconsidering: bool = False
    _questions_to_ask: dict[AccessQuestion, bool] | None = None

    # Questions and answers

    def attempt[T](self, check: Callable[[], T]) -> tuple[T, dict[AccessQuestion, bool]]:
        """The result of a check, and the questions that it has missed, each with whether it was allowed before."""
        wanted = self._questions_to_ask = {}
        try:
            return check(), wanted
        finally:
            self._questions_to_ask = None

    def reconsider[T](self, check: Callable[[], T]) -> T:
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
        surplus = len(self._answers) + len(answers) - CACHED_ANSWERS_MAX
        for question in list(islice(self._answers, max(surplus, 0))):
            del self._answers[question]
            self._unexpired_questions.discard(question)
        for question, answer in answers.items():
            if question.kind != "vhost":
                self._answers[question] = answer
            elif answer is not None or question not in self._vhost_answers:
                self._vhost_answers[question] = answer
            self._unexpired_questions.add(question)

    @property
    def is_unanswered(self) -> bool:
        """Whether a refusal may come from a question that the server has not answered."""
        return None in self._vhost_answers.values() or any(
            self._answers.get(each, False) is None for each in self._unexpired_questions
        )

    def on_timer(self, _now_ms: int) -> None:
        self._unexpired_questions.clear()
        if self.on_expiry is not None:
            self.on_expiry()

    def allows(self, question: AccessQuestion) -> bool:
        if question.kind in self.open_kinds:
            return True
        answers = self._vhost_answers if question.kind == "vhost" else self._answers
        if question in self._unexpired_questions:
            answer = answers[question]
            return self._is_reconsidering if answer is None else answer
        if question in self._vhost_answers and not self._is_reconsidering:
            return bool(self._vhost_answers[question])
        if (
            self._questions_to_ask is not None
            and len(question.name) + len(question.routing_key) <= NAME_CHARS_MAX
        ):
            self._questions_to_ask[question] = bool(answers.get(question))
        return False

    # Checks, as those of a `Grant`

    def may_enter(self, vhost: str) -> bool:
        return self.allows(AccessQuestion("vhost", vhost))

    def check_vhost(self, user: str, vhost: str, _now_ms: int) -> NotAllowed | None:
        question = AccessQuestion("vhost", vhost)
        return (
            None
            if self.allows(question)
            else self._with_unanswered_suffix(question, vhost_access_error(vhost, user))
        )

    def check_access(
        self, user: str, vhost: str, action: str, kind: str, name: str, **_unused: object
    ) -> AccessRefused | None:
        question = AccessQuestion(kind, vhost, name or "amq.default", action)
        if self.allows(question):
            return None
        return self._with_unanswered_suffix(question, resource_access_error(kind, name, vhost, user))

    def check_topic(
        self,
        user: str,
        vhost: str,
        action: str,
        exchange: str,
        routing_keys: Iterable[str],
        **_unused: object,
    ) -> AccessRefused | None:
        questions = [AccessQuestion("topic", vhost, exchange, action, key) for key in routing_keys]
        refused = [question for question in questions if not self.allows(question)]
        if not refused:
            return None
        return self._with_unanswered_suffix(
            refused[0], topic_access_error(refused[0].routing_key, exchange, vhost, user)
        )

    def topic_rules(self, vhost: str, action: str, exchange: str, _client_id: str | None) -> list[RemoteRule]:
        return [RemoteRule(self, AccessQuestion("topic", vhost, exchange, action))]

    def pattern(self, _action: str, _vhost: str) -> str:
        """No pattern tells what the server will say, so any name is worth a try."""
        return ".*"

    def _with_unanswered_suffix[Error: AmqpError](self, question: AccessQuestion, error: Error) -> Error:
        answers = self._vhost_answers if question.kind == "vhost" else self._answers
        return type(error)(error.text + UNANSWERED_SUFFIX) if answers.get(question, False) is None else error


class RemoteRule(NamedTuple):
    """The `TopicRule` of a server. It is asked for the text of a filter, and not for the topics that this matches."""

    grant: RemoteGrant
    question: AccessQuestion

    @property
    def allows_all(self) -> bool:
        return "topic" in self.grant.open_kinds

    def allows(self, topic: str) -> bool:
        return self.grant.allows(self.question._replace(routing_key=routing_key_of(topic)))

    def may_allow_longer(self, _head: str) -> bool:
        return True
