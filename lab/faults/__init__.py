"""The servers under faults.  Each has a folder with its scenario, and with the stages on which that runs."""
