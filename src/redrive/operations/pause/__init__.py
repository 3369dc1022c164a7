"""Pausing and resuming work."""
