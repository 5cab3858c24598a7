"""The background work that makes replicas equal and removes what is no longer needed."""
