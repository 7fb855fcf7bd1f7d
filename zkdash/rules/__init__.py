"""Monitoring rules: how they are declared, and when they fire and resolve.

rule.py      what a rule consists of
catalog.py   all rules, including those of other packages
firing.py    when a rule fires and resolves; unknown values do neither
engine.py    keeps track of firing rules, and records their events
service.py   evaluates rules after each round of probes
states.py, ensemble.py, metrics.py
             the rules about zkdash's session, the ensemble and the metrics of a server
"""
