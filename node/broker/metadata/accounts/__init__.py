"""The rules for accounts: password hashes, permission patterns and limits. The state is in `metadata/state/`."""
