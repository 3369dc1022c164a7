"""Authorization for every interface: declarations of operations, and lookups within the caller's scope."""
