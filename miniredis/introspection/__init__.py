"""What COMMAND and HELP say about the commands."""
