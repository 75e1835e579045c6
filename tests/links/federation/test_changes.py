"""No change of an upstream or of a policy destroys the messages that wait in a buffer."""

import pytest

from node.broker.metadata import changes
from node.broker.metadata.records import LinkAction, LinkCreator
from node.protocols.amqp091.wire import methods

CHANGES = {
    "exchange": lambda net, down, up: down.upstream(up, exchange="other"),
    "vhost": lambda net, down, up: down.upstream(net.site(up.broker.name, "other")),
    "policy narrowed": lambda net, down, up: down.policy(pattern="^other$"),
    "policy deleted": lambda net, down, up: down.clear_policy(),
}


def control(net, site, action):
    names = (site.vhost, "federation-upstream", "up")
    site.change(changes.control_link(0, *names, action=action, key=1, creator=LinkCreator("guest")))
    net.wait(2)


@pytest.fixture
def paused(net):
    """Two messages wait in the buffer of a paused link."""
    down, up = net.site("down").exchange("k"), net.site("up")
    down.pull_from(up)
    net.wait(2)
    control(net, down, LinkAction.PAUSE)
    up.publish("k", "k")
    return down, up


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_the_buffer_is_drained_and_then_deleted(net, paused, change):
    down, up = paused
    old = up.left_by_links()
    change(net, down, up)
    net.wait(2)
    net.kill_links(down.broker)
    net.start_links(down.broker)
    control(net, down, LinkAction.RESUME)
    up.publish("k")
    net.wait(10)
    assert down.got() == ["k", "k"]
    assert set(old).isdisjoint(up.left_by_links())
    assert not any(row["is_drain"] for row in down.links())


@pytest.mark.parametrize("ticks", range(4))
def test_a_policy_that_comes_back_takes_the_buffer_from_its_drain(net, paused, ticks):
    down, up = paused
    down.clear_policy()
    control(net, down, LinkAction.RESUME)
    net.wait(ticks * 1.5)
    down.policy()
    net.wait(10)
    up.publish("k")
    net.wait(1)
    assert (down.got(), down.link()["state"]) == (["k"] * 3, "running")


def test_the_buffer_goes_with_the_federated_exchange(net, paused):
    down, up = paused
    down.do(methods.ExchangeDelete(0, "x"))
    control(net, down, LinkAction.RESUME)
    assert (up.left_by_links(), down.links()) == ([], [])
