"""An upstream exchange that was deleted and declared again gets its bindings back."""

from node.links.federation.exchange import RENEW_MS
from node.protocols.amqp091.wire import methods


def test_all_bindings_are_back_within_one_period(net):
    keys = [f"key{number:03}" for number in range(450)]
    up, down = net.site("a"), net.site("b").exchange(*keys)
    down.pull_from(up)
    net.wait(15)
    assert (up.copies(), down.link()["state"]) == (keys, "running")
    up.do(methods.ExchangeDelete(0, "x")).exchange()
    assert up.copies() == []
    net.wait(RENEW_MS / 1000)
    assert (up.copies(), down.link()["last_error"] or "") == (keys, "")
