"""A standby's side of following a primary: it asks for rounds, and applies them to its copy. Pure."""
