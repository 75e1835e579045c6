"""Order by key, fairness and delivery limits: the keys of messages, which message goes next, and when (ADR 72)."""
