"""One request: what it asks for, who asks, and the page that answers it."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from functools import cache, cached_property
from hashlib import sha256
from importlib.resources import files
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote, urlencode, urlsplit

from jinja2 import Environment, PackageLoader, StrictUndefined
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse

from redrive import __version__
from redrive.console import formatting as words
from redrive.domain.actor import Actor, Role
from redrive.domain.gates import Gate, GateKind
from redrive.errors import RedriveError
from redrive.insight.bounded_queries import Glance
from redrive.ledger.records import Count, PauseView
from redrive.ledger.tables.redrives import RedriveView

if TYPE_CHECKING:
    from redrive.app import Redrive
    from redrive.auth.denials import Refusals
    from redrive.console.background_queries import Late

THEME: Final = "redrive_theme"
THEMES: Final = ("light", "dark")
SEEN: Final = "seen-"
"""What the names of those fields begin with that nobody fills in: they say what the page had shown."""
_LISTED: Final = 300
"""Destinations that a filter offers; others are found by their name."""


@cache
def assets() -> dict[str, tuple[str, bytes]]:
    """The stylesheet and the script, with their types."""
    folder = files("redrive.console") / "static"
    kinds = {"console.css": "text/css", "console.js": "text/javascript"}
    return {name: (kind, (folder / name).read_bytes()) for name, kind in kinds.items()}


@cache
def edition() -> str:
    """Changes whenever an asset does, so that browsers may keep each for good."""
    return sha256(b"".join(content for _, content in assets().values())).hexdigest()[:12]


@cache
def templates() -> Environment:
    """The pages. Whatever is put into one is text, and stays text."""
    made = Environment(
        loader=PackageLoader("redrive.console"),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    made.filters.update(words.FILTERS)
    made.globals.update(words.FUNCTIONS)
    return made


class Asked:
    """A request, whoever it is from. ``form`` is what was posted, by a form that stands on the page ``stands``."""

    def __init__(self, app: Redrive, request: Request, form: Mapping[str, str], stands: str | None = None) -> None:
        self.app = app
        self.request = request
        self.form = form
        self.stands = stands
        self.error: RedriveError | None = None
        """Why what was posted was not done; the page says so, and keeps what was filled in."""

    @property
    def base(self) -> str:
        """Where the console is mounted: a path without a slash at its end."""
        return str(self.request.scope.get("root_path", "")).rstrip("/")

    @property
    def carried(self) -> dict[str, str]:
        """What every address that the page leads to says beside its own."""
        return {}

    def href(self, path: str, **query: object) -> str:
        """An address in the console; what is None is left out of it."""
        given = self.carried | {name: str(value) for name, value in query.items() if value is not None}
        return self.base + quote(path) + (f"?{urlencode(given)}" if given else "")

    @property
    def asked(self) -> str:
        """What was asked for, as a path in the console."""
        return self._with_query(self.request.scope["path"].removeprefix(self.base) or "/")

    @property
    def here(self) -> str:
        """The page that is shown, as a path in the console: where a form was refused, the one that it stands on."""
        return self.asked if self.stands is None else self._with_query(self.stands)

    def _with_query(self, path: str) -> str:
        query = self.request.scope.get("query_string", b"").decode("latin-1")
        return quote(path) + (f"?{query}" if query else "")

    def back(self, path: str | None) -> str:
        """A path in the console that somebody came from; anything else is its first page."""
        fine = path is not None and path.startswith("/") and not path.startswith("//") and "\\" not in path
        return self.base + (path if fine and path is not None and path.isprintable() else "/")

    @property
    def came_from(self) -> str | None:
        """The console's page that led here, if the browser says so."""
        found = urlsplit(self.request.headers.get("referer", ""))
        if found.netloc != self.request.headers.get("host") or not found.path.startswith(f"{self.base}/"):
            return None
        return self.back(found.path.removeprefix(self.base) + (f"?{found.query}" if found.query else ""))

    def given(self, name: str) -> str | None:
        """What was posted, or else asked for in the address, under a name; None for nothing and for ``all``."""
        text = self.form.get(name, self.request.query_params.get(name, "")).strip()
        return None if text in ("", "all") else text

    @property
    def seen(self) -> dict[str, str]:
        """What the page had shown that a form was filled in on, as the form says."""
        return {name.removeprefix(SEEN): text for name, text in self.form.items() if name.startswith(SEEN)}

    def render(self, template: str, *, status: int = 200, **facts: Any) -> HTMLResponse:
        """A page."""
        theme = self.request.cookies.get(THEME)
        known = {
            "url": self.href,
            "form": self.form,
            "posted": self.stands is not None,
            "error": self.error,
            "edition": edition(),
            "version": __version__,
            "environment": self.app.environment,
            "theme": theme if theme in THEMES else None,
            "here": self.here,
            "asked": self.asked,
            "base": self.base,
            "carried": self.carried,
        }
        text = templates().get_template(template).render({**known, **facts})
        return HTMLResponse(text, self.error.http_status if self.error is not None else status)


class Visit(Asked):
    """A request of somebody who is known."""

    def __init__(
        self, asked: Asked, actor: Actor, refusals: Refusals, late: Late, *, guest: bool, origin: str | None
    ) -> None:
        super().__init__(asked.app, asked.request, asked.form, asked.stands)
        self.actor = actor
        self.refusals = refusals
        """Where it is put on record that this actor was not allowed something."""
        self.late = late
        """What takes longer than a page may."""
        self.guest = guest
        """The application around the console says who it is: nobody signs out here."""
        self.origin = origin
        """The console's public address, where a proxy changes the Host header."""

    @cached_property
    def now(self) -> int:
        """Ledger time, the same all over the page."""
        return self.app.ledger.estimate()

    @cached_property
    def tenant(self) -> str | None:
        """The one tenant whose work this is about; None: everybody's.

        An actor with tenants always looks at one of them, so that nothing of others is read or counted.
        """
        asked, own = self.given("tenant"), self.actor.tenants
        if own is None:
            return asked
        return asked if asked in own else min(own)

    def about(self, tenant: str) -> None:
        """The page is about something of that tenant's: so is what it leads to."""
        if self.actor.tenants is not None:
            self.tenant = tenant

    @property
    def carried(self) -> dict[str, str]:
        """Who may see several tenants stays with the one whose work is looked at."""
        return {"tenant": str(self.tenant)} if len(self.actor.tenants or ()) > 1 else {}

    @property
    def choices(self) -> list[tuple[str, str]]:
        """The tenants that an actor with several can look at, and where: on this very list, or on the first page."""
        at = "/" if self.request.path_params else urlsplit(self.here).path
        return [(one, self.href(at, tenant=one)) for one in sorted(self.actor.tenants or ())] if self.carried else []

    @property
    def event_types(self) -> tuple[str, ...] | None:
        """Filters of the events whose work this actor may see alone; None: all work."""
        types = self.actor.event_types
        return None if types is None else tuple(sorted(types))

    @cached_property
    def destinations(self) -> dict[str, tuple[str, str]]:
        """The registered destinations that this actor may see: their IDs to tenant and name."""
        return self.app.operations.naming.destinations(self.actor)

    def paused(self, destination: str) -> set[str]:
        """The pause of a destination, for a page that speaks of it."""
        return {str(one.number) for one in self.pauses if (one.kind, one.name) == ("destination", destination)}

    def repeats(self, destination: str, since: int) -> int:
        """How many repeats a registered destination's receiver has reported: it recognises what it was sent from
        ``since`` on.

        They are counted over all events: who may see some of these only is told of none.
        """
        if destination not in self.destinations or self.event_types is not None:
            return 0
        return Glance(self.app.ledger, self.actor).repeats(destination, since)

    def repeats_at(self, destination: str) -> int:
        """The same from the first on that waits there and may have taken effect."""
        return self.repeats(destination, Glance(self.app.ledger, self.actor).doubted_since(destination))

    def doubted(self, kind: str, name: str) -> Count | None:
        """How many of those that wait behind a gate may have taken effect already; None: that is not known, or not told
        to this actor.
        """
        if not name and kind != "all":
            return None
        return self.app.operations.pausing.in_doubt(Gate(GateKind[kind.upper()], name), actor=self.actor)

    def called(self, destination: str) -> str:
        """What people call a destination: ``orders``, or ``orders of tenant acme`` where others have one too."""
        if destination not in self.destinations:
            return destination or "jobs"
        tenant, name = self.destinations[destination]
        alike = sum(name == other for _, other in self.destinations.values()) > 1
        return f"{name} of tenant {tenant}" if alike else name

    def whose(self, destination: str) -> list[str]:
        """What a command needs beside the name of a destination, where that does not say which."""
        tenant, name = self.destinations.get(destination, ("default", self.called(destination)))
        return [f"--tenant {words.quoted(tenant)}"] if tenant != "default" or self.called(destination) != name else []

    def public(self, path: str) -> str:
        """The whole address of a page of the console, for somebody else."""
        here = self.request.url
        return f"{self.origin or f'{here.scheme}://{here.netloc}'}{self.base}{path}"

    def may(self, role: Role) -> bool:
        """Whether the actor has at least that role."""
        return self.actor.role >= role

    def go(self, path: str, **query: object) -> RedirectResponse:
        """On to another page of the console, which is what follows when something was done."""
        return RedirectResponse(self.href(path, **query), 303)

    def page(
        self, template: str, nav: str, title: str, *, told: Collection[str] = (), state: str = "", **facts: Any
    ) -> HTMLResponse:
        """A page in its frame. ``told`` are the pauses and redrives of which the page itself speaks; where ``state``
        changes, the page is another one.
        """
        pauses = [pause for pause in self.pauses if str(pause.number) not in told]
        going_out = self.app.releases.going_out(actor=self.actor)
        signs = [*(f"{pause.kind} {pause.name} {pause.paused_at}" for pause in pauses), *(one.id for one in going_out)]
        return self.render(
            template,
            nav=nav,
            title=title,
            now=self.now,
            actor=self.actor,
            guest=self.guest,
            operator=self.may(Role.OPERATOR),
            called=self.called,
            doubted=self.doubted,
            repeats_at=self.repeats_at,
            names=[(one, self.called(one)) for one in list(self.destinations)[:_LISTED]],
            targets=self.targets,
            choices=self.choices,
            looks_at=self.tenant,
            pauses=pauses,
            going_out=going_out,
            state=" ".join([state, *signs]),
            **facts,
        )

    def targets(self, view: RedriveView) -> str:
        """Where a redrive goes to: ``accounting``, ``3 destinations``."""
        return self.several(group["destination"] for group in view.shown.get("groups", ()) if group["again"])

    def several(self, destinations: Iterable[str]) -> str:
        """One destination by its name, more by their number."""
        found = set(destinations)
        return self.called(found.pop()) if len(found) == 1 else f"{len(found)} destinations"

    @cached_property
    def pauses(self) -> list[PauseView]:
        """Those in force that this actor may know of."""
        found = self.app.operations.pausing.board().pauses
        if self.actor.sees_all:
            return list(found)
        tenants = self.actor.tenants or {tenant for tenant, _ in self.destinations.values()}
        own = {"all": {""}, "tenant": tenants, "destination": self.destinations.keys()}
        return [pause for pause in found if pause.name in own.get(pause.kind, ())]
