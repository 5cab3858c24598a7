"""Turns the sections of a trace into a page, and into text for the terminal."""
