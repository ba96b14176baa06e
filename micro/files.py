"""A member's files, in one flat directory.

On MicroPython, `flush` makes a file durable; elsewhere the file and its directory need `os.fsync`. Files are written
sequentially, because changing the middle of a file in flash would copy everything after it.
"""

import os

_fsync = getattr(os, "fsync", None)


def errors():
    """Return the storage errors module, which is imported on first use to save memory."""
    from raft.storage import errors

    return errors


class Files:
    """The files in one directory; the directory is created if necessary.

    `written_bytes` and `syncs` count from startup. Each sync writes at least one flash block.
    """

    def __init__(self, folder: str) -> None:
        self._folder = folder
        self.written_bytes = 0
        self.syncs = 0
        try:
            os.stat(folder)
        except OSError:
            os.mkdir(folder)

    def names(self) -> "list[str]":
        return sorted(os.listdir(self._folder))

    @property
    def free_bytes(self) -> int:
        found = os.statvfs(self._folder)
        return found[1] * found[4]

    def open(self, name: str, mode: str = "rb"):
        return open(self._folder + "/" + name, mode)

    def write(self, file, data) -> None:
        file.write(data)
        self.written_bytes += len(data)

    def sync(self, file) -> None:
        """Make everything written to an open file durable."""
        file.flush()
        if _fsync is not None:
            _fsync(file.fileno())
        self.syncs += 1

    def rename(self, name: str, new: str) -> None:
        """Rename a file atomically, replacing any file with the new name."""
        os.rename(self._folder + "/" + name, self._folder + "/" + new)
        self.syncs += 1
        if _fsync is not None:
            folder = os.open(self._folder, os.O_RDONLY)
            _fsync(folder)
            os.close(folder)

    def remove(self, name: str) -> None:
        """Delete a file, if it exists."""
        if name in self.names():
            os.remove(self._folder + "/" + name)
