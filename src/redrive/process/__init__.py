"""Process-level utilities: fork safety, daemon threads and failpoints."""
