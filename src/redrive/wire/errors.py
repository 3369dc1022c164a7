"""The exceptions for which the codes in error responses stand."""

from collections.abc import Iterator

from redrive.errors import RedriveError


def error_classes(base: type[RedriveError] = RedriveError) -> Iterator[type[RedriveError]]:
    """Yield an exception class and then its subclasses, at any depth."""
    yield base
    for subclass in base.__subclasses__():
        yield from error_classes(subclass)
