"""Settings for `cache_suite`, with what Django's tests expect of their own runner."""

SECRET_KEY = "only for tests"
USE_TZ = False
LANGUAGE_CODE = "en"
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates"}]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
INSTALLED_APPS = ["django.contrib.sessions", "cache", "sessions_tests"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
CACHES = {"default": {"BACKEND": "quorate.django.Cache"}}
