"""Searching deliveries, reading their details, and interrupting their attempts."""
