"""Alerts: notices about incidents, and the health URL."""
