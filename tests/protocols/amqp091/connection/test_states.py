"""The states are called what error texts call them, and both kinds of ends go by the same steps."""

import pytest

from node.connection.lifecycle import STATE_RULES, State
from node.protocols.amqp091.connection.channel import Channel
from node.protocols.amqp091.connection.connection import Connection
from node.protocols.amqp091.connection.states import ChannelState, HandshakeState
from node.protocols.amqp091.session.channel import AmqpChannel
from node.protocols.amqp091.session.session import AmqpSession


@pytest.mark.parametrize("state", [*HandshakeState, *ChannelState])
def test_state_has_one_name(state: HandshakeState | ChannelState) -> None:
    assert state.name == state.value.upper()


def test_each_state_has_its_transitions() -> None:
    assert set(STATE_RULES) == set(State)


@pytest.mark.parametrize("owner", [Connection, Channel, AmqpSession, AmqpChannel])
@pytest.mark.parametrize("step", ["leave", "finish", "fail", "end"])
def test_end_goes_by_the_steps_that_the_states_describe(owner: type, step: str) -> None:
    """See node/connection/lifecycle.py. A step that others do not call is private."""
    step = "release" if (owner, step) == (Connection, "end") else step
    assert hasattr(owner, step) or hasattr(owner, f"_{step}")
