"""`import redrive` is slim: it loads no command line, web, broker, HTTP client or unused driver module.

A web process that only enqueues should not pay for the sender, and an optional package that is missing
should not break an import that never needed it. Each look happens in a fresh interpreter.
"""

import json
import subprocess
import sys

CLI = ["typer", "click", "rich", "redrive.cli"]
WEB = ["fastapi", "starlette", "uvicorn", "jinja2", "redrive.console"]
BROKERS = ["redis", "aio_pika", "pika", "aiobotocore", "boto3", "botocore"]
DRIVERS = ["sqlalchemy", "aiosqlite", "psycopg", "psycopg2", "asyncpg", "greenlet", "django"]
CLIENTS = ["httptools", "uvloop", "aiohttp", "httpx", "requests", "urllib3", "http.client", "urllib.request"]
HEAVY = [
    *("cryptography", "jsonschema", "tzdata", "pytest", "hypothesis", "opentelemetry", "pydantic"),
    *("prometheus_client", "tomlkit"),
]
NEVER = [*CLI, *WEB, *BROKERS, *DRIVERS, *CLIENTS, *HEAVY]
ENGINE = ["redrive.app", "redrive.jobs", "redrive.runtime", "redrive.worker"]
LEDGERS = ["redrive.ledger.sqlite", "redrive.ledger.postgres"]
NOT_FOR_PRODUCERS = [
    *("redrive.webhooks", "redrive.sweeps", "redrive.brokers", "redrive.health"),
    *(
        f"redrive.operations.{name}"
        for name in (
            "replays",
            "recover.recovery",
            "retry.early_retry",
            "cancel.cancellation",
            "bulk",
            "dead_letters",
            "correct.correction",
        )
    ),
    *("redrive.worker.engine", "redrive.runtime.runner", "redrive.access.lookup", "redrive.ledger.records"),
    *("redrive.ledger.queries", "redrive.ledger.stats", "redrive.ledger.lifecycle.close"),
    *("redrive.ledger.postgres.hot_path", "redrive.ledger.postgres.migration_plan", "pydantic_core"),
]
MAX_OWN_MODULES = 191
"""A budget for redrive's modules, at about 1 ms each. To stay within it, use `lazy import`."""
PRODUCER = (
    "import redrive.ledger.postgres.ledger; redrive.Redrive().task(name='add')(lambda count, label=None: None).spec(1)"
)

# What is done in the fresh interpreter -> what may not have been loaded by it. Until an application names
# a ledger, no driver is in use, the standard library's included.
FORBIDDEN_BY_STATEMENT = {
    "import redrive": [*NEVER, "sqlite3"],
    "import redrive; redrive.Redrive": NEVER,
    PRODUCER: [*NEVER, *NOT_FOR_PRODUCERS],
    "from redrive.client import Client": [*CLI, *WEB, *BROKERS, *DRIVERS, *HEAVY, "sqlite3"],
    "from redrive.receiver import verify": [*NEVER, *ENGINE, "redrive.ledger", "sqlite3"],
    "from redrive.receiver import Inbox": [*CLI, *WEB, *BROKERS, *HEAVY, *ENGINE, *LEDGERS, "sqlite3"],
}


def loaded_by(statement: str) -> set[str]:
    """The modules that a fresh interpreter has beyond its own after ``statement``."""
    script = (
        "import sys, json; before = set(sys.modules)\n"
        f"{statement}\n"
        "print(json.dumps(sorted(set(sys.modules) - before)))"
    )
    process = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=False)
    if process.returncode != 0:
        raise SystemExit(f"slim: `{statement}` failed:\n{process.stderr}")
    return set(json.loads(process.stdout.splitlines()[-1]))


def unwanted(modules: set[str], forbidden: list[str]) -> list[str]:
    """Return the ``forbidden`` modules or packages that are among ``modules``, and any excess over the budget."""
    problems = [name for name in forbidden if any(m == name or m.startswith(f"{name}.") for m in modules)]
    if (count := sum(name.startswith("redrive.") for name in modules)) > MAX_OWN_MODULES:
        problems.append(f"{count} of redrive's modules (at most {MAX_OWN_MODULES} are allowed)")
    return problems


def main() -> int:
    """Exit status: 1 when an import loads what it should not."""
    failed = False
    for statement, forbidden in FORBIDDEN_BY_STATEMENT.items():
        modules = loaded_by(statement)
        if "redrive" not in modules:
            raise SystemExit("slim: redrive was not loaded by its own import: nothing was checked")
        heavy_modules = unwanted(modules, forbidden)
        failed = failed or bool(heavy_modules)
        verdict = (
            f"loads {', '.join(heavy_modules)}"
            if heavy_modules
            else f"ok, {len(modules)} modules, none of {len(forbidden)} heavy"
        )
        print(f"slim: `{statement}`: {verdict}")
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
