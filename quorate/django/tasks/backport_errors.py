"""Exceptions that belong to both `django.tasks` and `django_tasks`. Importing this needs Django 6 and the backport."""

from django.tasks import exceptions as native
from django_tasks import exceptions as backport


class InvalidTask(native.InvalidTask, backport.InvalidTaskError):
    """The task is invalid."""


class InvalidTaskBackend(native.InvalidTaskBackend, backport.InvalidTaskBackendError):
    """The back end is invalid."""


class TaskResultDoesNotExist(native.TaskResultDoesNotExist, backport.TaskResultDoesNotExist):
    """There is no such result."""


class TaskResultMismatch(native.TaskResultMismatch, backport.TaskResultMismatch):
    """The result belongs to another task."""


SHARED: dict[type[Exception], type[Exception]] = {
    native.InvalidTask: InvalidTask,
    native.InvalidTaskBackend: InvalidTaskBackend,
    native.TaskResultDoesNotExist: TaskResultDoesNotExist,
    native.TaskResultMismatch: TaskResultMismatch,
}
