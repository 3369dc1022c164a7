"""Two releases on one ledger: an earlier one, built from its commit, beside this one; this one and its successor."""

from __future__ import annotations

import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path

import pytest
from packaging.version import Version
from tests.compatibility.record import extract
from tests.compatibility.release_rig import DEFAULT_BUILD, KEYS, RELEASES, Release, current_release
from tests.support.cli_rig import wait_for_exit
from tests.support.waiting import until
from tests.support.wording import mentions

import redrive
from redrive import Policy, Redrive, __version__
from redrive.errors import LedgerVersion

pytestmark = [pytest.mark.real_migrations, pytest.mark.critical]

APP = """
import json, os, pathlib, time
from redrive import Policy, Redrive, __version__
from redrive.worker.settings import WorkerSettings

WHO = os.environ["WHO"]
app = Redrive({url!r}, worker=WorkerSettings(slots=1, reap_s=0.05, poll_s=0.1))
# Early releases accept only integers, which from_spec reads without a warning.
QUICK = Policy.from_spec(json.dumps(dict(json.loads(Policy().spec()), max_attempts=3, base=1_000, cap=10_000)))


@app.handler("meet", policy=QUICK)
def meet(ctx, payload):
    # One slot each: both of two jobs run at once only if each release has one of them.
    pathlib.Path("writing-" + WHO).write_text(__version__)
    pathlib.Path("writing-" + WHO).replace("met-" + WHO)
    end = time.monotonic() + 40
    while len(list(pathlib.Path().glob("met-*"))) < 2:
        if time.monotonic() > end:
            raise TimeoutError
        time.sleep(0.01)


@app.handler("work", policy=QUICK)
def work(ctx, payload):
    with open("ran", "a") as file:
        file.write(f"{{WHO}} {{payload}}\\n")


if WHO == "new":
    app.handler("added", policy=QUICK)(work)
"""
POLICY = Policy(max_attempts=3, base="1ms", cap="10ms")


def enqueue(app: Redrive, handler: str, payload: object) -> tuple[str, bool]:
    """By this release, in this process: (delivery ID, whether it was new); the payload is the key, too."""
    with app:
        job = app.enqueue(handler, payload, key=str(payload), policy=POLICY, allow_unknown=True)
    return job.delivery_id, job.created


def build(directory: Path, release: dict[str, str]) -> Path:
    """A release's wheel, from its commit."""
    extract(release["commit"], directory / "source")
    isolation_flags = ["--no-isolation"] if find_spec("hatchling") else []
    process = subprocess.run(
        [
            sys.executable,
            "-m",
            "build",
            "--wheel",
            *isolation_flags,
            "--outdir",
            str(directory),
            str(directory / "source"),
        ],
        cwd=directory,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=120,
    )
    assert process.returncode == 0, process.stdout
    (wheel,) = directory.glob("*.whl")
    return wheel


@pytest.fixture(scope="module", params=RELEASES, ids=lambda release: release["version"])
def earlier_release(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> tuple[str, Path]:
    """(version, Python) of each earlier release, in an environment of its own with this one's dependencies."""
    version = Version(request.param["version"]).public
    directory = tmp_path_factory.mktemp("release")
    wheel = build(directory, request.param)
    venv = directory / "venv"
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", str(venv)], check=True, timeout=60)
    python = venv / "bin" / "python"
    (packages,) = (venv / "lib").glob("python*/site-packages")
    shutil.unpack_archive(wheel, packages, "zip")
    # After the environment's own packages, so that redrive is the wheel's.
    (packages / "shared.pth").write_text(sysconfig.get_path("purelib") + "\n")
    probe_output = subprocess.run(
        [str(python), "-I", "-c", "import redrive; print(redrive.__version__, redrive.__file__)"],
        capture_output=True,
        text=True,
        check=True,
        timeout=60,
    ).stdout.split()
    assert probe_output[0] == version
    assert Path(probe_output[1]).is_relative_to(packages)
    return version, python


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "redrive.toml").write_text('app = "shop:app"\n')
    (tmp_path / "shop.py").write_text(APP.format(url="sqlite:///ledger.db"))
    return tmp_path


@pytest.fixture
def old(earlier_release: tuple[str, Path], folder: Path) -> Iterator[Release]:
    release = Release("old", earlier_release[1], folder)
    yield release
    release.stop()


@pytest.fixture
def new(folder: Path) -> Iterator[Release]:
    release = current_release(folder)
    yield release
    release.stop()


@pytest.mark.slow
@pytest.mark.promise("identity-across-versions", "deploy-earlier-ledger")
@pytest.mark.full_except(DEFAULT_BUILD)
def test_old_and_new_versions_can_share_one_ledger(
    earlier_release: tuple[str, Path], old: Release, new: Release, folder: Path
) -> None:
    old.ok("init", "-q")
    app = Redrive(f"sqlite:///{folder / 'ledger.db'}")
    before = old.identities()
    assert [created for _, created in before] == [True] * len(KEYS)
    old_worker = old.start("worker", "-q")
    old.enqueue("meet", '"first"')
    until(lambda: (folder / "met-old").exists())
    # The first phase, under the running worker of the earlier release.
    new.ok("migrate", "-q")
    assert enqueue(app, "meet", "second")[1]
    new_worker = new.start("worker", "-q")
    until(lambda: (folder / "met-new").exists())
    assert (folder / "met-old").read_text() == earlier_release[0]
    assert (folder / "met-new").read_text() == __version__
    # The identities, and what each decides of the other's.
    with app:
        jobs = [app.enqueue("work", n, key=key, policy=POLICY, allow_unknown=True) for n, key in enumerate(KEYS)]
        assert [[job.delivery_id, job.created] for job in jobs] == [[delivery, False] for delivery, _ in before]
        assert len({delivery for delivery, _ in before}) == len(KEYS)
        delivery_id = app.enqueue("work", 100, key="100", policy=POLICY, allow_unknown=True).delivery_id
    assert old.enqueue("work", "100") == (delivery_id, False)
    # What only the new release executes waits for it.
    new_worker.terminate()
    assert wait_for_exit(new_worker).code == 0
    added = enqueue(app, "added", 201)[0]
    old.enqueue("work", "200")
    until(lambda: "old 200\n" in (folder / "ran").read_text())
    with app:
        view = app.operations.show(added)
    assert (view.disposition, view.attempt, view.deferrals) == ("waiting", 0, 0)
    old_worker.terminate()
    assert wait_for_exit(old_worker).code == 0
    new.ok("worker", "--until-idle", "-q")
    runs = [line.split(" ", 1) for line in (folder / "ran").read_text().splitlines()]
    assert sorted(int(payload) for _, payload in runs) == [*range(len(KEYS)), 100, 200, 201]
    assert ["new", "201"] in runs
    counts = old.ok("status", "-o", "json").json["dispositions"]
    assert {disposition: count["count"] for disposition, count in counts.items() if count["count"]} == {
        "delivered": len(runs) + 2
    }
    for release in (old, new):
        release.ok("verify", "-q")


@pytest.mark.slow
@pytest.mark.promise("deploy-old-worker-leaves")
@pytest.mark.full_except(DEFAULT_BUILD)
def test_worker_refuses_to_start_after_a_newer_breaking_migration(old: Release, new: Release, folder: Path) -> None:
    from tests.support.fleet_support import insert_unknown_migration

    old.ok("init", "-q")
    new.ok("migrate", "-q")
    insert_unknown_migration(f"sqlite:///{folder / 'ledger.db'}", 900, breaking=True)
    for release in (old, new):
        refused = release.run("worker")
        assert refused.code == 1
        assert mentions(refused.err, "900", "not compatible")
        assert "upgrade redrive" in refused.err
        assert "Ctrl-C" not in refused.err, "it did not begin"


# --- this release and its successor, on PostgreSQL ---------------------------------------------------------

EXPAND = "CREATE TABLE {schema}.later (one integer NOT NULL PRIMARY KEY);\n"
CONTRACT = "-- breaking\nALTER TABLE {schema}.later ADD COLUMN two integer;\n"
NEXT = "9.0.0"


@pytest.fixture
def successor(tmp_path: Path, folder: Path) -> Iterator[Release]:
    """A copy of this release with a later version's name and two more steps of the schema."""
    copy = tmp_path / "successor" / "redrive"
    shutil.copytree(Path(redrive.__file__).parent, copy, ignore=shutil.ignore_patterns("__pycache__"))
    init = copy / "__init__.py"
    text = init.read_text()
    assert text.count(f'__version__ = "{__version__}"') == 1
    init.write_text(text.replace(f'__version__ = "{__version__}"', f'__version__ = "{NEXT}"'))
    steps = copy / "ledger" / "postgres" / "migrations"
    last = max(int(step.name[:4]) for step in steps.glob("*.sql"))
    (steps / f"{last + 1:04}_later.sql").write_text(EXPAND)
    (steps / f"{last + 2:04}_no_way_back.sql").write_text(CONTRACT)
    release = Release("new", Path(sys.executable), folder, str(copy.parent))
    yield release
    release.stop()


@pytest.mark.promise("deploy-two-phases")
@pytest.mark.full
def test_rolling_deploy_on_postgresql_migrates_in_two_phases(folder: Path, successor: Release, database: str) -> None:
    secret = "hunter2-of-the-fleet"
    url = database.replace("postgres@", f"postgres:{secret}@")
    (folder / "shop.py").write_text(APP.format(url=url))
    (folder / "redrive.toml").write_text(f'app = "shop:app"\nledger = "{url}"\n')
    current, app = current_release(folder, "old"), Redrive(url)
    outputs: list[str] = []
    try:
        app.init()
        old_worker = current.start("worker")
        enqueue(app, "meet", "first")
        until(lambda: (folder / "met-old").exists())
        outputs.append(successor.ok("migrate").out)
        assert "later" in outputs[-1]
        assert "no_way_back" not in outputs[-1]
        new_worker = successor.start("worker")
        enqueue(app, "meet", "second")
        until(lambda: (folder / "met-new").exists())
        assert [(folder / f"met-{label}").read_text() for label in ("old", "new")] == [__version__, NEXT]
        delivery_id = enqueue(app, "work", 1)[0]
        assert successor.enqueue("work", "1") == (delivery_id, False)
        with app:
            assert [worker.version for worker in app.operations.workers()] == [NEXT, __version__]
        items = successor.ok("envelope", "list", "-o", "json").json["items"]
        served = {item["handler"]: item["worker_versions"] for item in items}
        assert (served["work"], served["added"]) == ([__version__, NEXT], [NEXT])
        # The second phase is refused while the earlier release works, and forced it makes that end in good order.
        refused = successor.run("migrate", "--finish")
        outputs.append(refused.err)
        assert refused.code == 6
        assert __version__ in refused.err
        successor.ok("migrate", "--finish", "--force", "-q")
        result = wait_for_exit(old_worker)
        outputs += [result.out, result.err]
        assert result.code == 1
        assert "not compatible" in result.err
        assert "upgrade redrive on this host" in result.err
        assert new_worker.poll() is None
        with app, pytest.raises(LedgerVersion, match="not compatible") as caught:
            app.operations.due()
        outputs.append(str(caught.value))
        successor.enqueue("work", "2")
        until(lambda: "new 2\n" in (folder / "ran").read_text())
        new_worker.terminate()
        result = wait_for_exit(new_worker)
        outputs += [result.out, result.err, successor.ok("verify").out]
        assert result.code == 0
    finally:
        current.stop()
    assert not any(secret in text for text in outputs)
