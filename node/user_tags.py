"""The tags of users that mean something to Warren. A user may have others too."""

from typing import Final

KNOWN_TAGS: Final = (
    "administrator", "monitoring", "policymaker", "management", "impersonator", "standby", "protected",
)  # fmt: skip
