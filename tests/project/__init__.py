"""The project as a whole: its layers, its wheel, its Makefile, and this suite of tests."""
