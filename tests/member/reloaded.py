"""Web servers with reloaders. Each serves `shop.answer`, at the port in its first argument."""

FLASK = """
import sys, flask, shop
app = flask.Flask(__name__)
app.get("/")(shop.answer)
if __name__ == "__main__":
    app.run(port=int(sys.argv[1]), use_reloader=True)
"""
DJANGO = """
import sys, shop
from django import conf, http, urls
from django.core.management import execute_from_command_line
conf.settings.configure(ROOT_URLCONF=__name__, SECRET_KEY="x", DEBUG=True)
urlpatterns = [urls.path("", lambda request: http.HttpResponse(shop.answer()))]
execute_from_command_line(["web.py", "runserver", sys.argv[1]])
"""
UVICORN = """
import sys, uvicorn, shop
from starlette.responses import Response
async def app(scope, receive, send):
    await Response(shop.answer())(scope, receive, send)
if __name__ == "__main__":
    uvicorn.run("web:app", port=int(sys.argv[1]), reload=True, lifespan="off")
"""
