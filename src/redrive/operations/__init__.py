"""Operator queries and actions: deliveries, pauses, limits, timelines and the audit log."""
