# A tag such as v1.0.0 builds the packages and the container image, and attaches them to a draft release.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: pip install build
      - run: python -m build
      - run: docker build -t "zkdash:${GITHUB_REF_NAME#v}" .
      - run: docker save "zkdash:${GITHUB_REF_NAME#v}" | gzip > "dist/zkdash-${GITHUB_REF_NAME#v}-image.tar.gz"
      - run: gh release create "$GITHUB_REF_NAME" --draft --generate-notes dist/*
        env:
          GH_TOKEN: ${{ github.token }}
