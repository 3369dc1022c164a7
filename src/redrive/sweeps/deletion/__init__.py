"""Delete one partition's rows in batches, each of which checks legal holds in its own transaction."""
