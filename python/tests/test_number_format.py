"""The default formats of readings and widgets."""

from labkeeper.types import _format_number


def test_default_formats_keep_the_digits_before_the_point() -> None:
    for spec in (".5g", ".7g"):
        assert [_format_number(value, spec) for value in (10000014.8, 2e7, 0.01249, 3e19)] == [
            "10000014.8",
            "20000000",
            "0.01249",
            "3e+19",
        ]
