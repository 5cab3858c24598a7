"""Which services a run is about.  Only these can stop it: a mistake in any other service does not matter."""

from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatchcase

from lab.compose.files import Description
from lab.compose.images import image_named
from lab.compose.variables import ComposeError

Services = Mapping[str, Description]


def enabled_by(profiles: Sequence[str], services: Services) -> set[str]:
    """Return the services that Compose would start with these profiles."""
    return {
        name
        for name, service in services.items()
        if not service.get("profiles") or "*" in profiles or set(service["profiles"]) & set(profiles)
    }


def matching(patterns: Sequence[str], services: Services) -> set[str]:
    """Return the services that the patterns of `--without` name.  Raises ComposeError."""
    found: set[str] = set()
    for pattern in patterns:
        names = {name for name in services if fnmatchcase(name, pattern)}
        if not names:
            raise ComposeError(f"--without {pattern}: no such service; there are {', '.join(services)}")
        found |= names
    return found


def with_dependencies(names: Iterable[str], services: Services) -> set[str]:
    """Return these services, and all that Compose would start for them."""
    found: set[str] = set()
    waiting = list(names)
    while waiting:
        name = waiting.pop()
        if name in services and name not in found:
            found.add(name)
            waiting += services[name].get("depends_on", ())
            waiting += [link.partition(":")[0] for link in services[name].get("links", ())]
    return found


def kind_of(service: Description) -> str | None:
    """Return the kind of our server that stands in for the image of a service, if there is one."""
    image = image_named(service.get("image", ""))
    return image.kind if image else None


def needed_for(names: Sequence[str], services: Services) -> set[str]:
    """Return the services that the user's names stand for.

    A broker stands for itself, and an application for its dependencies too.  A kind, such as `kafka`, stands for its brokers.
    """
    needed: set[str] = set()
    for name in names:
        if name not in services:
            needed |= {each for each in services if kind_of(services[each]) == name}
        elif kind_of(services[name]):
            needed.add(name)
        else:
            needed |= with_dependencies([name], services)
    return needed
