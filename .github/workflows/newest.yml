# constraints.txt pins every dependency. This job tells early when a new release breaks something.
name: Newest dependencies

on:
  schedule:
    - cron: "0 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: make lock PYTHON=python
      - run: git diff constraints.txt
      - run: make --keep-going check test test-long PYTHON=python
