"""Users, policies and parameters, and how all definitions are stored, exported and imported."""
