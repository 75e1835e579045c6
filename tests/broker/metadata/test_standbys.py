"""The rows about standbys: the retirement, the tag, and what a copy leaves out."""

from itertools import count

from cluster.replication.state_machine import ApplyContext
from node.broker.metadata import changes
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.sites import Predecessor, is_site_row, predecessor_row
from node.broker.version import Behaviour

_INDEXES = count(1)


def apply(machine: MetadataMachine, *commands: changes.Parts) -> None:
    for command in commands:
        machine.apply(ApplyContext(next(_INDEXES), 1_000, 1), b"".join(command), 0)


def restored(rows: list) -> MetadataMachine:
    machine = MetadataMachine(1)
    machine.restore(rows)
    return machine


def may_follow(machine: MetadataMachine, name: str) -> bool:
    """Also after a restart."""
    answers = {
        each.accounts.standby_refusal(each.accounts.require_user(name)) is None
        for each in (machine, restored(machine.checkpoint(full=True)))
    }
    (answer,) = answers
    return answer


def test_tag_that_an_older_release_has_stored_counts_only_when_it_is_given_anew() -> None:
    machine, with_tag = MetadataMachine(1), changes.add_user(0, "u", b"", b"", ("standby",))
    machine.version = Behaviour.RELEASE_0_5
    apply(machine, with_tag)
    machine.version = Behaviour.RELEASE_1_0
    new_password = changes.add_user(0, "u", b"salt", b"hash", ("standby",))
    apply(machine, new_password)
    assert not may_follow(machine, "u")
    apply(machine, changes.delete_user(0, "u"), with_tag, new_password)
    assert may_follow(machine, "u")
    apply(machine, changes.add_user(0, "u", b"", b""))
    assert not may_follow(machine, "u")


def test_cleared_retirement_is_remembered_and_told_from_the_next() -> None:
    machine, retire = MetadataMachine(1), changes.retire_cluster(0, "west", is_final=True)
    apply(machine, retire, changes.retire_cluster(0, "west", is_final=False))
    first = machine.standbys.retirement
    assert (first.is_final, machine.standbys.was_retirement_cleared(first.id)) == (True, False)
    apply(machine, changes.clear_retirement(0), retire)
    standbys = restored(machine.checkpoint(full=True)).standbys
    assert (
        standbys.was_retirement_cleared(first.id),
        standbys.was_retirement_cleared(standbys.retirement.id),
    ) == (True, False)


def test_late_save_does_not_bring_a_forgotten_standby_back() -> None:
    machine = MetadataMachine(1)
    apply(machine, changes.set_standby(0, "west", 1, 1))
    uid = machine.standbys.get("west").uid
    apply(machine, changes.forget_standby(0, "west"), changes.save_standby_instant(uid, 2))
    assert machine.standbys.records() == []


def test_copy_has_the_account_of_a_standby_and_nothing_else_of_its_site() -> None:
    machine, predecessor = MetadataMachine(1), Predecessor("old", 5, 6, 0)
    apply(
        machine,
        changes.add_user(0, "u", b"", b"", ("standby",)),
        changes.set_standby(0, "west", 1, 1),
        changes.retire_cluster(0, "west", is_final=True),
    )
    rows = machine.checkpoint(full=True)
    copy = restored([row for row in rows if not is_site_row(row[0])] + [predecessor_row(predecessor)])
    assert (copy.standbys.retirement, copy.standbys.records(), may_follow(copy, "u")) == (None, [], True)
    apply(copy, changes.note_predecessor_retired(0))
    assert restored(copy.checkpoint(full=True)).standbys.predecessor == predecessor._replace(is_retired=True)
