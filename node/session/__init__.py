"""Client sessions, for any protocol: requests become commands for groups, and effects become replies."""
