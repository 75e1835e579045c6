"""The stored form of a message, whatever protocol it came by."""
