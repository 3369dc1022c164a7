"""Settings from ``redrive.toml``, environment variables and command-line options."""
