"""The former interface of the drills: each server had its own `Drill` and `run`.  lab/faults/real.py does the work."""
