"""The formats on the network.  Nothing in this folder has a socket or a clock."""
