"""Element IDs and labels are unique on each page, so that screen readers and label clicks find the right field."""

import re
from collections import Counter
from pathlib import Path

import pytest
from tests.support.console_rig import INVALID, console_rig

from redrive.webhooks.settings import SigningSecret

MAX_PAGES = 80
ID = re.compile(r'\bid="([^"]+)"')
LABEL = re.compile(r'<label for="([^"]+)"[^>]*>([^<]+)<')
LINK = re.compile(r'href="(/[^"#]*)')


@pytest.mark.slow
@pytest.mark.promise("console-names")
def test_element_ids_and_labels_are_unique_on_each_page(tmp_path: Path) -> None:
    with console_rig(tmp_path / "ledger.db") as rig:
        rig.destination("bank", secrets=(SigningSecret("env:BANK_SECRET"),))
        rig.publish(3)
        rig.work(INVALID)
        rig.publish()
        client = rig.browser()
        pages, html_by_path = ["/"], dict[str, str]()
        for path in pages:
            if len(html_by_path) < MAX_PAGES and path not in html_by_path and "sign" not in path:
                response = client.get(path)
                if response.status_code == 200 and "text/html" in response.headers["content-type"]:
                    html_by_path[path] = response.text
                    pages += [href.replace("&amp;", "&") for href in LINK.findall(response.text)]
    assert any(path.endswith("/settings") for path in html_by_path)
    problems = {}
    for path, text in html_by_path.items():
        ids, labels = Counter(ID.findall(text)), LABEL.findall(text)
        duplicates = [
            duplicate for duplicate, count in (ids + Counter(label for _, label in labels)).items() if count > 1
        ]
        if duplicates or not {name for name, _ in labels} <= set(ids):
            problems[path] = duplicates
    assert problems == {}
