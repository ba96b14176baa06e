"""The URLs of the probes: `path("quorate/", include("quorate.django.urls"))`.

The metrics are not among them. Nothing in a request shows for certain that it has not come through a public proxy.
"""

from django.urls import path

from .views import livez, readyz

app_name = "quorate"
urlpatterns = [
    path("livez", livez, name="livez"),
    path("readyz", readyz, name="readyz"),
]
