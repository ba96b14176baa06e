"""Commands and scripts are guests, and the system checks explain wrong settings."""

import json
import os

import pytest

from tests.django_app.shop import SELL, add_shop, has_data, production
from tests.support.daemons import CHECKOUT
from tests.upstream.projects import DJANGO_5, FETCHED, require_fetched

pytestmark = pytest.mark.contract("J1")

# One process, to save time. It also imports what a server would.
COMMANDS = """
    import gunicorn, mysite.asgi, mysite.wsgi
    from django.core.management import execute_from_command_line

    from quorate.django import member

    for line in ("collectstatic --noinput", "help", "check", "migrate contenttypes"):
        execute_from_command_line(["manage.py", *line.split()])
    assert member._lifecycle.process is None
"""


@pytest.mark.posix  # gunicorn
@pytest.mark.parametrize(
    "situation",
    [
        "no settings",
        pytest.param("peers down", marks=pytest.mark.extended),
        pytest.param("dev mode", marks=pytest.mark.extended),
    ],
)
def test_commands_need_no_cluster(project, situation):
    add_shop(project)
    project.configure(f"DEBUG = {situation == 'dev mode'}")
    variables = production(project, members=3) if situation == "peers down" else {}

    output = project.shell(COMMANDS, **variables, RUN_MAIN="true", SERVER_SOFTWARE="gunicorn")

    assert "static files copied" in output
    assert "System check identified no issues" in output
    assert not has_data(project)


def test_script_that_imports_wsgi_is_a_guest_whatever_its_arguments(project):
    add_shop(project)
    project.append("script.py", f"import mysite.wsgi; {SELL}")

    assert "this guest has reached no member" in project.python("script.py", "test", status=1, **production(project))
    assert not has_data(project)


def test_importing_the_member_loads_none_of_its_libraries(project):
    project.configure('INSTALLED_APPS += ["quorate.django"]')
    project.configure('CACHES = {"default": {"BACKEND": "quorate.django.Cache"}}')
    project.append("shop/models.py", "from quorate.django import member")

    project.shell("""
        import sys
        from django.core.management import call_command

        call_command("check")
        assert not {"gevent", "zmq"} & set(sys.modules)
    """)


def test_wrong_settings_stop_a_use_but_not_collectstatic(project):
    add_shop(project)
    project.configure("QUORATE['PERS'] = 'n1=127.0.0.1:1'")
    collect = "from django.core.management import call_command; call_command('collectstatic', skip_checks=False)"

    output = project.shell(f"{collect}; {SELL}", status=1)

    assert "static files copied" in output
    assert "ImproperlyConfigured: the setting QUORATE has an unknown key 'PERS'; did you mean 'PEERS'?" in output
    assert not has_data(project)


CHECK_EACH = """
    import json, os
    from unittest.mock import patch

    from django.core.checks import run_checks
    from django.test import override_settings

    for settings, variables, _ in json.loads(os.environ["CASES"]):
        with override_settings(**settings), patch.dict(os.environ, variables):
            found = run_checks(tags=["quorate"]) or run_checks(tags=["quorate"], include_deployment_checks=True)
        print(" ".join(f"{each.id} {each.msg}" for each in found) or "no issues")
"""
REAL = {"NAME": "n1", "PEERS": {"n1": "127.0.0.1:1"}, "DATA_DIR": "data"}
SECRET = "hunter2"
# Settings, variables, and a part of the report. DEBUG is on.
CASES = [
    ({"QUORATE": REAL}, {}, "no issues"),
    ({}, {}, "W002 Quorate is in dev mode"),
    ({"QUORATE": {"PEERS": None, "NAME": ""}}, {}, "W002"),
    ({"DEBUG": False}, {"QUORATE_DEV": "1"}, "W002"),
    ({"DEBUG": False}, {}, "E003 a server would not start: Quorate has no cluster settings"),
    ({"DEBUG": False}, {"QUORATE_DATA_DIR": "data"}, "E003"),
    ({}, {"QUORATE_DEV": "0"}, "E003"),
    ({}, {"QUORATE_NAME": "n1"}, "NAME is for a real cluster, so set QUORATE_DISCOVER"),
    ({}, {"QUORATE_SECRET": SECRET}, "SECRET is for a real cluster"),
    ({}, {"QUORATE_PEER": "n1=127.0.0.1:1"}, "E001 unknown environment variable QUORATE_PEER; did you mean"),
    ({"QUORATE": REAL}, {"QUORATE_LISTN": "x"}, "W001 unknown environment variable"),
    ({"QUORATE": REAL}, {"QUORATE_DEV": "1"}, "not for production"),
    ({"QUORATE": REAL}, {"QUORATE_GUEST": "perhaps"}, "QUORATE_GUEST"),
    ({"QUORATE": REAL | {"SYNC": "perhaps"}}, {}, "E001 Quorate's settings are wrong"),
    ({"QUORATE": {"secret": SECRET}}, {}, "did you mean 'SECRET'?"),
    ({"QUORATE": {"GUEST": False}}, {}, "set QUORATE_GUEST=0 for the server alone"),
    ({"QUORATE": "shop.state.Shop"}, {}, "must be a dict"),
    ({"QUORATE_PEERS": "n1=127.0.0.1:1"}, {}, 'write QUORATE = {"PEERS": ...}'),
    ({"QUORATE": {"MACHINE": "shop.Shop"}}, {}, "E002 Quorate's MACHINE 'shop.Shop' cannot be imported"),
    ({"QUORATE": {"MACHINE": "os.path"}}, {}, "is not a class"),
    ({"INSTALLED_APPS": []}, {}, 'add "quorate.django" to INSTALLED_APPS'),
]


def test_checks_explain_wrong_settings(project):
    project.configure('INSTALLED_APPS += ["quorate.django"]')

    output = project.shell(CHECK_EACH, CASES=json.dumps(CASES))

    print(output)
    for (*case, expected), report in zip(CASES, output.splitlines(), strict=True):
        assert expected in report, case
    assert SECRET not in output
    assert not has_data(project)


def test_command_that_inherits_the_role_of_its_server_is_a_guest(project):
    add_shop(project)

    project.manage("migrate", "contenttypes", **production(project), QUORATE_GUEST="0")

    assert not has_data(project)


def test_task_of_the_backport_is_accepted_with_django_6(project):
    project.configure("""
        INSTALLED_APPS += ["quorate.django"]
        TASKS = {"default": {"BACKEND": "quorate.django.Tasks"}}
    """)
    project.append("shop/tasks.py", "from django_tasks import task\n@task\ndef nothing(): pass")

    output = project.shell("from shop.tasks import nothing; print(nothing.enqueue().status)")

    assert "READY" in output


@pytest.mark.parametrize("command", ["check", "quorate_worker"])
def test_missing_tasks_framework_is_explained(project, command):
    require_fetched()
    project.configure("""
        import sys; sys.modules["django_tasks"] = None  # as if it were not installed
        INSTALLED_APPS += ["quorate.django"]
        TASKS = {"default": {"BACKEND": "quorate.django.Tasks"}}
    """)

    output = project.manage(
        command, status=1, PYTHONPATH=os.pathsep.join(map(str, (FETCHED / DJANGO_5.name, CHECKOUT)))
    )

    assert "pip install django-tasks" in output
    assert "Traceback" not in output


def test_deployment_check_finds_an_invalid_schedule(project):
    add_shop(project)
    project.append("shop/schedules.py", "from quorate.django import member")
    project.append("shop/schedules.py", "@member.cron('@daily', timezone='Europe/Berlim')\ndef report(tick): pass")

    output = project.manage("check", "--deploy", status=1)

    assert "quorate.E004" in output
    assert "Europe/Berlim" in output
    assert not has_data(project)


def test_calls_without_a_machine_name_the_setting(project):
    project.configure('INSTALLED_APPS += ["quorate.django"]')

    assert "AttributeError: `calls` needs a machine; name its class" in project.shell(SELL, status=1)
