"""Whether the transport runs with both of its tunings (ADR 12, ADR 62). It works without them, at a higher cost."""

from cluster.transport import EVENT_ENGINE_OFF_FLAGS
from cluster.transport.polled import TESTED_RELEASES

TUNED_GRPCIO_RELEASE = "1.85.5"
"""The release of grpcio in requirements.lock. It allows both tunings."""


def describe_fallback(release: str, *, experiments: str) -> str:
    """What a node loses with this grpcio and this value of GRPC_EXPERIMENTS, and what to do. Empty: nothing."""
    cost = "so each message between nodes takes more processor time"
    if release != TUNED_GRPCIO_RELEASE:
        why = (
            "always reads through threads of its own"
            if release in TESTED_RELEASES
            else "is used without direct writes"
        )
        return (
            f"grpcio {release} {why}, {cost}: "
            f"run `pip install grpcio=={TUNED_GRPCIO_RELEASE}` in this node's environment, and restart it"
        )
    if not set(EVENT_ENGINE_OFF_FLAGS.split(",")) <= set(experiments.split(",")):
        return (
            f"GRPC_EXPERIMENTS leaves gRPC's event engine on, {cost}: add "
            f"`{EVENT_ENGINE_OFF_FLAGS}` to it, and restart"
        )
    return ""
