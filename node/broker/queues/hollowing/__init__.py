"""Takes the dead messages out of compacted entries that a few live ones keep on disk (ADR 74)."""
