import os
from pathlib import Path

BASE_DIR = Path(__file__).resolve().parent.parent
DEBUG = os.environ.get("DJANGO_DEBUG") == "1"
SECRET_KEY = os.environ.get("DJANGO_SECRET_KEY", "for development only" if DEBUG else "")
ALLOWED_HOSTS = os.environ.get("DJANGO_ALLOWED_HOSTS", "").split()

INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "shop"]
MIDDLEWARE = [
    "django.middleware.security.SecurityMiddleware",
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
]
ROOT_URLCONF = "config.urls"
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": BASE_DIR / "db.sqlite3"}}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
EMAIL_BACKEND = "django.core.mail.backends.console.EmailBackend"
LOGIN_URL = "login"
LOGIN_REDIRECT_URL = "orders"

# In production, the cluster's settings come from QUORATE_ variables.
INSTALLED_APPS += ["quorate.django"]
MIDDLEWARE.insert(0, "quorate.django.ErrorMiddleware")
CACHES = {"default": {"BACKEND": "quorate.django.Cache"}}
SESSION_ENGINE = "django.contrib.sessions.backends.cache"
TASKS = {"default": {"BACKEND": "quorate.django.Tasks", "OPTIONS": {"WORKERS": 2}}}
QUORATE = {"MACHINE": "shop.state.Shop"}
