"""A judge of submissions.  README.md has the tour."""
