"""What a single message costs in frames, wake-ups, system calls and function calls: steady where times are not."""
