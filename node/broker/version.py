"""The versions of the behaviour of queues and the topology. docs/internals/versioning.md says when to add one, and how.

`apply` asks `self.version >= Behaviour.X` wherever behaviour has changed. If a command is new in a version, its sender
asks `NodePort.has_version` first. The numbers stand in logs, so they are never changed and never used again.
"""

from enum import IntEnum


class Behaviour(IntEnum):
    """What is new in each version. Versions 1 and 2 have no names, because no group is older than version 2."""

    COMMITTED = 3  # the log of a group says which version the group has come to
    REVERSE_TOPICS = 4  # exchanges of type x-rtopic; x-delayed-message checks the arguments of its type
    ONLINE_ARGUMENTS = 5  # arguments of a queue change while it runs
    AHEAD = 6  # messages may lie ahead of any consumer; they are not marked as redelivered if they come back
    GOVERNED = (
        7  # policies, parameters, topic permissions, limits of users and vhosts, descriptions of vhosts
    )
    PICKED = 8  # single messages of a queue can be deleted, moved and delayed
    WEIGHED = 9  # a vhost can have a limit of stored bytes, and its queues count them
    PAUSED = 10  # the consumers of a queue can be paused
    ONE_KIND = 11  # a second declaration may have another x-queue-type, because it means the same queue
    FITTED_AHEAD = 12  # messages lie ahead under a limit of stored bytes, but not in a short queue of jobs
    IN_TURN = 13  # the next single active consumer waits for all messages that the last one was not sent
    BLOCKS = 14  # waiting runs are saved in packed blocks; due retries wait while very many are ready
    RABBITMQ_4 = 15  # queues and the topology take arguments, headers and patterns as RabbitMQ 4.2 does


NEWEST = max(Behaviour)
"""The newest version that this program knows. A cluster comes to it when all of its nodes run such a program."""
