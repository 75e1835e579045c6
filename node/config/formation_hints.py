"""What RabbitMQ's files say about a cluster, beyond what the settings can hold."""

from typing import NamedTuple


class FormationHints(NamedTuple):
    """Args:
    size: how many nodes the files expect; 0 if they do not say.
    electors: so many blank nodes at the seeds may elect a founder (cluster/membership/founder_election.py); 0: none.
    wanted_by: the key that asks for other nodes beside this one, if this one had data when it started.
    has_short_cookie: the cluster secret was derived from an Erlang cookie that could be guessed.
    """

    size: int = 0
    electors: int = 0
    wanted_by: str = ""
    has_short_cookie: bool = False
