"""The ``portal_options`` table, for the portal that ``redrive up`` serves."""

from typing import Any, Final

from redrive.domain.options import Option, read_table, string

DEFAULT_NAME: Final = "Webhooks"
OPTIONS: Final = {
    "name": Option(string, "Your product's name.", DEFAULT_NAME),
    "logo": Option(string, "URL, path or ``data:`` URL of a square logo.", default_text="the name's initial"),
    "color": Option(string, 'Your brand colour, such as ``"#0a7d55"``.', default_text="indigo"),
    "color_scheme": Option(
        string, "``light``, ``dark``, or ``auto`` to follow the visitor's browser.", default_text="light"
    ),
    "login_url": Option(string, "Your page that creates a portal link. Signed-out visitors are redirected to it."),
    "back_url": Option(string, "Target of a link back to your product."),
    "embed_origins": Option(
        lambda raw, name: raw,
        'Origins of your pages that may show the portal in a frame, such as ``["https://app.example.com"]``.',
        default_text="none",
    ),
}


def parse_portal_options(table: object, name: str) -> dict[str, Any]:
    """Read the table as keyword arguments of ``Portal``, which validates the values."""
    return {"name": DEFAULT_NAME} | read_table(table, OPTIONS, name, param=name)
