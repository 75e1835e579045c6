"""Each step runs one command with drawn options, checks what it has printed, and changes the list as it should."""

import json

from integration.commands.model import Filter, name_in, names

KEYED_KINDS = ("ordered", "fair")


def draw_selection(scene, queue):
    chosen = Filter.draw(scene.chance, scene.inside(queue))
    return chosen, chosen.select(scene.inside(queue))


def movable(messages):
    return [each for each in messages if each.state != "held"]


def browse(scene, queue, _file):
    chosen, selected = draw_selection(scene, queue)
    shown = scene.listing(queue, *chosen.words)
    assert sorted(name_in(each["payload"]) for each in shown) == names(selected), chosen


def change(scene, words, selected, possible, *, has_count=True, without_room=0):
    """Returns how many messages it says it has changed. `possible`: how many of the selected ones it can change."""
    count = scene.chance.choice([None, None, None, 1, 7]) if has_count else None
    words = [*words, "--all", *(["--count", count] if count else [])]
    preview = None
    if scene.chance.random() < 0.3:
        with scene.undisturbed():
            preview = scene.run(*words, "--dry-run")
    result = scene.run(*words)
    assert result.count == min(possible, count or possible), result
    if result.count in (count, len(selected)):
        assert result.code == 0, result
    else:
        assert result.code == 1, result
        # Of those without room, --count has selected only as many as it takes to reach the count.
        beyond_count = max(possible + without_room - count, 0) if count else 0
        assert f" {len(selected) - result.count - beyond_count} selected message" in result.err, result
    if preview is not None:
        assert (preview.code, preview.count) == (result.code, result.count), (preview, result)
    return result.count


def departed(scene, queue, before, allowed, expected):
    """The messages that have left a queue, in the order that they had. They must be as many as was printed."""
    staying = set(scene.order_of(queue))
    gone = [each for each in before if each not in staying]
    assert set(gone) <= set(allowed), names(set(gone) - set(allowed))
    assert len(gone) == expected
    return gone


def remove(scene, queue, _file):
    before = scene.inside(queue)
    chosen, selected = draw_selection(scene, queue)
    done = change(scene, ["remove", queue, *chosen.words], selected, len(movable(selected)))
    for message in departed(scene, queue, before, movable(selected), done):
        message.queue = None


def move(scene, queue, _file):
    target = scene.chance.choice([each for each in scene.queues if each != queue])
    with scene.undisturbed():
        before = scene.order_of(queue)
    chosen, selected = draw_selection(scene, queue)
    ready = [each for each in selected if each.state == "ready"]
    room = scene.room_in(target)
    # Delayed messages come next, and also leave room for the delayed ones that the target has. Waiting ones come last.
    has_delayed = any(each.state == "delayed" for each in selected)
    room_for_others = max(room - len(ready) - has_delayed * len(scene.inside(target, "delayed")), 0)
    possible = min(len(ready), room) + min(len(movable(selected)) - len(ready), room_for_others)
    words = ["move", queue, "--to", target, *chosen.words]
    done = change(scene, words, selected, possible, without_room=len(movable(selected)) - possible)
    moved = departed(scene, queue, before, movable(selected), done)
    for message in moved:
        message.arrive_in(target)
    if scene.kinds[queue] not in KEYED_KINDS and scene.kinds[target] == "plain":
        in_order = [each for each in moved if each in ready]
        assert [each for each in scene.order_of(target) if each in in_order] == in_order


def redrive(scene, _queue, _file):
    before = scene.inside(scene.dead)
    chosen, selected = draw_selection(scene, scene.dead)
    letters = [each for each in selected if each.origin]
    done = change(scene, ["redrive", scene.dead, *chosen.words], selected, len(letters))
    for message in departed(scene, scene.dead, before, letters, done):
        message.queue = message.origin


def redrive_waiting(scene, _queue, _file):
    """They return to the queue in which they wait."""
    chosen = Filter(Filter.draw(scene.chance, []).wanted | {"state": "waiting"})
    selected = chosen.select(scene.inside(scene.jobs))
    done = change(scene, ["redrive", scene.jobs, *chosen.words], selected, len(selected))
    ready = {name_in(each["payload"]) for each in scene.listing(scene.jobs, "--state", "ready")}
    returned = [each for each in selected if each.name in ready]
    assert len(returned) == done
    for message in returned:
        message.arrive_in(scene.jobs)


def reschedule(scene, queue, _file):
    """In `other`, whose limit may refuse an earlier time, the messages are only put off."""
    chosen, selected = draw_selection(scene, queue)
    if (state := chosen.wanted.get("state", "delayed")) == "waiting":
        assert scene.run("reschedule", queue, "--in", "0s", "--all", *chosen.words).code == 1
        return
    selected = [each for each in selected if each.state == state]
    delay = "4h" if queue == scene.other else scene.chance.choice(["0s", "3h"])
    words = ["reschedule", queue, "--in", delay, *chosen.words]
    change(scene, words, selected, len(selected), has_count=False)
    for message in selected:
        message.state = "ready" if delay == "0s" else "delayed"


def get(scene, queue, _file):
    """Three looks would use up the delivery limit, or begin a retry."""
    ready = scene.inside(queue, "ready")
    for words in [[], [], [], ["--ack"]]:
        result = scene.run("get", queue, "--count", 4, *words)
        shown = [scene.named(name_in(line)) for line in result.out.splitlines()]
        assert result.code == 0, result
        assert len(set(shown) & set(ready)) == len(shown), result
        assert len(shown) == min(len(ready), 4) or scene.kinds[queue] == "ordered", result
    for message in shown:
        message.queue = None


def dump(scene, queue, file):
    """Half of the time, the dumped messages are removed, and come back from the file."""
    chosen, selected = draw_selection(scene, queue)
    known = len(scene.messages)
    file.unlink(missing_ok=True)
    result = scene.run("dump", queue, file, *chosen.words)
    assert (result.code, result.count) == (0, len(selected)), result
    lines = file.read_text().splitlines()
    assert sorted(name_in(json.loads(line)["payload"]) for line in lines) == names(selected)
    has_changed = len(scene.messages) > known
    if not selected or has_changed or selected != movable(selected) or scene.chance.random() < 0.5:
        return
    result = scene.run("remove", queue, "--all", *chosen.words)
    assert (result.code, result.count) == (0, len(selected)), result
    target = scene.chance.choice([scene.jobs, scene.dead])
    result = scene.run("load", file, "--to", target)
    assert (result.code, result.count) == (0, len(selected)), result
    for message in selected:
        message.arrive_in(target)


STEPS = (browse, remove, move, move, redrive, redrive_waiting, reschedule, get, dump)
