"""Best-effort removal of secrets from response bodies, exception messages, logs and listed arguments."""

import re

_CONTROLS = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069]+")
_TOKEN = re.compile(r"()(?:redrive|portal|readonly)_(?=[\w-]{0,42}[A-Z])[\w-]{43}(?![\w-])")
"""redrive's own tokens, links and sessions. The capital letter distinguishes them from identifiers."""
_CREDENTIALS = (
    re.compile(r"\b(bearer|basic(?!\s+(?-i:[A-Z]?[a-z]+)(?![\w+/=])))\s+[^\s\"',;]+", re.IGNORECASE),
    re.compile(r"([?&](?:key|sig)=)[^\s\"'&]+", re.IGNORECASE),
    re.compile(r"(--password |--(?:password|secret|token|api-key)[\"'], [\"'])[^\s\"']+"),
    re.compile(
        r"((?:token|secret|passw[a-z]{0,4}|passphrase|(?:api|access|private)[_-]?key|authorization|signature|cookie"
        r"|session|credentials?|pwd|jwt|pin(?:code)?(?-i:(?![a-z]))|otp)[A-Za-z0-9_-]{0,40}(?<!error)[\"']?\s{0,4}[:=]\s{0,4})"
        r"(?:\"[^\"]*+\"?|'[^']*+'?|(?:token )?[^\s,;&}\]]+)",
        re.IGNORECASE,
    ),
    re.compile(r"()whs(?:ec|k)_[A-Za-z0-9+/=]+"),
    _TOKEN,
)
_URL_PASSWORD = re.compile(r"(://[^\s/:@\"]*+:)[^\s/\"]+(?=@)")
_SECRETS = (
    *_CREDENTIALS,
    re.compile(r"()[^\s@\"'<>:,;]{1,64}@[A-Za-z0-9.-]{1,255}"),
    re.compile(r"()[A-Za-z0-9+/_=-]{24,}(?:\.[A-Za-z0-9+/_=-]+)*"),
    re.compile(r"()[0-9](?:[ -]?[0-9]){8,}"),
)


def redact_credentials(text: str) -> str:
    """Replace credentials with ``***``. Keep IDs, numbers and email addresses."""
    for pattern in (_URL_PASSWORD, *_CREDENTIALS):
        text = pattern.sub(r"\1***", text)
    return text


def redact_tokens(text: str) -> str:
    """Replace only redrive's own tokens, links and sessions with ``***``."""
    return _TOKEN.sub("***", text)


def blank_controls(text: str) -> str:
    """Replace each run of control characters with a space."""
    return _CONTROLS.sub(" ", text)


def redact(body: bytes, cap: int) -> str | None:
    """Return up to ``cap`` redacted characters from the start of UTF-8 text, or None if it is empty.

    Control characters become spaces. Credentials, email addresses, long opaque strings and long numbers become ``***``.
    """
    # Redact before truncating to `cap`, so that a secret that spans the cut is still recognized.
    limit = 4 * cap + 1024
    text = blank_controls(body[:limit].decode("utf-8", "replace"))
    for pattern in _SECRETS:
        text = pattern.sub(r"\1***", text)
    if len(body) > limit:
        # Drop any partial secret left by the first cut. Redaction may have moved it within the cap.
        text = text[:-64]
    text = text.strip()[:cap]
    return text or None
