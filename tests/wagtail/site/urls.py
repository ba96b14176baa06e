from blog.models import Article
from django.http import JsonResponse
from django.urls import include, path

from quorate.django import member


def search(request):
    return JsonResponse([page.slug for page in Article.objects.live().search(request.GET["query"])], safe=False)


urlpatterns = [
    path("quorate/", include("quorate.django.urls")),
    path("leads", lambda request: JsonResponse(member.is_leader, safe=False)),
    path("search", search),
    path("admin/", include("wagtail.admin.urls")),
    path("", include("wagtail.urls")),
]
