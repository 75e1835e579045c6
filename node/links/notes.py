"""What the metadata keeps of a parameter's former values, so that a change destroys no waiting message.

A note is JSON. It is stored as the checkpoint of a link that does not exist, and so it goes with its parameter.

- The **memo** says what the links take over, such as the name of their buffer. It is set with the new value.
- A **former source** has a buffer that no link uses any more. Its last owner notes it, and a link of its own, a
  **drain**, then unbinds the buffer, forwards what waits there, deletes it, and drops the note.
"""

import json
from collections.abc import Iterator, Mapping
from typing import Any, Final

from node.broker.metadata import changes
from node.broker.metadata.records import NOTE_PREFIX, LinkProgress, LinkRecord

_MEMO: Final = f"{NOTE_PREFIX}memo"
_FORMER_SOURCE_PREFIX: Final = f"{NOTE_PREFIX}source "

Notes = Mapping[str, str]
"""Of one parameter, as `Links.notes` gives them."""


def memo_in(notes: Notes) -> Any:
    """None: there is none."""
    return json.loads(notes.get(_MEMO, "null"))


def former_sources_in(notes: Notes) -> Iterator[tuple[str, Any]]:
    """The name of each drain, and its `Buffer.origin`."""
    for name, text in notes.items():
        if name.startswith(_FORMER_SOURCE_PREFIX):
            yield name.removeprefix(_FORMER_SOURCE_PREFIX), json.loads(text)


def save_memo(record: LinkRecord, memo: Any) -> changes.Parts:
    return _save(record, _MEMO, memo)


def save_former_source(record: LinkRecord, drain: str, origin: Any) -> changes.Parts:
    return _save(record, _FORMER_SOURCE_PREFIX + drain, origin)


def forget_former_source(record: LinkRecord, drain: str) -> changes.Parts:
    """Its drain then counts as deleted, and so its buffer is."""
    return changes.forget_link_progress(record, _FORMER_SOURCE_PREFIX + drain)


def _save(record: LinkRecord, name: str, value: Any) -> changes.Parts:
    return changes.save_link_progress(0, record, name, LinkProgress(checkpoint=json.dumps(value)))
