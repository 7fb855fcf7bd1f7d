{# Atom (RFC 4287): an entry for each incident, updated when it ends or its notes change, and one for each maintenance. #}
<?xml version="1.0" encoding="utf-8"?>
<feed xmlns="http://www.w3.org/2005/Atom">
  <id>{{ ids.for_feed(status.config.name) }}</id>
  <title>{{ status.config.title }}</title>
  <updated>{{ status.updated_at|iso }}</updated>
  <link rel="self" href="{{ page_url }}/feed.atom"/>
  <link rel="alternate" type="text/html" href="{{ page_url }}"/>
  <author><name>{{ status.config.title }}</name></author>
  {% for incident in status.incidents %}
    <entry>
      <id>{{ ids.for_entry(status.config.name, incident) }}</id>
      <title>{{ incident.label }}: {{ incident.description }}</title>
      <published>{{ incident.opened_at|iso }}</published>
      <updated>{{ incident.updated_at|iso }}</updated>
      <link rel="alternate" type="text/html" href="{{ page_url }}#incident-{{ incident.id }}"/>
      {% set trouble = incident.trouble %}
      <content>
        {%- if trouble %}
          Started {{ trouble.opened_at|utc }}.
          {% if trouble.server %}
            Server: {{ trouble.server }}.
          {% endif %}
          {% if trouble.outage_count > 1 %}
            Occurred {{ trouble.outage_count }} times, for {{ trouble.down_ms|duration }} in total.
          {% endif %}
        {% elif incident.excused %}
          Correction: {{ incident.description|lower }}.
        {% endif %}
        {% for note in incident.notes %}
          {{ note.at|utc }}: {{ note.text }}{{ " (edited)" if note.changed_at }}
        {% endfor %}
        {% for note in incident.retracted_notes %}
          The note from {{ note.at|utc }} was retracted.
        {% endfor %}
        {% if trouble and trouble.became_maintenance %}
          Planned maintenance began {{ trouble.resolved_at|utc }}.
        {% endif %}
        {% if trouble and not trouble.became_maintenance %}{{
          "Resolved " ~ trouble.resolved_at|utc ~ "." if trouble.resolved_at else "Ongoing." }}{% endif %}</content>
    </entry>
  {% endfor %}
  {% for maintenance in status.maintenance %}
    {% set is_overrun = maintenance.state == "completed" and status.was_overrun(maintenance) %}
    {% set outcome = "ended" if maintenance.window or is_overrun else maintenance.state %}
    <entry>
      <id>{{ ids.for_maintenance(status.config.name, maintenance) }}</id>
      <title>{{ maintenance.services }}: {{ "Recurring maintenance" if maintenance.window else "Maintenance" }}
        {%- if maintenance.is_over %} {{ outcome }}
        {%- elif maintenance.state == "in-progress" and not maintenance.window %} in progress
        {%- else %} scheduled{% endif %}</title>
      <published>{{ maintenance.announced_at|iso }}</published>
      <updated>{{ maintenance.updated_at|iso }}</updated>
      <link rel="alternate" type="text/html" href="{{ page_url }}#maintenance-{{ maintenance.id }}"/>
      <content>
        {{ maintenance.message }}
        {% if maintenance.window %}
          Schedule: {{ maintenance.window }}.
        {% endif %}
        {% set has_started = maintenance.starts_at <= status.at and outcome != "cancelled" and not maintenance.window %}
        {{ "Started" if has_started else "Scheduled from" }} {{ maintenance.starts_at|utc }}.
        {% if maintenance.is_over %}
          {{ outcome|capitalize }} {{ maintenance.ends_at|utc }}{{ ", but the service hadn't recovered yet" if is_overrun }}.
        {% elif maintenance.ends_at %}
          Ends {{ maintenance.ends_at|utc }}.
        {% endif %}
      </content>
    </entry>
  {% endfor %}
</feed>
