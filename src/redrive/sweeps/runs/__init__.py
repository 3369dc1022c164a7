"""The course of a sweep: admission, confirmation, cancellation, and the clean-up after it."""
