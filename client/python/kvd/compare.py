"""The comparisons of Client.txn()."""

from typing import Any, Literal

from ._data import Data, encode

Compare = list[Any]
Operator = Literal["=", "!=", "<", ">", "<=", ">="]


def value(key: Data, operator: Operator, operand: Data) -> Compare:
    """Compares the value bytewise. A missing key differs from every value."""
    return ["value", encode(key), operator, encode(operand)]


def number(key: Data, operator: Operator, operand: int) -> Compare:
    """Compares the value as an integer. A missing key counts as 0."""
    return ["number", encode(key), operator, operand]


def rev(key: Data, operator: Operator, operand: int) -> Compare:
    """Compares the revision, which is 0 for a missing key."""
    return ["rev", encode(key), operator, operand]


def exists(key: Data, expected: bool = True) -> Compare:
    """Tests whether the key exists."""
    return ["exists", encode(key), "=", expected]
