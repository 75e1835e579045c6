"""Whether an operator's variable has undone the tuning of the transport (ADR 12)."""

from cluster.transport import EVENT_ENGINE_OFF_FLAGS


def describe_fallback(experiments: str, *, engine_can_be_off: bool) -> str:
    """What a node loses with this value of GRPC_EXPERIMENTS, and what to do. Empty: nothing."""
    if not engine_can_be_off or set(EVENT_ENGINE_OFF_FLAGS.split(",")) <= set(experiments.split(",")):
        return ""
    return (
        "GRPC_EXPERIMENTS leaves gRPC's event engine on, so each message between nodes takes more processor time: "
        f"add `{EVENT_ENGINE_OFF_FLAGS}` to it, and restart"
    )
