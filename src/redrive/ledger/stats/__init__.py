"""Aggregate statistics for status output, metrics and autoscaling."""
