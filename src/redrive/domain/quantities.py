"""The parsers of durations, rates and sizes. Errors never quote the text, which may be a misplaced secret."""

import math
import re
from typing import Final

from redrive.domain.options import Reader, errors_at, integer_in
from redrive.domain.units import DAY, HOUR, MINUTE, MONTH, SECOND, YEAR
from redrive.errors import InvalidInput

COMPACT_DATE: Final = re.compile(r"(?:19|20)[0-9]{2}(?:0[1-9]|1[0-2])(?:0[1-9]|[12][0-9]|3[01])")
_MAX_LENGTH: Final = 300
_DECIMALS: Final = 12
_ONE: Final[int] = 10**_DECIMALS
"""Amounts are fixed-point integers, so that decimal fractions are exact."""
_NUMBER: Final = r"(?:[0-9][0-9_]*+(?:\.[0-9]{1,12}+)?|\.[0-9]{1,12}+)(?:[eE]\+?[0-9]{1,2}+)?"
_GROUPED_COUNT: Final = r"[1-9][0-9]{0,2}(?:[, ][0-9]{3})+"

_TIME_UNITS: Final = {
    spelling: spellings.split()[0]
    for spellings in (
        "y yr yrs year years",
        "mo mos mon mons month months",
        "w wk wks week weeks",
        "d day days",
        "h hr hrs hour hours",
        "min m mins minute minutes",
        "s sec secs second seconds",
        "ms msec msecs milli millis millisecond milliseconds",
        "us \u00b5s \u03bcs usec usecs micros microsecond microseconds",
        "ns nsec nsecs nanos nanosecond nanoseconds",
    )
    for spelling in spellings.split()
}
_UNIT_US: Final = {"w": 7 * DAY, "d": DAY, "h": HOUR, "min": MINUTE, "s": SECOND, "ms": 1000, "us": 1}
_TERM: Final = rf"({_NUMBER}) ?([A-Za-z\u00b5\u03bc]++)"
_TERMS: Final = re.compile(rf"{_TERM}(?:,? ?(?:and )?{_TERM})*")
_CLOCK: Final = re.compile(r"(?<![^ ])([0-9]+):([0-5][0-9]):([0-5][0-9](?:\.[0-9]+)?)$")
_ISO_DURATION: Final = (
    rf"P(?=.)(?:(?P<y>{_NUMBER})Y)?(?:(?P<mo>{_NUMBER})M)?(?:(?P<w>{_NUMBER})W)?(?:(?P<d>{_NUMBER})D)?"
    rf"(?:T(?=.)(?:(?P<h>{_NUMBER})H)?(?:(?P<min>{_NUMBER})M)?(?:(?P<s>{_NUMBER})S)?)?"
)
_RATE: Final = (
    rf"(?ai)(?P<count>{_GROUPED_COUNT}|{_NUMBER})(?P<thousands>k)? ?"
    r"(?:r|deliveries|(?:req|request|attempt|call|event|job|task|row|msg|message|webhook|op|time)s?)?"
    r"(?:(?: ?/ ?| (?:per|every|an?) )(?P<period>.+)|[rqt]p(?P<initial>[smh]))"
)
_SIZE_UNITS: Final = {"": 1, "b": 1, "byte": 1} | {
    spelling: base**power
    for power, prefix in enumerate(("kilo", "mega", "giga", "tera"), 1)
    for base, spelling in (
        (1000, f"{prefix[0]}b"),
        (1000, f"{prefix}byte"),
        (1024, f"{prefix[0]}i"),
        (1024, f"{prefix[0]}ib"),
        (1024, f"{prefix[:2]}bibyte"),
    )
}


def ambiguous(param: str, cause: str, hint: str) -> InvalidInput:
    """Return the error for text that has more than one usual meaning."""
    return InvalidInput(f"{param} is ambiguous: {cause}", param=param, hint=hint)


def single_spaced(text: str) -> str:
    """Normalize the white space of a value. Text that is too long to be a value becomes empty, and so invalid."""
    text = text.strip()
    return " ".join(text.split()) if len(text) <= _MAX_LENGTH else ""


def is_bare_number(text: str) -> bool:
    """Return whether the text is a number without a unit."""
    return re.fullmatch(_NUMBER, single_spaced(text)) is not None


def check_period(value: object, param: str) -> None:
    """Refuse the spellings that would make a retention period far shorter than was meant: ``3650`` and ``84m``."""
    text = single_spaced(str(value))
    if is_bare_number(text) and _amount(text):
        raise ambiguous(param, "the number has no unit", "add a unit such as min, h, d, mo or y, as in 90d")
    follows_hours = re.search(r"(?i)[0-9] ?h", text)  # as in 1h30m
    if re.search(r"(?i)[0-9] ?m(?![a-z])", text) and not (follows_hours or text.startswith(("P", "p"))):
        raise ambiguous(param, "m can mean minutes or months", "write mo for months, or min for minutes")


def parse_duration(text: str, param: str) -> int:
    """Parse a duration into microseconds. Months and years have their greatest length, and twelve months are a year."""
    amounts = duration_amounts(text, param)
    years, months = divmod(12 * amounts.pop("y", 0) + amounts.pop("mo", 0), 12 * _ONE)
    parts = [years * _ONE * YEAR, months * MONTH, amounts.pop("ns", 0) // 1000]
    parts += [amount * _UNIT_US[unit] for unit, amount in amounts.items()]
    return sum((part + _ONE // 2) // _ONE for part in parts)


def duration_amounts(text: str, param: str) -> dict[str, int]:
    """Split a duration into the amount of each of its units, such as ``y``, ``mo`` and ``min``."""
    text = single_spaced(text)
    if COMPACT_DATE.fullmatch(text.replace("_", "")):
        raise ambiguous(param, "the number looks like a date", "write a duration with its unit, such as 90s or 7d")
    if is_bare_number(text):
        return {"s": _amount(text)}
    if re.match(r"-[0-9.P]", text):
        raise InvalidInput(f"{param} must not be negative", param=param)
    if text.startswith(("P", "p")) and (match := re.fullmatch(_ISO_DURATION, text.upper().replace(",", "."))):
        return {unit: _amount(number) for unit, number in match.groupdict().items() if number}
    _refuse_comma(text, param)
    if re.fullmatch(r"[0-9]+:[0-9]{2}", text):
        raise ambiguous(param, "it can be hours and minutes, or minutes and seconds", "write 1h30m or 1m30s")
    text = _CLOCK.sub(r"\1h\2min\3s", text.removeprefix("@ ").removeprefix("+"))
    terms = re.findall(_TERM, text) if _TERMS.fullmatch(text) else []
    units = [_TIME_UNITS.get(word.lower(), "") for _, word in terms]
    for (_, word), previous, following in zip(terms, ["", *units], [*units[1:], ""], strict=False):
        is_in_place_of_months = previous == "y" or following in ("w", "d")
        if (word == "M" and previous != "h") or (word == "m" and is_in_place_of_months):
            raise ambiguous(param, f"{word} can mean minutes or months", "write min or mo")
    if not units or "" in units or len(set(units)) < len(units):
        raise InvalidInput(f"{param} is not a duration", param=param, hint="for example 500ms, 15m, 1h30m or 90 days")
    return {unit: _amount(number) for unit, (number, _) in zip(units, terms, strict=True)}


def parse_rate(value: object) -> tuple[int, int]:
    """Parse a rate into a whole count and its period in microseconds: ``2.5/s`` is 5 in two seconds."""
    text = single_spaced(value) if isinstance(value, str) else ""
    match = re.fullmatch(_RATE, text)
    period = (match["period"] or match["initial"].lower()) if match else ""
    if period.lower() in _TIME_UNITS:
        period = f"1{period}"
    if match is None or not (_TERMS.fullmatch(period) or re.fullmatch(_ISO_DURATION, period)):
        _refuse_comma(text, "rate")
        message = "not a rate: the number has no period" if is_bare_number(text) else "not a rate"
        raise InvalidInput(message, param="rate", hint="for example 5/s, 100/min, 500/h or 30/10s")
    if not match["thousands"] and re.fullmatch(r"[1-9][0-9]{0,2}\.[0-9]{3}", match["count"]):
        raise ambiguous("rate", "the point can mark decimals or thousands", "write the number like 1.5 or 1500")
    with errors_at(param="rate"):
        period_us = parse_duration(period, "the period of the rate")
    count = _amount(match["count"]) * (1000 if match["thousands"] else 1)
    periods = _ONE // math.gcd(count, _ONE)
    if periods > 1000 or (periods > 1 and periods * period_us > MONTH):
        whole_count = -(-count // _ONE)  # the period is rounded up to milliseconds, so the rate is never exceeded
        return whole_count, -(-period_us * whole_count * _ONE // (count * 1000)) * 1000
    return count * periods // _ONE, periods * period_us


def per_second_by_default(text: str) -> str:
    """Complete the rate in a form field that is labelled as per second."""
    return f"{text.strip()}/s" if is_bare_number(text) else text.strip()


def parse_size(value: object, param: str) -> int:
    """Parse a size into bytes. The caller checks its range."""
    if type(value) is int:
        return value
    text = single_spaced(str(value)).lower().replace("bytes", "byte")
    match = re.fullmatch(rf"({_NUMBER}) ?([a-z]*)", text) or re.fullmatch(rf"({_GROUPED_COUNT}) ?(b|byte|)", text)
    if match and match[2] in ("k", "m", "g", "t"):
        prefix = match[2].upper()
        raise ambiguous(param, f"{prefix} can be a power of 1000 or of 1024", f"write {prefix}B or {prefix}iB")
    if match is None or match[2] not in _SIZE_UNITS:
        _refuse_comma(text, param)
        raise InvalidInput(f"{param} must be a size", param=param, hint="for example 65536, 256KiB or 1.5GB")
    size: int = _amount(match[1]) * _SIZE_UNITS[match[2]] // _ONE
    return size


def size_in(minimum: int, maximum: int) -> Reader:
    """Return a reader for an option that is a size within a range of bytes."""
    in_range = integer_in(minimum, maximum)
    return lambda raw, name: in_range(parse_size(raw, name) if isinstance(raw, str) else raw, name)


def _amount(number: str) -> int:
    mantissa, _, exponent = re.sub("[_, ]", "", number).lower().partition("e")
    whole, _, fraction = mantissa.partition(".")
    return int(whole + fraction.ljust(_DECIMALS + int(exponent or 0), "0"))


def _refuse_comma(text: str, param: str) -> None:
    if re.search("[0-9],[0-9]", text):
        raise ambiguous(param, "a comma can mark decimals or thousands", "write the number like 1.5 or 1500")
