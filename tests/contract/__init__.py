"""The contract suite: guarantees that every client protocol keeps. docs/internals/testing.md explains it."""
