"""Each cell of the manual's tables of combinations states the result that an application observes."""

import inspect
import re
from copy import copy
from itertools import product
from pathlib import Path

import pytest
from tests.docs.combinations import operations
from tests.docs.combinations.operations import OPERATIONS, Operation
from tests.docs.combinations.options import EVENT_OPTIONS, OPTIONS, Callback, Key

from redrive import InvalidInput, JobSpec, NotFound, Redrive
from redrive.ledger.lifecycle import turns

pytestmark = pytest.mark.promise("combinations")
PAGE = Path(__file__).parents[3] / "docs/reference/coordination.md"
NOT_OPTIONS = {
    *("self", "connection", "allow_unknown"),
    *("handler", "payload", "event_type", "content_type", "occurred_at", "version", "channels"),
    *("queue", "body", "headers", "routing_key", "properties"),
    "group",  # a FIFO queue's sequence
    "event_id",  # an event's key
}
"""Arguments that describe the call or the content, and not how the content is delivered."""
SETTINGS = ("key", "tenant", "pool", "timeout", "retry_on", "metadata", "priority", "policy", "destination", "scope")
"""Options that are set all at once beside the option under test, to save time."""
QUICK_CELLS = {
    *(("sequence", column) for column in ("replay", "halt", "correct", "resend")),
    ("on_dead", "expiry"),
    ("lock", "replace"),
    ("member", "replace"),
    ("member", "discard"),
    ("callback", "correct"),
    ("priority", "correct"),
    ("debounce", "callback"),
    ("debounce", "delay"),
}
"""The cells whose first case, and whose sequences of HTTP jobs, run on SQLite in CI."""


def read_tables():
    """Return the words of the legend, and each cell as (option, column, word)."""
    section = PAGE.read_text().partition("## Combinations\n")[2].partition("\n## ")[0]
    legend, *tables = (
        [[text.strip(" *") for text in line.strip("|").split("|")] for line in table.splitlines()]
        for table in re.findall(r"(?:^\|.*\n)+", section, re.MULTILINE)
    )
    cells = [
        (option, column, word)
        for header, _, *rows in tables
        for row in rows
        for heading, word in zip(header[1:], row[1:], strict=True)
        for option, column in product(names(row[0]), names(heading) if heading != "Any other" else others(header))
        if option != column
    ]
    return {row[0] for row in legend[2:]}, cells


def names(heading):
    return re.findall(r"`(\w+)", heading) or [heading.split()[-1].lower()]


def others(header):
    return [name for name in OPTIONS if not any(name in names(heading) for heading in header)]


WORDS, CELLS = read_tables()


def variants(name, column):
    """Yield the label, the kind of delivery, the other options and the operation for each way to test a cell."""
    if column == "settings":
        yield "all", "job", [OPTIONS[other][0] for other in SETTINGS], Operation(lambda scenario: None)
        return
    if column in OPTIONS:
        for number, other in enumerate(OPTIONS[column]):
            yield str(number), "job", [other], Operation(lambda scenario: None)
        return
    kinds = ["job"] * (name not in EVENT_OPTIONS or column != "resend") + ["event", "http"] * (name in EVENT_OPTIONS)
    for operation, kind in product(OPERATIONS[column], kinds):
        if kind in operation.kinds:
            yield f"{operation.apply.__name__}-{kind}", kind, [], operation


def cases():
    if unknown := {name for cell in CELLS for name in cell[:2]} - {*OPTIONS, *OPERATIONS}:
        raise LookupError(
            f"the tables of docs/reference/coordination.md name {', '.join(sorted(unknown))}: add an entry to "
            "OPTIONS in tests/docs/combinations/options.py, or to OPERATIONS in operations.py"
        )
    cells = ((name, "settings" if column in SETTINGS else column, word) for name, column, word in CELLS)
    for name, column, word in dict.fromkeys(cells):
        ways = product(("sqlite", "postgres"), enumerate(OPTIONS[name]), variants(name, column))
        for index, (ledger, (number, option), (label, kind, other_options, operation)) in enumerate(ways):
            is_quick = (index == 0 or (ledger, kind, name) == ("sqlite", "http", "sequence")) and (
                name,
                column,
            ) in QUICK_CELLS
            marks = [] if is_quick else [pytest.mark.full]
            case_id = f"{ledger}-{name}{number or ''}+{column}-{label}"
            yield pytest.param(ledger, kind, [option, *other_options], operation, word, id=case_id, marks=marks)


def submit(scenario, options, operation):
    """Create the subject with these options."""
    for option in options:
        option.configure(scenario)
    can_merge = scenario.spec.if_pending or scenario.spec.debounce
    if operation.apply is operations.replace and not can_merge and not isinstance(options[0], Key):
        scenario.configure(if_pending="keep")
    # A callback exists first, so that another batch can adopt it as a member.
    for option in sorted(options, key=lambda option: not isinstance(option, Callback)):
        option.submit(scenario)
    scenario.subject = scenario.subject or scenario.submit(scenario.spec)


def pass_turns(scenario):
    """Give each lock and sequence to its next delivery, as a worker without a free slot does."""
    scenario.app.ledger.transact_sync(turns.advance)
    scenario.clock.advance("1ms")


def observe(scenario, options, operation):
    """Return the word for an operation's effect on the first of the subject's options."""
    option = options[0]
    try:
        submit(scenario, options, operation)
    except InvalidInput:
        assert not scenario.app.operations.search().items
        return "refused"
    if operation.after:
        scenario.outcome = operation.after
        scenario.work(60 if operation.after == "retry" else 900)  # a retry meets a delay that has not passed
        states = {"retry": "waiting", "dead": "dead", "success": "delivered"}
        assert scenario.app.operations.show(scenario.subject).disposition == states[operation.after]
        scenario.runs.clear()
    scenario.outcome = option.outcome
    pass_turns(scenario)
    option.before_operation(scenario)
    pass_turns(scenario)
    try:
        proceed = operation.apply(scenario)
    except InvalidInput, NotFound:
        return "refused"
    option.after_operation(scenario)
    if proceed:
        scenario.work()
        assert scenario.run is None
        proceed()
    scenario.work(900)
    return option.result(scenario)


@pytest.mark.slow
@pytest.mark.parametrize(("scenario", "kind", "options", "operation", "word"), list(cases()), indirect=["scenario"])
def test_cell(scenario, options, operation, word):
    assert observe(scenario, list(map(copy, options)), operation) == word
    assert not scenario.app.operations.verify().problems


def test_every_option_has_one_cell_for_each_operation_and_other_option():
    calls = (JobSpec, Redrive.enqueue, Redrive.publish, Redrive.send)
    arguments = {name for call in calls for name in inspect.signature(call).parameters}
    options = arguments - NOT_OPTIONS | {"member", "callback"}
    expected = [(option, column) for option in options for column in {*options, *OPERATIONS} - {option}]
    assert sorted((option, column) for option, column, _ in CELLS) == sorted(expected)
    assert {word for _, _, word in CELLS} == WORDS
