"""The error about a binary certificate or key has commands that convert it."""

from __future__ import annotations

import ssl
import subprocess

import pytest

from tests.support.builders.config import Configured
from tests.support.servers.certificates import self_signed
from tests.support.servers.programs import program
from zkdash.config import ConfigError
from zkdash.config.clusters import create_tls_context
from zkdash.demo import free_port

CLUSTER = "[zookeeper:a]\nservers = zk:2281\ntls = yes\n"
AS_CA = "ca = store"
AS_KEY = "cert = certificate.pem\nkey = store"
AS_BOTH = "cert = store\nkey = store"
EXPORT = "openssl pkcs12 -export -in certificate.pem -inkey key.pem -passout pass:sesame"
TRUST = "keytool -importcert -noprompt -file certificate.pem -storepass sesame -keystore store -storetype"
STORES = {
    "JKS with a CA": (f"{TRUST} JKS", AS_CA),
    "JKS with a key": (
        f"{EXPORT} -out store.p12 && keytool -importkeystore -srckeystore store.p12 -srcstorepass sesame "
        "-destkeystore store -deststoretype JKS -deststorepass sesame",
        AS_BOTH,
    ),
    "PKCS 12 with a CA": (f"{TRUST} PKCS12", AS_CA),
    "PKCS 12 with a key": (f"{EXPORT} -out store", AS_BOTH),
    "old PKCS 12": (f"{EXPORT} -legacy -out store", AS_BOTH),
    "PKCS 7": ("openssl crl2pkcs7 -nocrl -certfile certificate.pem -outform DER -out store", AS_CA),
    "DER certificate": ("openssl x509 -in certificate.pem -outform DER -out store", AS_CA),
    "DER key": ("openssl pkey -in key.pem -outform DER -out store", AS_KEY),
    "encrypted DER key": ("openssl pkcs8 -topk8 -in key.pem -passout pass:sesame -outform DER -out store", AS_KEY),
    "encrypted PEM key": ("openssl pkcs8 -topk8 -in key.pem -passout pass:sesame -out store", AS_KEY),
}


def run_in_shell(line, folder):
    """Without a terminal, keytool and openssl read the password from their input."""
    done = subprocess.run(
        ["sh", "-c", line],
        cwd=folder,
        input="sesame\n",
        text=True,
        capture_output=True,
        start_new_session=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.long
@pytest.mark.parametrize(("create", "options"), STORES.values(), ids=STORES)
def test_commands_in_the_error_convert_the_file_and_change_no_other(tmp_path, monkeypatch, create, options):
    if "keytool" in create:
        program("keytool")
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1")
    folder = tmp_path / "Ada's $HOME; `files`"
    folder.mkdir()
    certificate, _ = self_signed(folder)
    run_in_shell(create, folder)
    (folder / "store").rename(folder / "-Ada's store")
    (folder / "-Ada's store.pem").write_text("in use")
    configured = Configured(folder)
    with pytest.raises(ConfigError) as raised:
        configured(CLUSTER + options.replace("store", "-Ada's store"))
    error = str(raised.value.errors[0])
    before = {file: file.read_bytes() for file in folder.iterdir()}

    run_in_shell(error[error.index("(cd ") :], tmp_path)

    (pem,) = set(folder.iterdir()) - set(before)
    assert f"Convert it to {pem.name}," in error
    assert pem.stat().st_mode & 0o077 == 0
    assert before == {file: file.read_bytes() for file in before}
    (cluster,) = configured(CLUSTER + options.replace("store", pem.name)).clusters
    if options == AS_CA:
        trusted = create_tls_context(cluster.tls).get_ca_certs(binary_form=True)
        assert trusted == [ssl.PEM_cert_to_DER_cert(certificate.read_text())]


@pytest.fixture
def store_file(tmp_path):
    return Configured(tmp_path).file(b"\xfe\xed\xfe\xed\0\0\0\2", "store.jks")


def assert_has_commands(text):
    assert "keytool -importkeystore" in text
    assert "-out ./store.pem && rm ./store.p12)" in text


@pytest.mark.parametrize(
    "text",
    [
        "[web]\nlisten = 2180 ssl\ncert = ",
        "[alert:a]\nurl = https://example.com/hook\nca = ",
        "[alert:a]\nurl = ntfys://example.com/topic\nca = ",
        "[store]\nurl = postgresql://db/zkdash?sslmode=verify-full&sslrootcert=",
    ],
)
def test_key_store_is_recognised_in_every_section(tmp_path, store_file, text):
    assert_has_commands(Configured(tmp_path).error(f"{text}{store_file}"))


def test_key_store_is_recognised_for_kubernetes(tmp_path, store_file):
    text = f"[kubernetes]\nlabels = app=zk\ntoken_file =\nurl = https://127.0.0.1:{free_port()}\nca = {store_file}"
    assert_has_commands(Configured(tmp_path)(text, {"HOME": str(tmp_path)}).kubernetes.trouble)


def test_unusable_ssl_cert_file_is_a_warning(tmp_path, store_file):
    def read_warnings(file):
        return "\n".join(Configured(tmp_path)("", {"SSL_CERT_FILE": str(file)}).warnings)

    assert_has_commands(read_warnings(store_file))
    assert "set it to a PEM file" in read_warnings(tmp_path / "missing.pem")
    assert read_warnings(self_signed(tmp_path)[0]) == ""
