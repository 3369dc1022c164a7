"""Registers functions as commands, with shared options and error handling.

``redrive --help`` imports this module, so the configuration and ledger packages are imported only once a command is
registered.
"""

import contextlib
import errno
import functools
import inspect
import logging
import os
import re
import sys
import traceback
from collections.abc import Callable, Mapping, Sequence
from typing import Annotated, Any, Final, NamedTuple, get_args

import typer
from typer.core import TyperCommand, TyperGroup

from redrive.cli.dry_run import DryRun, run_dry
from redrive.cli.help_text import GLOBAL_PANEL, SETTINGS_PANEL, HelpAll, format_help
from redrive.cli.output import Output, OutputMode
from redrive.domain.selectors import refuse_missing, without_none
from redrive.domain.spelling import close_names
from redrive.errors import CREATE_LEDGER_HINT, RUN_INIT_HINT, InvalidInput, NotFound, RedriveError
from redrive.hints import use_hints
from redrive.log_redaction import format_traceback
lazy from redrive.cli.session import CliSession
lazy from redrive.config.settings import DECLARATIONS, flag_name
lazy from redrive.ledger.queries.criteria import PARAMETERS

EXIT_INTERRUPTED: Final = 130
REGISTERED: Final[dict[str, typer.Typer]] = {}
"""The commands of the modules that have been imported, by path."""
IF_SET: Final = sentinel("IF_SET")
"""Marks an option that is left out of a command's ``options`` unless the user sets it."""
IS_REQUIRED: Final = sentinel("IS_REQUIRED")
"""Marks one of a command's ``options`` that the user must set."""


class OptionReader(NamedTuple):
    """In the annotation of one of a command's ``options``, the function that converts its value, if there is one."""

    read: Callable[[Any], Any] | None


def _setting_option(flag: str, text: str, metavar: str, cli_type: Any = str) -> Any:
    """Return the annotation from which Typer builds a setting's option."""
    option = typer.Option(
        f"{flag}/--no-{flag[2:]}" if cli_type is bool else flag,
        help=text,
        metavar=metavar or None,
        rich_help_panel=SETTINGS_PANEL,
    )
    return Annotated[cli_type | None, option]


@functools.cache
def setting_options() -> Mapping[str, Any]:
    """Return the option of each setting that has one, by setting name."""
    return {
        name: _setting_option(
            flag_name(name),
            setting.option.help("; repeatable" if setting.type.cli_type == list[str] else ""),
            setting.type.metavar,
            setting.type.cli_type,
        )
        for name, setting in DECLARATIONS.items()
        if setting.type.metavar is not None
    }


def _global_option(annotation: Any, *flags: str, text: str, **option_kwargs: Any) -> Any:
    return Annotated[annotation, typer.Option(*flags, help=text, rich_help_panel=GLOBAL_PANEL, **option_kwargs)]


_ROOT_SETTINGS: Final[Mapping[str, Any]] = {
    "ledger": _setting_option(
        "--ledger",
        "Ledger database or API server: sqlite:///PATH, postgresql://user@host/db or https://host "
        "(default: sqlite:///redrive.db)",
        "URL",
    ),
    "environment": _setting_option(
        "--environment", "Environment that the ledger must belong to (default: development)", "NAME"
    ),
    "app": _setting_option(
        "--app", "Import path of your Redrive object, such as shop.tasks:app (default: none)", "MODULE:ATTR"
    ),
}
"""The settings that may precede the command name. A test keeps these copies equal to :func:`setting_options`."""
GLOBAL_OPTIONS: Final[Mapping[str, Any]] = {
    "config": _global_option(str | None, "--config", text="Configuration file (default: redrive.toml)", metavar="FILE"),
    "profile": _global_option(
        str | None, "--profile", text="Apply the profile.NAME table of the configuration file", metavar="NAME"
    ),
    "all_tenants": _global_option(bool, "--all-tenants", text="Ignore the tenant setting, and cover all tenants"),
    "output": _global_option(OutputMode | None, "--output", "-o", text="Output format (default: table)"),
    "quiet": _global_option(bool, "--quiet", "-q", text="Hide progress and informational messages"),
    "verbose": _global_option(
        int, "--verbose", "-v", text="Log more detail to stderr; -vv adds debug logs", count=True
    ),
    "no_input": _global_option(bool, "--no-input", text="Fail instead of prompting for confirmation"),
}
WRITE_ERRNOS: Final = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO)
_FLAG_DEFAULTS: Final = {
    "verbose": 0,
    **dict.fromkeys(("quiet", "no_input", "all_tenants", "dry_run", "help_all"), False),
}
COMMON_SETTINGS: Final = tuple(_ROOT_SETTINGS)
OPTIONS_WITH_VALUE: Final = frozenset(
    flag
    for kind, option in map(get_args, (*_ROOT_SETTINGS.values(), *GLOBAL_OPTIONS.values()))
    for flag in (option.default, *option.param_decls)
    if kind not in (bool, int)
)
"""Options that take a value and may precede the command name."""

Yes = Annotated[bool, typer.Option("--yes", "-y", help="Skip the confirmation prompt")]
UnusedYes = Annotated[bool, typer.Option("--yes", "-y", help="Has no effect, because this command never prompts")]
Reason = Annotated[str, typer.Option("--reason", help="Reason to record in the audit log", metavar="TEXT")]
OptionalReason = Annotated[
    str | None, typer.Option("--reason", help="Reason to record in the audit log", metavar="TEXT")
]
"""An optional ``--reason``, for commands that change state but do not require one."""
ReasonOrPreview = Annotated[
    str | None, typer.Option("--reason", help="Explanation for the audit log; omit for a preview", metavar="TEXT")
]
"""The ``--reason`` of a command that only shows a preview without one."""


def _process_value(param: Any, ctx: Any, value: Any) -> Any:
    """Process a parameter's value as Typer does, without validating omitted options and valid shared options.

    Recent versions of Typer import Pydantic to validate even None, which would be a sixth of ``redrive status``'s time.
    """
    if param.name == "output" and value in tuple(OutputMode):
        return OutputMode(value)
    is_omitted = value is None and not param.required and not param.multiple and param.nargs == 1
    is_plain_text = param.name in (*COMMON_SETTINGS, "config", "profile") and isinstance(value, str) and value.isascii()
    if not (is_omitted or is_plain_text or getattr(param, "count", False)):
        return type(param).process_value(param, ctx, value)
    return value if param.callback is None else param.callback(ctx, param, value)


class _Presentation:
    """Mixin that formats the help, and applies :func:`_process_value`."""

    def get_params(self, ctx: Any) -> list[Any]:
        """Return the adjusted parameters. Typer has no setting for the class of a parameter."""
        params: list[Any] = super().get_params(ctx)  # type: ignore[misc]
        for param in params:
            param.process_value = functools.partial(_process_value, param)
        return params

    def format_help(self, ctx: Any, formatter: Any) -> None:
        """Write the help."""
        formatter.write(format_help(self, ctx))


class CliCommand(_Presentation, TyperCommand):
    """A command with redrive's help."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Parse the arguments. For ``token create --tenant``, Typer would suggest the opposite, ``--all-tenants``."""
        flags = {flag for param in self.params for flag in param.opts}
        names_tenant = any(argument.partition("=")[0] in ("--tenant", "--only-tenant") for argument in args)
        if names_tenant and "--only" in flags and "--tenant" not in flags:
            ctx.fail("To restrict the token to a tenant, pass --only TENANT.")
        return super().parse_args(ctx, args)


class CliGroup(_Presentation, TyperGroup):
    """A command group with redrive's help, which suggests commands for a typo."""

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        """Return the command that ``args`` starts with, or fail with a suggestion."""
        if args and args[0] not in self.commands and not args[0].startswith("-") and not ctx.resilient_parsing:
            matches = [repr(name) for name in close_names(args[0], self.commands)]
            ctx.fail(f"No such command {args[0]!r}." + (f" Did you mean {', '.join(matches)}?" if matches else ""))
        return super().resolve_command(ctx, args)


def command[Function: Callable[..., int | None]](
    path: str,
    *,
    settings: Sequence[str] = (),
    options: Mapping[str, Any] | None = None,
    ledger_wide: bool = False,
    changes: bool = False,
) -> Callable[[Function], Function]:
    """Return a decorator that registers ``function(session, ...)`` as the command ``path``, such as ``dead list``.

    The function may return an exit code, and its docstring is the help text. The command also accepts the
    :data:`GLOBAL_OPTIONS` options and the settings in :data:`COMMON_SETTINGS` and ``settings``, which the function
    reads from ``session.settings``. ``options`` maps more option names to annotations; their values are passed in one
    ``options`` dictionary. ``ledger_wide`` marks a report on all tenants, to which the tenant setting does not apply.
    ``changes`` adds ``--dry-run``, under which the function runs up to its first change. See
    :mod:`redrive.process.dry_run` for effects outside the ledger.
    """

    def register(function: Function) -> Function:
        function_params = dict(inspect.signature(function, eval_str=True).parameters)  # noqa: TID251
        function_params.pop("session")
        function_params.pop("options", None)
        flags = {name: setting_options()[name] for name in (*COMMON_SETTINGS, *settings)}
        extra_options = {"dry_run": DryRun} if changes else {}
        has_change_options = not {"reason", "yes"}.isdisjoint((*function_params, *(options or ())))

        def run(ctx: typer.Context, **arguments: Any) -> None:
            is_dry_run = changes and arguments.pop("dry_run")
            filters = {parameter.name: arguments.get(parameter.name) for parameter in PARAMETERS}
            session = _build_session(ctx, arguments, flags)
            session.all_tenants |= ledger_wide
            if arguments.get("tenant"):  # as a filter or a limit scope, --tenant also overrides the setting
                session.flags["tenant"] = arguments["tenant"]
                if arguments.get("deliveries") or arguments.get("delivery"):
                    arguments["tenant"] = None  # the actor confines IDs, so it is not a filter
            if options is not None:
                values = {name: arguments.pop(name) for name in options}
                arguments["options"] = {
                    name: value
                    for name, value in values.items()
                    if value not in (None, []) or IF_SET not in get_args(options[name])
                }

            def call() -> int | None:
                if options is not None:  # here, so that an invalid value is reported like any other error
                    arguments["options"] = _read_options(arguments["options"], options)
                if (reason := arguments.get("options", {}).get("reason", arguments.get("reason"))) is not None:
                    check_reason(reason)
                if has_change_options:
                    refuse_missing(without_none(**filters))
                if is_dry_run:
                    return run_dry(session.out, lambda: function(session, **arguments))
                return function(session, **arguments)

            raise typer.Exit(_run_command(ctx, session, call))

        all_options = {**(options or {}), **extra_options, **flags, **GLOBAL_OPTIONS}
        _set_signature(run, list(function_params.values()), all_options)
        REGISTERED[path] = typer.Typer(add_completion=False)
        REGISTERED[path].command(path.rpartition(" ")[2], cls=CliCommand, help=_help_text(function))(run)
        return function

    return register


def _read_options(values: Mapping[str, Any], annotations: Mapping[str, Any]) -> dict[str, Any]:
    """Convert the values of the options that have an :class:`OptionReader`."""
    converted = dict(values)
    for name, value in values.items():
        for marker in get_args(annotations[name]):
            if isinstance(marker, OptionReader) and marker.read is not None:
                converted[name] = marker.read(value)
    return converted


def check_reason(reason: str) -> None:
    """Raise :class:`InvalidInput` if the reason is blank."""
    if not reason.strip():
        raise InvalidInput(
            "a reason is required", param="reason", hint="pass --reason TEXT, which is recorded in the audit log"
        )


def _help_text(function: Callable[..., Any]) -> str:
    """Return the docstring with each paragraph on one line, so that it wraps to the terminal's width."""
    paragraphs = (inspect.getdoc(function) or "").split("\n\n")
    return "\n\n".join(" ".join(paragraph.split()) for paragraph in paragraphs)


def root(group: typer.Typer, version: Any, text: str) -> None:
    """Accept global options before the command name. An option after the name takes precedence."""

    def callback(ctx: typer.Context, **arguments: Any) -> None:
        arguments.pop("version")
        ctx.obj = {name: value for name, value in arguments.items() if value != _FLAG_DEFAULTS.get(name)}

    version_param = inspect.Parameter("version", inspect.Parameter.KEYWORD_ONLY, default=False, annotation=version)
    _set_signature(callback, [version_param], {**_ROOT_SETTINGS, **GLOBAL_OPTIONS})
    group.callback(help=text)(callback)


def _set_signature(
    function: Callable[..., Any], function_params: list[inspect.Parameter], options: Mapping[str, Any]
) -> None:
    """Give ``function`` the signature that Typer reads, with ``--help-all``."""
    keyword = inspect.Parameter.KEYWORD_ONLY
    parameters = [inspect.Parameter("ctx", inspect.Parameter.POSITIONAL_OR_KEYWORD, annotation=typer.Context)]
    parameters += [parameter.replace(kind=keyword) for parameter in function_params]
    parameters += [
        inspect.Parameter(
            name,
            keyword,
            default=_default_value(name, annotation),
            annotation=annotation,
        )
        for name, annotation in {**options, "help_all": HelpAll}.items()
    ]
    function.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    function.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}


def _default_value(name: str, annotation: Any) -> Any:
    markers = get_args(annotation)
    if IS_REQUIRED in markers:
        return inspect.Parameter.empty
    return None if IF_SET in markers else _FLAG_DEFAULTS.get(name)


def _build_session(ctx: typer.Context, arguments: dict[str, Any], flags: Mapping[str, Any]) -> CliSession:
    """Build the session from the shared options, which are removed from ``arguments``.

    An option given before the command name applies unless it is also given after it.
    """
    del arguments["help_all"]
    root_options: dict[str, Any] = ctx.obj or {}
    option_values = {name: arguments.pop(name) for name in (*flags, *GLOBAL_OPTIONS)}
    for name, value in root_options.items():
        if option_values.get(name) in (None, False, 0, []):
            option_values[name] = value
    return CliSession(
        {name: option_values[name] for name in flags if option_values[name] != []},
        config=option_values["config"],
        profile=option_values["profile"],
        mode=option_values["output"] or OutputMode.TABLE,
        verbosity=-1 if option_values["quiet"] else min(option_values["verbose"], 2),
        no_input=option_values["no_input"],
        all_tenants=option_values["all_tenants"],
    )


def _name_flag_in_error(ctx: typer.Context, exc: RedriveError) -> None:
    """Replace the arguments that an error names, in backticks or at its start, with the command's flags."""
    flags = {param.name: max(param.opts, key=len) for param in ctx.command.params if param.opts[0].startswith("-")}
    for param in ctx.command.params:
        is_negated = ctx.params.get(param.name or "") is False and _was_passed(ctx, param.name)
        if is_negated and param.secondary_opts:  # such as --not-held
            flags[param.name] = param.secondary_opts[0]

    def with_flags(text: str) -> str:
        return re.sub(r"`(\w+)`", lambda span: flags.get(span[1], span[0]), text)

    exc.message, exc.hint = with_flags(exc.message), exc.hint and with_flags(exc.hint)
    name = exc.param or ""
    flag = flags[name] if name in flags and _was_passed(ctx, name) else f"--{name.replace('_', '-')}"
    typed_flags = {option for param in ctx.command.params if _was_passed(ctx, param.name) for option in param.opts}
    if flag in typed_flags and exc.message.startswith(f"{name} "):
        exc.message = flag + exc.message.removeprefix(name)


def _name_tenant_in_error(session: CliSession, exc: RedriveError) -> None:
    """Point to the tenant setting if it may be the reason that something was not found."""
    if isinstance(exc, NotFound) and "tenant" not in session.flags and (tenant := session.selected_tenant):
        setting = f"{session.settings.origin('tenant')} limits this command to tenant {tenant!r}"
        exc.hint = f"{exc.hint}; " * bool(exc.hint) + f"{setting}, unless you pass --all-tenants"


def offer_other_ledger(hint: str) -> str:
    """Extend a hint to create a ledger with the options that select one, because the user may have meant another."""
    if hint in (RUN_INIT_HINT, CREATE_LEDGER_HINT):
        return f"select an existing ledger with --app, --ledger or --profile, or {hint}"
    return hint


def _was_passed(ctx: typer.Context, name: str | None) -> bool:
    source = ctx.get_parameter_source(name or "")
    return source is not None and source.name == "COMMANDLINE"


def _run_command(ctx: typer.Context, session: CliSession, function: Callable[[], int | None]) -> int:
    output = session.out
    output.set_up_logging()
    try:
        try:
            with use_hints(output.hints):
                status = function() or 0
        finally:
            session.close()
        sys.stdout.flush()
    except RedriveError as exc:
        _name_flag_in_error(ctx, exc)
        _name_tenant_in_error(session, exc)
        exc.hint = exc.hint and offer_other_ledger(exc.hint)
        output.failure(exc.as_dict())
        if output.verbosity > 0 and exc.__cause__ is not None and output.is_table:
            sys.stderr.write(format_traceback(exc.__cause__))
        return exc.exit_status
    except KeyboardInterrupt:
        output.failure({"code": "interrupted", "message": "interrupted", "param": None, "hint": None})
        return EXIT_INTERRUPTED
    except BrokenPipeError:
        silence_stdout()
        return session.status
    except Exception as exc:
        return report_unexpected_error(output, exc)
    finally:
        output.explain_omitted_password()
    return status


def _report_write_error(out: Output, exc: OSError) -> int:
    """Report a failure to write the output, such as a full disk, and return the exit code."""
    silence_stdout()
    out.failure(
        {
            "code": "output",
            "message": f"the output could not be written: {exc.strerror}",
            "param": None,
            "hint": "any changes that the command made have been saved",
        }
    )
    return 1


def silence_stdout() -> None:
    """Discard further output, so that flushing a broken stdout at exit does not fail again."""
    with contextlib.suppress(OSError, ValueError):
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def report_unexpected_error(out: Output, exc: Exception) -> int:
    """Report an unexpected exception, with its traceback if ``-v`` was passed, and return the exit code."""
    if isinstance(exc, OSError) and exc.errno in WRITE_ERRNOS:
        return _report_write_error(out, exc)
    frame = traceback.extract_tb(exc.__traceback__)[-1] if exc.__traceback__ else None
    location = f" at {os.path.basename(frame.filename)}:{frame.lineno}" if frame else ""  # noqa: PTH119 - display only
    out.failure(
        {
            "code": "internal",
            "message": f"unexpected {type(exc).__name__}{location}",
            "param": None,
            "hint": "this is a bug in redrive; run with -v for the traceback" if out.verbosity < 1 else None,
        }
    )
    if out.verbosity > 0 and out.is_table:
        sys.stderr.write(format_traceback(exc))
    logging.getLogger("redrive.cli").debug("unexpected", exc_info=exc)
    return 1
