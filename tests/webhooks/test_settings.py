"""What earlier releases stored of a destination, read by this one."""

import json
from dataclasses import replace

from redrive.webhooks.settings import DestinationSettings


def test_stored_header_that_is_now_reserved_is_dropped_on_load() -> None:
    text = json.loads(DestinationSettings("https://a.example/", headers=(("X-Shop", "7"),))._to_json())
    text["headers"] += [["Webhook_Id", "mine"], ["Content_Length", "3"], ["x_shop_2", "8"]]
    settings = DestinationSettings._from_json(json.dumps(text), url="https://a.example/", scope=None, event_types=())
    assert settings.headers == (("X-Shop", "7"), ("x_shop_2", "8"))


def test_stored_header_that_only_resembles_a_reserved_one_is_kept() -> None:
    """0.3.0 took ``Webhook_Token``, which a receiver may ask for, and sent it."""
    text = json.loads(DestinationSettings("https://a.example/")._to_json())
    text["headers"] = [["Webhook_Token", "env:TOKEN"]]
    settings = DestinationSettings._from_json(json.dumps(text), url="https://a.example/", scope=None, event_types=())
    assert replace(settings, excerpt=9).headers == (("Webhook_Token", "env:TOKEN"),)
