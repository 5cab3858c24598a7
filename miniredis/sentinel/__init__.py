"""Sentinel: it watches a master and its replicas, and promotes a replica when the master is down.  Begin with sentinel.py."""
