"""AMQP 0-9-1: bytes (`wire`), the protocol's state machines (`connection`), and what methods do (`session`)."""
