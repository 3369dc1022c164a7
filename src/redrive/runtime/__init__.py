"""Assembly and supervision of worker processes."""
