"""Typed tasks: ordinary functions that run as jobs."""
