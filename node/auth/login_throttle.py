"""How long a login waits: whoever sends wrong passwords for a user is slowed down, and nobody else."""

FREE_COUNT = 10
"""So many wrong passwords in a row cost no time: people mistype, and programs start with an old setting."""
PENALTY_S = 1.0
"""After that, one password a second is checked."""
WAIT_S_MAX = 8.0
"""A login that would wait for longer is refused. Clients give up after ten seconds."""
KNOWN_MAX = 10_000


class LoginThrottle:
    """Remembers who has sent wrong passwords, by the address and the user's name. The time is given, in seconds."""

    def __init__(self) -> None:
        self._until: dict[tuple[str, str], float] = {}  # when the last one is paid for

    def wait_s(self, address: str, user: str, now_s: float) -> float | None:
        """How long to wait before the next password is checked; None: too long.

        The check is paid for at once, so that many at the same time are no way around it.
        """
        key = (address, user)
        until = max(now_s, self._until.get(key, 0.0)) + PENALTY_S
        wait_s = until - now_s - FREE_COUNT * PENALTY_S
        if wait_s > WAIT_S_MAX:
            return None
        if key not in self._until and len(self._until) >= KNOWN_MAX:
            self._until = {key: until for key, until in self._until.items() if until > now_s}
            if len(self._until) >= KNOWN_MAX:
                del self._until[next(iter(self._until))]
        self._until[key] = until
        return max(0.0, wait_s)

    def reset(self, address: str, user: str) -> None:
        """The password was right."""
        self._until.pop((address, user), None)
