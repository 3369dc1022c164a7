"""Reads Prometheus' text format, strictly: what it does not know is an error."""

import re
from dataclasses import dataclass, field

_NAME = r"[a-zA-Z_:][a-zA-Z0-9_:]*"
_LABEL = re.compile(r'([a-zA-Z_][a-zA-Z0-9_]*)="((?:[^"\\\n]|\\["\\n])*)"(?:,|$)')
_SAMPLE = re.compile(rf"({_NAME})(?:\{{(.*)\}})? (\S+)")
_SUFFIXES = {"histogram": ("_bucket", "_sum", "_count")}


@dataclass
class Metric:
    """One metric: its type, and each sample by its name and labels."""

    kind: str
    samples: dict[tuple[str, frozenset[tuple[str, str]]], float] = field(default_factory=dict)

    @property
    def labels(self) -> set[str]:
        """The names of all labels."""
        return {label for _, labels in self.samples for label, _ in labels}


@dataclass
class Page:
    """An answer to a scrape."""

    metrics: dict[str, Metric]

    def __call__(self, name: str, **labels: str) -> float:
        """The sum of the samples of that name that have these labels among theirs."""
        required_labels = set(labels.items())
        values = [
            value
            for metric in self.metrics.values()
            for (sample, sample_labels), value in metric.samples.items()
            if sample == name and required_labels <= sample_labels
        ]
        return sum(values)

    def all(self, name: str, *labels: str) -> dict[tuple[str, ...], float]:
        """The samples of a name that are not 0, by the values of these labels."""
        totals: dict[tuple[str, ...], float] = {}
        for (_, sample_labels), value in self.metrics[name].samples.items():
            if value:
                key = tuple(dict(sample_labels)[label] for label in labels)
                totals[key] = totals.get(key, 0) + value
        return totals


def read(text: str) -> Page:
    """The metrics of an answer. Raises ``AssertionError`` where Prometheus would refuse it."""
    assert text.endswith("\n")
    metrics: dict[str, Metric] = {}
    current = ""
    for line in text.splitlines():
        if line.startswith("# HELP "):
            continue
        if line.startswith("# TYPE "):
            _, _, current, kind = line.split(" ")
            assert current not in metrics, f"{current} is there twice"
            assert kind in ("gauge", "counter", "histogram")
            assert (kind == "counter") == current.endswith("_total"), current
            metrics[current] = Metric(kind)
            continue
        match = _SAMPLE.fullmatch(line)
        assert match, line
        name, label_text, value = match.groups()
        metric = metrics[current]
        assert name in [current + suffix for suffix in _SUFFIXES.get(metric.kind, ("",))], line
        labels = _LABEL.findall(label_text or "")
        assert "".join(f'{label}="{text}",' for label, text in labels) == f"{label_text}," * bool(label_text), line
        unescaped_labels = {
            (label, re.sub(r"\\(.)", lambda m: "\n" if m[1] == "n" else m[1], text)) for label, text in labels
        }
        key = (name, frozenset(unescaped_labels))
        assert key not in metric.samples, f"twice: {line}"
        metric.samples[key] = float(value)
    return Page(metrics)
