"""One message for many queues: it is admitted, assigned and settled for all of them in one pass."""
