"""Archive deleted rows, search the archives, and erase them when they expire or on request."""
