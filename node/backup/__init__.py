"""Backups as the commands see them: their format, where they are kept, and how they are taken and read."""
