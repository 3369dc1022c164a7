"""Describing the object that an ID or a name refers to, and its history."""
