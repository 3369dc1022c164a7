"""Retrying or cancelling many unfinished deliveries."""
