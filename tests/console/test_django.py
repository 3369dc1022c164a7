"""The console beside a Django application, with the asgi.py that docs/operate/access.md has."""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

import httpx2
import pytest
from tests.support.cli_rig import environment, write
from tests.support.console_forms import form, link
from tests.support.console_rig import SAME_ORIGIN, ConsoleRig, console_rig
from tests.support.services import python

PAGE = Path(__file__).parents[2] / "docs" / "operate/access.md"
PROJECT = (
    ("shop/__init__.py", ""),
    (
        "shop/settings.py",
        """
SECRET_KEY = "for this test only"
ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = "shop.urls"
MIDDLEWARE = ["django.middleware.csrf.CsrfViewMiddleware"]
""",
    ),
    (
        "shop/urls.py",
        """
from django.http import HttpResponse
from django.urls import re_path

urlpatterns = [re_path("(.*)", lambda request, path: HttpResponse(f"the shop at /{path}, {sorted(request.COOKIES)}"))]
""",
    ),
    ("shop/tasks.py", 'from redrive import Redrive\n\napp = Redrive("sqlite:///ledger.db", environment="test")\n'),
)


@pytest.fixture
def testbed(tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(tmp_path / "ledger.db") as rig:
        yield rig


@pytest.fixture
def address(testbed: ConsoleRig, tmp_path: Path) -> Iterator[str]:
    """Serve Django and the console with uvicorn, and yield the URL."""
    (tmp_path / "shop").mkdir()
    (asgi,) = (
        block for block in re.findall(r"```python\n(.*?)```", PAGE.read_text("utf-8"), re.DOTALL) if "django" in block
    )
    write(tmp_path, [*PROJECT, ("asgi.py", asgi)])
    command = [sys.executable, "-m", "uvicorn", "asgi:application", "--port", "0"]
    server = python.Popen(command, cwd=tmp_path, env=environment(), stderr=python.subprocess.PIPE, text=True)
    log = ""
    while not (match := re.search(r"running on (http://\S+)", log)):
        line = server.stderr.readline()
        assert line, log
        log += line
    yield match[1]
    server.terminate()
    server.communicate()


@pytest.mark.slow
@pytest.mark.promise("console-mounts")
def test_django_and_the_console_share_one_address(testbed: ConsoleRig, address: str) -> None:
    testbed.destination("portal")
    (delivery,) = testbed.publish()
    with httpx2.Client(base_url=address, headers=SAME_ORIGIN, follow_redirects=True) as browser:
        assert browser.get("/").text == "the shop at /, []"
        assert browser.get("/redriven").text.startswith("the shop at /redriven")
        redirected = browser.get("/redrive/deliveries")
        assert redirected.url.path == "/redrive/sign-in"
        action, filled = form(redirected.text, "Sign in")
        page = browser.post(action, data=filled | {"token": testbed.token("ada")})
        assert page.url.path == "/redrive/deliveries"
        page = browser.get(link(page.text, "lease.paid"))
        assert page.url.path == f"/redrive/deliveries/{delivery}"
        page = browser.get(f"/redrive/destinations/{testbed.ids['portal']}")
        action, filled = form(page.text, "Pause portal")
        page = browser.post(action, data=filled | {"reason": "moving"})
        assert (page.status_code, "moving" in page.text) == (200, True)
        assert browser.get("/").text == "the shop at /, []", "the console's cookies are its own"
    assert [pause.actor for pause in testbed.app.list_pauses()] == ["ada"]


SESSION_AUTHENTICATION = """
import django
from django.conf import settings

settings.configure(
    SECRET_KEY="for this test only",
    INSTALLED_APPS=["django.contrib.sessions"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db"}},
)
django.setup()

from django.contrib.sessions.backends.db import SessionStore
from django.core.management import call_command
from starlette.testclient import TestClient

from redrive import Redrive
from redrive.api import Api
from redrive.console import Console
from redrive.domain.actor import Actor, Role

call_command("migrate", verbosity=0)
session = SessionStore()
session["user"] = "ada"
session.create()


def resolve_actor(request):
    user = SessionStore(request.cookies["sessionid"]).get("user")
    django.db.close_old_connections()
    return Actor(user, Role.VIEWER, "console") if user else None


with Redrive() as app:
    app.init()
    for site, path in ((Console, "/help"), (Api, "/api/v1/deliveries")):
        for key in (session.session_key, "expired-session"):
            client = TestClient(site(app, resolve_actor=resolve_actor), cookies={"sessionid": key})
            print(client.get(path).status_code)
"""


@pytest.mark.slow
@pytest.mark.promise("console-mounts")
def test_synchronous_authentication_callback_can_read_a_django_session(tmp_path: Path) -> None:
    command = [sys.executable, "-c", SESSION_AUTHENTICATION]
    result = python.run(command, cwd=tmp_path, env=environment(), capture_output=True, text=True, check=False)
    assert result.stdout.split() == ["200", "403", "200", "401"], result.stderr
