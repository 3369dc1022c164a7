"""Pages and interfaces agree about a cause's count and a delivery's history, and searches explain their results."""

import html
import re
from dataclasses import replace

import pytest
from tests.support.cli_rig import ok
from tests.support.console_forms import link, page_text, visible
from tests.support.console_rig import HOUR, INVALID, OK, console_rig
from tests.support.failing_jobs import BUG, work
from tests.support.policies import full_policy
from tests.support.reads_support import ledger_location

from redrive import UNIQUE
from redrive.domain.outcome import Category
from redrive.ledger.queries.criteria import AuditFilter, DeadLetterFilter
from redrive.webhooks import switching

ONCE = full_policy(max_attempts=1, max_age=24 * HOUR)
MOVED = replace(BUG, location="shop.py:41 in bill")


@pytest.fixture
def rig(tmp_path, monkeypatch):
    monkeypatch.setattr("redrive.ledger.queries.text_search._TIME_LIMIT_S", 600)
    with console_rig(tmp_path / "ledger.db") as rig:
        yield rig


@pytest.fixture(params=["sqlite", "postgres"])
def location(request, tmp_path):
    return ledger_location(request, tmp_path)


def enqueue(rig, order="ORD-1"):
    return rig.app.enqueue("job", {"order": order}, key=UNIQUE, policy=ONCE, allow_unknown=True).delivery_id


def listed(page):
    return re.findall(r'href="/deliveries/(dlv_\w+)', page)


def dead_counts(page):
    """Return the counts that link to a cause's dead letters, with their URLs."""
    matches = re.findall(r'href="(/deliveries\?state=dead[^"]*category=[^"]*)"[^>]*>(\d+)<', page)
    return sorted((int(count), html.unescape(url)) for url, count in matches)


def replay(rig, outcome, **filters):
    rig.app.recover(**filters, allow_in_doubt=True, reason="fixed")
    rig.release(outcome)


@pytest.mark.slow
def test_cause_has_the_same_dead_letters_on_every_page_after_its_line_moves(rig):
    ops = rig.browser()
    work(rig, BUG, 3, policy=ONCE)
    ((_, earlier_url),), (earlier_group,) = dead_counts(ops.get("/").text), rig.app.failures.list().groups
    work(rig, MOVED, 2, policy=ONCE)
    jobs = {letter.delivery for letter in rig.app.operations.dead_letters().items}
    work(rig, replace(BUG, location="shop.py:4 in refund"), 1, policy=ONCE)

    urls = [earlier_url, *(link(ops.get(f"/deliveries/{job}").text, "View all dead letters") for job in jobs)]
    for path in ("/", "/failures", "/handlers/job", "/errors", "/errors?all=1"):
        counts = dead_counts(ops.get(path).text)
        assert [count for count, _ in counts] == [1, 5], path
        urls.append(counts[-1][1])
    for url in set(urls):
        page = ops.get(url).text
        assert (set(listed(page)), "Recover (5 dead)" in page) == (jobs, True), url

    groups = ok("dead", "errors", "--ledger", rig.desk.url, "--environment", "test", "-o", "json").json["items"]
    assert [(group["count"], group["location"]) for group in groups] == [
        (5, MOVED.location),
        (1, "shop.py:4 in refund"),
    ]
    assert rig.app.preview_recovery(earlier_group.id, allow_in_doubt=True).replay.selected == 5


def test_error_groups_equal_the_failure_groups_for_webhooks_and_jobs(location):
    with console_rig(location) as rig:
        rig.destination("crm")
        rig.destination("erp")
        for status in (422, 422, 404):
            rig.publish()
            rig.work(replace(INVALID, status=status))
        for outcome in (BUG, MOVED, replace(BUG, error="OSError")):
            work(rig, outcome, 1, policy=ONCE)
        errors, failures = rig.app.operations.dead_letter_errors(), rig.app.failures.list().groups
        assert [group.count for group in errors] == [2, 2, 2, 1, 1, 1]
        assert {(frozenset(group.filters.items()), group.count) for group in errors} == {
            (frozenset(group.filters.items()), group.dead) for group in failures
        }
        for group in errors:
            assert len(rig.app.operations.dead_letters(DeadLetterFilter(**group.filters)).items) == group.count


def test_replay_groups_its_new_errors_like_the_dead_letters(rig):
    work(rig, BUG, 2, policy=ONCE)
    rig.app.recover(handler="job", allow_in_doubt=True, reason="fixed")
    (running,), outcomes = rig.app.releases.list_running(), [BUG, MOVED]
    for _ in range(10):
        rig.app.releases._step(running.id)
        for lease in rig.desk.reserve(2, routes=[("job", 1)]):
            rig.desk.pass_time(1_000)
            rig.desk.end_all([rig.desk.closing(lease, outcomes.pop())])
        rig.desk.pass_time(1_000_000)
    (group,), (dead_group,) = rig.app.releases.errors(running.id), rig.app.operations.dead_letter_errors()
    assert (group.filters, group.count) == (dead_group.filters, 2)


@pytest.mark.slow
@pytest.mark.parametrize("is_idempotent", [False, True])
def test_replay_does_not_change_the_earlier_history(rig, is_idempotent):
    def history():
        table = re.search(r'<table id="attempts">.*?</table>', ops.get(f"/deliveries/{job}").text, re.DOTALL)[0]
        side_effects = [visible(cell) for cell in re.findall(r"<td>(.*?)</td>\s*</tr>", table)]
        return side_effects, [entry.text for entry in rig.app.operations.timeline(job)]

    if is_idempotent:
        rig.desk.change("INSERT INTO @idempotent_handler (handler, first_worker) VALUES ('job', 0)")
    job, ops = enqueue(rig), rig.browser()
    rig.work(BUG)
    side_effects, timeline = history()
    assert side_effects == ["may have partly run"]
    replay(rig, OK, handler="job")
    later_side_effects, later_timeline = history()
    assert later_side_effects == [*side_effects, "delivered"]
    assert later_timeline[: len(timeline)] == timeline


@pytest.mark.slow
@pytest.mark.parametrize("is_dead", [False, True])
def test_cancelled_job_is_not_safe_to_replay(rig, is_dead):
    job = enqueue(rig)
    if is_dead:
        rig.work(BUG)
    rig.app.cancel(job, dead=is_dead, reason="test order")
    text = page_text(rig.browser(), f"/deliveries/{job}")
    assert "Safe to replay? No" in text
    assert ("An attempt may have taken effect" in text) is is_dead


def test_audit_actor_matches_the_whole_name_or_the_part_before_the_at_sign(location):
    with console_rig(location) as rig:
        for actor in ("ann", "ann@example.com", "anna@example.com", "joann@example.com"):
            rig.app.pause(tenant=actor, as_is=True, reason="unpaid", actor=actor)

        def actors(name):
            return {item.entry.actor for item in rig.app.audit.list(AuditFilter(actor=name)).items}

        assert actors("ann") == {"ann", "ann@example.com"}
        assert actors("ann@example.com") == {"ann@example.com"}
        assert actors("a%") == set()


@pytest.mark.slow
def test_audit_example_finds_its_actor_and_a_partial_name_offers_a_text_search(rig):
    rig.app.pause(handler="job", as_is=True, reason="deploy", actor="ann@example.com")
    ops = rig.browser()
    assert "ann@example.com" in page_text(ops, "/audit?search=actor:ann action:gate since:24h")
    assert "ann@example.com" in page_text(ops, link(ops.get("/audit?search=actor:an").text, "Search for"))


@pytest.mark.slow
def test_search_finds_an_argument_with_a_colon_and_marks_a_match_inside_a_longer_word(rig):
    wanted, longer, ops = enqueue(rig, "ORD-4711"), enqueue(rig, "ORD-47110"), rig.browser()
    assert listed(ops.get("/deliveries?search=order:ORD-4711").text) == [wanted]
    assert "mean handler:mail? For an argument, type handlr=mail" in visible(
        ops.get("/deliveries?search=handlr:mail").text
    )

    for text in ("ORD-4711", "4711"):
        rows = ops.get("/deliveries", params={"search": text}).text.split('<tr role="row">')
        assert {listed(row)[0]: "inside a longer word" in row for row in rows if listed(row)} == {
            wanted: False,
            longer: True,
        }
    command = ("delivery", "list", "--search", "ORD-4711", "--ledger", rig.desk.url, "--environment", "test")
    assert ok(*command, "-o", "json").json["partial"] == [longer]
    assert (longer in ok(*command).err, wanted in ok(*command).err) == (True, False)


@pytest.mark.slow
def test_later_410_or_deploy_does_not_change_a_dead_letters_history(rig):
    crm = rig.destination("crm")
    webhook, job = rig.publish()[0], enqueue(rig)
    rig.work({"crm": replace(INVALID, category=Category.GONE, status=410)}, handlers=["webhook"])
    work(rig, BUG)
    rig.desk.change("INSERT INTO @idempotent_handler VALUES ('job', 0)")
    before = [rig.app.operations.timeline(delivery) for delivery in (webhook, job)]
    assert [timeline[-1].kind for timeline in before] == ["dead_letter"] * 2

    rig.desk.pass_time(HOUR)
    switching.disable_gone(rig.app.ledger, crm)
    rig.desk.change("DELETE FROM @idempotent_handler")
    assert [rig.app.operations.timeline(delivery) for delivery in (webhook, job)] == before
