"""Responses that stream a file to the browser."""

from collections.abc import Iterable, Iterator
from typing import Final

from starlette.responses import StreamingResponse

CSV: Final = "text/csv; charset=utf-8"
_CHUNK_CHARACTERS: Final = 64 * 1024


def stream_file(filename: str, media_type: str, lines: Iterable[str]) -> StreamingResponse:
    """Return a response that the browser saves as ``filename``."""
    headers = {"content-disposition": f'attachment; filename="{filename}"'}
    return StreamingResponse(_join_lines(lines), media_type=media_type, headers=headers)


def _join_lines(lines: Iterable[str]) -> Iterator[str]:
    """Join lines into chunks, because Starlette switches threads for each item, which costs more than a line does."""
    chunk: list[str] = []
    size = 0
    for line in lines:
        chunk.append(line)
        size += len(line)
        if size >= _CHUNK_CHARACTERS:
            yield "".join(chunk)
            chunk, size = [], 0
    yield "".join(chunk)
