"""The lines of test_each_option.py, and the lab in which they are typed."""
