"""The plain list: messages with their queue and state, and filters that are decided without the broker."""

from dataclasses import dataclass

import pika

HOUR_MS = 3_600_000
KINDS = {
    "plain": {},
    "priorities": {"x-max-priority": 3},
    "quorum priorities": {"x-quorum-priorities": True},
    "ordered": {"x-order-by": "header:customer"},
    "fair": {"x-fair-by": "header:customer"},
    "unique": {"x-message-deduplication": True, "x-unique-until": "acked"},
    "expiring": {"x-message-ttl": 24 * HOUR_MS},
    "byte limit": {"x-max-length-bytes": 1 << 30},
    "delivery limit": {"x-delivery-limit": 1},
    "retries": {"x-delayed-retry-type": "all", "x-delayed-retry-min": HOUR_MS},
    "history": {"x-retain-acked": "1h"},
    "remembered ids": {"x-dedup-window": "1h", "x-dedup-by": "id"},
}
CHOICES = {
    "customer": ("anna", "ben", "cleo", "dan"),
    "size": (1, 2),
    "colour": ("red", "green", "blue"),
    "key": ("eu", "us"),
}
ROUTED_KEY = "eu"
"""The dead letters with the other key find no queue, and wait."""


@dataclass(eq=False)
class Message:
    """`queue` is None once it is gone. `origin`: the queue that has dead-lettered it."""

    name: str
    customer: str
    size: int
    colour: str
    key: str
    queue: str | None
    state: str = "ready"
    origin: str | None = None
    has_failed: bool = False

    @classmethod
    def draw(cls, chance, name, queue):
        return cls(name, **{field: chance.choice(values) for field, values in CHOICES.items()}, queue=queue)

    def arrive_in(self, queue):
        """A dead letter that has waited is a ready message in its next queue."""
        self.queue, self.state = queue, "ready" if self.state == "waiting" else self.state

    @property
    def body(self):
        return f"{self.name} {self.colour}"

    def properties(self, chance, delay_ms):
        headers = {"customer": self.customer, "size": self.size}
        headers |= {"x-dedup-id": self.name, "x-deduplication-header": self.name}
        if delay_ms:
            headers["x-delay"] = delay_ms
        expiration = chance.choice([None, None, str(chance.randrange(5 * HOUR_MS, 9 * HOUR_MS))])
        return pika.BasicProperties(
            message_id=self.name, priority=chance.randrange(8), expiration=expiration, headers=headers
        )


@dataclass
class Filter:
    """`wanted`: the value that each named field of a message must have."""

    wanted: dict

    @classmethod
    def draw(cls, chance, messages):
        if messages and chance.random() < 0.08:
            return cls({"name": chance.choice(messages).name})
        fields = chance.sample(sorted(CHOICES), chance.choice([0, 0, 1, 1, 2]))
        wanted = {field: chance.choice(CHOICES[field]) for field in fields}
        if chance.random() < 0.3:
            wanted["state"] = chance.choice(["ready", "ready", "delayed", "waiting"])
        return cls(wanted)

    @property
    def words(self):
        options = {"colour": "--text", "key": "--key", "name": "--message-id", "state": "--state"}
        words = []
        for field, value in self.wanted.items():
            words += [options[field], value] if field in options else ["--header", f"{field}={value}"]
        return words

    def select(self, messages):
        return [
            each
            for each in messages
            if all(getattr(each, field) == value for field, value in self.wanted.items())
        ]


def name_in(body):
    return body.split()[0]


def names(messages):
    return sorted(each.name for each in messages)
