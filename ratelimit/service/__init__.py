"""The parts of the HTTP and gRPC service that server.py runs."""
