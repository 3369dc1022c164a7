"""Columns and values in a swept database, and redrive's own tables and locks there."""
