"""Child processes and relays, and for each server a file that starts ours and the real one."""
