# examples/web/tickets.py as replicas behind one name: docs/deploy.md#compose
name: tickets
services:
  web:
    image: registry.example/tickets:1
    scale: 3
    entrypoint: [python3, -m, uvicorn, "tickets:app", --host=, --timeout-graceful-shutdown=10]
    environment:
      QUORATE_DISCOVER: web:7101
      QUORATE_REPLICAS: "3"
      QUORATE_SECRET: ${QUORATE_SECRET:?run quorate secret generate}
      QUORATE_BUCKET: s3://my-bucket/tickets # keeps the state after `down`
    env_file: bucket.env # the bucket's credentials
    # No `volumes`, which replicas would share. The image's VOLUME gives each its own.
    restart: unless-stopped
    stop_grace_period: 60s # for requests, and the handover or the last backup
