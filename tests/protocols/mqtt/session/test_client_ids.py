"""Who gets a client id that two users want."""

from dataclasses import replace
from typing import Any

import pytest

from node.broker.metadata import changes
from node.session.access.token_scopes import Identity, read_scopes
from tests.node.parts import context_of
from tests.protocols.mqtt.session.fleet import Fleet, kinds
from tests.protocols.mqtt.session.permissions import NOT_AUTHORIZED, add_user

TAKEN_OVER = 0x8E


def add_owner(fleet: Fleet, name: str, queues: str = "") -> dict[str, Any]:
    """A user who has the permission for the ids that begin with its name."""
    return add_user(fleet, name, allowed=f"^(amq|mqtt-subscription-{name}-{queues})")


@pytest.mark.each_choice
@pytest.mark.parametrize("is_clean", [True, False])
@pytest.mark.parametrize("is_connected", [True, False])
def test_user_with_the_permission_displaces_one_without(
    fleet: Fleet, *, is_clean: bool, is_connected: bool
) -> None:
    lamp, door = add_owner(fleet, "lamp"), add_owner(fleet, "door")
    squatter = fleet.persistent("door-17", **lamp)
    if not is_connected:
        squatter.drop()
    device = fleet.connect("door-17", node=2, clean=is_clean, **door)
    assert (device.connack.reason, device.connack.is_present) == (0, False)
    assert kinds(squatter.take()) == [("DISCONNECT", TAKEN_OVER)] * is_connected
    assert fleet.connect("door-17", node=3, **lamp).connack.reason == NOT_AUTHORIZED
    assert device.socket.is_open


def test_of_two_users_without_the_permission_the_first_stays(fleet: Fleet) -> None:
    lamp, door = add_owner(fleet, "lamp"), add_owner(fleet, "door")
    assert fleet.persistent("bell-1", **lamp).connack.reason == 0
    assert fleet.connect("bell-1", **door).connack.reason == NOT_AUTHORIZED


def test_permission_that_was_granted_after_the_login_counts(fleet: Fleet) -> None:
    door = add_owner(fleet, "door")
    fleet.persistent("door-17", **add_owner(fleet, "lamp"))
    fleet.change(changes.set_permissions(0, "lamp", "/", ".*", ".*", ".*"))
    assert fleet.connect("door-17", **door).connack.reason == NOT_AUTHORIZED


def test_permission_for_the_queue_of_a_clean_session_at_qos_0_counts(fleet: Fleet) -> None:
    door = add_owner(fleet, "door", "17qos0$")
    fleet.persistent("door-17", **add_owner(fleet, "lamp"))
    assert fleet.connect("door-17", **door).connack.reason == 0
    assert fleet.connect("door-17", **add_user(fleet, "fleet")).connack.reason == NOT_AUTHORIZED


def test_id_of_a_bridge_is_not_displaced(fleet: Fleet) -> None:
    bridge = "bridge" + "0" * 16
    fleet.persistent(bridge, **add_owner(fleet, "lamp"))
    assert fleet.connect(bridge, **add_user(fleet, "fleet")).connack.reason == NOT_AUTHORIZED


def test_token_with_the_permission_displaces_one_without(fleet: Fleet) -> None:
    context = context_of(fleet.cores[1])
    context.options = replace(context.options, takes_tokens=True)

    def log_in(sim: Any, core: Any, login: Any) -> None:
        scopes = [f"configure:*/mqtt-subscription-{login.user}-*", "write:*/*/*", "read:*/*/*"]
        core.frontend.login_result(login.conn, Identity(login.user, read_scopes(scopes, "", 1 << 40)))
        fleet.world.wake(sim)

    fleet.cluster._login = log_in
    codes = [
        fleet.persistent("door-17", user=user, password="p").connack.reason
        for user in ("lamp", "door", "lamp")
    ]
    assert codes == [0, 0, NOT_AUTHORIZED]
