"""Export and import of definitions: a cluster's metadata as one JSON object that RabbitMQ can read and write, too.

Each kind of entity is a `Section` (section.py). `definitions.py` exports all sections. `plan.py` diffs a file
against the metadata, and `importer.py` applies that plan. Nothing here knows HTTP or the file system.
"""
