# Envoy in front of a node: `envoy -c envoy.yaml`.
static_resources:
  listeners:
    - address:
        socket_address: { address: 0.0.0.0, port_value: 443 }
      filter_chains:
        - transport_socket:
            name: envoy.transport_sockets.tls
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext
              common_tls_context:
                alpn_protocols: [h2, http/1.1]
                tls_certificates:
                  - certificate_chain: { filename: /etc/espalier/tls/fullchain.pem }
                    private_key: { filename: /etc/espalier/tls/privkey.pem }
          filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: espalier
                use_remote_address: true
                route_config:
                  virtual_hosts:
                    - name: espalier
                      domains: ["*"]
                      routes:
                        - match: { prefix: / }
                          route:
                            cluster: espalier
                            # The answer to a session never ends. By default, Envoy ends it after 15 seconds.
                            timeout: 0s
                http_filters:
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
  clusters:
    - name: espalier
      # Each viewer has an open request. By default, Envoy permits 1,024.
      circuit_breakers:
        thresholds:
          - { max_requests: 1000000, max_pending_requests: 1000000 }
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: { http2_protocol_options: {} }
      load_assignment:
        cluster_name: espalier
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address:
                    socket_address: { address: 127.0.0.1, port_value: 7300 }
