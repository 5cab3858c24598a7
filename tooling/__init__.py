"""What our tools share: child processes, readers of a server's state, and terminal output."""
