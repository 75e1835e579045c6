"""From a queue or a fan-out to the client's socket."""
