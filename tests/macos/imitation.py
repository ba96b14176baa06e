"""Makes a Python on Linux behave like that of macOS, where the two are known to differ.

It does not reach C libraries, such as ZeroMQ and libev. The kernel, its error numbers and the file system are Linux's.
"""

import _socket
import errno
import fcntl
import os
import resource
import sys
from types import ModuleType

MAX_FILES = 256  # `ulimit -n` in a terminal
MAX_SOCKET_PATH_BYTES = 103
MAX_BUFFER_BYTES = 4 * 1024 * 1024  # kern.ipc.maxsockbuf, at its smallest
MAX_DATAGRAM_BYTES = 9216  # net.inet.udp.maxdgram
F_FULLFSYNC = 51
MISSING_PATHS = ("/proc/", "/sys/", "/dev/shm/", "/dev/full/")
# Other modules would look for macOS's frameworks. The last one picks the default start method.
SEE_DARWIN = ("quorate.", "tests.", "bench.", "_pytest.monkeypatch", "multiprocessing.context")


def install(linux_only):
    """Start the imitation, before anything else is imported. `linux_only` has the names to remove, by module."""
    if isinstance(sys, _System):
        return  # `site` reads the `.pth` files of a virtual environment twice
    sys.__class__ = _System
    del vars(sys)["platform"]  # optimized code would read it from there, past the property
    _socket.socket = _Socket
    _remove(linux_only)
    _hide_paths()
    _add_full_sync()
    _report_memory_in_bytes()
    allowed, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(allowed, MAX_FILES), most))


class _System(ModuleType):
    imitated = "darwin"

    def __new__(cls, *arguments):
        return ModuleType(*arguments)  # importlib creates modules with `type(sys)`

    @property
    def platform(self):
        caller = sys._getframe(1).f_globals.get("__name__", "")
        return self.imitated if caller.startswith(SEE_DARWIN) else "linux"

    @platform.setter
    def platform(self, value):
        self.imitated = value


class _Socket(_socket.socket):
    __slots__ = ()

    def bind(self, address):
        super().bind(self._checked(address))

    def connect(self, address):
        super().connect(self._checked(address))

    def connect_ex(self, address):
        return super().connect_ex(self._checked(address))

    def sendto(self, data, *arguments):
        if len(data) > MAX_DATAGRAM_BYTES:
            raise _error(errno.EMSGSIZE)
        return super().sendto(data, *arguments)

    def setsockopt(self, level, option, value):
        is_buffer = level == _socket.SOL_SOCKET and option in (_socket.SO_RCVBUF, _socket.SO_SNDBUF)
        if is_buffer and value > MAX_BUFFER_BYTES:
            raise _error(errno.ENOBUFS)  # Linux silently grants less
        super().setsockopt(level, option, value)

    def _checked(self, address):
        if self.family == _socket.AF_UNIX:
            path = os.fsencode(address)
            if len(path) > MAX_SOCKET_PATH_BYTES:
                raise OSError("AF_UNIX path too long")
            if path.startswith(b"\0"):
                raise _error(errno.ENOENT)  # there is no abstract namespace
            _check_path(path)
        elif address[0].startswith("127.") and address[0] != "127.0.0.1":
            raise _error(errno.EADDRNOTAVAIL)
        return address


def _remove(linux_only):
    for module, names in linux_only.items():
        for name in names:
            vars(__import__(module)).pop(name, None)
    os.__all__ = [name for name in os.__all__ if hasattr(os, name)]


def _hide_paths():
    def audit(event, arguments):
        if event in {"open", "os.listdir", "os.scandir"}:
            _check_path(arguments[0])

    def hiding(call):
        def checked(path, **options):
            _check_path(path)
            return call(path, **options)

        for calls in (os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks):
            if call in calls:
                calls.add(checked)
        return checked

    sys.addaudithook(audit)
    for name in ("stat", "lstat", "readlink"):  # these raise no audit event
        setattr(os, name, hiding(getattr(os, name)))


def _check_path(path):
    if isinstance(path, str | bytes | os.PathLike) and f"{os.fsdecode(path)}/".startswith(MISSING_PATHS):
        raise _error(errno.ENOENT, path)


def _add_full_sync():
    real_fcntl = fcntl.fcntl
    real_fsync = os.fsync

    def control(file, command, argument=0):
        return real_fsync(file) if command == F_FULLFSYNC else real_fcntl(file, command, argument)

    fcntl.F_FULLFSYNC = F_FULLFSYNC
    fcntl.fcntl = control


def _report_memory_in_bytes():
    real_getrusage = resource.getrusage

    def getrusage(who):
        user_s, system_s, peak_kib, *rest = real_getrusage(who)
        return resource.struct_rusage((user_s, system_s, peak_kib * 1024, *rest))

    resource.getrusage = getrusage


def _error(number, *path):
    return OSError(number, os.strerror(number), *path)
