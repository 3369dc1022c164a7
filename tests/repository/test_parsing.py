"""Whatever text comes in, a parser answers, or says what is wrong with an error of ours."""

import pytest
from hypothesis import given, seed, settings
from hypothesis import strategies as st
from tests.repository.parsing import SAMPLES, TARGETS, try_one


@st.composite
def mutated(draw: st.DrawFn, samples: list[bytes]) -> bytes:
    """A good input with something cut out, put in or repeated; or anything at all."""
    sample = draw(st.sampled_from(samples))
    start, end = sorted((draw(st.integers(0, len(sample))), draw(st.integers(0, len(sample)))))
    insertion = draw(
        st.one_of(st.binary(max_size=8), st.text(max_size=8).map(lambda text: text.encode("utf-8", "replace")))
    )
    return draw(st.sampled_from([sample[:start] + insertion + sample[end:], sample + insertion + sample, insertion]))


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("parsers-answer-or-say-why")
@pytest.mark.parametrize("name", sorted(TARGETS))
@pytest.mark.full_except("delivery-id")
def test_parsers_raise_no_unexpected_exception_on_randomly_mutated_input(name: str) -> None:
    for sample in SAMPLES[name]:
        try_one(name, sample)

    @seed(0)
    @settings(max_examples=150, database=None)
    @given(mutated(SAMPLES[name]))
    def any_input(data: bytes) -> None:
        try_one(name, data)

    any_input()
