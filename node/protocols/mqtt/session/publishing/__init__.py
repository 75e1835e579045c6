"""From PUBLISH packets and wills to their queues and subscribers."""
