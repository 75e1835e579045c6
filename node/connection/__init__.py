"""What the connections of all protocols share: their states, deadlines, heartbeats, input and output."""
