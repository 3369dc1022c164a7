"""Connect to a swept database, and find and count a policy's expired rows."""
