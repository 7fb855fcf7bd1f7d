{# Atom (RFC 4287): an entry for each incident, updated when it ends or its notes change. #}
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
        {% endif %}
        {% for note in incident.notes %}
          {{ note.at|utc }}: {{ note.text }}{{ " (edited)" if note.changed_at }}
        {% endfor %}
        {% for note in incident.retracted_notes %}
          The note from {{ note.at|utc }} was retracted.
        {% endfor %}
        {% if trouble %}{{ "Resolved " ~ trouble.resolved_at|utc ~ "." if trouble.resolved_at else "Ongoing." }}{% endif %}</content>
    </entry>
  {% endfor %}
</feed>
