"""Definitions: all that was declared and set up in a cluster, as one JSON object that RabbitMQ can read and write, too.

Each kind of thing is a `Section` (section.py). `definitions.py` writes all sections. `plan.py` compares a file with
what is there, and says what an import would change. `importer.py` has it changed. Nothing here knows HTTP or files.
"""
