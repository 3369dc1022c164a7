"""Building blocks of self-contained HTML reports. Only charts need matplotlib, from the ``reports`` extra.

Every function escapes the text that it is given, and returns :data:`Html` for :func:`page`.
"""

import importlib
import io
import math
import os
import re
import warnings
from collections.abc import Callable, Iterable, Sequence
from html import escape
from importlib.resources import files
from pathlib import Path
from typing import Any, Final, NewType

lazy import matplotlib.style
lazy from matplotlib.axis import Axis
lazy from matplotlib.figure import Figure

from redrive.errors import ConfigError, InvalidInput
from redrive.ledger.records import format_span

Html = NewType("Html", str)
"""Markup in which all text is already escaped."""

COLOURS: Final = ("#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#332288", "#555555")
"""Series colours. The first six are from Okabe and Ito's palette for colour-blind readers."""
TEXT_COLOUR: Final = "#16191c"
MUTED_COLOUR: Final = "#545d66"
GRID_COLOUR: Final = "#dde0e3"
_STYLE: Final[dict[Any, Any]] = {
    "svg.fonttype": "none",
    "font.sans-serif": ["DejaVu Sans"],
    "font.size": 9.5,
    "text.color": TEXT_COLOUR,
    "text.parse_math": False,
    "axes.prop_cycle": f"cycler(color={list(COLOURS)})",
    "axes.edgecolor": "#868e96",
    "axes.labelcolor": MUTED_COLOUR,
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.grid": True,
    "axes.axisbelow": True,
    "axes.titlelocation": "left",
    "axes.titlesize": 10,
    "axes.titleweight": "bold",
    "grid.color": GRID_COLOUR,
    "grid.linewidth": 0.6,
    "xtick.color": MUTED_COLOUR,
    "ytick.color": MUTED_COLOUR,
    "lines.linewidth": 1.8,
    "legend.frameon": False,
}
_ROUND_SECONDS: Final = (
    *(digit * 10.0**power for power in range(-6, 0) for digit in (1, 2, 5)),
    *(unit * count for unit in (1, 60) for count in (1, 2, 5, 10, 15, 30)),
    *(3600 * count for count in (1, 2, 3, 6, 12)),
    *(86_400 * digit * 10**power for power in range(5) for digit in (1, 2, 5)),
)
_DECADES: Final = (1e-6, 1e-5, 1e-4, 0.001, 0.01, 0.1, 1, 10, 60, 600, 3600, 21_600, 86_400, 864_000, 8_640_000)


def prepare(path: Path) -> None:
    """Check, before any long computation, that charts can be drawn and that ``path`` can be written.

    Raises:
        ConfigError: The ``reports`` extra is not installed.
        InvalidInput: The path is not writable.
    """
    try:
        importlib.import_module("matplotlib")
    except ImportError:
        raise ConfigError(
            "HTML reports need matplotlib, which is not installed",
            param="html",
            hint="pip install 'redrive[reports]', or leave out --html",
        ) from None
    try:
        if path.is_dir():
            raise _unwritable_error(path, "it is a directory")
        if not path.parent.is_dir():
            raise _unwritable_error(path, "its directory does not exist")
        if not os.access(path if path.exists() else path.parent, os.W_OK):
            raise _unwritable_error(path, "permission denied")
    except OSError as exc:
        raise _unwritable_error(path, exc.strerror) from None


def write(path: Path, document: Html) -> None:
    """Write a report, replacing any existing file. Raises :class:`InvalidInput` on failure."""
    try:
        path.write_text(document, encoding="utf-8", errors="replace")
    except OSError as exc:
        raise _unwritable_error(path, exc.strerror) from None


def _unwritable_error(path: Path, reason: str | None) -> InvalidInput:
    return InvalidInput(f"cannot write {path}: {reason}", param="html", hint="give --html the path of a writable file")


def page(title: str, summary: str, parts: Iterable[Html]) -> Html:
    """Return a complete document that runs no scripts and loads no other files."""
    style = (files("redrive.tuning.simulation") / "report.css").read_text("utf-8")
    body = "\n".join(parts)
    return Html(f"""<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>{escape(title)} - redrive</title>
<style>{style}</style>
</head>
<body><main>
<h1>{escape(title)}</h1>
<p class="summary">{escape(summary)}</p>
{body}
</main></body>
</html>
""")


def heading(text: str) -> Html:
    """Return a section heading."""
    return Html(f"<h2>{escape(text)}</h2>")


def paragraph(text: str) -> Html:
    """Return a paragraph."""
    return Html(f"<p>{escape(text)}</p>")


def code(text: str) -> Html:
    """Return a preformatted block, such as a command."""
    return Html(f"<pre>{escape(text)}</pre>")


def collapsed(title: str, parts: Iterable[Html]) -> Html:
    """Return a section that shows only its title until the reader expands it."""
    return Html(f"<details><summary>{escape(title)}</summary>{''.join(parts)}</details>")


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> Html:
    """Return a table whose first column labels the rows and whose other columns are right-aligned."""
    columns = "".join(f'<th scope="col">{escape(name)}</th>' for name in head)
    body = "\n".join(
        f'<tr><th scope="row">{escape(label)}</th>{"".join(f"<td>{escape(cell)}</td>" for cell in cells)}</tr>'
        for label, *cells in rows
    )
    return Html(
        f'<div class="wide" tabindex="0"><table><thead><tr>{columns}</tr></thead><tbody>{body}</tbody></table></div>'
    )


def chart(title: str, caption: str, draw: Callable[[Figure], None], *, height: float = 3.4) -> Html:
    """Return a section with an inline SVG chart. ``draw`` fills an empty figure that is ``height`` inches tall."""
    output = io.StringIO()
    # The salt makes element IDs reproducible, and distinct between the charts of one page.
    with matplotlib.style.context(["default", {**_STYLE, "svg.hashsalt": title}]), warnings.catch_warnings():
        warnings.filterwarnings("ignore", "Glyph .* missing")  # the browser renders the text with its own fonts
        figure = Figure(figsize=(9.5, height), layout="constrained")
        draw(figure)
        figure.savefig(output, format="svg", metadata=dict.fromkeys(("Creator", "Date", "Format", "Type")))
    svg = re.sub(r'<g id="[^"]*"', "<g", output.getvalue().partition("<svg")[2])
    svg = svg.replace("'DejaVu Sans'", "system-ui")
    return Html(
        f"{heading(title)}\n<figure><figcaption>{escape(caption)}</figcaption>"
        f'<div class="wide" tabindex="0"><svg role="img" aria-label="{escape(title)}"{svg}</div></figure>'
    )


def duration_axis(axis: Axis, most: int = 7) -> None:
    """Label a linear or logarithmic axis of seconds with about ``most`` round durations. Call it after plotting."""
    low, high = axis.get_view_interval()
    ticks: list[float] = []
    if axis.get_scale() != "linear":
        ticks = [tick for tick in _DECADES if low <= tick <= high]
        if len(ticks) < 3:
            ticks = [tick for tick in _ROUND_SECONDS if low <= tick <= high]
            ticks = ticks[:: 1 + len(ticks) // (most + 1)]
    if len(ticks) < 2:
        step = next((step for step in _ROUND_SECONDS if step * most >= high - low), _ROUND_SECONDS[-1])
        ticks = [step * n for n in range(math.ceil(max(low, 0) / step), math.floor(high / step) + 1)]
    axis.set_ticks(ticks, [format_span(round(tick * 1e6)) if tick else "0" for tick in ticks])
    axis.set_ticks([], minor=True)
