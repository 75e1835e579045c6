"""What the last release offered, and this one has removed on purpose."""

REMOVALS: dict[str, str] = {}
"""The name under which the changelog announces it -> a pattern for its lines in the recorded surface."""
