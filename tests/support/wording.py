"""Check the facts in a message without depending on the sentence around them."""

import re

_GAP = r"(?:(?!\b(?i:no|not|cannot|never)\b).){0,60}?"


def mentions(text: str | None, *facts: str, at_start: bool = False) -> bool:
    """Return whether one line of ``text`` contains the facts in order.

    Facts match whole words and numbers. At most 60 characters, and no negation, may separate one from the next.
    With ``at_start``, the text must begin with the first fact.
    """
    find = re.match if at_start else re.search
    return find(_GAP.join(map(_whole_word_pattern, facts)), text or "") is not None


def _whole_word_pattern(fact: str) -> str:
    before = r"(?<!\w)(?<!\d[.,])" if fact[0].isalnum() else ""
    after = r"(?!\w|[.,]\d)" if fact[-1].isalnum() else ""
    return before + re.escape(fact) + after
