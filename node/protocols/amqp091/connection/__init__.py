"""The protocol core of AMQP 0-9-1: the bytes of a client become events, and replies become bytes.

It stands between `node.protocols.amqp091.wire` and `node.session`, and does no IO. Read its modules in this order:
states, events, channel (with content, unacked, confirms), handshake, connection.
"""
