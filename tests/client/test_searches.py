"""The library and the client search alike, and accept each other's cursors."""

import pytest
from tests.support.world import world as open_world

from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter

pytestmark = [pytest.mark.slow, pytest.mark.promise("client-as-library")]


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    folder = tmp_path_factory.mktemp("ledger")
    with open_world(folder / "ledger.db", folder, sweep=False) as populated:
        yield populated


@pytest.mark.parametrize("name", ["search", "dead_letters"])
def test_cursor_of_either_interface_continues_on_the_other(world, name):
    local, remote = getattr(world.app.operations, name), getattr(world.client().operations, name)
    first = local(limit=1)
    assert remote(limit=1).next == first.next is not None
    assert remote(after=first.next, limit=1).next == local(after=first.next, limit=1).next != first.next
    for search in (local, remote):
        with pytest.raises(InvalidInput) as caught:
            search(after=first.next.rpartition(".")[0])
        assert caught.value.param == "after"


def test_empty_list_in_a_filter_matches_nothing(world):
    for backend in (world.app, world.client()):
        no_states, no_ids = DeliveryFilter(dispositions=[]), DeadLetterFilter(deliveries=[])
        assert not backend.operations.search(no_states).items
        assert not backend.operations.find("e", no_states).items
        assert not backend.operations.dead_letters(no_ids).items
        assert not backend.operations.dead_letter_counts(no_ids)
        assert not list(backend.dead_letters.export(no_ids))


def test_filter_finds_a_webhook_destination_by_its_name(world):
    by_name = DeadLetterFilter(destination=world.own.destination_name, tenant=world.own.name)
    for backend in (world.app, world.client()):
        assert {letter.destination for letter in backend.operations.dead_letters(by_name).items} == {
            world.own.destination
        }


def test_corrected_dead_letter_is_listed_only_if_the_filter_allows_any_state(world):
    client, dead = world.client(), world.other.dead
    corrected = client.correct(dead, {"fixed": True}, allow_in_doubt=True, reason="typo")
    assert corrected == world.app.show(corrected.id)
    for backend in (world.app, client):
        assert not backend.operations.dead_letters(DeadLetterFilter(deliveries=[dead])).items
        (closed,) = backend.operations.dead_letters(DeadLetterFilter(deliveries=[dead], state=None)).items
        assert closed.state == "discarded"
