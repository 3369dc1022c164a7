"""Install redrive in a swept database, and decide whether a policy may sweep."""
