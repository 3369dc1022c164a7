"""A database backend whose password changes, as with RDS IAM authentication."""
