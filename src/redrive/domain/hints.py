"""Adds the user's connection options to the commands that redrive suggests, so that they work when pasted.

Code writes a plain command, such as ``redrive why``, and the interface that shows it applies :class:`HintBuilder`. The
options go before the command name, where every command accepts them.
"""

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

PROGRAM: Final = "redrive"
CONNECTION_OPTIONS: Final = {
    "config": "FILE",
    "profile": "NAME",
    "app": "MODULE:ATTR",
    "ledger": "URL",
    "environment": "NAME",
}
"""The options that select a ledger, with a placeholder for each value."""

_COMMAND_NAMES: Final = (
    "cancel|check|config|correct|dead|delivery|destination|doctor|enqueue|failures|init|ledger|limit|pause|policy|"
    "publish|queue|recover|replay|resend|resume|schedule|show|status|sweep|token|up|why|worker"
)
_QUOTED: Final = r"""(?:'[^'\n]*'|"[^"\n]*")++"""
_QUOTATION_OR_COMMAND: Final = re.compile(
    rf"""
    (?<!\w){_QUOTED}(?!\w)
    | (?: ^[ ]* | [(`] | [:;,|&#][ ]+ | [ ][ ] | \b(?:[Rr]un|[Ss]ee|[Uu]se|with|from|after|then|or)[ ] )
      (?P<program>{PROGRAM})[ ](?:{_COMMAND_NAMES})(?![\w-]|(?:[ ]relay)?:)  # "redrive up: ..." labels a message
    """,
    re.VERBOSE | re.MULTILINE,
)
_ARGUMENT: Final = re.compile(rf""" (?!{PROGRAM} )((?:{_QUOTED}|[^\s'";`()|,]|,(?=\S))+)""")
_APP_PLACEHOLDER: Final = re.compile(r"(?<= worker) --app MODULE:[A-Z]+\b")
_SERVER_URL: Final = re.compile(r"([\w+]+://)(?:([^/?#]*)@)?([^@/?#\s]*)(/[^@?#]*)?(?:\?([^@#]*))?")
_REFERENCE: Final = re.compile(r"env:\w+|file:/[^:@?]+")
_SECRET_PARAMETER: Final = re.compile(r"(?:password|passwd|pwd|secret|token|_key)\s*=", re.IGNORECASE)


def without_credentials(url: str) -> str | None:
    """Return a ledger URL without its passwords and tokens, or None if it is too malformed to find them."""
    if _REFERENCE.fullmatch(url):
        return url
    if url.startswith("sqlite:///"):
        return url.partition("?")[0]
    if (match := _SERVER_URL.fullmatch(url)) is None:
        return None
    scheme, login, hosts, path, query = match.groups("")
    if not scheme.startswith("postgres"):
        return f"{scheme}{hosts}{path}"
    user = login.partition(":")[0]
    query = "&".join(pair for pair in query.split("&") if "=" in pair and not _is_secret(pair))
    return f"{scheme}{user}{'@' * bool(user)}{hosts}{path}{'?' * bool(query)}{query}"


def _is_secret(parameter: str) -> bool:
    decoded = re.sub("%([0-9A-Fa-f]{2})", lambda escape: chr(int(escape[1], 16)), parameter)
    return _SECRET_PARAMETER.search(decoded) is not None


def find_commands(text: str) -> list[int]:
    """Return the offset of each command in a message.

    A command starts a line, or follows punctuation or a word such as "run" or "with". Quoted text has no commands.
    """
    if f"{PROGRAM} " not in text:
        return []
    return [match.start("program") for match in _QUOTATION_OR_COMMAND.finditer(text) if match["program"]]


def _arguments(text: str) -> Iterator[str]:
    """Yield the words of ``text`` up to the end of its first clause."""
    position = 0
    while match := _ARGUMENT.match(text, position):
        yield match[1]
        position = match.end()


@dataclass(frozen=True, slots=True, kw_only=True)
class HintBuilder:
    """Completes suggested commands. The default instance changes nothing."""

    program: str = PROGRAM
    """The shell words that start the CLI, such as ``python manage.py redrive``."""
    options: Mapping[str, str] = field(default_factory=dict)
    """The shell-quoted value of each option to add, by name."""
    has_app: bool = False
    """Whether commands find the application, and so need no ``--app MODULE:ATTR`` placeholder."""
    password_note: str | None = None
    """Instructions to show with the commands if a password was left out of them."""

    @classmethod
    def from_options(cls, given: Mapping[str, object], *, program: str = PROGRAM) -> HintBuilder:
        """Create a builder from command-line options by name. Only the :data:`CONNECTION_OPTIONS` are kept."""
        values = {name: str(given[name]) for name in CONNECTION_OPTIONS if given.get(name)}
        note = None
        if url := values.get("ledger"):
            values["ledger"] = without_credentials(url) or CONNECTION_OPTIONS["ledger"]
            if values["ledger"] != url:
                source = "REDRIVE_TOKEN" if url.startswith("http") else "PGPASSWORD or ~/.pgpass"
                note = f"the ledger's credentials are left out of suggested commands; supply them in {source}"
        return cls(
            program=program,
            options={name: shlex.quote(value) for name, value in values.items()},
            has_app="app" in values or program != PROGRAM,
            password_note=note,
        )

    def with_placeholders(self) -> HintBuilder:
        """Return a builder that names the options but hides their values, for a reader who is not signed in."""
        return HintBuilder(options={name: CONNECTION_OPTIONS[name] for name in self.options})

    def without(self, *names: str) -> HintBuilder:
        """Return a builder that does not add the named options."""
        return replace(self, options={name: value for name, value in self.options.items() if name not in names})

    def apply(self, text: str) -> str:
        """Complete a command, or every command in a message. Applying the builder again changes nothing."""
        starts = find_commands(text)
        if not starts:
            return text
        parts = (text[start:end] for start, end in zip(starts, [*starts[1:], len(text)], strict=True))
        return text[: starts[0]] + "".join(map(self._complete, parts))

    def apply_to_parts(self, parts: Sequence[str]) -> Sequence[str]:
        """Complete one command that is divided into groups of words for display. Other text stays as it is."""
        command = " ".join(parts)
        if 0 not in find_commands(command):
            return parts
        completed, tail = self._complete(command), "".join(f" {part}" for part in parts[1:])
        return [completed.removesuffix(tail), *parts[1:]] if completed.endswith(tail) else [completed]

    def _complete(self, text: str) -> str:
        """Complete the command with which ``text`` starts."""
        rest = text.removeprefix(PROGRAM)
        if self.has_app and rest.startswith(" worker "):
            rest = _APP_PLACEHOLDER.sub("", rest, count=1)
        flags = {word.partition("=")[0] for word in _arguments(rest)}
        missing = (f" --{name} {value}" for name, value in self.options.items() if not flags & {f"--{name}", "--help"})
        return f"{self.program}{''.join(missing)}{rest}"
