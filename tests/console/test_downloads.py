"""Downloads are sent in a few large chunks."""

import asyncio

from redrive.console.downloads import CSV, stream_file


def test_lines_are_joined_into_chunks_without_loss():
    lines = [f"{number},delivered\n" for number in range(10_000)]

    async def read_chunks():
        return [chunk async for chunk in stream_file("items.csv", CSV, lines).body_iterator]

    chunks = asyncio.run(read_chunks())
    assert "".join(chunks) == "".join(lines)
    assert 1 < len(chunks) < 5
