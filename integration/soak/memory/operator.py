"""An operator who does what an alarm says, in the order of its text, and nothing else. It adds no memory."""

import asyncio
import shlex
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from functools import partial

from integration import fork_server
from integration.harness import HOST, Node
from integration.soak.memory.stage import PATIENCE_S, Failure, Stage
from integration.soak.memory.watch import Watch
from tests.management.advice_texts import PLACEHOLDER, commands_in

ALARMS = ("disk", "memory", "slow_subscriber")
EFFECT_S = 5
"""Between two steps, so that the first can work."""
RESTART_AFTER_S = 120
"""A restart would end any alarm about clients, and so hide wrong advice. It comes last."""

Step = Callable[[], Awaitable[object]]
Remedies = Mapping[str, Step]
"""What a scene can do, by the words in which an alarm asks for it."""


class Operator:
    """Attributes:
    ended: how often each alarm has ended after each last step.
    """

    def __init__(self, stage: Stage, watch: Watch) -> None:
        self._stage, self._watch = stage, watch
        self.ended: Counter[tuple[str, str]] = Counter()

    async def end_alarms(self, remedies: Remedies) -> None:
        for node in self._stage.site.nodes:
            for alarm in ALARMS:
                if alarm in await self._stage.alarms(node):
                    await self._end(node, alarm, remedies)

    async def _end(self, node: Node, alarm: str, remedies: Remedies) -> None:
        followed: list[str] = []
        last_step_s = time.monotonic()
        while text := (await self._stage.alarms(node)).get(alarm):
            waited_s = time.monotonic() - last_step_s
            steps = self._find_steps(node, text, remedies, may_restart=waited_s > RESTART_AFTER_S)
            if words := min(steps.keys() - set(followed), key=text.index, default=None):
                self._stage.note(f'{node.name} says "{text}"; the operator follows "{words}"')
                await steps[words]()
                followed.append(words)
                last_step_s = time.monotonic()
            elif waited_s > PATIENCE_S:
                raise Failure(f"the alarm {alarm} of {node.name} stays after the steps {followed}: {text}")
            await asyncio.sleep(EFFECT_S)
        last_step = followed[-1] if followed else "waiting"
        self.ended[alarm, last_step.partition(" '")[0]] += 1
        self._stage.note(f"the alarm {alarm} of {node.name} has ended")

    def _find_steps(self, node: Node, text: str, remedies: Remedies, *, may_restart: bool) -> dict[str, Step]:
        """Other commands would drop confirmed messages, so this operator takes the alternatives that the text gives."""
        steps = {words: step for words, step in remedies.items() if words in text}
        for command in commands_in(text):
            if command.startswith("connections close") and not PLACEHOLDER.search(command):
                steps[command] = partial(self._run, node, command)
        if may_restart and "restart the node" in text:
            steps["restart the node"] = partial(self._restart, node)
        return steps

    async def _run(self, node: Node, command: str) -> None:
        words = [*shlex.split(command), "--url", f"http://{HOST}:{node.http}"]
        done = await asyncio.to_thread(fork_server.run, words, PATIENCE_S)
        self._stage.note(f"it has ended with {done.returncode}: {(done.stdout + done.stderr).strip()}")

    async def _restart(self, node: Node) -> None:
        with self._watch.expecting_end_of(node):
            assert node.process is not None
            node.process.terminate()
            await asyncio.to_thread(node.process.wait, PATIENCE_S)
            node.start()
        await asyncio.to_thread(self._stage.site.wait_ready, timeout_s=PATIENCE_S)
