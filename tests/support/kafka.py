"""The release of Kafka that tests run, and its settings."""

from __future__ import annotations

from tests.support.software import LOGGING

KAFKA = ("org.apache.kafka:kafka_2.13:3.9.1", "org.apache.kafka:kafka-tools:3.9.1", LOGGING)
PROPERTIES = """\
broker.id={id}
listeners=PLAINTEXT://{address}
log.dirs={folder}/logs-{id}
zookeeper.connect={zookeeper}/kafka
zookeeper.session.timeout.ms=4000
log.cleaner.dedupe.buffer.size=2097152
"""
