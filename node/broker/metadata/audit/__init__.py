"""The audit trail: who has changed what. See docs/internals/audit.md."""
