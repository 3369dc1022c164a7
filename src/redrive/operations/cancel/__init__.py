"""Cancelling unfinished deliveries, dead letters and replays."""
