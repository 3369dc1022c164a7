"""Rate limits, concurrency limits, queue depth limits and pauses."""
