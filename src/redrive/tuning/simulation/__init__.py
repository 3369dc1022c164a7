"""Comparison of retry policies in virtual time, and HTML reports with charts."""
