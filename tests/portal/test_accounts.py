"""Several accounts in one browser: a tab stays in the account in which it was opened."""

import html
import re

import pytest
from tests.support.portal_rig import MOUNT, Visitor, fill, shop_rig

from redrive.domain.actor import Role
from redrive.portal.access import MAX_ACCOUNTS
from redrive.portal.application import VIEWS

pytestmark = pytest.mark.promise("portal-tab-account")
BROWSER = {"accept": "text/html", "sec-fetch-site": "same-origin"}


@pytest.fixture
def shop(tmp_path, monkeypatch):
    with shop_rig(f"sqlite:///{tmp_path}/shop.db", monkeypatch) as rig:
        yield rig


@pytest.fixture
def browser(shop):
    client = Visitor(shop.app, None).client
    client.headers.update(BROWSER)
    return client


def sign_in(shop, browser, tenant, method="link"):
    """Open the portal in a new tab, and return its page."""
    if method == "link":
        return browser.get(shop.app.endpoints(tenant).portal_link(MOUNT))
    if method == "token":
        token = shop.app.tokens.create("ada", Role.CUSTOMER, tenants=[tenant])[0]
        return browser.get(f"{MOUNT}/login?token={token}")
    browser.cookies.set("org", tenant)
    return browser.get(f"{MOUNT}/")


def account_name(page):
    match = re.search(r'class="account">Account: <strong>(.*?)<', page.text)
    return match and html.unescape(match[1])


def portal_urls(page):
    urls = re.findall(rf'(?:href|action|data-refresh)="({MOUNT}/(?!assets/)[^"]*)"', page.text)
    return [html.unescape(url) for url in urls]


def open_form(browser, page):
    return browser.get(next(url for url in portal_urls(page) if "/endpoints/new" in url))


def form_account(form):
    return re.search(r'name="account" value="(\w+)"', form.text)[1]


@pytest.mark.parametrize(
    ("first", "second", "status"),
    [
        ("link", "link", 200),
        ("token", "token", 200),
        ("link", "host", 409),
        ("host", "host", 409),
    ],
)
def test_first_tab_keeps_its_account_or_is_refused(shop, browser, first, second, status):
    tab = sign_in(shop, browser, "acme", first)
    form = open_form(browser, tab)
    assert account_name(sign_in(shop, browser, "zenith", second)) == "zenith"
    fields = {"account": form_account(form), "url": shop.hooks.url("/acme")}
    for page in (browser.get(tab.url), open_form(browser, tab), browser.post(form.url, data=fields)):
        assert (page.status_code, account_name(page)) == (status, "acme" if status == 200 else None)
    assert (len(shop.acme.list()), shop.zenith.list()) == (int(status == 200), [])


@pytest.mark.slow
def test_every_page_names_the_account_and_keeps_it_in_every_url(shop, browser):
    endpoint = shop.acme.create(shop.hooks.url("/a"), headers={"X-Key": "1"})
    (delivery,) = shop.publish().deliveries
    query = sign_in(shop, browser, "acme").url.query.decode()
    sign_in(shop, browser, "zenith")
    for route in (*VIEWS, "/missing"):
        page = browser.get(f"{MOUNT}{fill(route, endpoint.id, delivery)}?{query}")
        assert account_name(page) == "acme", route
        assert [url for url in portal_urls(page) if query not in url] == [], route


def test_url_without_an_account_offers_each_signed_in_account(shop, browser):
    tenants = ["<b>ünï & co</b>", "acme"]
    for tenant in tenants:
        sign_in(shop, browser, tenant)
    choice = browser.get(f"{MOUNT}/events")
    assert (choice.status_code, "<b>" in choice.text) == (409, False)
    pages = [browser.get(url) for url in portal_urls(choice) if "/events" in url]
    assert [account_name(page) for page in pages] == tenants
    assert not any("<b>" in page.text for page in pages)


@pytest.mark.slow
def test_browser_keeps_a_bounded_number_of_sessions(shop, browser):
    tabs = [sign_in(shop, browser, f"org-{number:02}") for number in range(MAX_ACCOUNTS + 1)]
    assert len(browser.cookies) == MAX_ACCOUNTS
    assert [browser.get(tab.url).status_code for tab in tabs] == [403] + [200] * MAX_ACCOUNTS
