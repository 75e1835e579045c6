"""Arguments and policy keys that Warren does not act on: why, and which name may have been meant."""

import re
from collections.abc import Sequence
from difflib import get_close_matches
from functools import lru_cache
from typing import Final

from node.broker.metadata.policies.definition import ALTERNATE, FEDERATION_KEYS, IGNORED_KEYS
from node.broker.queue_arguments import QUEUE_ARGUMENTS

SIMILARITY_MIN: Final = 0.8
COMPARED_CHARS_MAX: Final = 64
"""A longer name is no slip of the pen, and comparing it would be slow."""
CACHED_NAMES_MAX: Final = 1024

_REASON_BY_PREFIX: Final = {
    "ha-": "every durable queue is replicated without it",
    "stream-max-segment-size-bytes": "a stream has no segments",
    "stream-filter-size-bytes": "filters are exact",
    "initial-cluster-size": "a stream has the replicas of its shard",
}
"""Why a feature has no effect, by the prefix of its names."""
_ABBREVIATIONS: Final = {"ttl": "message-ttl", "dlx": "dead-letter-exchange", "ae": ALTERNATE}
_ARGUMENT_KEYS: Final = tuple(name.removeprefix("x-") for name, row in QUEUE_ARGUMENTS.items() if row.setting)
_POLICY_KEYS: Final = (
    *[key for key in _ARGUMENT_KEYS if QUEUE_ARGUMENTS[f"x-{key}"].by_policy],
    ALTERNATE,
    *FEDERATION_KEYS,
)


def unsupported_reason(name: str) -> str | None:
    """Why a parameter, a component or a policy key does nothing, if it belongs to a known feature of RabbitMQ."""
    return next((reason for prefix, reason in _REASON_BY_PREFIX.items() if name.startswith(prefix)), None)


def is_known_from_rabbitmq(name: str) -> bool:
    """Whether an argument is spelled right, so that nothing else was meant."""
    key = name.removeprefix("x-")
    return name in QUEUE_ARGUMENTS or key in IGNORED_KEYS or unsupported_reason(key) is not None


def nearest_argument(name: str) -> str | None:
    """The argument with an effect that may have been meant by one that Warren does not know."""
    if len(name) > COMPARED_CHARS_MAX or is_known_from_rabbitmq(name):
        return None
    key = _nearest(name, _ARGUMENT_KEYS)
    return key and f"x-{key}"


def nearest_policy_key(key: str) -> str | None:
    return _nearest(key, _POLICY_KEYS) if len(key) <= COMPARED_CHARS_MAX else None


def nearest_name(name: str, known: Sequence[str]) -> str | None:
    """The one of `known` that is spelled most like it, if any is near."""
    spelled = name[:COMPARED_CHARS_MAX].lower().replace("_", "-")
    return next(iter(get_close_matches(spelled, known, n=1, cutoff=SIMILARITY_MIN)), None)


@lru_cache(CACHED_NAMES_MAX)
def _nearest(name: str, keys: tuple[str, ...]) -> str | None:
    """Without `x-`, a word such as `type` is more likely a label of the application than the end of a key."""
    spelled = re.sub(r"[_. ]+|(?<=[a-z])(?=[A-Z])", "-", name.strip()).lower()
    word = spelled.removeprefix("x-")
    for fitting in (
        [key for key in keys if key == _ABBREVIATIONS.get(word, word)],
        get_close_matches(word, keys, n=1, cutoff=SIMILARITY_MIN),
        sorted([key for key in keys if word != spelled and f"-{word}-" in f"-{key}-"], key=len),
    ):
        if fitting:
            return fitting[0]
    return None
