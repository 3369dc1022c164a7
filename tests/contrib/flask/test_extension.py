"""The Flask extension chooses the ledger, gives jobs their contexts and hides the ledger from Flask-Migrate."""

import io
import json
import logging.config

import flask_migrate
import pytest
from flask import Flask, current_app, g, has_app_context

from redrive import Permanent, Redrive, WorkerSettings
from redrive.contrib.flask import FlaskRedrive
from redrive.errors import ConfigError, RedriveError
from redrive.runtime.internals import AppInternals
from redrive.runtime.parent_check import check_parent, child_environment
from redrive.testing import Sandbox

pytestmark = pytest.mark.slow


def test_job_of_a_request_runs_in_the_database_of_the_latest_application(shop, url):
    earlier = shop.create_app()
    app = shop.create_app(url.replace("postgresql://", "postgresql+psycopg://"))
    shop.jobs.init()
    assert app.test_client().post("/customers", data={"email": "ada"}).status_code == 201
    with earlier.app_context():
        shop.jobs.run(burst=True)
    with app.app_context():
        assert shop.db.session.get(shop.Customer, "ada").is_welcomed


def test_setup_before_a_configured_database_is_refused_unless_binding_is_off(shop):
    app = Flask("shop")
    app.config["SQLALCHEMY_DATABASE_URI"] = "sqlite:///shop.db"
    with pytest.raises(ConfigError) as error:
        shop.flask_redrive.init_app(app)
    assert "db.init_app" in error.value.hint
    FlaskRedrive(shop.jobs, bind=False).init_app(app)
    shop.db.init_app(app)
    with app.app_context():
        assert shop.jobs.url == "sqlite:///redrive.db"


def test_database_that_is_configured_later_is_bound(shop):
    shop.flask_redrive.init_app(app := Flask("shop"))
    app.config["SQLALCHEMY_DATABASE_URI"] = "sqlite:///shop.db"
    shop.db.init_app(app)
    with app.app_context():
        assert shop.jobs.url.endswith("/shop.db")


def test_child_with_a_different_bind_is_refused(shop, monkeypatch):
    def configure(billing):
        app = Flask("shop")
        app.config.update(SQLALCHEMY_DATABASE_URI="sqlite:///shop.db", SQLALCHEMY_BINDS={"billing": billing})
        shop.db.init_app(app)
        shop.flask_redrive.init_app(app)
        return shop.jobs

    ((name, value),) = child_environment(AppInternals(configure("sqlite:///a.db"))).items()
    monkeypatch.setenv(name, value)
    check_parent(AppInternals(configure("sqlite:///a.db")))
    monkeypatch.setenv(name, value)
    with pytest.raises(ConfigError, match="billing"):
        check_parent(AppInternals(configure("sqlite:///b.db")))


@pytest.mark.promise("job-flask-contexts")
def test_jobs_and_hooks_in_a_sandbox_have_new_contexts_although_none_is_active():
    jobs, seen = Redrive(), []
    FlaskRedrive(jobs).init_app(Flask("shop"))

    def visit(*args):
        g.visits = g.get("visits", 0) + 1
        seen.append([current_app.name, g.visits])
        return seen[-1]

    @jobs.task(name="fail")
    async def fail():
        visit()
        raise Permanent

    jobs.hooks.on_worker_start(visit)
    jobs.hooks.on_dead_letter(visit)
    jobs.hooks.on_worker_stop(visit)
    isolated = jobs.task(name="isolated", isolate=True, store_result=True)(lambda: visit())
    with Sandbox(jobs) as sandbox:
        fail.enqueue()
        job = isolated.enqueue()
        sandbox.drain(may_die=True)
        assert seen == [["shop", 1]] * 4
        assert jobs.results.wait(job.id, 60) == ["shop", 1]
    assert not has_app_context()


def test_cli_runner_reaches_each_application_and_keeps_exit_codes(shop):
    for name in ("first.db", "second.db"):
        runner = shop.create_app(f"sqlite:///{name}").test_cli_runner()
        missing = runner.invoke(args="redrive status")
        assert missing.exit_code != 0
        assert "flask redrive init" in missing.stderr
        assert json.loads(runner.invoke(args="redrive init -o json").stdout)["path"].endswith(name)
    assert runner.invoke(args="redrive status --unknown").exit_code == 2
    assert "replay" in runner.invoke(args="redrive --help").stdout
    assert shop.jobs._path == "library"


def test_tracebacks_and_logs_outside_the_cli_suggest_the_flask_command(shop):
    app = shop.create_app()
    app.testing = True
    for call in (
        lambda: app.test_client().post("/customers", data={"email": "ada"}),
        lambda: shop.jobs.run(burst=True),
    ):
        with pytest.raises(RedriveError, match="flask redrive init"):
            call()
    shop.jobs.init()
    logging.getLogger("redrive").addHandler(logging.StreamHandler(log := io.StringIO()))
    shop.jobs.worker_settings = WorkerSettings(max_jobs=10)
    shop.jobs.run(burst=True)
    assert "run: flask redrive worker" in log.getvalue()


@pytest.fixture
def migrations(shop, tmp_path, monkeypatch):
    """The directory of Flask-Migrate, which is set up after redrive and has a filter of its own."""
    monkeypatch.setattr(logging.config, "fileConfig", lambda name: None)
    app = shop.create_app()
    flask_migrate.Migrate(app, shop.db, include_name=lambda name, *_: name != "legacy")
    shop.jobs.init()
    with app.app_context():
        flask_migrate.init()
        yield tmp_path / "migrations"


@pytest.mark.filterwarnings("ignore::DeprecationWarning")  # from Flask-Migrate's template
def test_autogenerate_drops_only_the_obsolete_table(shop, migrations):
    with shop.db.engine.begin() as connection:
        for table in ("legacy", "obsolete"):
            connection.exec_driver_sql(f"CREATE TABLE {table} (id integer)")
    flask_migrate.migrate()
    [revision] = migrations.glob("versions/*.py")
    assert [line.strip() for line in revision.read_text().splitlines() if "op.drop" in line] == [
        "op.drop_table('obsolete')"
    ]


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_env_file_with_its_own_filter_still_runs_and_gets_a_warning(migrations, caplog):
    del current_app.extensions["migrate"].configure_args["include_name"]
    script = migrations / "env.py"
    script.write_text(script.read_text().replace("**conf_args", "include_name=None, **conf_args"))
    flask_migrate.upgrade()
    assert "ignore_redrive_tables" in caplog.text


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_check_warns_of_alembic_only_if_the_ledger_is_not_hidden(migrations):
    def checks():
        result = current_app.test_cli_runner().invoke(args="redrive check -o json")
        return {finding["check"] for finding in json.loads(result.stdout)["checks"]}

    flask_migrate.upgrade()
    assert "alembic" not in checks()
    script = migrations / "env.py"
    script.write_text(script.read_text().replace("**conf_args", "include_name=None, **conf_args"))
    assert "alembic" in checks()


@pytest.mark.promise("sandbox-eager")
def test_eager_sandbox_runs_a_job_within_its_request(shop):
    app = shop.create_app("sqlite://")
    with Sandbox(shop.jobs, eager=True):
        assert app.test_client().post("/customers", data={"email": "ada"}).status_code == 201
        with app.app_context():
            assert shop.db.session.get(shop.Customer, "ada").is_welcomed
