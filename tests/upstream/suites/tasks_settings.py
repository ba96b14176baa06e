"""The settings of `tasks_suite`."""

SECRET_KEY = "for tests only"
INSTALLED_APPS = ["quorate.django"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
TASKS = {"default": {"BACKEND": "quorate.django.Tasks"}}
