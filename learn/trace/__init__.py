"""`mini trace`: shows the messages that a request caused, and the code that it ran.  README.md has the reading order."""
