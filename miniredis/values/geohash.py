"""Geohashes: a location on earth as one number whose order keeps neighbours together.

Halve the world between west and east, and note a bit.  Halve the rest between south and north, and note a bit.  Do both
26 times.  A double holds these 52 bits exactly, so a sorted set can keep locations as scores.

A *cell* is a hash that is cut off after some steps, and its locations form one range of scores.  A search around a point
chooses the step at which a cell is about as large as the search.  It then reads nine ranges: the cell of the point and
its neighbours.

    x (west to east)    bits 1 3 5 ...           a cell at step s:   (x, y), both of s bits
    y (south to north)  bits 0 2 4 ...           its first score:    interleaved(x, y) << 2*(26-s)

The north and the south end at 85.05112878°, where the square map of Web Mercator (EPSG:3857) ends.  All arithmetic is
done in the same order as in Redis, because the printed digits depend on it.

Source: Redis 7.2 `geohash.c`, `geohash_helper.c`; Niemeyer 2008 for the text form.
"""

from collections.abc import Iterator
from math import asin, cos, isfinite, nan, pi, sin, sqrt
from typing import NamedTuple

STEPS = 26
SIDE = float(1 << STEPS)  # the smallest cells along one axis
LONGITUDE_MAX = 180.0
LATITUDE_MAX = 85.05112878
EARTH_RADIUS_M = 6372797.560856
MERCATOR_MAX_M = 20037726.37
RADIANS = pi / 180.0

ALPHABET = "0123456789bcdefghjkmnpqrstuvwxyz"
LETTER_BITS = 5


class Area(NamedTuple):
    """A rectangle on the map, in degrees."""

    west: float
    south: float
    east: float
    north: float


WORLD = Area(-LONGITUDE_MAX, -LATITUDE_MAX, LONGITUDE_MAX, LATITUDE_MAX)
WHOLE_WORLD = Area(-180.0, -90.0, 180.0, 90.0)


class Cell(NamedTuple):
    """A square of the map, one of 4**step."""

    x: int
    y: int
    step: int

    @property
    def bits(self) -> int:
        return interleaved(self.x, self.y)

    @property
    def scores(self) -> tuple[int, int]:
        """The first score inside the cell, and the first score after it."""
        size = 4 ** (STEPS - self.step)
        first = interleaved(self.x, self.y) * size
        return first, first + size

    def moved(self, east: int, north: int) -> Cell:
        """Return the cell that is `east` and `north` cells away.  The map wraps around.

        Exactly 180° lies one cell beyond the last one.  So a coordinate that does not move is not wrapped.
        """
        side = 1 << self.step
        x = (self.x + east) % side if east else self.x
        y = (self.y + north) % side if north else self.y
        return Cell(x, y, self.step)

    @property
    def area(self) -> Area:
        x, y, step = self
        west = _edge(x, step, LONGITUDE_MAX)
        south = _edge(y, step, LATITUDE_MAX)
        east = _edge(x + 1, step, LONGITUDE_MAX)
        north = _edge(y + 1, step, LATITUDE_MAX)
        return Area(west, south, east, north)


def _edge(index: int, step: int, limit: float) -> float:
    """Return the coordinate at which the cell `index` begins, on an axis from -`limit` to `limit`."""
    return -limit + index / (1 << step) * (2 * limit)


def interleaved(x: int, y: int) -> int:
    """Return a number whose bits are those of `x` and `y` in turn.  This is also called Z-order, or a Morton code."""
    # To read binary digits in base 4 puts a zero bit before each of them.
    return (int(f"{x:b}", 4) << 1) | int(f"{y:b}", 4)


X_BITS = interleaved(0xFFFF_FFFF, 0)
Y_BITS = interleaved(0, 0xFFFF_FFFF)
WHOLE_MAP = (0, X_BITS | Y_BITS)  # the scores of two corners between which every location lies

# A byte of a score has four bits of x and four of y, which is one hexadecimal digit of each.
_X_DIGIT = b"".join(b"%x" % int(f"{byte:08b}"[0::2], 2) for byte in range(256))
_Y_DIGIT = b"".join(b"%x" % int(f"{byte:08b}"[1::2], 2) for byte in range(256))


def cell_at(longitude: float, latitude: float, step: int = STEPS, world: Area = WORLD) -> Cell:
    """Return the cell that a location lies in."""
    x = (longitude - world.west) / (world.east - world.west)
    y = (latitude - world.south) / (world.north - world.south)
    side = 1 << step
    return Cell(int(x * side), int(y * side), step)


def encode(longitude: float, latitude: float) -> int:
    """Return the score of a location."""
    return cell_at(longitude, latitude).bits


def decode(score: float) -> tuple[float, float]:
    """Return (longitude, latitude) of the centre of the cell with this `score`.  An infinite score counts as 0."""
    bits = int(score) & 0xFFFF_FFFF_FFFF_FFFF if isfinite(score) else 0
    data = bits.to_bytes(8)
    x = int(data.translate(_X_DIGIT), 16)
    y = int(data.translate(_Y_DIGIT), 16)
    return _centre(x, LONGITUDE_MAX), _centre(y, LATITUDE_MAX)


def _centre(index: int, limit: float) -> float:
    """Return the centre of the smallest cell number `index` on an axis from `-limit` to `limit`, in degrees.

    This is the arithmetic of `_edge`.  A search decodes hundreds of scores, so it saves those two calls.
    """
    low = -limit + index / SIDE * (2 * limit)
    high = -limit + (index + 1) / SIDE * (2 * limit)
    centre = (low + high) / 2
    return centre if centre < limit else limit


def text(score: float) -> bytes:
    """Return the eleven letters of a location on geohash.org, whose map ends at 90°.

    52 bits fill only ten letters, so the last one is always 0.
    """
    bits = cell_at(*decode(score), world=WHOLE_WORLD).bits
    letters = ""
    bits_left = 2 * STEPS
    while bits_left >= LETTER_BITS:
        bits_left -= LETTER_BITS
        letters += ALPHABET[(bits >> bits_left) & 0b11111]
    return letters.encode() + b"0"


# -- distances --------------------------------------------------------------------------------------------------------


def distance_m(longitude1: float, latitude1: float, longitude2: float, latitude2: float) -> float:
    """Return the distance in metres between two locations on a sphere, by the haversine formula."""
    longitude_sine = sin((longitude2 * RADIANS - longitude1 * RADIANS) / 2)
    if longitude_sine == 0.0:  # both lie on one meridian
        return latitude_distance_m(latitude1, latitude2)
    latitude1 = latitude1 * RADIANS
    latitude2 = latitude2 * RADIANS
    latitude_sine = sin((latitude2 - latitude1) / 2)
    north_south = latitude_sine * latitude_sine
    east_west = cos(latitude1) * cos(latitude2) * longitude_sine * longitude_sine
    return 2.0 * EARTH_RADIUS_M * asin(sqrt(north_south + east_west))


def latitude_distance_m(latitude1: float, latitude2: float) -> float:
    return EARTH_RADIUS_M * abs(latitude2 * RADIANS - latitude1 * RADIANS)


# -- searching --------------------------------------------------------------------------------------------------------


class Circle(NamedTuple):
    """All locations within `radius_m` of a point."""

    longitude: float
    latitude: float
    radius_m: float

    @property
    def half_width_m(self) -> float:
        return self.radius_m

    @property
    def half_height_m(self) -> float:
        return self.radius_m

    @property
    def reach_m(self) -> float:
        return self.radius_m

    def distance_to(self, longitude: float, latitude: float) -> float | None:
        """Return the distance of a location from the centre in metres, or None if the location is outside."""
        distance = distance_m(self.longitude, self.latitude, longitude, latitude)
        return distance if distance <= self.radius_m else None


class Box(NamedTuple):
    """All locations within half of `width_m` to the west and east of a point, and half of `height_m` north and south."""

    longitude: float
    latitude: float
    width_m: float
    height_m: float

    @property
    def half_width_m(self) -> float:
        return self.width_m / 2

    @property
    def half_height_m(self) -> float:
        return self.height_m / 2

    @property
    def reach_m(self) -> float:
        """The distance from the centre to a corner."""
        return sqrt(self.half_width_m * self.half_width_m + self.half_height_m * self.half_height_m)

    def distance_to(self, longitude: float, latitude: float) -> float | None:
        """Return the distance of a location from the centre in metres, or None if the location is outside."""
        if latitude_distance_m(latitude, self.latitude) > self.half_height_m:
            return None
        if distance_m(longitude, latitude, self.longitude, latitude) > self.half_width_m:
            return None
        return distance_m(self.longitude, self.latitude, longitude, latitude)


Shape = Circle | Box


def bounds(shape: Shape) -> Area:
    """Return the rectangle around `shape`.  An infinite shape has NaN as west and east, so comparisons with them fail."""
    height = shape.half_height_m / EARTH_RADIUS_M / RADIANS

    # A degree of longitude is shorter towards the poles, so the edge that is nearer to a pole needs more degrees.
    edge_latitude = shape.latitude - height if shape.latitude < 0 else shape.latitude + height
    shortening = cos(edge_latitude * RADIANS) if isfinite(edge_latitude) else nan
    width = shape.half_width_m / EARTH_RADIUS_M / shortening / RADIANS
    return Area(shape.longitude - width, shape.latitude - height, shape.longitude + width, shape.latitude + height)


def corners(shape: Shape) -> tuple[int, int]:
    """Return the scores of the south-west and north-east corners of a rectangle that holds all of `shape`.

    `bounds` will not do, because it is too narrow for a wide box.  Near an edge of the map, the rectangle is the whole map.
    """
    height = shape.half_height_m / EARTH_RADIUS_M / RADIANS
    edge_latitude = abs(shape.latitude) + height
    half_angle = shape.half_width_m / EARTH_RADIUS_M / 2
    if edge_latitude >= LATITUDE_MAX or half_angle >= cos(edge_latitude * RADIANS) / 2:  # too high, or very wide
        return WHOLE_MAP

    # This is the formula of `distance_m`, solved for the longitude.
    width = 2 * asin(sin(half_angle) / cos(edge_latitude * RADIANS)) / RADIANS
    if abs(shape.longitude) + width >= LONGITUDE_MAX:
        return WHOLE_MAP
    south_west = encode(shape.longitude - width, shape.latitude - height)
    north_east = encode(shape.longitude + width, shape.latitude + height)
    return south_west, north_east


def step_for(reach_m: float, latitude: float) -> int:
    """Return the step at which a cell and its neighbours cover everything within `reach_m`.

    Near the poles a cell covers less ground, so larger cells are chosen there.
    """
    if reach_m == 0:
        return STEPS
    step = 1
    while reach_m < MERCATOR_MAX_M:
        reach_m *= 2
        step += 1
    step -= 2  # larger cells leave a margin; `cells_around` checks whether it is enough
    if abs(latitude) > 80:
        step -= 2
    elif abs(latitude) > 66:
        step -= 1
    return min(max(step, 1), STEPS)


NEIGHBOURS = ((0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1))
"""(east, north), in the order that unsorted results come in."""


def cells_around(shape: Shape) -> Iterator[Cell]:
    """Yield the cell at the centre of `shape`, and those of its eight neighbours that `shape` touches."""
    searched = bounds(shape)
    step = step_for(shape.reach_m, shape.latitude)
    centre = cell_at(shape.longitude, shape.latitude, step)
    if step > 1 and not _covers(centre, searched):
        step -= 1
        centre = cell_at(shape.longitude, shape.latitude, step)

    area = centre.area
    last: Cell | None = None
    for east, north in NEIGHBOURS:
        # Skip a neighbour if the shape ends inside the centre cell on that side.
        if step >= 2 and (
            (north < 0 and area.south < searched.south)
            or (north > 0 and area.north > searched.north)
            or (east < 0 and area.west < searched.west)
            or (east > 0 and area.east > searched.east)
        ):
            continue
        cell = centre.moved(east, north)
        if cell == last:  # at the coarsest step a cell is its own neighbour's neighbour
            continue
        yield cell
        if east or north:
            last = cell


def _covers(centre: Cell, searched: Area) -> bool:
    """Return whether the neighbours of `centre` reach as far as `searched` in every direction."""
    x, y, step = centre
    side = 1 << step  # the map wraps around
    return (
        _edge((y + 1) % side + 1, step, LATITUDE_MAX) >= searched.north
        and _edge((y - 1) % side, step, LATITUDE_MAX) <= searched.south
        and _edge((x + 1) % side + 1, step, LONGITUDE_MAX) >= searched.east
        and _edge((x - 1) % side, step, LONGITUDE_MAX) <= searched.west
    )
