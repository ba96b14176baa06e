"""The arguments with which Python starts a project's server."""

GUNICORN = "-m gunicorn mysite.wsgi --no-control-socket --timeout 600 --graceful-timeout 600 --bind 127.0.0.1:{port}"
GRACEFUL = "--hook-master-start 'unix_signal:15 gracefully_kill_them_all'"
UWSGI = (
    "-c 'import pyuwsgi; pyuwsgi.run()' --module mysite.wsgi --master --need-app "
    f"{GRACEFUL} --http-socket 127.0.0.1:{{port}}"
)
