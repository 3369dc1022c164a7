"""Creating jobs and events, directly or through tasks, schedules and batches, and reading their results."""
