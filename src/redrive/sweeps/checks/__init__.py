"""Check a policy against the live database before anything is deleted, and draft new policies."""
