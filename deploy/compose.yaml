# One node and a channel with a looped sample stream, to try Espalier with Docker or Podman. It needs no internet.
# `cargo xtask dist` makes the image. README.md in this directory has the commands.
name: espalier

x-image: &image
  image: localhost/espalier:0.4.0
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  node:
    <<: *image
    restart: unless-stopped
    # The node needs up to ten seconds more than limits.stop_grace_ms to stop.
    stop_grace_period: 30s
    volumes:
      - data:/var/lib/espalier
    # Podman ignores the health check of an OCI image.
    healthcheck:
      test: [CMD, busybox, wget, -q, -O, /dev/null, "http://127.0.0.1:7302/ready"]
      interval: 2s
      timeout: 3s
      retries: 30
    # Only this machine can connect, because the node has no TLS.
    ports:
      - "127.0.0.1:7300:7300"
      - "127.0.0.1:8080:8080" # the sample stream

  # This service shares the node's network, so that the node and browsers on this machine read the stream at the same address.
  origin:
    <<: *image
    network_mode: service:node
    # busybox does not handle SIGTERM as the first process of a container.
    init: true
    entrypoint: [busybox, httpd, -f, -p, "8080", -h, /srv]
    command: []
    healthcheck:
      disable: true
    volumes:
      - ./sample:/srv/cgi-bin:ro
      - ../cli/sample-media:/srv/media:ro

  # Creates the channel once, prints a link to its player page, and ends.
  channel:
    <<: *image
    network_mode: service:node
    depends_on:
      node:
        condition: service_healthy
      origin:
        condition: service_started
    volumes:
      - data:/var/lib/espalier:ro
    healthcheck:
      disable: true
    entrypoint: [/bin/sh, -ec]
    command:
      - |
        ESPALIER_TOKEN=$$(cat /var/lib/espalier/admin.token)
        export ESPALIER_TOKEN
        espalier channel get sample > /dev/null 2>&1 ||
            espalier channel create sample --origin http://127.0.0.1:8080/cgi-bin/live/index.m3u8 > /dev/null
        echo "http://127.0.0.1:7300/watch/sample#token=$$(espalier token issue --channel sample --ttl 24h)"

volumes:
  data:
