#!/bin/sh
# Cargo calls this in place of rustc for `cargo xtask coverage`. RUSTFLAGS would rebuild all dependencies.
case "$CARGO_PKG_NAME" in
espalier-peer-core | espalier-peer-proxy) exec "$@" -C instrument-coverage ;;
*) exec "$@" ;;
esac
