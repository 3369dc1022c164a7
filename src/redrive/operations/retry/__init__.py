"""Retrying waiting deliveries early, without replaying dead letters."""
