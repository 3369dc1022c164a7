"""The search box: converts a typed search to a page's query parameters, and displays those as removable chips."""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import wraps
from typing import Final, NamedTuple

from starlette.responses import Response

from redrive.console import filters
from redrive.console.request_context import UserContext
from redrive.console.search_syntax import MAX_LENGTH, SearchKey, Term, find_key, quote_value, split_terms, suggest_key
from redrive.domain.identity import is_id
from redrive.domain.limits import Gate, GateKind
from redrive.domain.spelling import MIN_SIMILARITY
from redrive.errors import InvalidInput, NotFound, RedriveError
from redrive.ledger.limits import scope_names
from redrive.ledger.queries.criteria import NO_DESTINATION_LABEL, PARAMETERS, DeadLetterFilter, DeliveryFilter
from redrive.ledger.records import ABSENT

TEXT_PARAM: Final = "q"
"""The query parameter for the words of a search that are not filters."""
ID_PAGES: Final = {"dlv": "deliveries", "rdr": "redrives", "dst": "destinations", "bch": "batches"}
"""The page for each kind of ID. An event has no page of its own, so its deliveries are listed."""
_WORD_PATTERNS: Final = {
    "error": re.compile(r"(\w+\.)*[A-Z]\w*(Error|Exception)(\.[0-9A-Z_]+)?"),
    "location": re.compile(r"\S+\.(py|java|cs|js|ts)(:\d+)?"),
    "event_id": re.compile(r"evt_\S+"),  # an ID of the publisher's, such as Stripe's
}
"""The keys whose values can be recognized in a bare word."""
_TYPO_SIMILARITY: Final = 0.75
"""On a page that searches arguments, how similar to a key a name must be to count as a typo. ``order`` is not."""
Page = Callable[[UserContext], Response]


def filter_keys(of: type[DeliveryFilter | DeadLetterFilter], *names: str) -> tuple[SearchKey, ...]:
    """Return a key for each public filter parameter, or for those in ``names``."""
    return tuple(
        SearchKey.from_parameter(parameter, filters.url_name(parameter), of)
        for parameter in PARAMETERS
        if not names or parameter.name in names
    )


class Chip(NamedTuple):
    """An active filter."""

    key: str | None
    """None for searched text."""
    value: str
    remove_url: str


class SearchBox(NamedTuple):
    """The argument of the ``search`` macro in ``parts.html``."""

    search: Search
    action: str
    hidden: Mapping[str, str]
    """The current parameters, to which a search adds."""
    chips: Sequence[Chip]
    clear_url: str
    suggestions: Mapping[str, Sequence[str]]
    """Values to suggest, by key name."""
    text: str = ""
    """The rejected input, if there is an ``error``."""
    error: RedriveError | None = None


@dataclass(frozen=True, slots=True)
class Search:
    """The searches that one page accepts. Decorate its view with :meth:`handles`, and render its :meth:`box`."""

    title: str
    nav: str
    """The navigation entry that the page belongs to."""
    keys: tuple[SearchKey, ...]
    example: str
    text_help: str | None = None
    """Description of the fields that other words search, through the ``q`` parameter. If None, they are rejected."""
    extra_params: tuple[str, ...] = ()
    """Parameters that have no chip and survive a search, such as the selected tab."""
    infers_keys: bool = False
    """Whether a bare word such as ``KeyError`` or a handler's name becomes the corresponding filter."""
    is_known_text: Callable[[UserContext, str], bool] | None = None
    """On a page that finds idempotency keys, a check for one. A key can look like filters, or like a mistake."""

    def handles(self, page: Page) -> Page:
        """Wrap a view so that it redirects a ``search`` parameter to the equivalent filter parameters.

        An invalid search never reaches the view. Its error page has no results and no actions, so it cannot be mistaken
        for a selection. If the view rejects a filter, the same page shows the chips, so that it can be replaced.
        """

        @wraps(page)
        def view(visit: UserContext) -> Response:
            text = visit.request.query_params.get("search")
            if visit.stands is not None:
                return page(visit)
            try:
                return page(visit) if text is None else self._search(visit, text)
            except (InvalidInput, NotFound) as exc:
                if (
                    text is None and exc.param not in self.params(visit).keys() - self.extra_params
                ):  # not caused by a chip
                    raise
                box = self.box(visit)._replace(text=text or "", error=exc)
                response = visit.page("search-error.html", self.nav, self.title, search_box=box)
                response.status_code = exc.http_status
                return response

        return view

    def params(self, visit: UserContext) -> dict[str, str]:
        """Return the request's filters and searched text, for use in links."""
        names = [*([TEXT_PARAM] if self.text_help else []), *(key.param for key in self.keys), *self.extra_params]
        params = {name: text for name in names if (text := visit.param(name)) is not None}
        if "tenant" in params and visit.tenant is not None:
            params["tenant"] = visit.tenant
        return params

    def box(self, visit: UserContext, **seen_values: Iterable[str]) -> SearchBox:
        """Describe the search box. ``seen_values`` maps key names to values on the page, which become suggestions."""
        path, params = _page_path(visit), self.params(visit)
        # A restricted user always views one tenant, so that filter cannot be removed.
        fixed = (*self.extra_params, *(() if visit.actor.tenants is None else ("tenant",)))
        chips = []
        for name, text in params.items():
            if name not in fixed:
                remove_url = visit.href(path, **{other: value for other, value in params.items() if other != name})
                key = find_key(name, self.keys)
                label = visit.destination_label(text) if name == "destination" else key.decode(text) if key else text
                if name in ("error", "location") and text == ABSENT:
                    label = "none"
                chips.append(Chip(key.name if key else None, label, remove_url))
        return SearchBox(
            self,
            action=visit.href(path).partition("?")[0],
            hidden=visit.link_params | params,
            chips=chips,
            clear_url=visit.href(path, **{name: text for name, text in params.items() if name in fixed}),
            suggestions={
                key.name: key.suggestions or sorted(map(quote_value, set(seen_values.get(key.name, ()))))
                for key in self.keys
            },
        )

    def _search(self, visit: UserContext, text: str) -> Response:
        """Redirect to the results of a typed search."""
        whole = text.strip()
        if self.is_known_text and self._may_be_misread(visit, whole) and self.is_known_text(visit, whole):
            return visit.redirect(_page_path(visit), **self.params(visit) | {TEXT_PARAM: whole})
        return self._redirect(visit, list(split_terms(text)))

    def _may_be_misread(self, visit: UserContext, text: str) -> bool:
        """Return whether the text could be one idempotency key, which :meth:`_redirect` would reject or take apart."""
        if len(text) > MAX_LENGTH or not text.isprintable():
            return False
        try:
            terms = list(split_terms(text))
            keys = [self._key_of(visit, term) for term in terms]
            for term, key in zip(terms, keys, strict=True):
                if term.key and key:
                    self._encode(visit, key, term)
        except InvalidInput:
            return not is_id(text)
        if len(terms) == 1:  # keys such as 1001, evt_1Nx4 and tenant:7:welcome also read as filters
            return keys[0] is not None and (text.isdecimal() or text.startswith("evt_") or ":" in terms[0].value)
        has_filter = any(term.key and key for term, key in zip(terms, keys, strict=True))
        return not has_filter and (any(keys) or text != " ".join(term.value for term in terms))

    def _redirect(self, visit: UserContext, terms: Sequence[Term]) -> Response:
        """Redirect to the object with a pasted ID, or to this page with the terms added to its filters."""
        if len(terms) == 1 and (object_id := _pasted_id(terms[0])):
            if object_id.startswith("evt_"):
                return visit.redirect("/deliveries", q=object_id)
            return visit.redirect(f"/{ID_PAGES[object_id[:3]]}/{object_id}")
        params, words = self.params(visit), list[str]()
        term_by_param: dict[str, Term] = {}
        names_tenant = any((term.key or "").lower() == "tenant" for term in terms)
        for term in terms:
            # Within a tenant, a number is text such as an order number, even if it is also another tenant's name.
            is_number = term.key is None and term.value.isdecimal()
            is_text = is_number and self.is_known_text is not None and (names_tenant or "tenant" in params)
            key = None if is_text else self._key_of(visit, term)
            if key is None:
                words.append(term.source if term.key else term.value)
                continue
            value = self._encode(visit, key, term)
            if key.param in term_by_param and params[key.param] != value:
                earlier = term_by_param[key.param].source
                raise term.error(f"“{earlier}” already sets {key.name}", f"search for one {key.name} at a time")
            params[key.param], term_by_param[key.param] = value, term
        if "destination" in term_by_param:
            params["destination"] = _resolve_destination(visit, term_by_param["destination"], params)
        if words:
            params[TEXT_PARAM] = " ".join(words)
        return visit.redirect(_page_path(visit), **params)

    def _key_of(self, visit: UserContext, term: Term) -> SearchKey | None:
        """Return the key that a term sets, or None if it is text to search for."""
        if term.key is None:
            return self._key_of_word(visit, term)
        if key := find_key(term.key, self.keys):
            return key
        if term.key[0] in "-!":
            raise term.error("filters cannot be negated", "search for the value that you want instead")
        suggestion = suggest_key(term.key, self.keys, _TYPO_SIMILARITY if self.is_known_text else MIN_SIMILARITY)
        if suggestion is None and self.is_known_text:
            return None
        hints = [f"did you mean {suggestion}:{quote_value(term.value)}?"] if suggestion else []
        if term.key.lower() == "task" and find_key("scope", self.keys):
            hints.append(f"For a Celery or BullMQ task, use scope:{quote_value(term.value)}.")
        hints += [f"For an argument, type {term.key}={term.value}."] if self.is_known_text else []
        hints += ["To search for this text, put it in quotes"] if self.text_help else []
        raise term.error(f"{term.key} is not a filter on this page", " ".join(hints) or "use one of the filters below")

    def _key_of_word(self, visit: UserContext, term: Term) -> SearchKey | None:
        if not term.is_quoted:
            name, _, value = term.value.partition("=")
            if value and (key := find_key(name, self.keys)):
                quoting = f' To search for an argument, type "{term.value}" in quotes' if self.is_known_text else ""
                raise term.error("filters use a colon", f"did you mean {key.name}:{value}?{quoting}")
            if object_id := _pasted_id(term):
                if key := find_key({"dst": "destination", "rdr": "redrive"}.get(object_id[:3], ""), self.keys):
                    return key
                raise term.error("this ID cannot be combined with filters", "search for the ID on its own")
            if self.infers_keys and (key := self._infer_key(visit, term.value)):
                return key
        if self.text_help is None:
            raise term.error("it has no key", f"write filters as key:value, for example {self.example}")
        return None

    def _infer_key(self, visit: UserContext, word: str) -> SearchKey | None:
        """Return the key that a bare word is a value of, judging by its form or by the names in the ledger."""
        return self._key_by_form(word) or self._key_by_known_name(visit, word) or self._key_by_destination(visit, word)

    def _key_by_form(self, word: str) -> SearchKey | None:
        """Return the first key that has the word among its choices, or whose values look like it."""
        for key in self.keys:
            pattern = _WORD_PATTERNS.get(key.name)
            if word in key.choices or (pattern and pattern.fullmatch(word)):
                return key
        return None

    def _key_by_known_name(self, visit: UserContext, word: str) -> SearchKey | None:
        """Return the handler or tenant key, if the ledger has a handler or tenant with this name."""
        if not visit.actor.is_unrestricted:  # the result would reveal names outside a restricted user's scope
            return None
        for kind in (GateKind.HANDLER, GateKind.TENANT):
            if (key := find_key(kind.label, self.keys)) and _is_known(visit, Gate(kind, word)):
                return key
        return None

    def _key_by_destination(self, visit: UserContext, word: str) -> SearchKey | None:
        """Return the destination key for a destination's name, unless the page can search for the word as text."""
        if self.text_help is None and any(name == word for _, name in visit.destinations.values()):
            return find_key("destination", self.keys)
        return None

    def _encode(self, visit: UserContext, key: SearchKey, term: Term) -> str:
        """Validate a term's value and return it as a query parameter."""
        if key.name == "tenant" and not visit.actor.may_access_tenant(term.value):
            raise term.error(
                "you cannot view this tenant", f"your tenants are {', '.join(sorted(visit.actor.tenants or ()))}"
            )
        if key.name == "redrive" and not (term.value.startswith("rdr_") and is_id(term.value)):
            raise term.error("the value is not a replay ID", "a replay ID starts with rdr_")
        try:
            return key.encode(term.value, visit.now)
        except InvalidInput as exc:
            other = next((other for other in self.keys if term.value.lower() in other.choices), None)
            raise term.error(exc.message, f"did you mean {other.name}:{term.value}?" if other else exc.hint) from None


DEAD_LETTER_KEYS: Final = filter_keys(DeadLetterFilter)


def _page_path(visit: UserContext) -> str:
    """Return the displayed page's path, relative to the mount path and not percent-encoded."""
    return visit.stands or str(visit.request.scope["path"]).removeprefix(visit.base)


def _pasted_id(term: Term) -> str | None:
    """Return the ID that a bare word is, or None. Raises :class:`InvalidInput` for an incomplete ID."""
    prefix, underscore, tail = term.value.partition("_")
    if term.key is not None or term.is_quoted or not underscore:
        return None
    if is_id(object_id := f"{prefix.lower()}_{tail}"):
        return object_id
    if prefix.lower() in ID_PAGES:
        raise term.error("it is not a complete ID", f"an ID has 26 characters after {prefix.lower()}_")
    return None


def _is_known(visit: UserContext, scope: Gate) -> bool:
    return visit.app.ledger.read_sync(lambda tx: scope_names.is_known_name(tx, scope))


def _resolve_destination(visit: UserContext, term: Term, params: Mapping[str, str]) -> str:
    """Convert a webhook destination's name to its ID. A job destination's name is returned unchanged."""
    try:
        destination = visit.app.operations.naming.destination_key(
            term.value, tenant=params.get("tenant", visit.tenant), handler=params.get("handler"), actor=visit.actor
        )
    except InvalidInput as exc:
        for_jobs = ", or handler:NAME for jobs" if exc.param == "destination" else ""
        raise term.error(exc.message, f"add tenant:NAME for a webhook destination{for_jobs}") from None
    return destination or NO_DESTINATION_LABEL
