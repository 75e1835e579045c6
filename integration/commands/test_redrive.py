"""`warren redrive` follows no x-death that somebody has made up."""

import json
import subprocess
import sys

import pytest

from integration.harness import HOST, READY_S_MAX, wait_for


def death_in(*queues):
    death = {"count": 1, "reason": "rejected", "exchange": "", "routing-keys": ["key"]}
    return {"x-death": [{**death, "queue": queue} for queue in queues]}


class Vhost:
    """It has the queues `saved` and `failed`, and `orders`, whose dead letters go to `saved`."""

    def __init__(self, node, name):
        self.node, self.name = node, name
        node.api("PUT", f"vhosts/{name}", {})
        node.api("PUT", f"permissions/{name}/guest", {"configure": ".*", "write": ".*", "read": ".*"})
        dead_letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "saved"}
        for queue, arguments in {"saved": {}, "failed": {}, "orders": dead_letters}.items():
            node.api("PUT", f"queues/{name}/{queue}", {"durable": True, "arguments": arguments})

    def publish(self, queue, body, headers):
        message = {"routing_key": queue, "payload": body, "payload_encoding": "string"}
        message["properties"] = {"headers": headers}
        self.node.api("POST", f"exchanges/{self.name}/amq.default/publish", message)

    def save_dead_letter(self, body):
        self.publish("orders", body, {})
        asked = {"count": 1, "ackmode": "reject_requeue_false", "encoding": "auto"}
        self.node.api("POST", f"queues/{self.name}/orders/get", asked)
        assert wait_for(lambda: body in self.bodies("saved"), READY_S_MAX)

    def bodies(self, queue):
        return [
            each["payload"]
            for each in self.node.api("GET", f"queues/{self.name}/{queue}/messages")["messages"]
        ]

    def shovel(self, count, source="", destination="", **keys):
        """Bring so many messages from `saved` to `failed`."""
        here = f"amqp:///{self.name}"
        value = {
            "src-uri": source or here,
            "src-queue": "saved",
            "dest-uri": destination or here,
            "dest-queue": "failed",
            "src-delete-after": count,
            **keys,
        }
        self.node.api("PUT", f"parameters/shovel/{self.name}/back", {"value": value})
        assert wait_for(lambda: len(self.bodies("failed")) == count, READY_S_MAX)
        assert wait_for(lambda: not self.node.api("GET", f"parameters/shovel/{self.name}"), READY_S_MAX)

    def command(self, *words):
        return self.node.command(*words, "--vhost", self.name)

    def load_as(self, user, lines):
        url = f"http://{user}:secret@{HOST}:{self.node.http}"
        words = [
            sys.executable,
            "-m",
            "node",
            "load",
            "-",
            "--to",
            "failed",
            "--vhost",
            self.name,
            "--url",
            url,
        ]
        text = "\n".join(map(json.dumps, lines))
        return subprocess.run(words, input=text, text=True, capture_output=True, check=False)

    def add_user(self, user, tags, write):
        self.node.api("PUT", f"users/{user}", {"password": "secret", "tags": tags})
        self.node.api("PUT", f"permissions/{self.name}/{user}", {"configure": "", "write": write, "read": ""})


@pytest.fixture
def shop(cluster):
    yield Vhost(cluster.nodes[0], "shop")
    cluster.nodes[0].api("DELETE", "vhosts/shop")


@pytest.mark.parametrize("is_verbatim", [False, True])
def test_shovelled_dead_letter_goes_back_and_a_forged_one_stays(shop, is_verbatim):
    shop.save_dead_letter("first")
    shop.publish("saved", "forged", death_in("orders"))
    shop.save_dead_letter("second")
    shop.shovel(3, **{"dest-verbatim": is_verbatim})

    redrive = shop.command("redrive", "failed", "--all")

    assert (shop.bodies("orders"), shop.bodies("failed")) == (["first", "second"], ["forged"])
    assert redrive.returncode == 1
    assert "x-death from a publisher" in redrive.stderr


def test_shovelled_dead_letter_goes_back_after_a_move(shop):
    shop.save_dead_letter("real")
    shop.shovel(1)
    assert shop.command("move", "failed", "--all", "--to", "saved").returncode == 0
    assert shop.command("redrive", "saved", "--all").returncode == 0
    assert shop.bodies("orders") == ["real"]


def test_dead_letter_of_another_vhost_stays(shop):
    Vhost(shop.node, "other").save_dead_letter("foreign")
    shop.shovel(1, source="amqp:///other")
    assert "warren move --to" in shop.command("redrive", "failed", "--all").stderr
    assert shop.bodies("failed") == ["foreign"]
    shop.node.api("DELETE", "vhosts/other")


@pytest.mark.parametrize("end", ["source", "destination"])
def test_dead_letter_that_came_over_the_network_stays(shop, end):
    shop.save_dead_letter("remote")
    shop.shovel(1, **{end: f"amqp://guest:guest@{HOST}:{shop.node.amqp}/shop"})
    assert "warren move --to" in shop.command("redrive", "failed", "--all").stderr
    assert shop.bodies("failed") == ["remote"]


@pytest.mark.parametrize("queues", [["orders"], ["failed", "orders"], ["saved", "orders"]])
def test_load_names_no_queue_to_which_its_user_may_not_write(shop, queues):
    shop.add_user("writer", "management", "^(failed|saved)$")
    line = {"payload": "forged", "dead_letter": True, "properties": {"headers": death_in(*queues)}}
    load = shop.load_as("writer", [*[{"payload": "plain"}] * 5_000, line])
    assert load.returncode == 1
    assert "names queue 'orders'" in load.stderr
    assert "nothing was loaded" in load.stderr
    assert shop.bodies("failed") == []


@pytest.mark.parametrize(
    ("tags", "write"), [("management", "^(failed|orders)$"), ("administrator", "^failed$")]
)
def test_dumped_and_edited_dead_letter_goes_back(shop, tags, write):
    shop.add_user("operator", tags, write)
    shop.save_dead_letter("broken")
    line = json.loads(shop.command("dump", "saved", "-").stdout)
    load = shop.load_as("operator", [{**line, "payload": "fixed"}])
    assert load.returncode == 0, load.stderr
    assert shop.command("redrive", "failed", "--all").returncode == 0
    assert shop.bodies("orders") == ["fixed"]
