"""What each running server says of itself, as plain data: for `mini SERVER status` and for the dashboard of the lab."""
