"""Broker messages. They are defined in :mod:`redrive.domain.message`, because replay plans read them too."""

from redrive.domain.message import CONTENT_TYPE, ID_HEADER, ORIGIN_HEADER, QueueMessage, TypedHeader, decode, encode

__all__ = ["CONTENT_TYPE", "ID_HEADER", "ORIGIN_HEADER", "QueueMessage", "TypedHeader", "decode", "encode"]
