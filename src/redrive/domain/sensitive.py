"""The stored form of sensitive data. The ciphertext is the payload, and its content type marks it as encrypted."""

from typing import Final

ENCRYPTED_TYPE: Final = "application/vnd.redrive.encrypted"
ENCRYPTED_PREFIX: Final = "encrypted:"
"""Starts an encrypted result or checkpoint. No JSON text starts this way."""
ENCRYPTED_RESULT: Final = "the job is sensitive, so only code with its key in secret_keys can read the result"
ERASED_RESULT: Final = "the job is sensitive, so its result was erased"
OMITTED_MESSAGE: Final = "(message omitted, because the job is sensitive)"
_TYPE_PREFIX: Final = f"{ENCRYPTED_TYPE}; type="


def is_encrypted(content_type: str) -> bool:
    """Return whether a stored payload is sensitive. That stays true after the payload is erased."""
    return content_type.startswith(_TYPE_PREFIX)


def encrypted_type(content_type: str) -> str:
    """Return the content type that a payload has once it is encrypted."""
    return _TYPE_PREFIX + content_type


def original_type(content_type: str) -> str:
    """Return the content type that a stored payload has in plain text."""
    return content_type.removeprefix(_TYPE_PREFIX)
