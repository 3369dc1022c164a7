"""Selecting unfinished deliveries and changing them in batches, for cancellations and early retries."""
