"""The process and the machine around the engine."""
