"""Resolve a policy against the live schema into a graph of tables."""
