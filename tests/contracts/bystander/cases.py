"""The classes with which bystander/NAME.py declares its cases, and the odd values."""

import asyncio
import json
from contextlib import suppress
from dataclasses import dataclass

from chaos.frame import wait_until

WITHIN_S = 40.0  # of virtual time

TEXTS = ("", " ", "..", "a/b", "a\r\nb", "a\0b", "%s{0}${x}", "(?u)a", "é😀", "x" * 255)
LONG_TEXTS = ("x" * 32_767, "x" * 40_000, "é" * 20_000)  # the longest with a length of 16 bits, and two beyond it
NUMBERS = ("-1", "٣", "NaN", "Infinity", "-Infinity", "1e400", str(2**63 - 1), str(2**64), "9" * 5000)
ODD = (*TEXTS, *LONG_TEXTS, *NUMBERS)


class Planted(Exception):
    """What the broken function of a `Loop` raises."""


def first_argument(first, *_):
    return first


@dataclass(frozen=True)
class Loop:
    """A case of LOOPS.  The function `name` of the class or module `owner` does the work for one item of a loop.

    run       gets the started subject and a `Bug`.  It gives the loop its items, arms the bug, and asserts
    item_of   gets the arguments of the function, and returns the item
    """

    subject: type
    owner: object
    name: str
    run: object
    item_of: object = first_argument


@dataclass(frozen=True)
class OddValues:
    """A case of ODD_VALUES.  All three functions get the started subject.

    send        also gets a text, and puts it into each place of some requests.  They may be refused
    read_back   lists and describes all that the server has, in the oldest version too, and asserts that this works
    wait        makes a request that only a timer or another request ends, and asserts that it ends well
    """

    subject: type
    send: object
    read_back: object
    wait: object


class Bug:
    """Once it is armed, it raises for the first item that comes, and for that item forever.  So all others are behind it."""

    def __init__(self, item_of):
        self._item_of = item_of
        self._is_armed = False
        self._victims = []
        self.failures = 0
        self.spared = 0  # the calls for other items

    def arm(self):
        self._is_armed = True

    def meet(self, arguments):
        if not self._is_armed:
            return
        item = self._item_of(*arguments)
        self._victims = self._victims or [item]
        if item in self._victims:
            self.failures += 1
            raise Planted
        self.spared += 1

    async def until_repeated(self):
        """Wait until the loop has outlived two failures."""
        await wait_until("the third failure", lambda: self.failures >= 3, WITHIN_S)

    async def until_another_is_served(self):
        await wait_until("the work for another item", lambda: self.spared, WITHIN_S)


async def outlives_the_bug(subject, bug):
    """Assert that a periodic job goes on, and that the server takes a write afterwards."""
    bug.arm()
    await bug.until_repeated()
    await subject.put([1])
    assert all(map(subject.runs, subject.hosts))


async def count_answered(*requests, seconds=10.0):
    """Make the requests at the same time, and return how many of them end without an exception within `seconds`."""
    answered = []

    async def make(request):
        with suppress(OSError, EOFError):  # a timeout is an OSError
            answered.append(await asyncio.wait_for(request, seconds))

    await asyncio.gather(*map(make, requests))
    return len(answered)


def strict_json(text):
    """Parse JSON, and assert that it has no NaN or Infinity, which only Python's parser knows."""

    def refuse(word):
        raise AssertionError(f"{word} is not JSON")

    return json.loads(text, parse_constant=refuse)
