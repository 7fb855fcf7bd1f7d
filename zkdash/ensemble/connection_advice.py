"""The next step for each reason why zkdash can't connect or read. Each has a row in docs/guides/troubleshooting.md."""

from __future__ import annotations

import shlex

from zkdash.common.events import SETTINGS_DIAGNOSES, TLS_DIAGNOSES, Cause, Diagnosis
from zkdash.common.system import is_in_container
from zkdash.config.clusters import ClusterConfig
from zkdash.config.values import is_loopback
from zkdash.ensemble.failures import FirstStep, describe_quorum_loss
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.zookeeper.facts import ClusterFacts

CONNECTING_HELP = "/help/troubleshooting#connecting"
TLS_HELP = "/help/troubleshooting#tls"
CREDENTIALS_HELP = "/help/troubleshooting#credentials"
SERVERS_HELP = "/help/troubleshooting#servers-and-alerts"

_ADVICE = {
    None: "Check the host and port.",
    Diagnosis.REFUSED: "Check the host and port, and that ZooKeeper is running.",
    Diagnosis.NO_RESPONSE: "Check the host and port, and that no firewall blocks zkdash's host.",
    Diagnosis.NAME_NOT_FOUND: "Use a name that resolves on zkdash's host, or an IP address.",
    Diagnosis.NOT_ZOOKEEPER: "Check the port. ZooKeeper's client port is usually 2181.",
    Diagnosis.NOT_SERVING: "Check the server log: the server may be starting, or have no quorum.",
    Diagnosis.CLOSES_CONNECTIONS: "Check that ZooKeeper is running, and what its log says about zkdash's host.",
}
_TLS_ADVICE = {
    Diagnosis.TLS_MISMATCH: "Set tls = no, or use the servers' secureClientPort.",
    Diagnosis.CLOSES_CONNECTIONS: "Check cert and key, and what the server log says about zkdash's host.",
    Diagnosis.UNKNOWN_CA: "Set ca to a PEM file with the server's CA, or trust it everywhere with SSL_CERT_FILE.",
    Diagnosis.WRONG_CERTIFICATE_NAME: "Set servers to the names that are in their certificates.",
    Diagnosis.CERTIFICATE_DATES: "Check zkdash's clock. If it's right, renew the server's certificate.",
    Diagnosis.CLIENT_CERTIFICATE: "Set cert and key to a valid client certificate that the server trusts.",
    Diagnosis.TLS_FAILED: "Check the server's TLS settings and its log.",
}
IN_SETTINGS = "in Cluster settings"
_FORM_ADVICE = {
    Diagnosis.TLS_MISMATCH: "Turn on TLS {where}.",
    Diagnosis.CLOSES_CONNECTIONS: "If the port requires TLS, turn it on {where}. Otherwise, check the server log.",
}
_FORM_TLS_ADVICE = {
    Diagnosis.TLS_MISMATCH: "Turn off TLS {where}, or use the servers' secureClientPort.",
    Diagnosis.CLOSES_CONNECTIONS: "Check the server log. A client certificate needs the configuration file.",
    Diagnosis.UNKNOWN_CA: "Trust the server's CA with SSL_CERT_FILE, or use the configuration file, and set ca.",
    Diagnosis.WRONG_CERTIFICATE_NAME: "Use the host names that are in the servers' certificates.",
    Diagnosis.CLIENT_CERTIFICATE: "Use the configuration file for this cluster, and set cert and key.",
}
_LEAVE_CONTAINER = FirstStep(
    "Check the port, and that ZooKeeper is running. "
    "If it's outside zkdash's container, use a name like host.docker.internal.",
    why="In a container, localhost is the container itself.",
    help_path=CONNECTING_HELP,
)
CHECK_PATH = FirstStep(
    "Check the path option, or the path in Cluster settings.",
    why="zkdash never creates the configured path.",
    help_path=CONNECTING_HELP,
)
_NOTHING_ANSWERS = (None, Diagnosis.REFUSED, Diagnosis.NO_RESPONSE)
_QUORUM_PORTS = (2888, 3888)
_DIAGNOSES_AT_QUORUM_PORTS = (*_NOTHING_ANSWERS, Diagnosis.NOT_SERVING, Diagnosis.CLOSES_CONNECTIONS)
_USE_CLIENT_PORT = FirstStep(
    "Check the port. ZooKeeper's client port is usually 2181.",
    why="Ports 2888 and 3888 are usually for traffic between the servers.",
    help_path=CONNECTING_HELP,
)


def find_connection_step(cluster: ClusterFacts, ensemble: EnsembleStatus | None) -> FirstStep | None:
    """Return what to do if settings keep zkdash from connecting. None if it's connected, or if this is an outage."""
    status = cluster.status
    has_never_worked = status.cause is Cause.NEVER_CONNECTED and not cluster.has_worked
    if status.diagnosis not in SETTINGS_DIAGNOSES and not has_never_worked:
        return None
    if describe_quorum_loss(ensemble) is not None:
        return None
    return advise_on_connecting(cluster.config, status.diagnosis)


def advise_on_connecting(config: ClusterConfig, diagnosis: Diagnosis | None, where: str = IN_SETTINGS) -> FirstStep:
    """`where` says where the form of a saved cluster is."""
    if diagnosis in _DIAGNOSES_AT_QUORUM_PORTS and all(port in _QUORUM_PORTS for _, port in config.servers):
        return _USE_CLIENT_PORT
    if diagnosis is Diagnosis.REFUSED and all(is_loopback(host) for host, _ in config.servers) and is_in_container():
        return _LEAVE_CONTAINER
    if diagnosis is Diagnosis.ACCESS_DENIED:
        return FirstStep(_advise_on_denied_access(config, where), help_path=CREDENTIALS_HELP)
    form_advice = _FORM_TLS_ADVICE if config.tls else _FORM_ADVICE
    if config.is_saved and diagnosis in form_advice:
        return FirstStep(form_advice[diagnosis].format(where=where), help_path=TLS_HELP)
    if diagnosis in TLS_DIAGNOSES or (diagnosis is Diagnosis.CLOSES_CONNECTIONS and config.tls):
        return FirstStep(_advise_on_tls(config, diagnosis), help_path=TLS_HELP)

    host, port = config.servers[0]
    command = f"nc -vz {shlex.quote(host)} {port}" if diagnosis in _NOTHING_ANSWERS else ""
    return FirstStep(_ADVICE[diagnosis], command=command, help_path=CONNECTING_HELP)


def _advise_on_denied_access(config: ClusterConfig, where: str) -> str:
    if config.is_saved:
        return _advise_on_saved_credentials(config, where)
    if config.sasl:
        return "Check the credentials in the cluster's sasl option. If the servers use digest, set auth instead."
    if config.auth:
        return "If the servers use SASL, move the credentials from auth to the sasl option."
    return "Set user:password in the cluster's sasl or auth option."


def _advise_on_saved_credentials(config: ClusterConfig, where: str) -> str:
    if config.auth or config.sasl:
        return f"Check the user and password {where}, and whether the servers use digest or SASL."
    return f"Enter credentials {where}."


def _advise_on_tls(config: ClusterConfig, diagnosis: Diagnosis) -> str:
    if diagnosis is Diagnosis.TLS_MISMATCH and not config.tls:
        return "Set tls = yes. Most servers also require ca, cert and key."
    if diagnosis is Diagnosis.UNKNOWN_CA and config.tls and config.tls.ca:
        return "Check that the ca file has the CA that signed the server's certificate."
    return _TLS_ADVICE[diagnosis]


def advise_on_refused_znode(config: ClusterConfig, where: str = IN_SETTINGS) -> str:
    """Return what to try next. ZooKeeper accepts any password in `auth`, so only a refused znode shows a wrong one."""
    if config.is_saved:
        return _advise_on_saved_credentials(config, where)
    if config.auth and config.sasl:
        return "Check the password in auth, and that the ACL lets the user in auth or sasl read."
    if config.auth:
        return "Check the user and password in auth. If the servers use SASL, move them to the sasl option."
    if config.sasl:
        return "Check that the ACL lets the user in sasl read. For a digest ACL, set the auth option too."
    return "Set user:password in the cluster's sasl option if the servers use SASL, or in auth for a digest ACL."
