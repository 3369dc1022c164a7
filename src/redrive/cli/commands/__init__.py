"""The commands of ``redrive``, with one module for each command or group."""
