"""A key-value store after Amazon's Dynamo.  README.md is the tour, and lists the files in reading order."""
