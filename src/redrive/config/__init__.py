"""Settings from ``redrive.toml``, environment variables and command-line options."""

from redrive._compat import forward

__getattr__ = forward(__name__)
