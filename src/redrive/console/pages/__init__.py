"""Console views: one module per page, with its queries and form handlers."""
