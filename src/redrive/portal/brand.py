"""The product's name, logo and links, and a readable palette derived from its colour."""

import re
from dataclasses import dataclass
from importlib.resources.abc import Traversable
from typing import Final

from redrive.domain.options import errors_at
from redrive.domain.values import check_label
from redrive.errors import ConfigError

DEFAULT_COLOR: Final = "#4f46e5"
_Rgb = tuple[int, ...]
_WHITE: Final = (255, 255, 255)
_BLACK: Final = (0, 0, 0)
_DARKEST_SURFACE: Final = (236, 238, 242)
"""No background on which portal.css puts a link is darker."""
_LIGHTEST_DARK_SURFACE: Final = (44, 49, 61)
"""No background on which dark.css puts a link is lighter."""
_MIN_FILL_CONTRAST: Final = 3  # WCAG 2.2, success criterion 1.4.11
_MIN_CONTRAST: Final = 4.5  # WCAG 2.2, success criterion 1.4.3
_URL: Final = re.compile(r"(?P<origin>https?://[a-z0-9.-]+(:[0-9]+)?)([/?#]\S*)?|/(?![/\\])\S*", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Brand:
    """The options of :class:`~redrive.portal.Portal` that appear on its pages."""

    name: str
    color: str
    logo: str | None
    back_url: str | None
    login_url: str | None
    color_scheme: str = "light"

    def __post_init__(self) -> None:
        with errors_at(kind=ConfigError):
            check_label(self.name, "name")
        if not isinstance(self.color, str) or not re.fullmatch(r"#([0-9a-fA-F]{3}){1,2}", self.color):
            raise ConfigError(f"color must be a hexadecimal colour, such as {DEFAULT_COLOR}", param="color")
        if self.color_scheme not in ("light", "dark", "auto"):
            raise ConfigError("color_scheme must be light, dark or auto", param="color_scheme")
        for param in ("logo", "back_url", "login_url"):
            if getattr(self, param) is None:
                continue
            url = str(getattr(self, param))  # Django's reverse_lazy() returns a proxy
            if not (_URL.fullmatch(url) or (param == "logo" and url.startswith("data:image/"))):
                raise ConfigError(f"{param} must be an http or https URL, or a path that starts with /", param=param)
            object.__setattr__(self, param, url)

    @property
    def logo_origin(self) -> str | None:
        """The origin that the Content Security Policy must allow for the logo, if any."""
        match = _URL.fullmatch(self.logo or "")
        return match["origin"] if match else None

    @property
    def palette(self) -> str:
        """CSS variables: the colour, a text colour for use on it, and a shade that is dark enough for links."""
        link = self._rgb
        while _contrast(link, _DARKEST_SURFACE) < _MIN_CONTRAST:
            link = tuple(channel * 19 // 20 for channel in link)
        return _variables(self._rgb, link)

    def stylesheet(self, folder: Traversable) -> str:
        """Combine the palette with the style sheets in ``folder`` that the colour scheme needs."""
        light = self.palette + (folder / "portal.css").read_text("utf-8")
        if self.color_scheme == "light":
            return light
        dark = _variables(_lighten(self._rgb, _MIN_FILL_CONTRAST), _lighten(self._rgb, _MIN_CONTRAST))
        dark += (folder / "dark.css").read_text("utf-8")
        media = "screen" if self.color_scheme == "dark" else "screen and (prefers-color-scheme: dark)"
        return f"{light}@media {media} {{\n{dark}}}\n"

    @property
    def _rgb(self) -> _Rgb:
        digits = self.color[1:] if len(self.color) == 7 else "".join(digit * 2 for digit in self.color[1:])
        return tuple(bytes.fromhex(digits))


def _lighten(color: _Rgb, contrast: float) -> _Rgb:
    """Mix a colour with white until it has this contrast with every dark background."""
    while _contrast(color, _LIGHTEST_DARK_SURFACE) < contrast:
        color = tuple(255 - (255 - channel) * 19 // 20 for channel in color)
    return color


def _variables(fill: _Rgb, link: _Rgb) -> str:
    text = _WHITE if _contrast(fill, _WHITE) >= _MIN_CONTRAST else _BLACK
    variables = {"brand": fill, "on-brand": text, "link": link}
    return f":root {{ {' '.join(f'--{name}: #{bytes(rgb).hex()};' for name, rgb in variables.items())} }}\n"


def _contrast(first: _Rgb, second: _Rgb) -> float:
    darker, lighter = sorted((_luminance(first), _luminance(second)))
    return (lighter + 0.05) / (darker + 0.05)


def _luminance(color: _Rgb) -> float:
    """Return the relative luminance: https://www.w3.org/TR/WCAG22/#dfn-relative-luminance"""
    fractions = (channel / 255 for channel in color)
    red, green, blue = (value / 12.92 if value <= 0.04045 else ((value + 0.055) / 1.055) ** 2.4 for value in fractions)
    return float(0.2126 * red + 0.7152 * green + 0.0722 * blue)
