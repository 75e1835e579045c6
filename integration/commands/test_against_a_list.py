"""After each command, every message is where a plain list says, and the printed count is true.

A seed draws the queues, their history, the commands with their filters, and the size of the pages. Between two pages,
messages arrive, a leader dies, or the queue moves to another shard.
"""

from contextlib import closing
from functools import partial

import pytest

from integration.commands.balancer import Balancer
from integration.commands.model import KINDS
from integration.commands.scene import Scene
from integration.commands.steps import STEPS
from node.cli import selection
from tests.sweeps import sweep

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection")

LONG_SEEDS = [pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 5)]


def disturb(scene, queue, monkeypatch, *, may_fail):
    """Draw the size of the pages, and what happens between two of them in the next command."""
    monkeypatch.setattr(selection, "PAGE_MESSAGES_MAX", scene.chance.choice([2, 5, 13]))
    choices = [lambda: None, partial(scene.publish, 5)]
    if may_fail:
        choices = [partial(scene.fail_over, queue), partial(scene.move_to_another_shard, queue)]
    event = scene.chance.choice(choices)

    def once():
        scene.balancer.between_pages = lambda: None
        event()

    scene.balancer.between_pages = once


@pytest.mark.parametrize("kind", sweep(KINDS, sample=["priorities", "ordered", "retries", "history"]))
@pytest.mark.parametrize("seed", [1, *LONG_SEEDS])
def test_commands_do_what_they_say(cluster, *, seed, kind, capsys, monkeypatch, tmp_path):
    with Balancer(cluster) as balancer, closing(Scene(cluster, balancer, capsys, seed, kind)) as scene:
        steps = scene.chance.sample(STEPS, len(STEPS))
        failing = scene.chance.randrange(len(steps))
        try:
            for number, step in enumerate(steps):
                if len(scene.inside(scene.jobs)) < 30 or scene.chance.random() < 0.3:
                    scene.make_history()
                queue = scene.chance.choice([scene.jobs, scene.jobs, *scene.queues])
                disturb(scene, queue, monkeypatch, may_fail=number == failing)
                step(scene, queue, tmp_path / "messages.jsonl")
                monkeypatch.undo()
                scene.check()
                scene.heal()
            scene.check_by_consuming()
        finally:
            scene.heal()
            print(scene.kinds, scene.limit, *scene.log, sep="\n")
