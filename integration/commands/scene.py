"""Three queues on a real cluster, the list that mirrors them, and what clients and faults do to both."""

import json
import random
import re
from contextlib import contextmanager
from itertools import count
from typing import NamedTuple
from urllib.parse import quote

import pika

from integration.commands.model import HOUR_MS, KINDS, ROUTED_KEY, Message, name_in, names
from integration.harness import READY_S_MAX, wait_for
from node.cli.main import main


class Result(NamedTuple):
    code: int
    out: str
    err: str

    @property
    def count(self):
        """The first number that the command has printed."""
        found = re.search(r"(\d+) (?:\w+ )?messages?", self.out)
        assert found, self
        return int(found[1])


class Scene:
    """`jobs` has the given kind, and dead-letters to `dead` only by `ROUTED_KEY`. `other` may have a length limit."""

    def __init__(self, cluster, balancer, capture, seed, kind):
        self.cluster, self.balancer, self._capture = cluster, balancer, capture
        self.chance = chance = random.Random(f"{seed} {kind}")
        self.jobs, self.dead, self.other = self.queues = [
            f"{name} {seed} {kind}" for name in ("jobs", "dead", "other")
        ]
        self.kinds = dict(zip(self.queues, [kind, *chance.choices(sorted(KINDS), k=2)], strict=True))
        self.limit = chance.choice([None, 10, 30])
        self.messages, self.log, self._numbers = [], [], count()
        self._held = {}
        self._declare()
        leader = cluster.wait_leader(cluster.group_of(self.jobs))
        self.home = next(node for node in cluster.nodes if node is not leader)
        self._connection = pika.BlockingConnection(pika.URLParameters(f"{self.home.url}?heartbeat=0"))
        self._channel = self._connection.channel()
        self._channel.exchange_declare(self.jobs, "fanout", durable=True)
        self._channel.queue_bind(self.jobs, self.jobs)

    def _declare(self):
        arguments = {queue: dict(KINDS[kind]) for queue, kind in self.kinds.items()}
        arguments[self.jobs]["x-dead-letter-exchange"] = self.dead
        if self.limit:
            overflow = self.chance.choice(["drop-head", "reject-publish", "reject-publish-dlx"])
            arguments[self.other] |= {"x-max-length": self.limit, "x-overflow": overflow}
        with pika.BlockingConnection(pika.URLParameters(self.cluster.nodes[0].url)) as connection:
            channel = connection.channel()
            for queue in self.queues:
                channel.queue_declare(queue, durable=True, arguments=arguments[queue])
            channel.exchange_declare(self.dead, "direct", durable=True)
            channel.queue_bind(self.dead, self.dead, ROUTED_KEY)

    def close(self):
        self._connection.close()

    # --- the list ---

    def inside(self, queue, *states):
        return [
            each for each in self.messages if each.queue == queue and (not states or each.state in states)
        ]

    def named(self, name):
        return self.messages[int(name[1:])]

    def room_in(self, queue):
        if queue != self.other or self.limit is None:
            return 2 * len(self.messages)
        return self.limit - len(self.inside(queue, "ready"))

    # --- commands ---

    def run(self, *words):
        self._capture.readouterr()
        code = main([*map(str, words), "--url", self.balancer.url])
        self.balancer.between_pages = lambda: None
        result = Result(code, *self._capture.readouterr())
        self.log.append((words, code, result.out[:200], result.err[:300]))
        return result

    @contextmanager
    def undisturbed(self):
        """What is planned between the pages waits for the command after this block."""
        planned, self.balancer.between_pages = self.balancer.between_pages, lambda: None
        yield
        self.balancer.between_pages = planned

    def listing(self, queue, *words):
        """What `warren browse` shows, in its order."""
        result = self.run("browse", queue, "--json", "--count", 100_000, *words)
        assert result.code == 0, result
        self.log.pop()
        return json.loads(result.out)

    def order_of(self, queue):
        return [self.named(name_in(each["payload"])) for each in self.listing(queue)]

    def check(self):
        """Every message is where the list says, by AMQP's count and by `warren browse`."""
        for queue in self.queues:
            self.wait_for_ready_count(queue)
            shown = [(name_in(each["payload"]), each["state"]) for each in self.listing(queue)]
            assert sorted(shown) == sorted((each.name, each.state) for each in self.inside(queue)), queue

    def wait_for_ready_count(self, queue):
        def ready():
            return self._channel.queue_declare(queue, passive=True).method.message_count

        expected = len(self.inside(queue, "ready"))
        assert wait_for(lambda: ready() == expected, READY_S_MAX), (queue, ready(), expected)

    def wait_until_set_aside(self):
        """Until then a dead letter is on its way, and no command can take it."""

        def waiting():
            shown = self.home.api("GET", f"queues/%2F/{quote(self.jobs)}")
            return shown.get("waiting_dead_letters", {}).get("messages", 0), shown["messages_total"]

        expected = len(self.inside(self.jobs, "waiting")), len(self.inside(self.jobs))
        assert wait_for(lambda: waiting() == expected, READY_S_MAX), (waiting(), expected)

    def check_by_consuming(self):
        """A consumer gets what the list has, so the checks before did not rest on `warren browse` alone."""
        for message, tag in self._held.items():
            self._channel.basic_ack(tag)
            message.queue = None
        for queue in self.queues:
            if queue == self.other and self.limit:
                self.home.change_queue(queue.replace(" ", "%20"), {"x-max-length": len(self.messages)})
            result = self.run("reschedule", queue, "--all", "--in", "0s")
            assert (result.code, result.count) == (0, len(self.inside(queue, "delayed"))), result
            result = self.run("redrive", queue, "--all", "--state", "waiting")
            assert (result.code, result.count) == (0, len(self.inside(queue, "waiting"))), result
            got = []
            while body := self._channel.basic_get(queue, auto_ack=True)[2]:
                got.append(name_in(body.decode()))
            assert sorted(got) == names(self.inside(queue)), queue
            self._channel.queue_delete(queue, if_empty=True)

    # --- clients ---

    def publish(self, number, delays_ms=(0,)):
        """Without confirms, so that several messages share an entry of the log."""
        for _ in range(number):
            message = Message.draw(self.chance, f"m{next(self._numbers)}", self.jobs)
            delay_ms = self.chance.choice(delays_ms)
            message.state = "delayed" if delay_ms >= HOUR_MS else "ready"
            self.messages.append(message)
            properties = message.properties(self.chance, delay_ms)
            self._channel.basic_publish(self.jobs, message.key, message.body, properties)
        self._channel.queue_declare(self.jobs, passive=True)

    def make_history(self):
        """Short delays end out of the order of the log, and many long ones are due at one time."""
        delays_ms = [(0,), (0, 20, 40, 60, 80), (0, HOUR_MS), (HOUR_MS, HOUR_MS + 7, 2 * HOUR_MS)]
        for _ in range(self.chance.randint(1, 3)):
            self.publish(self.chance.randint(5, 30), self.chance.choice(delays_ms))
        self.wait_for_ready_count(self.jobs)
        self._consume_some()

    def _consume_some(self):
        taken = []
        for _ in range(self.chance.choice([0, 10, 25])):
            method, _, body = self._channel.basic_get(self.jobs)
            if method is None:
                break
            taken.append((self.named(name_in(body.decode())), method.delivery_tag))
        for message, tag in taken:
            self._settle(
                message, tag, self.chance.choice(["ack", "requeue", "requeue", "reject", "reject", "hold"])
            )
        for queue in (self.jobs, self.dead):
            self.wait_for_ready_count(queue)
        self.wait_until_set_aside()

    def _settle(self, message, tag, how):
        if how == "hold" and len(self._held) < 2:
            message.state, self._held[message] = "held", tag
        elif how == "requeue" and not message.has_failed:
            self._channel.basic_reject(tag, requeue=True)
            message.has_failed = True
            message.state = "delayed" if self.kinds[self.jobs] == "retries" else "ready"
        elif how == "reject" and message.origin is None:
            self._channel.basic_reject(tag, requeue=False)
            message.origin = self.jobs
            if message.key == ROUTED_KEY:
                message.queue = self.dead
            else:
                message.state = "waiting"
        else:
            self._channel.basic_ack(tag)
            message.queue = None

    # --- faults ---

    def fail_over(self, queue):
        """Kill the queue's leader, unless the client is connected to it. It stays down until `heal`."""
        group = self.cluster.group_of(queue)
        leader = self.cluster.wait_leader(group)
        victim = next(node for node in [leader, *self.cluster.nodes] if node is not self.home)
        self.log.append(f"{victim.name} is killed, and {leader.name} has led")
        victim.kill()
        self.cluster.wait_ready([node for node in self.cluster.nodes if node.is_running])
        self._channel.queue_declare(queue, passive=True)

    def heal(self):
        for node in self.cluster.nodes:
            if not node.is_running:
                self.cluster.restart(node)

    def move_to_another_shard(self, queue):
        shards = len(self.home.status()["shards"]) - 1
        target = self.cluster.group_of(queue) % shards + 1
        self.log.append(f"{queue} moves to shard {target}")
        done = self.home.command("queues", "move", queue, "--to-shard", str(target))
        assert done.returncode == 0, done.stderr
        assert wait_for(lambda: self.cluster.group_of(queue) == target, READY_S_MAX)
