"""Request context: parameters, the current user, URL building and template rendering."""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from functools import cache, cached_property
from hashlib import sha256
from importlib.resources import files
from typing import Any, Final
from urllib.parse import quote, urlencode, urlsplit

from jinja2 import Environment, PackageLoader, StrictUndefined
from jinja2.ext import Extension
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse

from redrive import __version__
from redrive.access.denials import DenialRecorder
from redrive.alerts.details import find_page
from redrive.console import formatting
from redrive.console.action_results import RESULT_PARAM, ActionResult, load_result, new_result_id, store_result
from redrive.console.background_queries import BackgroundQueries
from redrive.console.current_alerts import find_alert
from redrive.domain.actor import Actor, Role, event_types_of, tenants_of
from redrive.domain.hints import HintBuilder
from redrive.domain.internal import NO_OWNER
from redrive.domain.limits import GateKind, LiteralGate
from redrive.errors import RedriveError
from redrive.health.blockers.records import WorkBlocker
from redrive.health.bounded_queries import BoundedQueries
from redrive.hints import current_hints
from redrive.ledger.records import Count, PauseView
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.pause.pausing import Pausing
from redrive.operations.replays.preview_text import jobs_label
lazy from redrive.app import Redrive

_ALL_MEANS_UNSET: Final = frozenset(
    {"state", "category", "cause", "status", "generation", "doubt", "response_lost", "allow_in_doubt", "redrive"}
    | {"since", "until", "last", "action", "source"}
)
"""Parameters for which ``all`` cannot be a real value. A key, tenant or handler can be named ``all``."""
_LIVE_TEMPLATES: Final = frozenset(
    {"home.html", "failures.html", "expected.html", "pauses.html", "limits.html", "schedules.html", "queues.html"}
    | {"batches.html", "batch.html", "handlers.html", "handler.html", "destinations.html", "destination.html"}
    | {"replays.html", "replay.html", "replay-plan.html", "sweeps.html", "sweep.html", "delivery.html", "workers.html"}
)
"""Pages that the browser keeps current. The others, such as previews and search results, are labelled as snapshots."""
THEME_COOKIE: Final = "redrive_theme"
THEMES: Final = ("light", "dark")
SEEN_FIELD_PREFIX: Final = "seen-"
"""Prefix of the hidden form fields that record the values that the page displayed."""


@cache
def assets() -> dict[str, tuple[str, bytes]]:
    """Load the stylesheet and scripts with their media types."""
    folder = files("redrive.console") / "static"
    media_types = {"console.css": "text/css", "console.js": "text/javascript", "live.js": "text/javascript"}
    return {name: (media_type, (folder / name).read_bytes()) for name, media_type in media_types.items()}


@cache
def assets_version() -> str:
    """Return a hash of the assets for cache busting, so that browsers can cache them indefinitely."""
    return sha256(b"".join(content for _, content in assets().values())).hexdigest()[:12]


class _InlineCommands(Extension):
    """Completes the commands that a template's own text has in ``<code>`` elements."""

    def preprocess(self, source: str, name: str | None, filename: str | None = None) -> str:
        """Pass each command through the page's hint builder."""
        return re.sub(r'<code>(redrive [^<{"]+)</code>', r'<code>{{ hints.apply("\1") }}</code>', source)


@cache
def templates() -> Environment:
    """Return the Jinja environment, with autoescaping enabled."""
    environment = Environment(
        loader=PackageLoader("redrive.console"),
        autoescape=True,
        extensions=[_InlineCommands],
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    environment.filters.update(formatting.FILTERS)
    environment.globals.update(formatting.FUNCTIONS)
    return environment


class RequestContext:
    """The context of a console request whose user may not be signed in.

    ``form`` is the posted data, and ``stands`` is the path of the page that contains the form.
    """

    def __init__(self, app: Redrive, request: Request, form: Mapping[str, str], stands: str | None = None) -> None:
        """Store the request's data. For a POST, ``stands`` is the path of the page that contains the form."""
        self.app = app
        self.request = request
        self.form = form
        self.stands = stands
        self.error: RedriveError | None = None
        """The error that rejected the form. The page displays it and keeps the user's input."""

    @property
    def base(self) -> str:
        """The console's mount path, without a trailing slash."""
        return str(self.request.scope.get("root_path", "")).rstrip("/")

    @property
    def link_params(self) -> dict[str, str]:
        """Query parameters added to every link on the page."""
        return {}

    @property
    def hints(self) -> HintBuilder:
        """Completes the page's commands. A user who is not signed in does not learn where the ledger is."""
        return self.request.scope.get("redrive_hints") or current_hints().with_placeholders()

    def href(self, path: str, **query: object) -> str:
        """Build a console URL, omitting parameters that are None."""
        params = self.link_params | {name: str(value) for name, value in query.items() if value is not None}
        return self.base + quote(path) + (f"?{urlencode(params)}" if params else "")

    @property
    def requested_path(self) -> str:
        """The requested path and query string, relative to the mount path."""
        return self._with_query(self.request.scope["path"].removeprefix(self.base) or "/")

    @property
    def current_path(self) -> str:
        """The relative path of the displayed page. After a rejected POST, this is the page that has the form."""
        return self.requested_path if self.stands is None else self._with_query(self.stands)

    def _with_query(self, path: str) -> str:
        query = self.request.scope.get("query_string", b"").decode("latin-1")
        return quote(path) + (f"?{query}" if query else "")

    def safe_redirect_path(self, path: str | None) -> str:
        """Return a safe redirect target: ``path`` if it is a local path, otherwise the overview page."""
        is_local = path is not None and path.startswith("/") and not path.startswith("//") and "\\" not in path
        return self.base + (path if is_local and path is not None and path.isprintable() else "/")

    @property
    def referrer(self) -> str | None:
        """The referring console page, if the Referer header names one."""
        referrer = urlsplit(self.request.headers.get("referer", ""))
        if referrer.netloc != self.request.headers.get("host") or not referrer.path.startswith(f"{self.base}/"):
            return None
        return self.safe_redirect_path(
            referrer.path.removeprefix(self.base) + (f"?{referrer.query}" if referrer.query else "")
        )

    def param(self, name: str) -> str | None:
        """Return a form field or else a query parameter. Return None if it is missing or sets no filter."""
        text = self.form.get(name, self.request.query_params.get(name, "")).strip()
        return None if not text or (text == "all" and name in _ALL_MEANS_UNSET) else text

    @property
    def displayed_values(self) -> dict[str, str]:
        """The values that the page showed when the user opened the form, posted back in hidden fields."""
        return {
            name.removeprefix(SEEN_FIELD_PREFIX): text
            for name, text in self.form.items()
            if name.startswith(SEEN_FIELD_PREFIX)
        }

    def render(self, template: str, *, status: int = 200, **facts: Any) -> HTMLResponse:
        """Render a template with the common context."""
        theme = self.request.cookies.get(THEME_COOKIE)
        common_variables = {
            "url": self.href,
            "hints": self.hints,
            "form": self.form,
            "posted": self.stands is not None,
            "answers_post": self.request.method == "POST",
            "error": self.error,
            "edition": assets_version(),
            "version": __version__,
            "environment": self.app.environment,
            "theme": theme if theme in THEMES else None,
            "here": self.current_path,
            "asked": self.requested_path,
            "base": self.base,
            "carried": self.link_params,
        }
        text = templates().get_template(template).render({**common_variables, **facts})
        return HTMLResponse(text, self.error.http_status if self.error is not None else status)


class UserContext(RequestContext):
    """An authenticated request."""

    def __init__(
        self,
        asked: RequestContext,
        actor: Actor,
        refusals: DenialRecorder,
        late: BackgroundQueries,
        *,
        guest: bool,
        origin: str | None,
    ) -> None:
        """Extend an unauthenticated request's context (``asked``) with the signed-in user."""
        super().__init__(asked.app, asked.request, asked.form, asked.stands)
        self.actor = actor
        self.denials = refusals
        """Records permission denials in the audit log."""
        self.background_queries = late
        """Runs slow queries in the background."""
        self.guest = guest
        """Whether the host application authenticated the user. If so, the console has no sign-out button."""
        self.origin = origin
        """The console's public URL, if a proxy rewrites the Host header."""

    @property
    def hints(self) -> HintBuilder:
        """Completes the page's commands. Restricted users connect through the API, so they get no options."""
        if not self.actor.is_unrestricted:
            return HintBuilder()
        return self.request.scope.get("redrive_hints") or current_hints()

    @cached_property
    def now(self) -> int:
        """Ledger time, read once per request."""
        return self.app.ledger.estimate()

    @cached_property
    def tenant(self) -> str | None:
        """The tenant being viewed, or None for all tenants.

        A tenant-restricted user always views one permitted tenant, so other tenants' data is never read or counted.
        """
        requested_tenant, allowed_tenants = self.param("tenant"), tenants_of(self.actor)
        if allowed_tenants is None:
            return requested_tenant
        return requested_tenant if requested_tenant in allowed_tenants else min(allowed_tenants)

    def select_tenant(self, tenant: str) -> None:
        """Make ``tenant`` the current tenant for this page and its links, if the user is restricted to some tenants."""
        if self.actor.tenants is not None:
            self.tenant = tenant

    @property
    def link_params(self) -> dict[str, str]:
        """The selected tenant, added to links for users restricted to several tenants."""
        return {"tenant": str(self.tenant)} if len(self.actor.tenants or ()) > 1 else {}

    @property
    def tenant_choices(self) -> list[tuple[str, str]]:
        """Tenant switcher entries as (tenant, URL). Detail pages link to the overview, and lists to themselves."""
        path = "/" if self.request.path_params else urlsplit(self.current_path).path
        return (
            [(tenant, self.href(path, tenant=tenant)) for tenant in sorted(self.actor.tenants or ())]
            if self.link_params
            else []
        )

    @property
    def event_types(self) -> tuple[str, ...] | None:
        """The event type patterns that the user is restricted to, or None if unrestricted."""
        return event_types_of(self.actor)

    @cached_property
    def destinations(self) -> dict[str, tuple[str, str]]:
        """The registered destinations visible to the user, as a mapping from ID to (tenant, name)."""
        return self.app.operations.naming.destinations(actor=self.actor)

    def pause_ids(self, destination: str) -> set[str]:
        """Return the IDs of a destination's pauses. Pass them to :meth:`page` as ``told`` to omit their banners."""
        return {str(pause.number) for pause in self.pauses if (pause.kind, pause.name) == ("destination", destination)}

    def count_duplicates(self, destination: str, since: int) -> int:
        """Count the requests that a destination reported as duplicates of ones that it had already received.

        A positive count indicates that it deduplicates requests sent from ``since`` on.

        The count covers all event types, so users restricted by event type always get 0.
        """
        if destination not in self.destinations or self.event_types is not None:
            return 0
        return BoundedQueries(self.app.ledger, self.actor).count_duplicates(destination, since)

    def count_duplicate_reports(self, destination: str) -> int:
        """Count a destination's reports of duplicate requests, to judge whether its backlog is safe to resend.

        Calls :meth:`count_duplicates` with the time of the oldest waiting delivery that may already have taken effect.
        """
        return self.count_duplicates(
            destination, BoundedQueries(self.app.ledger, self.actor).oldest_ambiguous_at(destination)
        )

    def count_ambiguous(self, kind: str, name: str) -> Count | None:
        """Count the waiting deliveries of a destination, tenant or other scope that may already have taken effect.

        Return None if the count is unknown or the user may not see it.
        """
        if not name and kind != "all":
            return None
        return Pausing(self.app.ledger).in_doubt(LiteralGate(GateKind[kind.upper()], name), actor=self.actor)

    def destination_label(self, destination: str) -> str:
        """Return a destination's display name: ``orders``, or ``orders of tenant acme`` if the name is ambiguous."""
        if destination not in self.destinations:
            return destination or "jobs"
        tenant, name = self.destinations[destination]
        return f"{name} of tenant {tenant}" if self._destination_name_counts[name] > 1 else name

    @cached_property
    def _destination_name_counts(self) -> Counter[str]:
        return Counter(name for _, name in self.destinations.values())

    def tenant_option(self, destination: str) -> list[str]:
        """Return the ``--tenant`` option that identifies a webhook destination, whatever the tenant setting is."""
        if destination not in self.destinations or self.destinations[destination][0] == NO_OWNER:
            return []
        return [f"--tenant {formatting.shell_quote(self.destinations[destination][0])}"]

    def absolute_url(self, path: str) -> str:
        """Return the absolute URL of a console page, for sharing."""
        request_url = self.request.url
        return f"{self.origin or f'{request_url.scheme}://{request_url.netloc}'}{self.base}{path}"

    def has_role(self, role: Role) -> bool:
        """Return whether the user has at least this role."""
        return self.actor.role >= role

    def redirect(self, path: str, **query: object) -> RedirectResponse:
        """Redirect to a console page with status 303."""
        return RedirectResponse(self.href(path, **query), 303)

    def report(self, result: ActionResult, path: str, /, **query: object) -> RedirectResponse:
        """Redirect to a console page that shows an action's result."""
        result_id = new_result_id()
        response = self.redirect(path, **query, **{RESULT_PARAM: result_id})
        store_result(self.request, response, self.origin, (result_id, str(self.actor)), self.now, result)
        return response

    def page(self, template: str, nav: str, title: str, *, told: Collection[str] = (), **facts: Any) -> HTMLResponse:
        """Render a page with the navigation and status banners.

        ``told`` lists pauses that the page already describes, which get no banner.

        Templates receive these helpers: ``called`` names a destination, ``doubted`` counts deliveries that may already
        have taken effect, and ``repeats_at`` counts the duplicates that a destination reported.
        """
        pauses = [pause for pause in self.pauses if str(pause.number) not in told]
        running_replays = self.app.releases.list_running(actor=self.actor)
        return self.render(
            template,
            nav=nav,
            title=title,
            now=self.now,
            actor=self.actor,
            guest=self.guest,
            operator=self.has_role(Role.OPERATOR),
            called=self.destination_label,
            doubted=self.count_ambiguous,
            repeats_at=self.count_duplicate_reports,
            targets=self.describe_destinations,
            jobs_label=jobs_label,
            choices=self.tenant_choices,
            looks_at=self.tenant,
            pauses=pauses,
            going_out=running_replays,
            linked_alert=self._linked_alert(),
            page_of=find_page,
            action_result=load_result(self.request, str(self.actor)),
            has_queues=bool(self.app.queues),
            # The response to a POST has rejected input or an audited payload, which an update would remove.
            is_live=template in _LIVE_TEMPLATES and self.stands is None,
            **facts,
        )

    def _linked_alert(self) -> WorkBlocker | None:
        """Return the incident whose link led to this page, if it still exists. It can name any tenant."""
        incident_id = self.param("incident")
        if incident_id is None or not self.actor.is_unrestricted:
            return None
        return find_alert(self.app.ledger, self.background_queries, incident_id, self.tenant)

    def describe_destinations(self, view: ReplayView) -> str:
        """Describe a replay's destinations: ``accounting``, ``3 destinations``."""
        return self.name_or_count(plan_destinations(view))

    def name_or_count(self, destinations: Iterable[str]) -> str:
        """Return the name of a single destination, or a count of several."""
        unique_ids = set(destinations)
        return self.destination_label(unique_ids.pop()) if len(unique_ids) == 1 else f"{len(unique_ids)} destinations"

    @cached_property
    def pauses(self) -> list[PauseView]:
        """The active pauses visible to the user."""
        return list(self.app.list_pauses(actor=self.actor))


def plan_destinations(view: ReplayView) -> set[str]:
    """Return the destinations or queues to which a plan sends."""
    if view.copies_messages:
        return set(view.shown["destinations"])
    # view.shown is the plan's stored preview, in which "again" counts a group's deliveries to replay.
    jobs = jobs_label(view.shown.get("destinations", ()))
    return {group["destination"] or jobs for group in view.shown.get("groups", ()) if group["again"]}
