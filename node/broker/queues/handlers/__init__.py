"""What each command does. A handler decodes first, so a malformed command changes nothing."""
