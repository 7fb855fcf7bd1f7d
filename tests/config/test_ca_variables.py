"""An environment variable from which no certificate authority loads is a warning, and never an error."""

from __future__ import annotations

import os
import subprocess

import pytest

from tests.support.builders.config import Configured
from tests.support.servers.certificates import self_signed
from zkdash.common.tls import create_client_context

ROUTE = "[alert:ops]\ntype = apprise\nurl = jsons://127.0.0.1:1/\n"
USABLE = {
    "plain": lambda pem: pem,
    "CRLF": lambda pem: pem.replace("\n", "\r\n"),
    "no final newline": str.rstrip,
    "two with a comment": lambda pem: f"{pem}# Főtanúsítvány\n{pem}",
    "trusted certificate": lambda pem: pem.replace("CERTIFICATE", "TRUSTED CERTIFICATE"),
}
UNUSABLE = {
    "empty": lambda _: "",
    "indented": lambda pem: "  " + pem.replace("\n", "\n  "),
    "one line": lambda pem: pem.replace("\n", " "),
    "joined": lambda pem: pem.rstrip() + pem,
    "truncated": lambda pem: pem[:200],
    "second one truncated": lambda pem: pem + pem[:200],
}


@pytest.fixture(scope="module")
def pem(tmp_path_factory):
    return self_signed(tmp_path_factory.mktemp("ca"))[0].read_text()


@pytest.fixture
def configured(tmp_path):
    return Configured(tmp_path)


@pytest.fixture
def list_warned(configured):
    def list_warned_variables(text=ROUTE, **paths):
        warnings = configured(text, {name: str(path) for name, path in paths.items()}).warnings
        return [name for name in paths if name in str(warnings)]

    return list_warned_variables


@pytest.mark.parametrize("case", USABLE | UNUSABLE)
def test_file_gets_a_warning_exactly_if_openssl_ignores_it(configured, list_warned, monkeypatch, pem, case):
    file = configured.file((USABLE | UNUSABLE)[case](pem).encode(), "ca.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(file))
    monkeypatch.setenv("SSL_CERT_DIR", os.devnull)

    assert bool(create_client_context().cert_store_stats()["x509"]) == (case in USABLE)
    assert bool(list_warned(SSL_CERT_FILE=file)) == (case in UNUSABLE)


@pytest.mark.parametrize("variable", ["SSL_CERT_FILE", "SSL_CERT_DIR", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"])
def test_path_without_certificates_is_a_warning_unless_it_is_meant_so(list_warned, tmp_path, variable):
    for path in (tmp_path / "missing", tmp_path, "x" * 5000):
        assert list_warned(**{variable: path}) == [variable]
    for path in ("", os.devnull):
        assert list_warned(**{variable: path}) == []


def test_directory_needs_hashed_names_unless_a_file_replaces_it(configured, list_warned, pem):
    file = configured.file(pem, "certs/ca.pem")
    assert list_warned(SSL_CERT_DIR=file.parent) == ["SSL_CERT_DIR"]
    assert list_warned(SSL_CERT_DIR=file.parent, SSL_CERT_FILE=file) == []

    subject_hash = subprocess.check_output(["openssl", "x509", "-noout", "-hash", "-in", file], text=True).strip()
    file.with_name(f"{subject_hash}.0").symlink_to(file)

    assert list_warned(SSL_CERT_DIR=f"/missing:{file.parent}", REQUESTS_CA_BUNDLE=file.parent) == []


def test_variable_that_nothing_reads_gets_no_warning(configured, list_warned, pem):
    assert list_warned("", REQUESTS_CA_BUNDLE="/missing") == []
    assert list_warned(REQUESTS_CA_BUNDLE=configured.file(pem, "ca.pem"), CURL_CA_BUNDLE="/missing") == []
