"""Many queues and devices, each with little traffic."""
