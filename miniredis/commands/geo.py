"""Geo: locations in a sorted set, searched by their position.

There is no geo type.  A location is a member whose score is the geohash of its position (see `values/geohash.py`), so ZRANGE,
ZREM and the rest work on it.  GEOADD computes the scores and calls ZADD, and it is logged as ZADD.

GEOSEARCH has replaced the four GEORADIUS commands, which remain.  All six read their options by one function.

Source: Redis 7.2 `geo.c`.
"""

from collections.abc import Sequence
from operator import itemgetter
from typing import TYPE_CHECKING, Any

from miniredis.command import DENYOOM, READONLY, WRITE, command
from miniredis.commands.sorted_set_algebra import make_sorted_set
from miniredis.commands.sorted_set_ranges import store_result
from miniredis.commands.sorted_sets import zadd
from miniredis.errors import RedisError, SyntaxFault
from miniredis.numbers import float_number, integer
from miniredis.values import geohash
from miniredis.values.geohash import X_BITS, Y_BITS, Box, Circle, Shape
from miniredis.values.sorted_sets import ScoreRange, SortedSet
from miniredis.wire.replies import NULL_ARRAY, LongDouble

if TYPE_CHECKING:
    from miniredis.database import Database
    from miniredis.wire.requests import Request

UNITS_M = {b"M": 1.0, b"KM": 1000.0, b"FT": 0.3048, b"MI": 1609.34}


def _unit(text: bytes) -> float:
    """Return the length of a unit in metres.  Raises RedisError."""
    unit = UNITS_M.get(text.upper())
    if unit is None:
        raise RedisError("ERR unsupported unit provided. please use M, KM, FT, MI")
    return unit


def _parse_position(longitude: bytes, latitude: bytes) -> tuple[float, float]:
    """Parse a position into (longitude, latitude) in degrees.  Raises RedisError."""
    x = float_number(longitude)
    y = float_number(latitude)
    if not (abs(x) <= geohash.LONGITUDE_MAX and abs(y) <= geohash.LATITUDE_MAX):
        raise RedisError(f"ERR invalid longitude,latitude pair {x:f},{y:f}")
    return x, y


def _position_of(stored: SortedSet, member: bytes) -> tuple[float, float]:
    score = stored.scores.get(member)
    if score is None:
        raise RedisError("ERR could not decode requested zset member")
    return geohash.decode(score)


def _format_distance(metres: float, unit_m: float) -> bytes:
    """Format a distance with four decimals.  Like Redis 7.2, scale it and round to an integer; 7.0 rounds the text."""
    scaled = round(metres / unit_m * 10_000)
    whole, decimals = divmod(scaled, 10_000)
    return b"%d.%04d" % (whole, decimals)


@command("GEOADD key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]", WRITE | DENYOOM,
         since="3.2.0")  # fmt: skip
def geoadd(db: Database, key: bytes, *arguments: bytes) -> Any:
    """Add places, or move them; the reply counts the new ones.  O(log N) for each."""
    options: list[bytes] = []
    for argument in arguments:
        word = argument.upper()
        if word not in (b"NX", b"XX", b"CH"):
            break
        options.append(word)
    triples = arguments[len(options) :]
    if not triples or len(triples) % 3:
        raise SyntaxFault
    if b"NX" in options and b"XX" in options:
        raise SyntaxFault

    zadd_arguments = list(options)
    for at in range(0, len(triples), 3):
        longitude, latitude, member = triples[at : at + 3]
        score = geohash.encode(*_parse_position(longitude, latitude))
        zadd_arguments += (b"%d" % score, member)

    changes_before = db.engine.dirty
    reply = zadd(db, key, *zadd_arguments)
    if db.engine.dirty != changes_before:
        db.engine.propagate_instead(db.index, [b"ZADD", key, *zadd_arguments])
    return reply


@command("GEOPOS key [member [member ...]]", READONLY, since="3.2.0")
def geopos(db: Database, key: bytes, *members: bytes) -> list[Any]:
    """Return each place as a pair of longitude and latitude, or nil if it does not exist.  O(1) for each."""
    positions: list[Any] = []
    for score in _scores(db, key, members):
        if score is None:
            positions.append(NULL_ARRAY)
        else:
            longitude, latitude = geohash.decode(score)
            positions.append(_coordinates(longitude, latitude))
    return positions


@command("GEOHASH key [member [member ...]]", READONLY, since="3.2.0")
def geohash_(db: Database, key: bytes, *members: bytes) -> list[bytes | None]:
    """Return the geohashes of places in the format of geohash.org.  O(1) for each."""
    return [None if score is None else geohash.text(score) for score in _scores(db, key, members)]


def _scores(db: Database, key: bytes, members: Sequence[bytes]) -> list[float | None]:
    stored = db.read(key, SortedSet)
    if stored is None:
        return [None] * len(members)
    return list(map(stored.scores.get, members))


def _coordinates(longitude: float, latitude: float) -> list[LongDouble]:
    return [LongDouble(longitude), LongDouble(latitude)]


@command("GEODIST key member1 member2 [M | KM | FT | MI]", READONLY, since="3.2.0")
def geodist(db: Database, key: bytes, member1: bytes, member2: bytes, *unit: bytes) -> bytes | None:
    """Return how far apart two places are.  O(1)."""
    if len(unit) > 1:
        raise SyntaxFault
    unit_m = _unit(unit[0]) if unit else 1.0
    score1, score2 = _scores(db, key, (member1, member2))
    if score1 is None or score2 is None:
        return None
    metres = geohash.distance_m(*geohash.decode(score1), *geohash.decode(score2))
    return _format_distance(metres, unit_m)


# -- searching --------------------------------------------------------------------------------------------------------


Found = tuple[float, float, bytes]
"""A member in the shape that was searched: (distance in metres, score, member)."""
_distance_of = itemgetter(0)


class Search:
    """The arguments of a search: its centre, its shape, and the form of the reply.

    GEORADIUS and GEORADIUSBYMEMBER have their centre and shape before the options.  If the centre is a member and the
    key does not exist, `centre` stays None.  The search then finds nothing, but its other arguments are
    still checked.
    """

    def __init__(self, stored: SortedSet | None) -> None:
        self.stored = stored
        self.centre: tuple[float, float] | None = None  # longitude, latitude
        self.from_member = False
        self.from_place = False
        self.size: tuple[float, ...] | None = None  # radius, or width and height, in units
        self.unit_m = 1.0
        self.with_distance = False
        self.with_hash = False
        self.with_coordinates = False
        self.any = False  # whether any `count` members will do, instead of the nearest
        self.count = 0  # 0: all
        self.order: bytes | None = None  # ASC, DESC
        self.destination: bytes | None = None
        self.store_distance = False

    def _is_circle(self) -> bool:
        return self.size is not None and len(self.size) == 1

    def _is_box(self) -> bool:
        return self.size is not None and len(self.size) == 2

    def set_member(self, member: bytes) -> None:
        self.from_member = True
        if self.stored is not None:
            self.centre = _position_of(self.stored, member)

    def set_radius(self, radius: bytes, unit: bytes) -> None:
        number = float_number(radius, "ERR need numeric radius")
        if number < 0:
            raise RedisError("ERR radius cannot be negative")
        self.unit_m = _unit(unit)
        self.size = (number,)

    def set_box(self, width: bytes, height: bytes, unit: bytes) -> None:
        size = float_number(width, "ERR need numeric width"), float_number(height, "ERR need numeric height")
        if min(size) < 0:
            raise RedisError("ERR height or width cannot be negative")
        self.unit_m = _unit(unit)
        self.size = size

    def read_options(self, words: Sequence[bytes], *, search: bool, may_store: bool) -> None:
        """Parse the options.  `search` allows those of GEOSEARCH, and `may_store` allows STORE and STOREDIST."""
        at = 0
        while at < len(words):
            word = words[at].upper()
            rest = words[at + 1 :]
            at += 1
            # All six commands have the options that shape the reply.
            if word == b"WITHDIST":
                self.with_distance = True
            elif word == b"WITHHASH":
                self.with_hash = True
            elif word == b"WITHCOORD":
                self.with_coordinates = True
            elif word == b"ANY":
                self.any = True
            elif word in (b"ASC", b"DESC"):
                self.order = word
            elif word == b"COUNT" and rest:
                self.count = integer(rest[0])
                if self.count <= 0:
                    raise RedisError("ERR COUNT must be > 0")
                at += 1
            # For GEORADIUS these options name a key.  GEOSEARCHSTORE has its key already and takes only STOREDIST.
            elif not search and may_store and word in (b"STORE", b"STOREDIST") and rest:
                self.destination = rest[0]
                self.store_distance = word == b"STOREDIST"
                at += 1
            elif search and may_store and word == b"STOREDIST":
                self.store_distance = True
            # GEOSEARCH takes one kind of centre and one kind of shape.
            elif search and word == b"FROMMEMBER" and rest and not self.from_place:
                self.set_member(rest[0])
                at += 1
            elif search and word == b"FROMLONLAT" and len(rest) >= 2 and not self.from_member:
                self.centre = _parse_position(*rest[:2])
                self.from_place = True
                at += 2
            elif search and word == b"BYRADIUS" and len(rest) >= 2 and not self._is_box():
                self.set_radius(*rest[:2])
                at += 2
            elif search and word == b"BYBOX" and len(rest) >= 3 and not self._is_circle():
                self.set_box(*rest[:3])
                at += 3
            else:
                raise SyntaxFault

    def check(self, name: str, *, search: bool) -> None:
        """Raise RedisError if the options contradict each other, or if a required one is missing."""
        if self.destination is not None and (self.with_distance or self.with_hash or self.with_coordinates):
            subject = name if search else "STORE option in GEORADIUS"
            raise RedisError(f"ERR {subject} is not compatible with WITHDIST, WITHHASH and WITHCOORD options")
        if search and not (self.from_member or self.from_place):
            raise RedisError(f"ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for {name}")
        if search and self.size is None:
            raise RedisError(f"ERR exactly one of BYRADIUS and BYBOX can be specified for {name}")
        if self.any and not self.count:
            raise RedisError("ERR the ANY argument requires COUNT argument")

    def found(self) -> list[Found]:
        """Return the members in the shape, sorted and limited as the options say."""
        if self.stored is None:
            return []
        assert self.centre is not None and self.size is not None
        metres = [number * self.unit_m for number in self.size]
        shape_type = Circle if self._is_circle() else Box
        shape = shape_type(*self.centre, *metres)
        found = _within(self.stored, shape, limit=self.count if self.any else 0)

        needs_nearest = self.count and not self.any
        if self.order or needs_nearest:
            found.sort(key=_distance_of, reverse=self.order == b"DESC")
        return found[: self.count] if self.count else found

    def reply(self) -> list[Any]:
        """Return the found members.  With any of the WITH options, each is a row that begins with the member."""
        if not (self.with_distance or self.with_hash or self.with_coordinates):
            return [member for _, _, member in self.found()]
        rows: list[Any] = []
        for distance_m, score, member in self.found():
            row: list[Any] = [member]
            if self.with_distance:
                row.append(_format_distance(distance_m, self.unit_m))
            if self.with_hash:
                row.append(int(score))
            if self.with_coordinates:
                row.append(_coordinates(*geohash.decode(score)))
            rows.append(row)
        return rows

    def store(self, db: Database, event: str) -> int:
        """Store the found members at `destination`, scored by geohash or by distance, and return their number."""
        assert self.destination is not None
        if self.store_distance:
            scores = {member: distance_m / self.unit_m for distance_m, _, member in self.found()}
        else:
            scores = {member: score for _, score, member in self.found()}
        return store_result(db, self.destination, make_sorted_set(db, scores), event, changes=len(scores))


def _within(stored: SortedSet, shape: Shape, limit: int) -> list[Found]:
    """Return the first `limit` members that are found in `shape`, or all of them if `limit` is 0."""
    # Most members of the cells lie outside the rectangle around the shape.  The bits of x alone are in the same order as x,
    # and so are those of y.  So these members are skipped without being decoded.
    south_west, north_east = geohash.corners(shape)
    west = south_west & X_BITS
    east = north_east & X_BITS
    south = south_west & Y_BITS
    north = north_east & Y_BITS

    found: list[Found] = []
    for cell in geohash.cells_around(shape):
        low, high = cell.scores
        start, stop = stored.slice_by_score(ScoreRange(low, high, high_open=True))
        for score, member in stored.order[start:stop]:
            bits = int(score)
            if west <= bits & X_BITS <= east and south <= bits & Y_BITS <= north:
                distance = shape.distance_to(*geohash.decode(score))
                if distance is not None:
                    found.append((distance, score, member))
                    if len(found) == limit:
                        return found
    return found


SEARCH_USAGE = (
    "<FROMMEMBER member | FROMLONLAT longitude latitude> "
    "<BYRADIUS radius <M | KM | FT | MI> | BYBOX width height <M | KM | FT | MI>> "
    "[ASC | DESC] [COUNT count [ANY]]"
)


@command(f"GEOSEARCH key {SEARCH_USAGE} [WITHCOORD] [WITHDIST] [WITHHASH]", READONLY, since="6.2.0")
def geosearch(db: Database, key: bytes, *options: bytes) -> list[Any]:
    """Return the places within a circle or a box.  O(N + log M), N places in and around it, M in all."""
    search = Search(db.read(key, SortedSet))
    search.read_options(options, search=True, may_store=False)
    search.check("GEOSEARCH", search=True)
    return search.reply()


@command(f"GEOSEARCHSTORE destination source {SEARCH_USAGE} [STOREDIST]", WRITE | DENYOOM, since="6.2.0")
def geosearchstore(db: Database, destination: bytes, source: bytes, *options: bytes) -> int:
    """Keep the places within a circle or a box in a sorted set.  O(N + log M), N places in and around it, M in all."""
    search = Search(db.read(source, SortedSet))
    search.destination = destination
    search.read_options(options, search=True, may_store=True)
    search.check("GEOSEARCHSTORE", search=True)
    return search.store(db, "geosearchstore")


def _radius(db: Database, search: Search, options: Sequence[bytes], *, may_store: bool) -> list[Any] | int:
    """Finish a GEORADIUS command, whose centre and radius are in `search` already."""
    search.read_options(options, search=False, may_store=may_store)
    search.check("", search=False)
    return search.reply() if search.destination is None else search.store(db, "georadiusstore")


def _around_point(
    db: Database, key: bytes, longitude: bytes, latitude: bytes, radius: bytes, unit: bytes, options: Sequence[bytes],
    *, may_store: bool,
) -> list[Any] | int:  # fmt: skip
    stored = db.read(key, SortedSet)
    search = Search(stored)
    search.centre = _parse_position(longitude, latitude)
    search.set_radius(radius, unit)
    return _radius(db, search, options, may_store=may_store)


def _around_member(
    db: Database, key: bytes, member: bytes, radius: bytes, unit: bytes, options: Sequence[bytes], *, may_store: bool
) -> list[Any] | int:
    stored = db.read(key, SortedSet)
    search = Search(stored)
    if stored is not None:
        search.set_member(member)
        search.set_radius(radius, unit)
    return _radius(db, search, options, may_store=may_store)


RADIUS_USAGE = "radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]"
STORE_USAGE = "[STORE destination-key | STOREDIST destination-key]"


def _key_and_destination(request: Request) -> list[bytes]:
    """Return the keys of a GEORADIUS command.  Of several STORE options, the last one counts."""
    first_option = 5  # after GEORADIUSBYMEMBER key member radius unit
    keys = list(request[1:2])
    for at in reversed(range(first_option, len(request) - 1)):
        if request[at].upper() in (b"STORE", b"STOREDIST"):
            return [*keys, request[at + 1]]
    return keys


@command(
    f"GEORADIUS key longitude latitude {RADIUS_USAGE} {STORE_USAGE}",
    WRITE | DENYOOM,
    since="3.2.0",
    keys=_key_and_destination,
)
def georadius(db: Database, key: bytes, x: bytes, y: bytes, radius: bytes, unit: bytes, *options: bytes) -> Any:
    """Return or store the places in a circle around a point.  O(N + log M), N places in and around it, M in all."""
    return _around_point(db, key, x, y, radius, unit, options, may_store=True)


@command(f"GEORADIUS_RO key longitude latitude {RADIUS_USAGE}", READONLY, since="3.2.10")
def georadius_ro(db: Database, key: bytes, x: bytes, y: bytes, radius: bytes, unit: bytes, *options: bytes) -> Any:
    """Search like GEORADIUS, but never store.  O(N + log M), N places in and around the circle, M in all."""
    return _around_point(db, key, x, y, radius, unit, options, may_store=False)


@command(
    f"GEORADIUSBYMEMBER key member {RADIUS_USAGE} {STORE_USAGE}",
    WRITE | DENYOOM,
    since="3.2.0",
    keys=_key_and_destination,
)
def georadiusbymember(db: Database, key: bytes, member: bytes, radius: bytes, unit: bytes, *options: bytes) -> Any:
    """Return or store the places in a circle around a member.  O(N + log M), N places in and around it, M in all."""
    return _around_member(db, key, member, radius, unit, options, may_store=True)


@command(f"GEORADIUSBYMEMBER_RO key member {RADIUS_USAGE}", READONLY, since="3.2.10")
def georadiusbymember_ro(db: Database, key: bytes, member: bytes, radius: bytes, unit: bytes, *options: bytes) -> Any:
    """Search like GEORADIUSBYMEMBER, but never store.  O(N + log M), N places in and around the circle, M in all."""
    return _around_member(db, key, member, radius, unit, options, may_store=False)
