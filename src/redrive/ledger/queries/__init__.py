"""Searches and timelines."""
