"""The connections of a node: those of its clients, and those to other brokers and to the controllers."""
