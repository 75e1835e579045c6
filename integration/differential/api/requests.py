"""Sequences of HTTP requests, drawn at random from a seed: what administrators and their tools ask for.

Few names are used, so that requests meet what earlier ones made. Some bodies are wrong.
"""

import json
import random
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple
from urllib.parse import quote

LENGTH = 40
"""Requests of a sequence."""
TAGS = ("", "management", "policymaker", "monitoring", "administrator", "management,impersonator", "own")
PATTERNS = (".*", "^q", "^x$", "", "a|b")
WRONG: tuple[Any, ...] = (None, 5, "text", True, [], {}, -1)
ODD: tuple[Any, ...] = (
    *(None, "", [], {}, False, 0, 1.5, 1.0, 2**40, "a\0b", "ä€😀"),
    *([None, "", [], {}], {"": None, "e": {}, "l": []}),
)
"""What JSON can say, and callers seldom do."""
PASSWORD = "secret"


class Request(NamedTuple):
    """One request.

    Args:
        body: is sent as JSON; bytes as they are.
        user: who asks.
        is_spoilt: the body is wrong on purpose.
        follows_look: an earlier get with `ack_requeue_true` has looked at the messages of this queue.
    """

    method: str
    path: str
    body: Any = None
    user: str = "guest"
    is_spoilt: bool = False
    follows_look: bool = False

    def __str__(self) -> str:
        body = "" if self.body is None else f" {json.dumps(self.body, default=repr)}"
        return f"{self.user}: {self.method} /api/{self.path}{body}"


class RequestGenerator:
    """Draws requests. Each sequence has names of its own."""

    def __init__(self, seed: int) -> None:
        self._rng = rng = random.Random(seed)
        self.vhosts = [f"v{seed}", f"v/{seed} b"]
        self.users = [f"u{seed}", f"w{seed}"]
        self._queues = ["q", "q 1", "a/b", "q%ä"]
        self._exchanges = ["x", "x.2", "amq.topic", "amq.direct"]
        self._policies = ["p", "p/2"]
        self._kinds: tuple[Callable[[], Request], ...] = (
            *(self._queue, self._queue, self._exchange, self._binding, self._binding, self._unbind),
            *(self._publish, self._get, self._policy, self._policy, self._permission, self._permission),
            *(self._topic_permission, self._user, self._vhost, self._limit, self._parameter),
            *(self._read, self._read, self._read, self._read),
        )
        self._looked_at: set[str] = set()
        self._is_odd = seed % 2 == 0
        self._caller = rng.choice((*self.users, "guest", "guest"))

    def sequence(self) -> list[Request]:
        """The requests. The first ones make what most of the others need."""
        made = [Request("PUT", f"vhosts/{part(vhost)}") for vhost in self.vhosts]
        made += [
            Request("PUT", f"users/{user}", {"password": PASSWORD, "tags": self._rng.choice(TAGS)})
            for user in self.users
        ]
        vhost = part(self.vhosts[0])
        made += [
            Request("PUT", f"permissions/{vhost}/{user}", _permission(".*", ".*", ".*"))
            for user in self.users
        ]
        made += [
            Request("PUT", f"queues/{vhost}/q", {"durable": True}),
            Request("PUT", f"exchanges/{vhost}/x", {"type": "topic"}),
            *_look_and_take(vhost),
        ]
        for _ in range(LENGTH):
            request = self._rng.choice(self._kinds)()
            user = self._caller if self._rng.random() < 0.5 else "guest"
            body = self._spoilt(request.body)
            is_spoilt = body != request.body
            made.append(request._replace(user=user, body=self._with_odd_values(body), is_spoilt=is_spoilt))
        return [*made, *self._set_and_cleared()] if self._is_odd else made

    def _with_odd_values(self, body: Any) -> Any:
        """In every other sequence, odd values come where the caller may choose any value."""
        if not self._is_odd or not isinstance(body, dict) or self._rng.random() < 0.5:
            return body
        odd = {self._rng.choice(("a", "", "ä")): self._rng.choice(ODD)}
        places = {"arguments": odd, "properties": {"headers": odd}}
        return {key: places.get(key, value) for key, value in body.items()}

    def _set_and_cleared(self) -> list[Request]:
        """Something is set, then cleared, and read after each step. It has a virtual host and a user of its own."""
        vhost, user = part(self.vhosts[1]), self.users[1]
        odd, secret = self._rng.choice(ODD), {"password": PASSWORD}
        policy = {"pattern": "", "definition": {"max-length": 1}, "apply-to": "queues"}
        topic = {"exchange": "", "write": "", "read": ""}
        path, bodies, shown = self._rng.choice((
            (f"vhosts/{vhost}", [{"description": "d", "tags": "a"}, {"description": "", "tags": ""}], "definitions"),
            (f"vhosts/{vhost}", [{"description": "d", "tags": ["a"]}, {}, {"tags": []}], f"definitions/{vhost}"),
            (f"users/{user}", [{"tags": "a", **secret}, {"tags": [], **secret}], "definitions"),
            (f"user-limits/{user}/max-channels", [{"value": 1}, {"value": -1}, None], f"user-limits/{user}"),
            (f"user-limits/{user}/max-channels", [{"value": 1}, None], f"users/{user}"),
            (f"vhost-limits/{vhost}/max-queues", [{"value": 1}, {"value": -1}, None], f"vhost-limits/{vhost}"),
            (f"policies/{vhost}/p", [policy, None], f"policies/{vhost}"),
            (f"operator-policies/{vhost}/p", [policy, None], f"operator-policies/{vhost}"),
            (f"permissions/{vhost}/{user}", [_permission("", "", ""), None], f"users/{user}/permissions"),
            (f"topic-permissions/{vhost}/{user}", [topic, None], f"users/{user}/topic-permissions"),
            (f"global-parameters/of-{self.vhosts[0]}", [{"value": 1}, {"value": odd}, None], "global-parameters"),
        ))  # fmt: skip
        made = [Request("DELETE", f"vhosts/{vhost}"), Request("DELETE", f"users/{user}")]
        made += [Request("PUT", f"vhosts/{vhost}"), Request("PUT", f"users/{user}", {"tags": "", **secret})]
        for body in bodies:
            made += [Request("DELETE" if body is None else "PUT", path, body), Request("GET", shown)]
        return made

    def _spoilt(self, body: Any) -> Any:
        """Now and then a body with a key too few, or with a wrong value."""
        if not isinstance(body, dict) or not body or self._rng.random() > 0.1:
            return body
        name = self._rng.choice(sorted(body))
        rest = {key: value for key, value in body.items() if key != name}
        return rest if self._rng.random() < 0.5 else {**rest, name: self._rng.choice(WRONG)}

    def _at(self, *parts: str) -> str:
        vhost = self._rng.choice((self.vhosts[0], self.vhosts[0], self.vhosts[0], self.vhosts[1], "none"))
        return "/".join([parts[0], part(vhost), *map(part, parts[1:])])

    def _either(self, path: str, body: Mapping[str, Any], *, deletes: float = 0.25) -> Request:
        if self._rng.random() < deletes:
            return Request("DELETE", path)
        return Request("PUT", path, dict(body))

    def _queue(self) -> Request:
        rng, name = self._rng, self._rng.choice(self._queues)
        if rng.random() < 0.1:
            return Request("DELETE", self._at("queues", name, "contents"))
        if rng.random() < 0.2:
            return Request(
                "DELETE", f"{self._at('queues', name)}?{rng.choice(('if-empty', 'if-unused'))}=true"
            )
        arguments = rng.choice(
            ({}, {}, {"x-max-length": 3}, {"x-message-ttl": 60_000}, {"x-max-length": "3"})
        )
        wanted = {"durable": rng.random() < 0.8, "auto_delete": False, "arguments": arguments}
        return self._either(self._at("queues", name), wanted)

    def _exchange(self) -> Request:
        rng = self._rng
        kind = rng.choice(("direct", "topic", "fanout", "headers", "none"))
        wanted = {
            "type": kind,
            "durable": True,
            "internal": rng.random() < 0.2,
            "auto_delete": False,
            "arguments": {},
        }
        return self._either(self._at("exchanges", rng.choice(self._exchanges)), wanted)

    def _ends(self) -> str:
        rng, source = self._rng, self._rng.choice(self._exchanges)
        if rng.random() < 0.3:
            return self._at("bindings", "e", source, "e", rng.choice(self._exchanges))
        return self._at("bindings", "e", source, "q", rng.choice(self._queues))

    def _binding(self) -> Request:
        rng = self._rng
        arguments = rng.choice(({}, {}, {}, {"a": 1}))
        return Request(
            "POST",
            self._ends(),
            {"routing_key": rng.choice(("k", "a.#", "", "a b/c")), "arguments": arguments},
        )

    def _unbind(self) -> Request:
        key = self._rng.choice(("k", "a.%23", "~", "a+b%2Fc", "none"))
        return Request(self._rng.choice(("GET", "DELETE")), f"{self._ends()}/{part(key)}")

    def _publish(self) -> Request:
        rng = self._rng
        body = {
            "properties": rng.choice(
                ({}, {"delivery_mode": 2}, {"headers": {"h": 1}}, {"delivery_mode": "2"})
            ),
            "routing_key": rng.choice((*self._queues, "k", "a.b")),
            "payload": rng.choice(("hello", "aGVsbG8=", "")),
            "payload_encoding": rng.choice(("string", "string", "base64", "none")),
        }
        return Request(
            "POST", self._at("exchanges", rng.choice((*self._exchanges, "amq.default")), "publish"), body
        )

    def _get(self) -> Request:
        modes = ("ack_requeue_true", "ack_requeue_false", "reject_requeue_true", "reject_requeue_false")
        body = {
            "count": 3,
            "ackmode": self._rng.choice(modes),
            "encoding": self._rng.choice(("auto", "base64")),
        }
        path = self._at("queues", self._rng.choice(self._queues), "get")
        request = Request("POST", path, body, follows_look=path in self._looked_at)
        if body["ackmode"] == "ack_requeue_true":
            self._looked_at.add(path)
        return request

    def _policy(self) -> Request:
        rng = self._rng
        kind = rng.choice(("policies", "policies", "operator-policies"))
        definition = rng.choice(
            (
                {"max-length": 2},
                {"message-ttl": 60_000},
                {"expires": 100_000},
                {"max-length": "2"},
                {"unheard-of": 1},
                {},
            )
        )
        wanted = {
            "pattern": rng.choice((*PATTERNS, "(")),
            "definition": definition,
            "priority": rng.choice((0, 5)),
            "apply-to": rng.choice(("all", "queues", "exchanges", "none")),
        }
        return self._either(self._at(kind, rng.choice(self._policies)), wanted)

    def _permission(self) -> Request:
        rng = self._rng
        patterns = _permission(*[rng.choice(PATTERNS) for _ in range(3)])
        return self._either(self._at("permissions", rng.choice((*self.users, "nobody"))), patterns)

    def _topic_permission(self) -> Request:
        rng = self._rng
        patterns = {
            "exchange": rng.choice(self._exchanges),
            "write": "^a",
            "read": rng.choice(PATTERNS),
        }
        return self._either(self._at("topic-permissions", rng.choice(self.users)), patterns)

    def _user(self) -> Request:
        rng = self._rng
        secret = rng.choice(({"password": PASSWORD}, {"password_hash": ""}, {}))
        return self._either(
            f"users/{rng.choice(self.users)}", {"tags": rng.choice(TAGS), **secret}, deletes=0.1
        )

    def _vhost(self) -> Request:
        wanted = {"description": "of a test", "tags": "a,b"}
        return self._either(f"vhosts/{part(self.vhosts[1])}", wanted)

    def _limit(self) -> Request:
        rng = self._rng
        value = {"value": rng.choice((0, 1, 50, -1))}
        if rng.random() < 0.5:
            name = rng.choice(("max-connections", "max-channels", "max-x"))
            return self._either(f"user-limits/{rng.choice(self.users)}/{name}", value)
        return self._either(
            self._at("vhost-limits", rng.choice(("max-connections", "max-queues", "max-x"))), value
        )

    def _parameter(self) -> Request:
        name = f"global-parameters/of-{self.vhosts[0]}"
        return self._either(name, {"value": self._rng.choice(({"a": 1}, "text", 5))})

    def _read(self) -> Request:
        rng, user, queue = self._rng, self._rng.choice(self.users), self._rng.choice(self._queues)
        paths = (
            *[
                self._at(kind)
                for kind in (
                    "queues",
                    "exchanges",
                    "bindings",
                    "policies",
                    "operator-policies",
                    "vhost-limits",
                )
            ],
            *[self._at("vhosts"), self._at("vhosts", "permissions"), self._at("vhosts", "topic-permissions")],
            *[
                f"users/{user}",
                f"users/{user}/permissions",
                f"users/{user}/topic-permissions",
                f"user-limits/{user}",
            ],
            *[
                self._at("queues", queue),
                self._at("queues", queue, "bindings"),
                self._at("permissions", user),
            ],
            *[
                self._at("exchanges", "x", "bindings", "source"),
                self._at("exchanges", "x", "bindings", "destination"),
            ],
            *[self._at("definitions"), "whoami", "users", "vhosts", "permissions", "definitions", "whoami"],
            *[
                self._at("exchanges", "x"),
                "overview",
                "connections",
                "channels",
            ],
            f"{self._at('queues')}?page={rng.choice((1, 2, 0))}&page_size={rng.choice((1, 2, 600))}&name=q",
            f"{self._at('exchanges')}?columns=name,type&sort=name&sort_reverse=true",
            f"{self._at('exchanges')}?page=1&use_regex=true&name={rng.choice(('%5Ex', '('))}",
        )
        return Request("GET", rng.choice(paths))


def _permission(configure: str, write: str, read: str) -> dict[str, str]:
    return {"configure": configure, "write": write, "read": read}


def part(text: str) -> str:
    """A name as a part of a path."""
    return quote(text, safe="")


def _look_and_take(vhost: str) -> list[Request]:
    """Drawn gets seldom find a message twice."""
    message = {"properties": {}, "routing_key": "q", "payload": "hello", "payload_encoding": "string"}
    path, get = f"queues/{vhost}/q/get", {"count": 3, "encoding": "auto"}
    return [
        Request("POST", f"exchanges/{vhost}/amq.default/publish", message),
        Request("POST", path, {**get, "ackmode": "ack_requeue_true"}),
        Request("POST", path, {**get, "ackmode": "ack_requeue_false"}, follows_look=True),
    ]
