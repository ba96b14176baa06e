from django.contrib.auth.views import LoginView
from django.urls import include, path
from shop import views

urlpatterns = [
    path("", views.orders, name="orders"),
    path("bestsellers", views.bestsellers, name="bestsellers"),
    path("login", LoginView.as_view(), name="login"),
    path("quorate/", include("quorate.django.urls")),
]
