"""A Django service that starts its own member, without `quorate.django`, as release 0.3 recommended."""

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, JsonResponse
from django.urls import path
from shop import Shop

from quorate import Member, QuorateError, error_response

member = Member(Shop)
member.start()  # in a project, call this in wsgi.py; it hands over when the process exits


def sales(request, item):
    try:
        if request.method == "POST":
            return JsonResponse({"sold": member.calls.buy(item)})  # in any worker; applied exactly once
        return JsonResponse({"sold": member.local.sold(item)})  # a local read needs no majority
    except QuorateError as error:
        body, status, headers = error_response(error)
        return HttpResponse(body, status=status, headers=headers)


def live(request):
    failure = member.failure  # a failed member stays down until the service restarts
    return HttpResponse(str(failure), status=503) if failure else HttpResponse("ok")


settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["127.0.0.1", "localhost"])
urlpatterns = [path("sales/<item>", sales), path("livez", live)]
application = get_wsgi_application()
