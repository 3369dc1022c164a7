"""The options that are stored with a job only if it uses them: its pool, timeout, retried exceptions and metadata.

The headers of a consumed broker message are stored here too, so that they take no part in the payload's hash.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from functools import lru_cache
from typing import Any, Final, NamedTuple

from redrive.domain.handlers import ALERT, QUEUE_PREFIX, WEBHOOK, handler_name_of
from redrive.domain.payload import canonical_json
from redrive.domain.payload_size import SizeLimit
from redrive.domain.pools import DEFAULT_POOL, check_pool, is_django_queue
from redrive.domain.units import TEN_YEARS
from redrive.domain.values import check_slug, duration_us, utc_us
from redrive.errors import InvalidInput, PayloadInvalid

MAX_METADATA_BYTES: Final = 4096
_METADATA_LIMIT: Final = SizeLimit(MAX_METADATA_BYTES, "metadata", "metadata", "put larger values in the payload")
MAX_RETRY_ON: Final = 50
_MAX_CLASS_NAME: Final = 200
_MAX_CACHED_CHARS: Final = 16_384
_MAIN: Final = "__main__."
NEVER: Final = "never"
"""The text form of ``expires=None``."""

RetryOn = type[BaseException] | str | Sequence[type[BaseException] | str]
"""Exception classes, or their names as a traceback prints them."""


class UnsetPriority(int):
    """The default priority of a call, which its handler's priority overrides."""


DEFAULT_PRIORITY: Final[int] = UnsetPriority(2)


class Expiry(NamedTuple):
    """A job's ``expires``: microseconds after its due time, or a time. With neither, the job never expires."""

    after_us: int | None = None
    at: int | None = None

    def time(self, due_at: int) -> int | None:
        """Return when a job that is due at ``due_at`` expires, or None if it never does."""
        return self.at if self.after_us is None else due_at + self.after_us


class JobOptions(NamedTuple):
    """One job's options. None means that the option is not set."""

    pool: str | None = None
    timeout_us: int | None = None
    retry_on: tuple[str, ...] | None = None
    metadata: str | None = None
    """A JSON object."""
    message: str | None = None
    """A consumed message's headers and properties, from :func:`redrive.domain.message.encode_metadata`."""
    reuse_check: str | None = None
    """When an ``after_delete`` job was checked for reuse, and how to check it again. Empty if it needs no check."""
    swept_tenant: str | None = None
    """The tenant whose rows a sweep's job concerns, if the job is stored under another name."""
    on_failure: str | None = None
    callbacks: tuple[tuple[str, str], ...] | None = None
    """The failure callbacks that this job is or descends from, each with its failed task. They are not repeated."""
    failure: str | None = None
    """In a failure callback, a JSON object with the fields of ``Failure``, ``envelope_version`` and ``generation``."""
    expires: Expiry | None = None

    @property
    def named_pool(self) -> str | None:
        """The job's pool, or None for the default pool."""
        return None if self.pool == DEFAULT_POOL else self.pool

    @property
    def for_new_call(self) -> JobOptions:
        """The options that a replacement can inherit. It descends from its own caller's failure callbacks."""
        return self._replace(callbacks=None)

    def callbacks_for_children(self, handler: str) -> tuple[tuple[str, str], ...]:
        """Return the ``callbacks`` of the work that this job of ``handler`` enqueues.

        Once the failed task itself enqueues work, its chain has moved on, and may need the callback again. A Django
        queue's handler runs many tasks, so its name does not show that.
        """
        return tuple((name, task) for name, task in self.callbacks or () if task != handler or is_django_queue(task))

    def over(self, earlier: JobOptions) -> JobOptions:
        """Return these options, with those of an ``earlier`` job in place of the unset ones."""
        return JobOptions._make(old if new is None else new for new, old in zip(self, earlier, strict=True))


NO_OPTIONS: Final = JobOptions()


def check_options(
    pool: object, timeout: Any, retry_on: object, metadata: object, on_failure: object = None
) -> JobOptions:
    """Validate the options of an enqueue call, or raise :class:`InvalidInput`."""
    timeout_us = None if timeout is None else duration_us(timeout, "timeout")
    if timeout_us == 0:
        raise InvalidInput("timeout must be greater than 0", param="timeout", hint="omit it to use the handler's")
    return JobOptions(
        None if pool is None else check_pool(pool),
        timeout_us,
        None if retry_on is None else check_retry_on(retry_on),
        None if metadata is None else _encode_metadata(metadata),
        on_failure=None if on_failure is None else callback_name(on_failure),
    )


def callback_name(on_failure: object) -> str:
    """Return the name of the task or handler in ``on_failure``, or raise :class:`InvalidInput`."""
    name = handler_name_of(on_failure)
    if not isinstance(name, str) or getattr(on_failure, "_options", None):
        raise InvalidInput(
            "on_failure must be a task without using(), or the name of a task or handler",
            param="on_failure",
            hint="register the callback with @app.task, and set its options there",
        )
    if name in (WEBHOOK, ALERT) or name.startswith(QUEUE_PREFIX):  # these would send the job's arguments elsewhere
        raise InvalidInput(
            f"on_failure cannot be {name!r}, because that name is reserved for a built-in handler",
            param="on_failure",
            hint="name a task that publishes the event or sends the message",
        )
    return check_slug(name, "on_failure")


def check_expires_duration(expires: Any, param: str = "expires") -> int:
    """Convert an ``expires`` that must be a duration to microseconds, or raise :class:`InvalidInput`."""
    if (after_us := duration_us(expires, param)) == 0:
        raise InvalidInput("expires must be greater than 0", param=param, hint="omit it for a job that never expires")
    return after_us


def check_expires(expires: object, due_at: int) -> Expiry:
    """Validate the ``expires`` of a job that is due at ``due_at``, or raise :class:`InvalidInput`."""
    if expires in (None, NEVER):
        return Expiry()
    if not isinstance(expires, datetime):
        return Expiry(after_us=check_expires_duration(expires))
    if (expires_at := utc_us(expires, "expires")) - due_at > TEN_YEARS:
        raise InvalidInput("expires is more than ten years after the job's due time", param="expires")
    return Expiry(at=expires_at)


def early_expiry_error() -> InvalidInput:
    """Build the error for a job that could never start."""
    hint = "nothing was enqueued; pass a later time, or a duration, which counts from the due time"
    return InvalidInput("expires must be after the job's due time", param="expires", hint=hint)


def check_priority(priority: object) -> int:
    """Validate a priority, or raise :class:`InvalidInput`."""
    if isinstance(priority, bool) or priority not in (0, 1, 2, 3):
        raise InvalidInput("priority must be 0, 1, 2 or 3", param="priority")
    return int(priority)


def _encode_metadata(metadata: object) -> str:
    if not isinstance(metadata, Mapping):
        raise InvalidInput(f"metadata must be a JSON object, not {type(metadata).__name__}", param="metadata")
    try:
        return canonical_json(dict(metadata), _METADATA_LIMIT).decode()
    except PayloadInvalid as exc:
        raise PayloadInvalid(f"metadata must be JSON: {exc.message}", param="metadata") from None


def check_retry_on(retry_on: object) -> tuple[str, ...]:
    """Return the sorted names of the exception classes in ``retry_on``, or raise :class:`InvalidInput`."""
    names = set()
    for item in retry_on if isinstance(retry_on, list | tuple | set | frozenset) else (retry_on,):
        if isinstance(item, type) and issubclass(item, BaseException):
            names.add(_class_name(item))
        elif isinstance(item, str) and len(item) <= _MAX_CLASS_NAME and _is_class_name(item):
            names.add(item.removeprefix("builtins."))
        else:
            raise InvalidInput(
                "retry_on must contain exception classes or their names",
                param="retry_on",
                hint='for example retry_on=[ConnectionError, "shop.errors.GatewayDown"]',
            )
    if len(names) > MAX_RETRY_ON:
        raise InvalidInput(f"retry_on has more than {MAX_RETRY_ON} classes", param="retry_on", hint="name a base class")
    return tuple(sorted(names))


def _is_class_name(text: str) -> bool:
    return all(part.isidentifier() or part == "<locals>" for part in text.split("."))


def _class_name(cls: type) -> str:
    return f"{cls.__module__}.{cls.__qualname__}".removeprefix("builtins.")


def is_listed(cls: type, names: Iterable[str]) -> bool:
    """Return whether ``names`` lists this very class. Names are compared, so that no module is imported for a job."""
    # A worker imports the producer's main script under another name.
    return not {_class_name(cls), _MAIN + cls.__qualname__}.isdisjoint(names)


def encode_options(options: JobOptions, priority: int, enqueued_at: int | None = None) -> str:
    """Encode options for the ledger. They include the priority, so that a lease identifies its route.

    ``enqueued_at`` lets a Django task start without a query. It is not an option, so no successor inherits it.
    """
    values = {**options._asdict(), "enqueued_at": enqueued_at}
    fields = {name: value for name, value in values.items() if value is not None}
    return json.dumps({**fields, "priority": priority}, ensure_ascii=False, separators=(",", ":"))


def decode_options(text: str) -> tuple[JobOptions, int]:
    """Return the options and priority that :func:`encode_options` stored. Unknown fields are ignored."""
    return (_parse_cached if len(text) <= _MAX_CACHED_CHARS else _parse_options)(text)


def _parse_options(text: str) -> tuple[JobOptions, int]:
    fields = json.loads(text)
    values = map(fields.get, JobOptions._fields)
    options = JobOptions._make(tuple(value) if isinstance(value, list) else value for value in values)
    if options.expires is not None:
        options = options._replace(expires=Expiry(*options.expires))
    if options.callbacks is not None:
        options = options._replace(callbacks=tuple((callback, task) for callback, task in options.callbacks))
    return options, fields["priority"]


_parse_cached = lru_cache(maxsize=1024)(_parse_options)


def options_of(text: str | None) -> JobOptions:
    """Return the options that are stored as ``text``, which is None for a job without any."""
    return NO_OPTIONS if text is None else decode_options(text)[0]


def event_version_of(text: str | None) -> int | None:
    """Return the payload version in a webhook's lease. A claim returns it in the format of a job's options."""
    return None if text is None else json.loads(text).get("event_version")


def is_ordered_event(text: str | None) -> bool:
    """Return whether the options in a webhook's lease show that it belongs to a sequence."""
    return text is not None and "is_ordered" in json.loads(text)


def enqueued_at_of(text: str | None) -> int | None:
    """Return the enqueue time that :func:`encode_options` stored, if any."""
    return None if text is None else json.loads(text).get("enqueued_at")


def earliest_expiry_of(text: str | None) -> int | None:
    """Return the earliest time at which a job can expire, which the ledger adds to its stored options."""
    return None if text is None else json.loads(text).get("earliest_expiry")


def metadata_of(text: str | None) -> dict[str, Any]:
    """Return a new dictionary with the metadata in a job's stored options."""
    metadata: dict[str, Any] = json.loads(options_of(text).metadata or "{}")
    return metadata
