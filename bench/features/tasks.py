"""A Django task. Import it once Django is set up."""

from django.tasks import task


@task
def length(words: list[str]) -> int:
    return len(words)
