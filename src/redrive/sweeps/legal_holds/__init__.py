"""Turn legal holds into SQL conditions, and keep them in force through edits and migrations."""
