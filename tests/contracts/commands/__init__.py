"""The rows of test_commands.py: a file for each server, and the lab in which they are played."""
