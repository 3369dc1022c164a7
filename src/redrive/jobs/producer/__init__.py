"""Enqueuing jobs and publishing events."""
