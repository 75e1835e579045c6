"""Tests of node/protocols/stream/."""
