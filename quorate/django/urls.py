"""The URLs of the views: `path("quorate/", include("quorate.django.urls"))`."""

from django.urls import path

from .views import livez, metrics, readyz

app_name = "quorate"
urlpatterns = [
    path("livez", livez, name="livez"),
    path("readyz", readyz, name="readyz"),
    path("metrics", metrics, name="metrics"),
]
