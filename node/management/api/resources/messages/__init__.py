"""Publishing, getting, browsing and changing individual messages."""
