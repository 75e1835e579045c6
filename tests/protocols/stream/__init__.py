"""Tests of node/protocols/stomp/."""
