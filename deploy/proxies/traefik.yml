# Traefik 3 in front of a node: `traefik --configFile=/etc/traefik/traefik.yml`. It reads its routes from this file too.
entryPoints:
  espalier:
    address: ":443"
    http2:
      maxConcurrentStreams: 20000
    transport:
      respondingTimeouts:
        # A session is one request that never ends. By default, Traefik ends it after 60 seconds.
        readTimeout: 0

providers:
  file:
    filename: /etc/traefik/traefik.yml

http:
  routers:
    espalier:
      rule: PathPrefix(`/`)
      service: espalier
      tls: {}
  services:
    espalier:
      loadBalancer:
        servers:
          - url: h2c://127.0.0.1:7300

tls:
  stores:
    default:
      defaultCertificate:
        certFile: /etc/espalier/tls/fullchain.pem
        keyFile: /etc/espalier/tls/privkey.pem
