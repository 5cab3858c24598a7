"""Applications on the stack.  Each folder stands alone, and imports nothing from the others."""
