name: Tests

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: make --keep-going check test test-gate PYTHON=python

  macos:
    runs-on: macos-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: make test PYTHON=python

  image:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - run: docker build -t zkdash .
      - run: docker run --rm zkdash check --strict
      - run: docker run --name zkdash --detach --read-only --tmpfs /tmp -p 127.0.0.1:2180:2180 zkdash
      - run: curl --fail --retry 30 --retry-delay 1 --retry-all-errors --output /dev/null http://127.0.0.1:2180/
      - run: docker exec zkdash zkdash backup - > zkdash.sqlite
