"""The settings in force for a queue, and what a change does to them. Every answer and preview comes from here."""
