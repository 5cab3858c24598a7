"""Raft: a log that a majority agrees on, as a pure state machine.  learn/6-raft.md explains it."""
