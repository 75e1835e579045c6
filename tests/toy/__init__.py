"""A toy protocol: the least that a protocol must write by itself, and the proof that node/session/ does the rest.

Each request and answer is a line of words. In a word, `%`, a space and a line feed are percent-encoded.

    login USER PASSWORD VHOST    ok
    sub TOPIC                    ok, and then `msg TOPIC BODY` for each message
    pub TOPIC BODY               stored FIRST LAST, or dropped FIRST LAST: the numbers of these requests, from 1
    send TOPIC BODY              no answer
    ack COUNT                    no answer; it settles the oldest messages

A topic is a routing key of `amq.topic`. Each refusal is `no CODE TEXT`, and ends the connection.
"""
