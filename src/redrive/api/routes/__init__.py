"""API views, with one module per resource."""
