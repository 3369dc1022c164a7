"""Element IDs and labels are unique on each page, so that screen readers and label clicks find the right field."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

import pytest
from tests.acceptance.console_rig import INVALID, night

from redrive.webhooks.settings import SigningSecret

MOST = 80
ID = re.compile(r'\bid="([^"]+)"')
LABEL = re.compile(r'<label for="([^"]+)"[^>]*>([^<]+)<')
LINK = re.compile(r'href="(/[^"#]*)')


@pytest.mark.promise("console-names")
def test_each_name_of_a_page_belongs_to_one_thing(tmp_path: Path) -> None:
    with night(tmp_path / "ledger.db") as here:
        here.destination("bank", secrets=(SigningSecret("env:BANK_SECRET"),))
        here.publish(3)
        here.work(INVALID)
        here.publish()
        client = here.browser()
        pages, seen = ["/"], dict[str, str]()
        for path in pages:
            if len(seen) < MOST and path not in seen and "sign" not in path:
                answer = client.get(path)
                if answer.status_code == 200 and "text/html" in answer.headers["content-type"]:
                    seen[path] = answer.text
                    pages += [one.replace("&amp;", "&") for one in LINK.findall(answer.text)]
    assert any(path.endswith("/settings") for path in seen)
    wrong = {}
    for path, text in seen.items():
        ids, labels = Counter(ID.findall(text)), LABEL.findall(text)
        twice = [one for one, count in (ids + Counter(said for _, said in labels)).items() if count > 1]
        if twice or not {name for name, _ in labels} <= set(ids):
            wrong[path] = twice
    assert wrong == {}
