"""The files that a container would see through its volumes, configs and secrets.  They are only read."""

import tempfile
from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase
from pathlib import Path, PurePosixPath
from posixpath import join, normpath, split

from lab.compose.variables import ComposeError, read_text


class Mounts:
    """Finds files by their paths in the container.  `exists`, `listdir` and `read` behave like those of a Disk.

    sources   for each mounted path: a path of this machine, the text itself, or None if only Docker has the content
    folder    where relative paths begin
    scratch   a folder for the texts that a server needs as files; a dry run has none
    unused    the mounted paths from which nothing was read
    """

    def __init__(self, sources: Mapping[str, Path | str | None], folder: str, scratch: Path | None = None) -> None:
        self.sources = sources
        self.folder = folder
        self.scratch = scratch
        self.unused = dict.fromkeys(sources)
        self.notes: list[str] = []

    def exists(self, path: str) -> bool:
        source = self._source(path)
        return source.exists() if isinstance(source, Path) else source is not None

    def listdir(self, path: str) -> list[str]:
        """Return the names in a folder.  Raises FileNotFoundError if it is none."""
        path, source = normpath(join(self.folder, path)), self._source(path)
        names = {name for folder, name in map(split, self.sources) if folder == path}
        if isinstance(source, Path) and source.is_dir():
            return sorted(names | {each.name for each in source.iterdir()})
        if not names:
            raise FileNotFoundError(path)
        return sorted(names)

    def text(self, path: str) -> str:
        """Return the text of a file.  Raises ComposeError."""
        source = self._source(path, uses=True)
        return source if isinstance(source, str) else read_text(Path(self.on_this_machine(path)))

    def read(self, path: str) -> bytes:
        return self.text(path).encode()

    def include(self, pattern: str) -> Iterator[tuple[str, str]]:
        """Yield the path and the text of each file that an `include` line names."""
        folder, name = split(pattern)
        names = [each for each in self.listdir(folder) if fnmatchcase(each, name)] if "*" in name else [name]
        return ((path, self.text(path)) for each in names if (path := join(folder, each)))

    def on_this_machine(self, path: str) -> str:
        """Return the path under which our server finds a file.  Raises ComposeError."""
        source = self._source(path, uses=True)
        if isinstance(source, str):
            return self._saved(path, source)
        if source is None:
            raise ComposeError(f"{path} is not mounted from a file of this machine")
        if not isinstance(source, Path):  # YAML has read JSON without quotes as a mapping or a list
            raise ComposeError(f"the content of {path} must be a text: put it in quotes")
        if not source.exists():
            raise ComposeError(f"{path} is mounted from {source}, which does not exist")
        return str(source)

    def _saved(self, path: str, text: str) -> str:
        """Write a text of the compose file into a new file, and return its path.  Raises OSError."""
        name = PurePosixPath(path).name
        if self.scratch is None:
            self.notes.append(f"to use this output as a mini.toml, save the content of {path} as {name}")
            return str(Path(name).absolute())
        file = Path(tempfile.mkdtemp(prefix=".config-", dir=self.scratch), name)
        file.write_text(text)
        return str(file)

    def _source(self, path: str, uses: bool = False) -> Path | str | None:
        """Return what is at `path`.  The innermost mount counts."""
        inside = PurePosixPath(normpath(join(self.folder, path)))
        for target in map(str, (inside, *inside.parents)):
            if target in self.sources:
                if uses:
                    self.unused.pop(target, None)
                source = self.sources[target]
                if isinstance(source, Path):
                    return source / inside.relative_to(target)
                return source if target == str(inside) else None
        return None
