"""What the last release offered, and this one has removed on purpose."""

REMOVALS: dict[str, str] = {
    "is_recording": r"^field GET /api/audit \.is_recording\b",
    "can_change": r"^field GET \S+ \.can_change\b",
    "letters": r"^field GET \S+ \S*queues\S*\[\]\.letters\b",
}
"""The name under which the changelog announces it -> a pattern for its lines in the recorded surface."""
