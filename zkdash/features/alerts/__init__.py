"""Alerts: incidents, deliveries, silences and routes."""
