"""Recurring jobs: schedule definitions, the scheduler and the operator API."""
