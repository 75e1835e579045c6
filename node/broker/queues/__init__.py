"""The replicated state machine of a group of queues.

From the outside in:

commands/        what sessions submit, as bytes
machine.py       `QueueMachine`: applies entries and answers queries; transient.py is its variant without a log
parts.py         the parts that the machine loops over (part.py): queue_part.py, and a folder for each other one
handlers/        what each command of a queue does
engine.py        what follows from every change, and from time
kinds.py         the kinds of queues (kind.py): fifo/, ordering/ and streams/. The first two share replay/
checkpoint/      the state as rows
state/           the data structures
legacy/          what only old releases need
"""
