"""Changing limits, and finding a limit scope by its name."""
