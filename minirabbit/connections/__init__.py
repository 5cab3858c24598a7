"""A client's connection and its channels, without the socket."""
