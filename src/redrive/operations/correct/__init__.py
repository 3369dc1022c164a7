"""Replacing a dead letter with a corrected copy."""
