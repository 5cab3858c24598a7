"""The message log and the journal of definitions.  Begin with message_log.py."""
