"""Consistency checks behind ``redrive verify``."""
