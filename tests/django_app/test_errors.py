"""`ErrorMiddleware`, under WSGI and ASGI."""

import pytest

pytestmark = pytest.mark.contract("C14")

SITE = """
    from django.http import HttpResponse

    import quorate

    def fail(request, place):
        if name := request.GET.get(place):
            kind = getattr(quorate, name, KeyError)
            raise kind.__new__(kind, "a message")

    def view(request):
        fail(request, "view")
        response = HttpResponse()
        response.render = lambda: fail(request, "template") or response
        return response

    def middleware(get_response):
        def handle(request):
            fail(request, "before")
            response = get_response(request)
            fail(request, "after")
            return response

        return handle
"""

REQUESTS = """
    import asyncio
    from django.test import AsyncClient, Client

    for query, status in {
        "": 200,
        "view=Unavailable": 503,
        "view=Refused": 409,
        "view=OutcomeUnknown": 424,
        "view=bug": 500,
        "before=Unavailable": 503,
        "after=Unavailable": 424,  # the view has run
        "template=Unavailable": 424,
        "after=OutcomeUnknown": 424,
        "after=bug": 500,
    }.items():
        for response in (
            Client(raise_request_exception=False).post(f"/buy?{query}"),
            asyncio.run(AsyncClient(raise_request_exception=False).post(f"/buy?{query}")),
        ):
            assert (response.status_code, "Retry-After" in response) == (status, status == 503), (query, response)
"""


def test_retry_is_invited_only_if_the_request_had_no_effect(project):
    project.append("shop/site.py", SITE)
    project.append("mysite/urls.py", 'from shop.site import view\nurlpatterns += [path("buy", view)]')
    project.configure('DEBUG, ALLOWED_HOSTS = False, ["testserver"]')
    project.configure('MIDDLEWARE = ["quorate.django.ErrorMiddleware", *MIDDLEWARE, "shop.site.middleware"]')

    project.shell(REQUESTS)
