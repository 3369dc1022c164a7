"""Everything that tests and benchmarks need besides Python and make, and how to get it.

Code that uses a program or a system feature calls `required`, which raises `Missing` if it is absent. The plugin in
``not_run.py`` reports such a test as not run, so tests need no marks. Three environment variables change this:

- ``CI=true`` makes a missing requirement a failure.
- ``TEST_WITHOUT`` hides installed requirements: a comma-separated list of names, or ``all``.
- ``TEST_POSTGRES_BIN`` names the folder of PostgreSQL's programs, to test another version than the installed one.

`tools/setup --services` runs this file as a script, so it imports only the standard library.
"""

import argparse
import os
import re
import shutil
import socket
import subprocess
import sys
import tomllib
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
OLDEST_POSTGRES = 13
OLDEST_NODE = 26
SBIN = ("/usr/sbin", "/sbin", "/usr/local/sbin")
DROP_IN = Path("/etc/postgresql-common/createcluster.d/redrive-tests.conf")
POLICY = Path("/usr/sbin/policy-rc.d")


@dataclass(frozen=True)
class Need:
    """A program or system feature. ``find`` returns its path, or None if it is absent."""

    name: str
    find: Callable[[], Path | None]
    debian: tuple[str, ...]
    elsewhere: str

    @property
    def hidden(self) -> bool:
        """Whether ``TEST_WITHOUT`` names this requirement."""
        return bool({"all", self.name.lower()} & _hidden_names())

    def locate(self) -> Path | None:
        """Return the path, or None if the requirement is absent or hidden."""
        return None if self.hidden else self.find()

    @property
    def instructions(self) -> str:
        """One line on how to get it."""
        if not self.debian:
            return self.elsewhere
        return f"{self.elsewhere} (Debian or Ubuntu: apt-get install {' '.join(self.debian)})"


class Missing(Exception):
    """Requirements are absent. The message explains how to get them."""

    def __init__(self, absent: list[Need]) -> None:
        lines = [f"missing: {', '.join(need.name for need in absent)}."]
        if packages := " ".join(_debian_packages(absent)):
            lines.append(f"On Debian or Ubuntu, as root: apt-get install --no-install-recommends {packages}")
        lines.append(f"{'Elsewhere, you' if packages else 'You'} need {'; '.join(need.elsewhere for need in absent)}.")
        if hidden := [need.name for need in absent if need.hidden]:
            lines.append(f"TEST_WITHOUT hides {', '.join(hidden)}.")
        super().__init__("\n".join(lines))
        self.absent = absent


def in_ci() -> bool:
    """Return whether a missing requirement is a failure."""
    return os.environ.get("CI", "").lower() in ("true", "1")


def _hidden_names() -> set[str]:
    names = {name.strip() for name in os.environ.get("TEST_WITHOUT", "").lower().split(",")} - {""}
    if unknown := names - {"all", *map(str.lower, BY_NAME)}:
        raise ValueError(f"TEST_WITHOUT: unknown name {min(unknown)!r}; choose from all, {', '.join(BY_NAME)}")
    return names


def _debian_packages(needs: list[Need]) -> list[str]:
    return list(dict.fromkeys(package for need in needs for package in need.debian))


def _version_of(bindir: Path) -> tuple[int, ...]:
    """(15, 18) of a folder with PostgreSQL's server programs; () when it has none that run."""
    if not all((bindir / name).is_file() for name in ("postgres", "initdb", "pg_ctl")):
        return ()
    try:
        process = subprocess.run([bindir / "postgres", "--version"], capture_output=True, text=True, check=False)
    except OSError:
        return ()
    match = re.search(r"(\d+)(?:\.(\d+))?", process.stdout)
    return tuple(int(part) for part in match.groups() if part) if match else ()


def postgres_bin() -> Path | None:
    """Return the folder of PostgreSQL's server and client programs, or None if there is no supported version.

    It is ``TEST_POSTGRES_BIN`` if set, otherwise Debian's newest version, otherwise the one on PATH.
    """
    if override := os.environ.get("TEST_POSTGRES_BIN"):
        if _version_of(Path(override)) < (OLDEST_POSTGRES,):  # an error, or a mistyped folder would skip every test
            raise ValueError(f"TEST_POSTGRES_BIN: {override} has no working PostgreSQL {OLDEST_POSTGRES} or later")
        return Path(override).absolute()
    debian = [(_version_of(folder), folder) for folder in Path("/usr/lib/postgresql").glob("*/bin")]
    newest = max(debian, default=((), Path()))
    if not newest[0]:
        bin_dirs = [Path(initdb).resolve().parent] if (initdb := shutil.which("initdb")) else []
        if config := shutil.which("pg_config"):
            process = subprocess.run([config, "--bindir"], capture_output=True, text=True, check=False)
            bin_dirs.append(Path(process.stdout.strip()))
        newest = max(((_version_of(bin_dir), bin_dir) for bin_dir in bin_dirs), default=((), Path()))
    return newest[1] if newest[0] >= (OLDEST_POSTGRES,) else None


def _find_program(name: str) -> Path | None:
    """``name`` on PATH or among the system's daemons, which a user's PATH may lack."""
    path = shutil.which(name) or shutil.which(name, path=os.pathsep.join(SBIN))
    return Path(path) if path else None


def pgbouncer_program() -> Path | None:
    """pgbouncer's program."""
    return _find_program("pgbouncer")


def chromium_program() -> Path | None:
    """Chromium, under the name that Debian or others give it."""
    return _find_program("chromium") or _find_program("chromium-browser") or _find_program("google-chrome")


def rabbitmq_program() -> Path | None:
    """RabbitMQ's start script. Avoids Debian's wrapper on PATH, which only runs the system's instance."""
    return _find_program("/usr/lib/rabbitmq/bin/rabbitmq-server") or _find_program("rabbitmq-server")


@cache
def _node_program() -> Path | None:
    """Return Node.js, unless it is too old."""
    node = _find_program("node")
    version = subprocess.run([node, "--version"], capture_output=True, text=True, check=False).stdout if node else ""
    match = re.match(r"v(\d+)", version)
    return node if match and int(match[1]) >= OLDEST_NODE else None


@cache
def _git_with_history() -> Path | None:
    """Return git's program, if this tree is a clone that reaches back to the first release."""
    git = _find_program("git")
    if git is None or not (ROOT / ".git").exists():
        return None
    commit = tomllib.loads((ROOT / "releases.toml").read_text(encoding="utf-8"))["release"][0]["commit"]
    process = subprocess.run([git, "cat-file", "-e", commit], cwd=ROOT, check=False)
    return git if process.returncode == 0 else None


def _linux() -> Path | None:
    return Path("/proc") if sys.platform == "linux" else None


def _second_loopback() -> Path | None:
    """Return a placeholder path if a socket can bind 127.0.0.2."""
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.2", 0))
        except OSError:
            return None
    return Path()


NEEDS = [
    Need("PostgreSQL", postgres_bin, ("postgresql",), f"PostgreSQL {OLDEST_POSTGRES} or later with initdb on PATH"),
    Need("pgbouncer", pgbouncer_program, ("pgbouncer",), "pgbouncer on PATH"),
    Need("Chromium", chromium_program, ("chromium",), "Chromium on PATH"),
    Need("promtool", lambda: _find_program("promtool"), ("prometheus",), "promtool of Prometheus 2.40 or later"),
    Need("nginx", lambda: _find_program("nginx"), ("nginx",), "nginx with its SSL module on PATH"),
    Need("Redis", lambda: _find_program("redis-server"), ("redis-server",), "redis-server 7 or later on PATH"),
    Need("RabbitMQ", rabbitmq_program, ("rabbitmq-server",), "rabbitmq-server 3.10 or later and epmd on PATH"),
    Need("bash", lambda: _find_program("bash"), ("bash",), "bash on PATH"),
    Need("curl", lambda: _find_program("curl"), ("curl",), "curl on PATH"),
    Need("OpenSSL", lambda: _find_program("openssl"), ("openssl",), "openssl on PATH"),
]
"""The requirements that `install` can provide."""

MANUAL_NEEDS = [
    Need("git", lambda: _find_program("git"), (), "git on PATH"),
    Need("git history", _git_with_history, (), "git and a full clone (in a shallow clone: git fetch --unshallow)"),
    Need("Node.js", _node_program, (), f"Node.js {OLDEST_NODE} or later on PATH"),  # Debian's is too old
    Need("npm", lambda: _find_program("npm"), (), "npm on PATH"),
    Need("Linux", _linux, (), "Linux, for example in a container"),
    Need("127.0.0.2", _second_loopback, (), "this loopback address (macOS: sudo ifconfig lo0 alias 127.0.0.2)"),
]
BY_NAME = {need.name: need for need in NEEDS + MANUAL_NEEDS}


def missing() -> list[Need]:
    """Return the installable requirements that are absent or hidden."""
    return [need for need in NEEDS if need.locate() is None]


def required(name: str) -> Path:
    """Return the path of a requirement. Raises `Missing` if it is absent or hidden."""
    path = BY_NAME[name].locate()
    if path is None:
        raise Missing([BY_NAME[name]])
    return path


@contextmanager
def _temporary_file(path: Path, text: str, mode: int) -> Iterator[None]:
    """A file (and its folders) that exists only meanwhile; one that is there already is left alone."""
    if path.exists():
        yield
        return
    created = [folder for folder in (path.parent, *path.parent.parents) if not folder.exists()]
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(mode)
    try:
        yield
    finally:
        path.unlink(missing_ok=True)
        for folder in created:
            try:
                folder.rmdir()
            except OSError:
                break  # A package has put something there.


def apt_get(*arguments: str) -> int:
    """Run apt-get without questions; exit status."""
    print(f"services: apt-get {' '.join(arguments)}", flush=True)
    command = ["apt-get", "-qq", "-o", "DPkg::Lock::Timeout=120", "-o", "Dpkg::Use-Pty=0", *arguments]
    environment = os.environ | {"DEBIAN_FRONTEND": "noninteractive"}
    return subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, check=False).returncode


def can_install() -> bool:
    """Return whether this process is root on a system with apt-get."""
    return os.geteuid() == 0 and shutil.which("apt-get") is not None


def install(absent: list[Need]) -> None:
    """Install requirements with apt-get. Raises `Missing` if any is still absent afterwards.

    Debian's packages create and start a PostgreSQL on port 5432, a pgbouncer on 6432 and a Prometheus on
    9090. None is wanted: while they are installed, no cluster is created and no service is started.
    """
    packages = _debian_packages(absent)
    with ExitStack() as stack:
        stack.enter_context(_temporary_file(POLICY, "#!/bin/sh\nexit 101\n", 0o755))
        stack.enter_context(_temporary_file(DROP_IN, "create_main_cluster = false\n", 0o644))
        command = ("install", "-y", "--no-install-recommends", *packages)
        if apt_get(*command) != 0:
            # The lists are absent on a fresh machine, or too old to name what the mirror has.
            apt_get("update")
            apt_get(*command)
    daemons = ("nginx", "pgbouncer", "prometheus", "redis-server", "rabbitmq-server")
    services = [name for name in daemons if name in packages]
    if "rabbitmq-server" in services:
        services += ["epmd.socket", "epmd.service"]
    if services and (systemctl := shutil.which("systemctl")):
        # Their packages ask for a start at the next boot.
        subprocess.run([systemctl, "--quiet", "disable", *services], capture_output=True, check=False)
    if still_absent := [need for need in missing() if not need.hidden]:
        raise Missing(still_absent)


def main() -> int:
    """List the missing requirements. Return 1 if apt-get failed, or if any is missing in CI."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--install", action="store_true", help="as root on Debian, install the missing programs")
    options = parser.parse_args()
    try:
        absent = missing()
        installable = [need for need in absent if not need.hidden]
        if installable and options.install and can_install():
            install(installable)
            absent = missing()
        if absent and in_ci():
            raise Missing(absent)
    except (Missing, ValueError) as error:
        print(f"services: {error}", file=sys.stderr)
        return 1
    if absent:
        print(f"services: {Missing(absent)}\nTests that need them will not run.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
