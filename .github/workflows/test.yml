# This workflow passes actionlint, but has not run on GitHub.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  # New advisories appear without a commit.
  schedule:
    - cron: "17 4 * * 1"

permissions:
  contents: read

env:
  # In a container, the checkout belongs to another user, and git would refuse to read it.
  GIT_CONFIG_COUNT: 1
  GIT_CONFIG_KEY_0: safe.directory
  GIT_CONFIG_VALUE_0: "*"

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The xtask installs Debian's browsers, and the tests create network namespaces.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --shm-size=2g
    steps:
      - uses: actions/checkout@v5
      - run: cargo xtask test --ci --keep-going

  advisories:
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
      - run: cargo xtask advisories
