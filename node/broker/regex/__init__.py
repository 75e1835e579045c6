"""Regular expressions of policies, permissions and filters, compiled to automata that match in linear time."""
