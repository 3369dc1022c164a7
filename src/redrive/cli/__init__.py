"""The ``redrive`` command line, a thin interface over :class:`redrive.app.Redrive`."""
