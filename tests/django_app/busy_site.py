"""A site that runs long tasks, and tasks with child processes, in its web processes."""

from tests.django_app.shop import production

GUNICORN = "-m gunicorn mysite.wsgi --no-control-socket --timeout 600 --graceful-timeout 600 --bind 127.0.0.1:{port}"
GUNICORN_ASGI = GUNICORN.replace("wsgi", "asgi")
UWSGI = "-c 'import pyuwsgi; pyuwsgi.run()' --module mysite.wsgi --master --need-app --http-socket 127.0.0.1:{port}"
UVICORN = "-m uvicorn mysite.asgi:application --timeout-worker-healthcheck 60 --port {port}"

SETTINGS = """
    DEBUG = False
    ALLOWED_HOSTS = ["127.0.0.1"]
    INSTALLED_APPS.insert(0, "quorate.django")
    TASKS = {"default": {"BACKEND": "quorate.django.Tasks", "OPTIONS": {"GRACE": 600}}}
"""

TASKS = """
    import asyncio
    import multiprocessing
    import os
    import time
    from concurrent.futures import ProcessPoolExecutor
    from pathlib import Path

    from django.tasks import task

    @task
    def hold():
        Path(f"began-{os.getpid()}").touch()
        while not Path("release").exists():
            time.sleep(0.02)
        Path(f"ended-{os.getpid()}").touch()

    @task
    def use_pool(method, tasks_per_child=None):
        with multiprocessing.get_context(method).Pool(1, maxtasksperchild=tasks_per_child) as pool:
            total = sum(pool.map(abs, [-1, -2], chunksize=1))
            pool.apply_async(time.sleep, [3600])  # so that the end of the block has a child to terminate
            time.sleep(0.2)
        return total

    @task
    async def use_executor(method):
        executor = ProcessPoolExecutor(1, multiprocessing.get_context(method))
        total = await asyncio.wrap_future(executor.submit(abs, -3))
        executor.submit(time.sleep, 3600)
        executor.terminate_workers()
        while multiprocessing.active_children():
            await asyncio.sleep(0.02)
        return total
"""

URLS = """
    import json
    import os

    from django.http import HttpResponse, JsonResponse
    from django.tasks import default_task_backend

    from shop import tasks

    def enqueue(request, name):
        return HttpResponse(getattr(tasks, name).enqueue(*json.loads(request.GET["arguments"])).id)

    def result(request):
        found = default_task_backend.get_result(request.GET["id"])
        errors = [each.traceback for each in found.errors]
        return JsonResponse(found.is_finished and (errors or found.return_value), safe=False)

    urlpatterns += [
        path("enqueue/<name>", enqueue),
        path("result", result),
        path("pid", lambda request: HttpResponse(os.getpid())),
    ]
"""


def serve(project, command, workers=2):
    project.configure(SETTINGS)
    project.configure(f"TASKS['default']['OPTIONS']['WORKERS'] = {workers}")
    project.append("shop/tasks.py", TASKS)
    project.append("mysite/urls.py", URLS)
    return project.start(command, **production(project))
