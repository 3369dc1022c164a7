"""Sensitive jobs: encryption, keys and their rotation, on both ledgers."""

import asyncio
import json
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Annotated, TypedDict

import pytest
from pydantic import BaseModel, PlainSerializer, PlainValidator, Secret, SecretBytes, SecretStr
from tests.support.console_rig import HOUR, SECOND, console_rig
from tests.support.reads_support import LEDGERS, ledger_location

from redrive import Context, JobSpec, Permanent, Redrive, Retry, WorkerSettings
from redrive.alerts.duty import survey_for_alerts
from redrive.domain.envelope import payload_hash
from redrive.domain.sensitive import is_encrypted
from redrive.errors import ConfigError, Conflict, InvalidInput, PayloadInvalid, ResultUnavailable
from redrive.operations.replays.preview import Selection
from redrive.testing import Sandbox
from redrive.webhooks.secret_keys import SecretKeys
from redrive.webhooks.stored_secrets import check_keys

pytestmark = pytest.mark.slow
OLD_KEY, NEW_KEY = "old-" * 10, "new-" * 10
MARKER = "hunter2"


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path):
    with console_rig(ledger_location(request, tmp_path)) as rig:
        yield rig
        rig.desk.pass_time(SECOND)  # PostgreSQL dates entries a microsecond apart while the clock stands still
        assert not rig.app.operations.verify().problems


@pytest.fixture
def open_app(rig):
    """Return a function that opens an application, whose handler ``mail`` returns its payload."""
    with ExitStack() as stack:

        def open_app(*keys, sensitive=True):
            settings = {"environment": "test", "clock": rig.desk.clock, "worker": WorkerSettings(solo_children=0)}
            app = stack.enter_context(Redrive(rig.desk.url, secret_keys=keys, **settings))
            app.handler("mail", sensitive=sensitive, store_result=True)(lambda ctx, payload: payload)
            return app

        yield open_app


def stored_text(rig):
    columns = ("payload FROM @delivery", "value FROM @job_result", "value FROM @job_checkpoint")
    return str([rig.desk.ask(f"SELECT {column}") for column in columns])


def is_sensitive(app, job):
    return is_encrypted(app.operations.show(job.id).content_type)


@pytest.mark.promise("sensitive-encrypted")
def test_payload_checkpoint_and_result_are_stored_encrypted(rig, open_app):
    app = open_app(OLD_KEY)

    @app.task(name="steps", sensitive=True)
    def steps(ctx: Context, password: str) -> list[str]:
        done = [*(ctx.saved or []), password]
        ctx.checkpoint(done[:1])
        ctx.checkpoint(done)
        if len(done) < 3:
            raise Retry
        return done

    job = steps.using(sensitive=False).enqueue(MARKER)
    for _ in range(3):
        assert MARKER not in stored_text(rig)
        app.run(burst=True)
        assert MARKER not in stored_text(rig)
        if job.state == "waiting":
            rig.desk.pass_time(HOUR)
    assert job.result(timeout=0) == [MARKER] * 3
    assert app.operations.result(job.id).value is None
    for other in (open_app(), open_app(NEW_KEY)):
        with pytest.raises(ResultUnavailable):
            other.results.wait(job.id, 0)


def test_keys_deduplicate_and_merge_without_a_plain_hash(rig, open_app):
    app = open_app(OLD_KEY)
    for options in ({"key": 1}, {"key": 2, "if_pending": "keep"}):
        first = app.enqueue("mail", MARKER, **options)
        assert open_app(OLD_KEY).enqueue("mail", MARKER, **options).id == first.id
        with pytest.raises(Conflict):
            app.enqueue("mail", "other", **options)
    newest = app.enqueue("mail", "newer", key=2, if_pending="replace")
    assert newest.replaced == first.id
    guess = payload_hash("application/json", json.dumps(MARKER).encode())
    assert guess not in [bytes(digest) for (digest,) in rig.desk.ask("SELECT payload_hash FROM @identity")]
    app.run(burst=True)
    assert app.results.wait(newest.id, 0) == "newer"


def test_call_is_refused_without_a_key_or_with_a_wrong_value(rig, open_app):
    for app, options in ((open_app(), {}), (open_app(sensitive=False), {"sensitive": True})):
        with pytest.raises(ConfigError) as refused:
            app.enqueue("mail", MARKER, **options)
        assert refused.value.param == "secret_keys"
    with pytest.raises(InvalidInput) as refused:
        open_app(OLD_KEY).enqueue("mail", MARKER, sensitive="no")
    assert refused.value.param == "sensitive"
    assert rig.desk.ask("SELECT count(*) FROM @delivery") == [(0,)]


@pytest.mark.promise("sensitive-waits-for-key")
@pytest.mark.full_except("sqlite-none")
@pytest.mark.parametrize("keys", [(), (NEW_KEY,)], ids=["none", "other"])
def test_worker_without_the_key_uses_no_attempt_and_raises_an_incident(rig, open_app, keys):
    app, keyless = open_app(OLD_KEY), open_app(*keys)
    job = app.enqueue("mail", MARKER)
    for _ in range(8):
        keyless.run(burst=True)
        rig.desk.pass_time(120 * SECOND)
    assert (job.state, app.operations.attempts(job.id)) == ("waiting", [])
    report = app.ledger.read_sync(lambda tx: survey_for_alerts(tx, rig.desk.clock()))
    assert [(blocker.name, blocker.severity) for blocker in report.blockers] == [("mail", "incident")]
    rig.desk.pass_time(HOUR)
    app.run(burst=True)
    assert app.results.wait(job.id, 0) == MARKER


def test_schedule_that_cannot_be_encrypted_does_not_stop_the_others(rig, open_app):
    runs = []
    for keys in ((), (OLD_KEY,)):
        app = open_app(*keys)
        app.schedule("a", every="1m", sensitive=True)(lambda ctx, payload: runs.append("a"))
        app.schedule("b", every="1m")(lambda ctx, payload: runs.append("b"))
        for _ in range(2):
            app.run(burst=True)
            rig.desk.pass_time(60 * SECOND)
        assert set(runs) == ({"a", "b"} if keys else {"b"})


def test_duplicates_of_jobs_from_before_the_option_are_recognized(open_app):
    before, after = open_app(sensitive=False), open_app(OLD_KEY)
    for number, options in enumerate(({}, {"if_pending": "keep"})):
        old, new = (JobSpec("mail", MARKER, (name, number), **options) for name in ("old", "new"))
        (first,) = before.enqueue_many([old])
        duplicate, created = after.enqueue_many([old, new])
        assert (duplicate.id, duplicate.created, created.created) == (first.id, False, True)
        assert is_sensitive(after, created)
        assert asyncio.run(after.enqueue_many_async([old]))[0].id == first.id
        with pytest.raises(Conflict):
            after.enqueue("mail", "changed", key=old.key, **options)
    members, callback = [JobSpec("mail", MARKER, "member")], JobSpec("mail", "done")
    batch = before.batch(members, key="b", on_success=callback)
    assert after.batch(members, key="b", on_success=callback).id == batch.id
    with pytest.raises(Conflict):
        after.batch([JobSpec("mail", "changed", "member")], key="b", on_success=callback)
    larger = after.batch([*members, JobSpec("mail", "second", "second")])
    after.run(burst=True)
    assert sorted(larger.results()) == [MARKER, "second"]


def test_keys_of_members_that_a_job_adds_depend_on_the_hash_key(rig, open_app):
    app = open_app(OLD_KEY)
    keyed_hash = type(app._cipher).keyed_hash
    digests = []

    def recording(cipher, tenant, data):
        digests.append(data.hex())
        return keyed_hash(cipher, tenant, data)

    @app.handler("parent")
    def parent(ctx, payload):
        app.current_batch().add([JobSpec("mail", MARKER)])
        if ctx.attempt == 1:
            raise Retry

    batch = app.batch([JobSpec("parent")])
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(type(app._cipher), "keyed_hash", recording)
        for _ in range(2):
            app.run(burst=True)
            rig.desk.pass_time(600 * SECOND)
    ((key,),) = rig.desk.ask("SELECT key FROM @delivery WHERE handler = 'mail'")
    assert len(key.partition("/")[0]) in map(len, digests)
    assert key.partition("/")[0] not in digests
    assert list(batch.results("mail")) == [MARKER]


@pytest.mark.promise("sensitive-rekey")
def test_everything_opens_with_only_the_new_key_after_a_rekey(rig, open_app):
    seen = []

    def with_steps(app):
        @app.handler("steps", sensitive=True)
        def steps(ctx, payload):
            seen.append((payload, ctx.saved))
            ctx.checkpoint(ctx.attempt + ctx.generation)
            if not ctx.generation:
                raise Permanent("rejected")

        return app

    old = with_steps(open_app(OLD_KEY))
    finished, dead = old.enqueue("mail", "finished", key=1), old.enqueue("steps", MARKER)
    batch = old.batch([JobSpec("mail", "member", delay="1m")], on_success=JobSpec("mail", "callback"))
    old.run(burst=True)
    assert open_app(NEW_KEY).destinations.rekey().unreadable == 5
    both = open_app(NEW_KEY, OLD_KEY)
    assert [check.state for check in check_keys(both.ledger, SecretKeys([NEW_KEY, OLD_KEY]))] != ["ok"]
    assert [both.destinations.rekey().encrypted for _ in range(2)] == [5, 0]
    assert [check.state for check in check_keys(both.ledger, SecretKeys([NEW_KEY, OLD_KEY]))] == ["ok"]

    new = with_steps(open_app(NEW_KEY))
    assert new.results.wait(finished.id, 0) == "finished"
    assert not new.enqueue("mail", "finished", key=1).created
    asyncio.run(new.ledger.register_worker("running", [("steps", 1)]))
    new.releases.start(new.plans.create(Selection(deliveries=(dead.id,)), reason="fixed").id)
    rig.desk.pass_time(60 * SECOND)
    new.run(burst=True)
    assert seen == [(MARKER, None), (MARKER, 1)]
    assert new.operations.show(dead.id).disposition == "delivered"
    assert new.results.wait(batch.status().callbacks[0].delivery, 0) == "callback"


class Login(BaseModel):
    password: SecretStr
    private_key: SecretBytes | None = None


@dataclass
class Account:
    logins: dict[str, list[Login]]


class Options(TypedDict):
    token: SecretStr


REVEAL = PlainSerializer(lambda secret: secret.get_secret_value(), when_used="json")
PARSE = PlainValidator(lambda value: SecretStr(value) if isinstance(value, str) else value)


class Card(BaseModel):
    number: Annotated[SecretStr, PARSE, REVEAL]


@dataclass
class Wallet:
    pin: Annotated[Secret[str], REVEAL]


def test_secret_that_its_annotation_does_not_name_is_refused():
    @Redrive().task(name="takes")
    def takes(secrets: list[Annotated[object, PARSE, REVEAL]]) -> None: ...

    with pytest.raises(PayloadInvalid, match="unencrypted"):
        takes.spec([SecretStr(MARKER)])


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (SecretStr, SecretStr(MARKER)),
        (SecretBytes, SecretBytes(b"\xff\xfe")),
        (int | SecretStr | None, 7),
        (list[Card], [Card(number=MARKER)]),
        (Wallet, Wallet(Secret[str](MARKER))),
        (Options, {"token": SecretStr("é")}),
        (Account, Account({"smtp": [Login(password=SecretStr(MARKER), private_key=SecretBytes(b"\xff"))]})),
    ],
)
def test_secret_type_makes_a_task_sensitive_and_arrives_intact(annotation, value):
    app, received = Redrive(secret_keys=OLD_KEY), []

    @app.task(name="takes", sensitive=False)
    def takes(secret: annotation) -> None:
        received.append(secret)

    @app.task(name="gives")
    def gives() -> annotation:
        return value

    assert takes.spec(value).sensitive
    with Sandbox(app):
        jobs = takes.enqueue(value), gives.enqueue()
        assert all(is_sensitive(app, job) for job in jobs)
        assert [job.result() for job in jobs] == [None, value]
    assert received == [value]


def test_default_applies_in_a_sandbox_and_an_isolated_process():
    app = Redrive(secret_keys="env:UNSET_KEY", task_defaults={"sensitive": True})

    @app.task(name="isolated", isolate=True)
    def isolated(ctx: Context, password: str) -> list[object]:
        return [password, ctx._lease.is_sensitive]

    with Sandbox(app) as box:
        job = isolated.enqueue(MARKER)
        assert [work.payload for work in box.deliveries()] == [{"password": MARKER}]
        assert job.result() == [MARKER, True]
        assert app.operations.result(job.id).value is None


def test_failure_callback_and_correction_of_a_sensitive_job_are_sensitive(rig, open_app):
    app, received = open_app(OLD_KEY), []

    @app.task(name="revoke")
    def revoke(token: str) -> None:
        received.append(token)

    @app.task(name="reset", on_failure=revoke)
    def reset(token: str) -> str:
        if token == MARKER:
            raise Permanent("rejected")
        return token

    job = reset.using(sensitive=True).enqueue(MARKER)
    app.run(burst=True)
    assert received == [MARKER]
    corrected = app.correct(job.id, {"token": f"{MARKER}!"}, reason="typo")
    assert MARKER not in stored_text(rig)
    app.run(burst=True)
    assert app.results.wait(corrected.id, 0) == f"{MARKER}!"
