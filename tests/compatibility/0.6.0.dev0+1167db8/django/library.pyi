# ruff: noqa
# What the documentation of this release imports, and what is reached from there.
from redrive.contrib.django import app
from redrive.contrib.django.application import DjangoRedrive
from redrive.contrib.django.apps import RedriveConfig
from redrive.contrib.django.backend import RedriveBackend
from redrive.contrib.django.backend.backend import RedriveBackend
from redrive.contrib.django.backend.results import RedriveTaskResult
from redrive.contrib.django.conf import Config
from redrive.contrib.django.management.commands.redrive import Command
from redrive.contrib.django.testing import DjangoSandbox
from redrive.contrib.django.urls import app_name
from redrive.contrib.django.urls import urlpatterns
from redrive.contrib.django.views import actor_from_permissions
from redrive.contrib.django.worker import app

app: DjangoRedrive
app_name: str
urlpatterns: list

def actor_from_permissions(request: HttpRequest) -> Actor | None: ...

class Command:
    def add_arguments(self, parser: argparse.ArgumentParser) -> None: ...
    def run_from_argv(self, argv: Sequence[str]) -> None: ...
    def handle(self, *args: str, **options: Any) -> None: ...

class Config:
    def __init__(
        self,
        database: str = "default",
        environment: str = ...,
        ledger_parameters: Mapping[str, str] = ...,
        options: Mapping[str, Any] = ...,
        task_modules: Collection[str] = (),
        console_actor: str = "redrive.contrib.django.views.actor_from_permissions",
    ) -> None: ...
    database: str
    environment: str
    ledger_parameters: Mapping[str, str]
    options: Mapping[str, Any]
    task_modules: Collection[str]
    console_actor: str

class DjangoRedrive:
    connection: Any
    has_test_database: bool
    url: str
    ledger: Ledger
    def init(self) -> list[str]: ...
    def locate(self) -> None: ...
    def current_transaction(self) -> Any: ...
    def remove_handler(self, name: str) -> None: ...
    config: Any
    was_used: Any

class DjangoSandbox:
    def __init__(self, *, clock: Clock | None = None) -> None: ...
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...

class RedriveBackend:
    def __init__(self, alias: str, params: Mapping[str, Any]) -> None: ...
    def check(self, **kwargs: Any) -> list[Any]: ...
    def validate_task(self, task: Task) -> None: ...
    def enqueue(self, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]) -> TaskResult: ...
    def get_result(self, result_id: str) -> TaskResult: ...

class RedriveConfig:
    def ready(self) -> None: ...

class RedriveTaskResult:
    return_value: Any
    task: django.tasks.base.Task
    id: str
    status: django.tasks.base.TaskResultStatus
    enqueued_at: datetime.datetime | None
    started_at: datetime.datetime | None
    finished_at: datetime.datetime | None
    last_attempted_at: datetime.datetime | None
    args: list[typing.Any]
    kwargs: dict[str, typing.Any]
    backend: str
    errors: list[django.tasks.base.TaskError]
    worker_ids: list[str]
