"""Order by key (x-order-by): the keys of messages, which message goes next, and which keys are stuck (ADR 72)."""
