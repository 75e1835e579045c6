"""A deprecated name gives the same as the name that replaces it."""

from dataclasses import asdict

from node.management.interfaces import QueueStatus


def test_status_has_dead_letters_under_both_names() -> None:
    queue = asdict(QueueStatus("/", "jobs", 1, None, 0, 0, 0, dead_letters=3))
    assert queue["dead_letters"] == queue["letters"] == 3
