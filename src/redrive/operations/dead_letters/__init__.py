"""Listing, acknowledging, discarding and exporting dead letters."""
