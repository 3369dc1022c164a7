"""Cleanup policies and their options, without I/O."""
