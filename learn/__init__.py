"""The experiments that `mini learn` plays in the terminal."""
