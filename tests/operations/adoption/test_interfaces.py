"""The commands, the manual's procedure, and the errors and Django checks that lead to them."""

import re
import shlex
import shutil
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path
from string import Template

import psycopg
import pytest
from tests.support.cli_rig import ok, run
from tests.support.django_rig import Project
from tests.support.pages import ROOT, section
from tests.support.table_scan import read_tables

from redrive import EnvironmentMismatch, Redrive
from redrive.ledger import opening

ENQUEUE = ("enqueue", "work", "--unique", "--allow-unknown", "--default-policy")


@pytest.fixture(autouse=True)
def project_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def configure(url, environment):
    Path("redrive.toml").write_text(f'ledger = "{url}"\nenvironment = "{environment}"\n')


def replace_with_a_copy(path):
    Path(shutil.copy(path, "copied")).replace(path)


def suggested_commands(text):
    return [shlex.split(command) for command in re.findall(r"redrive ((?:--ledger \S+ )?ledger .*)", text)]


def states():
    return [delivery["disposition"] for delivery in ok("delivery", "list", "-o", "jsonl").lines]


def documented_commands(heading):
    blocks = re.findall(r"```sh\n(.*?)```", section("operate/staging.md", heading), re.DOTALL)
    return [block.strip().splitlines() for block in blocks]


@pytest.mark.slow
def test_documented_procedure_copies_production_to_staging(url, request, tmp_path):
    configure(url, "production")
    ok("init")
    ok(*ENQUEUE)
    ok("worker", "--burst")
    before = read_tables(url)
    dump_and_restore, backup, adopt, close_dead_letters = documented_commands("Copy production to staging")
    staging_url = f"sqlite:///{tmp_path}/staging.db"
    if is_postgres := opening.is_postgres(url):
        server = request.getfixturevalue("postgres")
        staging_url = server.url(name := server.create_database())
        request.addfinalizer(lambda: server.drop_database(name))
    configure(staging_url, "staging")
    for line in [*(dump_and_restore if is_postgres else backup), *adopt, *close_dead_letters]:
        program, *arguments = shlex.split(Template(line).substitute(PRODUCTION_URL=url, STAGING_URL=staging_url))
        if program == "redrive":
            ok(*arguments)
        else:
            subprocess.run([server.bin / program, *arguments], check=True, timeout=60)
    assert states() == ["cancelled"]
    assert read_tables(url) == before
    ok("ledger", "verify")


def test_documented_command_renames_the_environment():
    configure("sqlite:///redrive.db", "development")
    ok("init")
    ok(*ENQUEUE)
    configure("sqlite:///redrive.db", "production")
    (((line,),)) = documented_commands("Rename an environment")
    ok(*shlex.split(line)[1:])
    assert states() == ["waiting"]


@pytest.mark.parametrize(("choice", "state"), [(0, "cancelled"), (1, "waiting")], ids=["adopt", "rename"])
def test_mismatch_suggests_commands_that_preview_and_need_confirmation(choice, state):
    url = "sqlite:///redrive.db"
    configure(url, "production")
    ok("init")
    ok(*ENQUEUE)
    configure(url, "staging")
    if state == "cancelled":
        replace_with_a_copy("redrive.db")
    before = read_tables(url)
    command = suggested_commands(run("status", "-o", "json").error["hint"])[choice]

    assert ok(*command, "-o", "json").json["counts"]["deliveries"] == 1
    assert "staging" in ok(*command).out
    dry_run = ok(*command, "--reason", "refresh", "--dry-run", "-o", "json").json
    assert (dry_run["dry_run"], dry_run["preview"]["state"], len(dry_run["changes"])) == (True, "preview", 1)
    assert run(*command, "--reason", "refresh", "-o", "json").error["param"] == "yes"
    assert run(*command, "--reason", " ", "--yes").code == 2
    assert read_tables(url) == before

    assert ok(*command, "--reason", "refresh", "--yes", "--actor", "ann", "-o", "json").json["state"] == "done"
    assert states() == [state]
    entry = ok("ledger", "audit", "list", "-o", "jsonl").lines[0]
    assert [entry[name] for name in ("actor", "reason", "before", "after")] == [
        "ann",
        "refresh",
        "production",
        "staging",
    ]
    assert run(*command, "--reason", "again", "--yes").code == 6


@pytest.mark.promise("copies-do-nothing")
@pytest.mark.parametrize(("choice", "state"), [(0, "cancelled"), (1, "waiting")], ids=["adopt", "declare"])
def test_refusal_of_a_copy_suggests_commands_that_preview_and_need_confirmation(choice, state):
    configure("sqlite:///redrive.db", "development")
    ok("init")
    ok(*ENQUEUE)
    ok("ledger", "backup", "copy.db")
    url = "sqlite:///copy.db"
    before = read_tables(url)
    refusal = run("worker", "--burst", "--ledger", url)
    assert refusal.code == 4
    command = suggested_commands(refusal.err)[choice]
    for report in (ok("status", "--ledger", url), run("check", "--ledger", url)):
        assert "declare-original" in report.out

    assert ok(*command, "-o", "json").json["counts"]["deliveries"] == 1
    assert ok(*command, "--reason", "restored", "--dry-run", "-o", "json").json["dry_run"]
    assert run(*command, "--reason", "restored", "-o", "json").error["param"] == "yes"
    assert read_tables(url) == before

    ok(*command, "--reason", "restored", "--yes")
    assert states() == ["waiting"]
    configure(url, "development")
    ok("worker", "--burst")
    assert states() == [state]


@pytest.mark.parametrize("kind", ["bullmq", "redis-stream"])
def test_adoption_names_the_configured_queues(kind, redis_url):
    url, use = "sqlite:///redrive.db", "import = true" if kind == "bullmq" else 'consume = "work"\ndead = "dead"'
    configure(url, "production")
    ok("init")
    replace_with_a_copy("redrive.db")
    configure(url, "staging")
    with Path("redrive.toml").open("a") as file:
        file.write(f'[queues.invoices]\nkind = "{kind}"\nurl = "{redis_url}"\n{use}\n')
    command = ("ledger", "adopt", "--from", "production")
    assert ok(*command, "-o", "json").json["queues"] == ["invoices"]
    assert "invoices" in ok(*command).out
    assert "invoices" in ok(*command, "--reason", "refresh", "--yes").out


def test_every_mismatch_names_both_commands(url):
    with Redrive(url) as stale, Redrive(url, environment="production") as renamed:
        stale.init()
        stale.handler("job")(lambda context, payload: None)
        stale.enqueue("job")
        renamed.rename_environment("development", reason="first release")
        connection = psycopg.connect(url) if opening.is_postgres(url) else sqlite3.connect(opening.path(url))

        def in_transaction(call):
            try:
                call()
            finally:
                connection.rollback()

        with closing(connection):
            for call in (
                lambda: in_transaction(lambda: stale.enqueue("job", connection=connection)),
                lambda: in_transaction(lambda: stale.ledger.run_in(connection, lambda tx, now: None)),
                stale.init,
                lambda: stale.ledger,
            ):
                with pytest.raises(EnvironmentMismatch) as error:
                    call()
                assert suggested_commands(error.value.hint) == [
                    ["ledger", name, "--from", "production", "--environment", "development"]
                    for name in ("adopt", "rename-environment")
                ]


@pytest.fixture
def django(tmp_path):
    return Project(shutil.copytree(ROOT / "tests/support/django_project", tmp_path / "project"))


@pytest.mark.slow
def test_django_checks_report_a_copy_until_manage_py_adopts_it(django):
    django.settings = {"ENVIRONMENT": "production"}
    django.manage("migrate")
    (database,) = Path("project").glob("*.db")
    replace_with_a_copy(database)
    django.settings = {"ENVIRONMENT": "staging"}
    assert "redrive.E001" in django.manage("migrate", status=1)
    output = django.manage("check", status=1)
    assert output.count("python manage.py redrive ledger") == 2
    django.manage("redrive", *suggested_commands(output)[0], "--reason", "refresh", "--yes")
    django.manage("check")


@pytest.mark.slow
def test_django_deployment_check_warns_while_retention_is_off(django):
    assert "redrive.W004" in django.manage("check", "--deploy")
    django.settings = {"OPTIONS": {"retention": {"delivered": "30d"}}}
    assert "redrive.W004" not in django.manage("check", "--deploy")
    assert not list(django.folder.glob("*.db")), "the checks must not create a database"
