"""The ``[queues.NAME]`` tables. Errors never quote a value, which may contain a credential."""

import re
from collections.abc import Callable, Mapping
from dataclasses import MISSING, dataclass
from typing import Any, Final, NamedTuple
from urllib.parse import unquote, urlsplit
lazy import ssl

from redrive.domain.handlers import QUEUE_PREFIX
from redrive.domain.options import boolean, errors_at, integer_in, one_of, option, options_of, read_table
from redrive.domain.policy import JOBS, OnUnknown, ResolvedPolicy, policy_from_table
from redrive.domain.quantities import size_in
from redrive.domain.values import check_label, check_slug, duration_us
from redrive.errors import ConfigError, InvalidInput
from redrive.webhooks.secrets import SecretUnavailable, looks_like_ref, parse_ref, resolve
from redrive.worker.queues.url import SINGLE_REDIS_HINT, unsupported_redis_topology


class BrokerKind(NamedTuple):
    """A kind of broker: its extra, its URL schemes, and the options that it has beyond the common ones."""

    extra: str
    schemes: tuple[str, ...]
    options: frozenset[str]


SQS_REGION: Final = re.compile(r"(?:^|[./])sqs(?:-fips)?\.([a-z]{2,4}(?:-[a-z]+)+-\d+)\.")
_COMMON_OPTIONS: Final = frozenset({"kind", "url", "queue", "ca_file", "timeout", "policy", "max_message"})
_CONSUME_OPTIONS: Final = frozenset({"dead", "consume", "key", "tenant", "max_backlog", "body", "store_headers"})
_IMPORT_OPTIONS: Final = frozenset({"import", "idempotent", "watch", "store_error_message"})
_DEAD_LETTER_QUEUE: Final = _CONSUME_OPTIONS | _IMPORT_OPTIONS | {"default_origin"}
_CLIENT_CERTIFICATE: Final = frozenset({"cert_file", "key_file"})
KINDS: Final = {
    "rabbitmq": BrokerKind(
        "rabbitmq",
        ("amqp", "amqps"),
        _DEAD_LETTER_QUEUE | _CLIENT_CERTIFICATE | {"exchange", "routing_key", "bindings", "unroutable"},
    ),
    "sqs": BrokerKind("sqs", ("https", "http"), _DEAD_LETTER_QUEUE | {"region", "ordered", "unwrap_sns"}),
    "redis-stream": BrokerKind(
        "redis",
        ("redis", "rediss"),
        _CONSUME_OPTIONS | _CLIENT_CERTIFICATE | {"group", "exclusive_group", "reclaim", "start"},
    ),
    "bullmq": BrokerKind("bullmq", ("redis", "rediss"), _IMPORT_OPTIONS | _CLIENT_CERTIFICATE | {"prefix"}),
}


def _read_text(raw: Any, key: str) -> str:
    return check_label(raw, key, max_length=4096)


def _read_name(raw: Any, key: str) -> str:
    if len(_read_text(raw, key).encode()) > 255:
        raise InvalidInput(f"{key} is longer than 255 bytes")
    return str(raw)


def _read_seconds(raw: Any, key: str) -> float:
    if not (microseconds := duration_us(raw, key)):
        raise InvalidInput(f"{key} must be greater than 0")
    return microseconds / 1e6


def _read_start(raw: Any, key: str) -> str:
    if not re.fullmatch("beginning|end|group:.+", _read_text(raw, key)):
        raise InvalidInput(f'{key} must be "beginning", "end" or "group:NAME"')
    return str(raw)


def _read_bindings(raw: Any, key: str) -> tuple[tuple[str, str], ...]:
    def is_patterns(value: Any) -> bool:
        return isinstance(value, list | tuple) and all(isinstance(pattern, str) for pattern in value)

    if not isinstance(raw, Mapping) or not all(map(is_patterns, raw.values())):
        hint = 'for example: bindings = { shop = ["order.*"] }; use "#" for a fanout or headers exchange'
        raise InvalidInput(f"{key} must map each exchange to a list of routing key patterns", hint=hint)
    return tuple((_read_name(exchange, key), pattern) for exchange, patterns in raw.items() for pattern in patterns)


def _read_policy(raw: Any, key: str) -> ResolvedPolicy:
    policy = policy_from_table(raw, JOBS)
    if policy.on_unknown is OnUnknown.CONFIRM:
        raise InvalidInput("policy on_unknown must be retry or hold, because a broker cannot confirm a past publish")
    return policy


@dataclass(frozen=True, slots=True)
class QueueSettings:
    """One queue on a broker. Durations are in seconds.

    Attributes:
        name: The queue's name in redrive, which is also the destination of its deliveries.
        sandboxed: Whether a test sandbox has replaced the broker. Not a configuration option.
    """

    name: str
    kind: str = option(
        MISSING,
        one_of(KINDS),
        "The broker: ``rabbitmq``, ``sqs``, ``redis-stream`` or ``bullmq``.",
        default_text="required",
    )
    url: str = option(
        "",
        _read_text,
        "The broker's URL, or a reference to it: ``env:NAME`` or ``file:/absolute/path``.",
        default_text="required, except for SQS",
        secret=True,
    )
    queue: str = option(
        "",
        _read_name,
        "The queue or stream on the broker.",
        default_text="the table's name, unless ``exchange`` is set",
    )
    dead: str | None = option(
        None, _read_name, "The dead-letter queue or stream. Required for consuming and importing."
    )
    exchange: str = option("", _read_name, "Publish through this exchange instead of directly to ``queue``.")
    routing_key: str = option("", _read_name, "The routing key to use with ``exchange``.")
    region: str | None = option(
        None, _read_name, "The AWS region.", default_text="from ``url`` or the AWS configuration"
    )
    prefix: str = option("bull", _read_name, "The BullMQ key prefix.")
    group: str = option("redrive", _read_name, "The Redis consumer group.")
    exclusive_group: bool = option(
        False,
        boolean,
        "Declare that no other handler or ledger reads the group. Required if the Redis user may not run ``XINFO`` "
        "and ``XGROUP``, with which workers check this.",
    )
    reclaim: float = option(
        30.0, _read_seconds, "Time after which another worker takes over an unacknowledged entry.", unit="s"
    )
    ca_file: str | None = option(
        None, _read_text, "PEM file of certificate authorities to trust.", default_text="public authorities"
    )
    cert_file: str | None = option(None, _read_text, "PEM file of the client certificate.")
    key_file: str | None = option(
        None, _read_text, "PEM file of the client certificate's unencrypted key, if separate."
    )
    timeout: float = option(10.0, _read_seconds, "Time limit for connecting and for each response.", unit="s")
    policy: ResolvedPolicy = option(JOBS, _read_policy, "The retry policy for publishing.", default_text="as for jobs")  # noqa: RUF009
    max_message: int | None = option(
        None, size_in(1, 2**63), "Message size limit, such as ``256KiB``.", default_text="the broker's default"
    )
    consume: str | None = option(None, check_slug, "The handler that runs the queue's messages.")
    key: str | None = option(
        None,
        _read_name,
        "Header or JSON field that holds a consumed message's idempotency key.",
        default_text="the message's ID",
    )
    tenant: str | None = option(
        None,
        _read_name,
        "Header or JSON field that holds a consumed message's tenant.",
        default_text="the tenant ``default``",
    )
    max_backlog: int = option(10_000, integer_in(1), "Number of waiting jobs at which consuming stops.")
    auto_import: bool = option(
        False, boolean, "Whether workers import dead letters continuously, and not only during a replay.", key="import"
    )
    idempotent: bool = option(False, boolean, "Whether the queue's consumer can safely process a message twice.")
    watch: float | None = option(
        None,
        _read_seconds,
        "How long a replay waits to see whether a message is dead-lettered again. Ignored for BullMQ.",
        default_text="60 seconds, or on SQS the visibility timeout × (``maxReceiveCount`` + 1)",
    )
    sandboxed: bool = False
    default_origin: bool = option(
        False,
        boolean,
        "Whether dead letters of unknown origin belong to this queue. One queue per dead-letter queue can set it.",
    )
    bindings: tuple[tuple[str, str], ...] | None = option(
        None,
        _read_bindings,
        "Every binding of the queue. Identifies the origin of a dead letter that records only its route.",
    )
    start: str | None = option(
        None,
        _read_start,
        "Where a new consumer group starts: ``beginning``, ``end``, or ``group:NAME`` for the position of another "
        "group. Required if another group has read the stream.",
    )
    unroutable: str | None = option(
        None,
        one_of(("retry", "dead", "discard")),
        "Action for a message that no queue is bound to receive from ``exchange``: ``retry``, ``dead`` or ``discard``.",
        default_text="``dead`` if ``send`` set the routing key, otherwise ``retry``",
    )
    ordered: bool | None = option(
        None,
        boolean,
        "Whether each message group of a FIFO queue is sent and consumed as a sequence.",
        default_text="true for sending, and false for consuming",
    )
    body: str = option(
        "json", one_of(("json", "bytes")), "The form in which the handler receives a body: ``json`` or ``bytes``."
    )
    unwrap_sns: bool = option(
        False, boolean, "Whether the handler receives the message inside an SNS notification instead of the envelope."
    )
    store_headers: str = option(
        "auto",
        one_of(("auto", "always", "never")),
        "When to store a consumed message's headers, properties and routing key for ``ctx.message``: ``always``, "
        "``never``, or ``auto`` for all but plain messages.",
    )
    store_error_message: bool = option(
        False, boolean, "Whether to store the redacted exception message of each imported dead letter."
    )
    adapter: Callable[[QueueSettings], Any] | None = None
    """Creates the adapter of a queue that an integration such as Celery's provides. Not a configuration option."""
    find_tenants: Callable[[Any], set[str]] | None = None
    """Returns the tenants for which a message to an integration's queue acts. Not a configuration option."""
    reader: Callable[[QueueSettings], Any] | None = None
    """Creates the reader of the task results that an integration reports. Not a configuration option."""
    sqs_addresses: tuple[str, ...] = ()
    """The URLs of ``queue`` and ``dead``, if they were given as URLs or ARNs."""

    @property
    def handler(self) -> str:
        """The name of the built-in handler that publishes to this queue."""
        return QUEUE_PREFIX + self.name

    @property
    def is_fifo(self) -> bool:
        """Whether this is an SQS FIFO queue."""
        return self.kind == "sqs" and self.queue.endswith(".fifo")

    @property
    def sends_in_order(self) -> bool:
        """Whether each message group is sent as a sequence."""
        return self.ordered is not False and self.is_fifo

    @property
    def consumes_in_order(self) -> bool:
        """Whether the jobs of each consumed message group form a sequence."""
        return bool(self.ordered) and self.is_fifo

    @property
    def dead_queue(self) -> str:
        """The dead-letter queue's name. Raises :class:`ConfigError` if there is none."""
        if self.dead is None:
            raise ConfigError(f"queues.{self.name} has no dead-letter queue", param="queues", hint='set dead = "NAME"')
        return self.dead

    def tls_context(self) -> ssl.SSLContext:
        """Return a TLS context that verifies the broker. Raises :class:`ConfigError` if a file is unusable."""
        failed_key = "ca_file"
        try:
            context = ssl.create_default_context(cafile=self.ca_file)
            if self.cert_file:
                failed_key = "cert_file or key_file"
                context.load_cert_chain(self.cert_file, self.key_file, password="")
        except OSError:
            problem = f"queues.{self.name}: {failed_key} is not a readable, unencrypted PEM file"
            raise ConfigError(problem, param="queues") from None
        return context

    def resolve_url(self) -> str:
        """Return the URL, credentials included. Raises :class:`ConfigError` if it is unavailable or malformed."""
        url = self.url
        try:
            if looks_like_ref(url):
                url = resolve(parse_ref(url, "url")).reveal().decode(errors="replace")
            url = _standard_url(url)
            _check_url(self, url)
        except (InvalidInput, SecretUnavailable) as error:
            raise ConfigError(f"queues.{self.name}: {error.message}", param="queues", hint=error.hint) from None
        return url

    def broker_address(self) -> tuple[str | None, int | None, str, str | None]:
        """Return the host, port, path and region. Raises :class:`ConfigError` if the URL is unavailable."""
        url = urlsplit(self.resolve_url() if self.url else "")
        path = url.path.removesuffix(f"/{self.queue}") if self.kind == "sqs" else url.path
        return url.hostname, url.port, unquote(path).strip("/"), self.region


OPTIONS: Final = options_of(QueueSettings)


def parse_queues(tables: Mapping[str, Any]) -> dict[str, QueueSettings]:
    """Validate the ``[queues]`` table without reading secrets or contacting a broker. Raises :class:`ConfigError`."""
    if not isinstance(tables, Mapping):
        raise ConfigError("queues must map each queue's name to its options", param="queues")
    queues = {}
    for name, table in tables.items():
        with errors_at(f"queues.{name}", param="queues", kind=ConfigError):
            check_slug(name, "the name", max_length=80)
            queues[name] = table if isinstance(table, QueueSettings) else _parse_queue(name, table)
    return queues


def _parse_queue(name: str, table: Any) -> QueueSettings:
    if not isinstance(table, Mapping):
        raise InvalidInput("expected a table, such as [queues.orders]")
    kind = OPTIONS["kind"](table.get("kind"), "kind")
    valid_options = {key: OPTIONS[key] for key in sorted(_COMMON_OPTIONS | KINDS[kind].options)}
    # A stricter similarity avoids a misleading suggestion for an option of another kind of broker.
    values = read_table(
        table, valid_options, noun=f"an option of {kind} queues", listing="the options are", similarity=0.75
    )
    if kind == "sqs":
        _expand_sqs_addresses(values)
    url = values.get("url", "")
    if "exchange" not in values:
        values.setdefault("queue", (kind == "sqs" and _queue_name_in_url(url)) or name)
    settings = QueueSettings(name, **values)
    if looks_like_ref(url):
        parse_ref(url, "url")
    else:
        _check_url(settings, _standard_url(url))
    _check_combination(settings)
    return settings


def _expand_sqs_addresses(values: dict[str, Any]) -> None:
    """Replace an ARN or URL in ``queue`` and ``dead`` with its name, and take the default location from it."""
    if "url" in values:
        values["url"] = _standard_url(values["url"])
    addresses = []
    for key in ("queue", "dead"):
        address = _standard_url(values.get(key) or "")
        if name := _queue_name_in_url(address):
            if values[key].startswith("arn:"):  # it names no endpoint, so AWS_ENDPOINT_URL still applies
                values.setdefault("region", values[key].split(":")[3])
            else:
                values.setdefault("url", address.rstrip("/").removesuffix(name))
            values[key] = name
            addresses.append(address)
    values["sqs_addresses"] = tuple(addresses)


def _standard_url(address: str) -> str:
    """Convert a queue's ARN to its URL, and a Valkey URL to a Redis URL. Other text is returned unchanged."""
    if match := re.fullmatch(r"arn:(aws[a-z-]*):sqs:([a-z0-9-]+):([0-9]+):([\w.-]+)", address):
        partition, region, account, name = match.groups()
        return f"https://sqs.{region}.amazonaws.com{'.cn' if partition == 'aws-cn' else ''}/{account}/{name}"
    return re.sub("^valkey(?=s?://)", "redis", address)


def _check_sqs_location(settings: QueueSettings, url: str) -> None:
    """Refuse addresses that disagree, because a queue of the same name elsewhere would be used instead."""
    addresses = (url, *settings.sqs_addresses)
    accounts = {account for address in addresses for account in address.split("/")[3:4] if account}
    regions = {region for address in addresses for region in SQS_REGION.findall(address)}
    if len(accounts) > 1 or len(regions | ({settings.region} - {None})) > 1:
        raise InvalidInput("url, queue and dead must be in the same AWS account and region")


def _check_combination(settings: QueueSettings) -> None:
    if settings.routing_key and not settings.exchange:
        raise InvalidInput("routing_key requires exchange")
    if settings.unroutable and not settings.exchange:
        raise InvalidInput("unroutable requires exchange", hint="a message for a missing queue is always retried")
    if (settings.unwrap_sns or settings.body != "json") and not settings.consume:
        raise InvalidInput("body and unwrap_sns require consume", hint="name the handler that runs the messages")
    if settings.key_file and not settings.cert_file:
        raise InvalidInput("key_file requires cert_file")
    if settings.consume and not settings.dead:
        raise InvalidInput("consume requires dead", hint="name the queue that receives undecodable messages")
    if settings.auto_import and not settings.dead and settings.kind != "bullmq":
        raise InvalidInput("import requires dead", hint="name the dead-letter queue to import from")
    if (settings.default_origin or settings.bindings is not None) and not settings.dead:
        raise InvalidInput("default_origin and bindings require dead", hint="they apply to imported dead letters")
    if settings.start and not settings.consume:
        raise InvalidInput("start requires consume")
    if settings.start == f"group:{settings.group}":
        raise InvalidInput("start must name a group other than redrive's own")
    if settings.dead and not settings.queue:
        raise InvalidInput("dead requires queue", hint="name the queue that the dead letters come from")
    if settings.dead == settings.queue:
        raise InvalidInput("dead and queue must be different queues")
    if settings.kind == "sqs" and settings.dead and settings.dead.endswith(".fifo") != settings.is_fifo:
        raise InvalidInput("queue and dead must both be FIFO queues, or both be standard queues")


def _queue_name_in_url(url: str) -> str:
    """Return the queue name in ``https://HOST/ACCOUNT/NAME``, or an empty string for any other URL."""
    parts = url.rstrip("/").split("/")
    return parts[4] if url.startswith("http") and len(parts) == 5 else ""


def _check_url(settings: QueueSettings, url: str) -> None:
    if settings.sqs_addresses:
        _check_sqs_location(settings, url)
    if not url and settings.kind == "sqs":
        return
    schemes = KINDS[settings.kind].schemes
    if "redis" in schemes and (topology := unsupported_redis_topology(url)):
        raise InvalidInput(f"url is for {topology}, which redrive does not support", hint=SINGLE_REDIS_HINT)
    try:
        parts = urlsplit(url)
        # An @ after the host means that an unescaped password was cut short and would be read as the host.
        has_stray_at = "@" in parts.path + parts.query + parts.fragment
        valid = parts.scheme in schemes and parts.hostname and parts.port != 0 and not has_stray_at
    except ValueError:
        valid = False
    if not valid:
        raise InvalidInput(
            f"url must be a URL with a host that starts with {' or '.join(f'{scheme}://' for scheme in schemes)}",
            hint="percent-encode special characters in the password; use env:NAME to read the URL from a variable",
        )
    if (settings.ca_file or settings.cert_file) and parts.scheme not in ("amqps", "rediss", "https"):
        raise InvalidInput(f"ca_file and cert_file require TLS, so url must start with {parts.scheme}s://")
    if settings.kind == "sqs" and parts.username:
        raise InvalidInput("an SQS url cannot contain credentials", hint="use the AWS credential chain")
    if settings.kind == "sqs" and _queue_name_in_url(url) not in ("", settings.queue):
        raise InvalidInput("url and queue name different queues", hint="set queue to the last part of the URL")
