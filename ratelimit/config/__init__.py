"""The file of rules: how it is read, checked, and read again when it changes."""
